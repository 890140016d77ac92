"""DICOM files, read by pydicom.

Values are rescaled to the units of the modality, such as Hounsfield units. MONOCHROME1 is inverted, and
padding is no-data. The window for display is not applied, since it differs from file to file.
"""

import hashlib
import io
from typing import IO, Any

import numpy as np

from stopgrad._utils.extras import require
from stopgrad.data.decoding.formats.raster import Form, Raster, Values, library, type_of

HEAD = 132
"""Bytes at the start of a file that `starts_as_dicom` needs."""
GROUP_TAGS = ("PatientID", "StudyInstanceUID", "SeriesInstanceUID")
"""The tags by which images can be grouped. Only hashes of their values leave this module."""
_DATA = {"PixelData": "", "FloatPixelData": "float32", "DoubleFloatPixelData": "float64"}
_CODECS = {
    f"1.2.840.10008.1.2.4.{number}": codec
    for codec, numbers in {"jpeg": (51, 57, 70), "jpegls": (80, 81), "jpeg2k": (201, 202, 203)}.items()
    for number in numbers
}
"""Transfer syntaxes for which pydicom would need more packages, and their decoders in imagecodecs."""


def starts_as_dicom(head: bytes) -> bool:
    """Whether a file has DICOM's mark, or begins with a data element as files without a preamble do."""
    return head[128:HEAD] == b"DICM" or (head[:2] in (b"\2\0", b"\x08\0") and head[3:4] == b"\0")


def open_dicom(file: IO[bytes]) -> Raster:
    """Read the header of a DICOM file."""
    pydicom = require("pydicom", "dicom")
    scan = pydicom.dcmread(file, defer_size=1 << 16, force=True)
    name = next((name for name in _DATA if name in scan), None)
    if name is None or "Rows" not in scan:
        raise ValueError("a DICOM file without an image")
    if not scan.file_meta.get("TransferSyntaxUID"):
        uid, implicit = pydicom.uid, scan.original_encoding[0]
        syntax = uid.ImplicitVRLittleEndian if implicit else uid.ExplicitVRLittleEndian
        scan.file_meta.TransferSyntaxUID = syntax
    syntax, data = scan.file_meta.TransferSyntaxUID, scan.get_item(name, keep_deferred=True)
    packed = syntax.is_compressed or syntax.is_deflated
    if not packed and data.value_tell + data.length > file.seek(0, io.SEEK_END):
        raise ValueError("the file is truncated")
    palette = scan.PhotometricInterpretation == "PALETTE COLOR"
    signed = scan.get("PixelRepresentation") == 1
    dtype = _DATA[name] or f"{'int' if signed else 'uint'}{max(8, scan.BitsAllocated)}"
    if dtype == "uint8" and (_rescale(scan, 0) != (1, 0) or scan.get("ModalityLUTSequence")):
        dtype = "float32"
    frames = max(1, int(scan.get("NumberOfFrames") or 1))
    form = Form(frames=frames) if palette else Form(scan.get("SamplesPerPixel", 1), type_of(dtype), frames)
    has_units = _rescale(scan, 0) != (1, 0) or scan.get("ModalityLUTSequence") or scan.get("Modality") == "CT"
    if form.type and not has_units:
        form = form._replace(bits=int(scan.get("BitsStored") or 0))

    def frame(number: int) -> Values:
        values = _stored(scan, number, frames)
        if palette:
            colours = _pixels().apply_color_lut(values, scan)[..., :3]
            wide = _pixels().apply_color_lut(np.arange(1 << scan.BitsStored), scan).max() > 255
            values = (colours >> 8 if wide else colours).astype(np.uint8)
        elif values.ndim == 2:
            values = _measured(scan, values, number) if form.type else _shown(scan, values)
        return np.atleast_3d(values).transpose(2, 0, 1)

    return Raster(scan.Rows, scan.Columns, form, frame, _groups(scan))


def hashed(value: bytes) -> int:
    """Return a number of 56 bits for the value of a tag, or 0 for an empty one."""
    value = value.strip(b" \0^")
    return int.from_bytes(hashlib.blake2b(value, digest_size=7).digest()) if value else 0


def _groups(scan: Any) -> tuple[int, ...]:
    def of(tag: str) -> int:
        # the raw bytes: pydicom would quote an invalid value in a warning
        value = getattr(scan.get_item(tag, keep_deferred=True), "value", None)
        return hashed(value) if isinstance(value, bytes) else 0

    patient, study, series = map(of, GROUP_TAGS)
    return patient or of("PatientName") or study or series, study, series


def _pixels() -> Any:
    return require("pydicom.pixels", "dicom")


def _stored(scan: Any, number: int, frames: int) -> Values:
    """Decode a frame to (H, W), or to RGB (H, W, 3)."""
    codec = _CODECS.get(scan.file_meta.TransferSyntaxUID)
    if codec is None or scan.PhotometricInterpretation.startswith("YBR_FULL"):
        return _pixels().pixel_array(scan, index=number)
    encoded = require("pydicom.encaps", "dicom").get_frame(scan.PixelData, number, number_of_frames=frames)
    rgb = codec == "jpeg" and scan.PhotometricInterpretation == "RGB"
    options = {"colorspace": "RGB", "outcolorspace": "RGB"} if rgb else {}
    values = getattr(library("imagecodecs"), f"{codec}_decode")(encoded, **options)
    if values.shape == (3, scan.Rows, scan.Columns):
        values = values.transpose(1, 2, 0)
    if values.shape[:2] != (scan.Rows, scan.Columns):
        raise ValueError("its compressed image has another size than its header says")
    unused = scan.BitsAllocated - scan.BitsStored
    values = values.astype(f"{'i' if scan.PixelRepresentation else 'u'}{scan.BitsAllocated // 8}")
    return values << unused >> unused  # these codecs know no sign


def _shown(scan: Any, stored: Values) -> Values:
    pixels = (stored.astype(np.uint16) * 255 // (2**scan.BitsStored - 1)).astype(np.uint8)
    return 255 - pixels if scan.PhotometricInterpretation == "MONOCHROME1" else pixels


def _measured(scan: Any, stored: Values, number: int) -> Values:
    """Return values in the units of the modality, with NaN for padding."""
    if tables := scan.get("ModalityLUTSequence"):
        values = _pixels().apply_modality_lut(stored, scan).astype(np.float32)
        mirror = 2 ** tables[0].LUTDescriptor[2] - 1
    else:
        slope, intercept = _rescale(scan, number)
        values = stored.astype(np.result_type(stored.dtype, np.float32)) * slope + intercept
        mirror = (2**scan.BitsStored - 1 if stored.dtype.kind == "u" else -1) * slope + 2 * intercept
    if isinstance(padding := scan.get("PixelPaddingValue"), int):
        # files often give a signed value as an unsigned one
        ends = np.array([padding, scan.get("PixelPaddingRangeLimit", padding)]).astype(stored.dtype)
        values[(stored >= ends.min()) & (stored <= ends.max())] = np.nan
    return mirror - values if scan.PhotometricInterpretation == "MONOCHROME1" else values


def _rescale(scan: Any, number: int) -> tuple[float, float]:
    """Return slope and intercept of a frame. Enhanced files give them for each frame, or for all together."""
    own = list(scan.get("PerFrameFunctionalGroupsSequence") or ())[number : number + 1]
    groups = [*own, *(scan.get("SharedFunctionalGroupsSequence") or ())]
    found = (item for group in groups for item in group.get("PixelValueTransformationSequence") or ())
    item = next(found, scan)
    slope = item.get("RescaleSlope") or scan.get("DoseGridScaling") or 1
    return float(slope), float(item.get("RescaleIntercept") or 0)
