"""Scientific formats decode to the right values, and files over the limits are refused."""

import gzip
import io
import tracemalloc

import imagecodecs
import nibabel
import numpy as np
import pydicom
import pytest
import tifffile
import torch
from hypothesis import given, settings
from hypothesis import strategies as st
from PIL import Image, ImageOps

from stopgrad._utils.resize import Resize, resize_square
from stopgrad.data.decoding.choose_reading import settle
from stopgrad.data.decoding.decode import UnreadableImage, check_image, inspect_image, read_image
from stopgrad.data.decoding.formats import raster
from stopgrad.data.decoding.formats import tiff as tiff_format
from stopgrad.data.decoding.reading import TYPES, Reading
from stopgrad.data.files.caches.file_checks import Checks
from stopgrad.data.files.stores import Held
from stopgrad.data.pictures import pixels_of
from stopgrad.data.sources import DataSettings, load_all

pytestmark = pytest.mark.filterwarnings("ignore:.*stored as RGB")
same = np.testing.assert_array_equal


def picture(bands=1, seed=0):
    """int64 (bands, 32, 48); each band has some black and some white pixels."""
    values = np.random.default_rng(seed).integers(0, 256, (bands, 32, 48))
    values[:, -1, :8], values[:, -1, -8:] = 0, 255
    return values


def last(values):
    return np.ascontiguousarray(np.moveaxis(values, 0, -1)).squeeze()


def written(write, *values, **options):
    write(file := io.BytesIO(), *values, **options)
    return file.getvalue()


def tiff(values, dtype, **options):
    return written(tifffile.imwrite, values.astype(dtype), **options)


def png(values, dtype="uint16"):
    return bytes(imagecodecs.png_encode(last(values).astype(dtype)))


def dicom(values, photometric="MONOCHROME2", bits=12, **tags):
    scan = pydicom.Dataset()
    scan.set_pixel_data(values, photometric, bits)
    scan.update({"SOPClassUID": pydicom.uid.SecondaryCaptureImageStorage, **tags})
    return written(scan.save_as, enforce_file_format=True)


def alone(file, **reading):
    return read_image(io.BytesIO(file), Reading(**reading))


def together(*files, **given):
    """Read files as one data set: their pixels, and what was decided."""
    store, checks = Held("here", map(str, range(len(files))), files), Checks.none(len(files))
    checks.complete(store, "", 0, lambda: None)
    assert checks.reasons == {}
    contents = settle(store, checks, checks.readable, DataSettings(**given))
    fit = [file for row, file in enumerate(files) if row not in contents.unfit]
    return np.stack([alone(file, **given | contents.decided) for file in fit]).astype(int), contents


@settings(max_examples=150, derandomize=True, deadline=None, database=None)
@given(
    st.sampled_from(TYPES),
    st.sampled_from("<>"),
    st.sampled_from([None, "zlib", "lzw", "zstd", "packbits"]),
    st.sampled_from(["contig", "separate", "pages", "ome", "bare last", "npy first", "npy last"]),
    st.sampled_from([1, 2, 3, 4, 5, 13]),
    st.sampled_from([{}, {"tile": (16, 16)}, {"rowsperstrip": 5}, {"bigtiff": True}]),
)
def test_a_picture_is_the_same_in_any_type_order_compression_and_layout(
    dtype, order, compression, layout, bands, options
):
    pixels = picture(bands)
    gain, offset = {"uint8": (1, 0), "int8": (1, -128), "float16": (0.25, -8)}.get(
        dtype, {"u": (13, 900), "i": (8, -1000), "f": (1e-3, -0.1)}[dtype[0]]
    )
    values = (pixels * gain + offset).astype(np.dtype(dtype).newbyteorder(order))
    values = last(values) if layout == "contig" or "last" in layout else values.squeeze()
    options = {**options, "byteorder": order, "compression": compression}
    if layout != "bare last":
        options["photometric"] = "minisblack"
    if layout in ("contig", "separate") and bands > 1:
        options |= {"planarconfig": layout, "metadata": None}
    if layout == "ome" and dtype not in ("int64", "uint64", "float16"):
        options |= {"ome": True, "metadata": {"axes": "CYX"[-values.ndim :]}}
    file = written(np.save, values) if "npy" in layout else tiff(values, values.dtype, **options)
    read, contents = together(file)
    same(read[0], pixels.repeat(3 if bands == 1 else 1, 0))
    assert contents.warnings == ()


@pytest.mark.parametrize(
    ("bands", "write"),
    [
        pytest.param(1, lambda x: png(x * 16), id="12bit"),
        pytest.param(1, lambda x: png(x * 4), id="10bit"),
        pytest.param(3, lambda x: png(x * 4), id="colour png"),
        pytest.param(3, lambda x: b"P6 48 32 4095\n" + last(x * 4).astype(">u2").tobytes(), id="ppm"),
        pytest.param(1, lambda x: tiff(29300 + 2 * x[0], "uint16"), id="thermal"),
        pytest.param(3, lambda x: tiff(last(x * 16), "uint16"), id="rgb12"),
        pytest.param(1, lambda x: dicom(last(x * 16).astype("uint16")), id="dicom"),
    ],
)
def test_narrow_16_bit_files_share_one_range(bands, write):
    pictures = np.stack([picture(bands), picture(bands, 1) // 4, picture(bands, 2) // 2 + 100])
    same(together(*map(write, pictures))[0][:, :bands], pictures)


def test_dim_files_use_all_levels_and_each_band_has_its_range():
    read, contents = together(tiff(last(5 + picture(2) // 6 * [[[1]], [[100]]]), "uint16"))
    assert contents.decided == {"channels": 2, "range": ((5, 47), (5, 4205))}
    assert np.abs(read[0] - picture(2) // 6 * 255 / 42).max() <= 0.5


@pytest.mark.parametrize(
    ("dtype", "gain", "corner"),
    [
        ("float32", 1 / 255, 1),
        ("float32", 1 / 255, 1.02),
        ("int16", 4, 0),
        ("int16", 4, -1),
        ("uint16", 4, 6e4),
    ],
)
def test_one_pixel_does_not_change_the_scale(dtype, gain, corner):
    values = picture() * gain
    values[0, 0, 0] = corner
    file = tiff(values[0], dtype)
    for read in (alone(file), together(file)[0][0]):
        same(read[0, 1:], picture()[0, 1:])


def test_colours_are_not_tinted():
    hazy = picture(3).clip([[[0]], [[20]], [[40]]])
    same(together(png(hazy * 16))[0][0], hazy)


def test_a_tiff_that_the_user_has_opened_with_pillow_keeps_its_bits(tmp_path):
    (tmp_path / "x.tif").write_bytes(tiff(last(picture(3) * 4), "uint16"))
    with Image.open(tmp_path / "x.tif") as image:
        same(pixels_of(image, Reading(range=(0, 1020))), picture(3))


def test_one_wild_image_does_not_change_the_scale():
    files = [tiff(picture(1, i)[0] * (200 if i == 0 else 2), "uint16") for i in range(12)]
    assert together(*files)[1].decided == {"range": ((0, 510),)}


def test_a_single_spot_is_no_outlier():
    values = np.zeros((64, 64))
    values[5, 5] = 700
    same(together(tiff(values, "uint16"))[0][0, 0], values / 700 * 255)


@pytest.mark.parametrize(
    ("dtype", "mark", "how"),
    [
        *(("float32", mark, "tag") for mark in (-9999, -0.1, np.nan)),
        *(("float32", mark, "") for mark in (np.nan, np.inf, -3.4e38, -9999)),
        ("uint16", 65535, "tag"),
        ("uint16", 0, "setting"),
    ],
)
def test_nodata_is_black_and_outside_the_range(dtype, mark, how):
    values, expected = picture()[0] + 1000.0, picture()[0]
    values[:20], expected[:20] = mark, 0
    tags = [(42113, "s", 0, str(mark))] if how == "tag" else []
    files = [tiff(one, dtype, extratags=tags) for one in (values, np.full_like(values, mark))]
    same(together(*files, nodata=mark if how == "setting" else None)[0][:, 0], [expected, 0 * expected])


@pytest.mark.parametrize(("dtype", "mark"), [("uint16", 0), ("float32", -999), ("float32", 1e20)])
def test_nodata_that_is_not_declared_is_outside_the_range(dtype, mark):
    values = picture()[0] + 29000.0
    values[:20] = mark
    files = [tiff(one, dtype) for one in (values, np.full_like(values, mark))]
    same(together(*files)[0][0, 0, 20:], picture()[0, 20:])


def test_images_that_the_range_leaves_blank_are_counted():
    files = [tiff(picture()[0] * gain, "uint16") for gain in (1, 100, 200)]
    assert "1 of 3 measured images are nearly blank" in together(*files)[1].losses.notes()[0]
    assert together(*files[1:])[1].warnings == ()


def test_nodata_for_8_bit_images_gets_a_warning():
    assert "data.nodata is not applied" in together(png(picture(), "uint8"), nodata=255)[1].warnings[0]


def test_a_fourth_band_is_data_unless_it_looks_like_alpha():
    pixels = picture(4)
    file = tiff(last(pixels * 16), "uint16")
    same(together(file)[0][0], pixels)
    same(together(file, bands="4,1,2")[0][0], pixels[[3, 0, 1]])
    same(alone(file), pixels[:3])
    assert "band 4" in together(file, channels=3)[1].warnings[0]
    pixels[3, :20] = 0  # a stain on a dark ground
    same(together(tiff(pixels, "uint8"))[0][0], pixels)
    pixels[3, :9], pixels[3, 9:] = 0, 255
    for file in (tiff(last(pixels * 257), "uint16"), tiff(last(pixels), "uint8"), png(pixels * 257)):
        same(together(file)[0][0], np.where(pixels[3], pixels[:3], 255))
    same(together(png(pixels, "uint8"), channels=4)[0][0], pixels)


def test_no_band_or_page_is_dropped_without_a_word():
    planes = picture(13)
    bands = tiff(planes, "uint8", photometric="minisblack", planarconfig="separate", compression="zlib")
    imagej = tiff(planes[:3], "uint8", imagej=True, metadata={"axes": "CYX"})
    stack = np.concatenate([0 * planes[:1], planes[1:]])
    for file, expected in ((bands, planes), (imagej, planes[:3]), (tiff(stack, "uint8"), stack)):
        same(together(file)[0][0], expected)
    read, contents = together(bands, imagej, tiff(stack, "uint8"))
    same(read, [planes[:3], planes[:3], planes[[6] * 3]])
    assert all(said in str(contents.warnings) for said in ("first 3 of 13 bands", "middle one of 13"))
    assert "has 3 of the 13 bands" in together(bands, bands, imagej)[1].unfit[2]


@pytest.mark.parametrize("kind", [{"imagej": True}, {"imagej": True, "truncate": True}, {"ome": True}])
def test_stacks_with_channels(kind):
    stack = picture(10).reshape(5, 2, 32, 48)
    file = tiff(stack, "uint16", metadata={"axes": "ZCYX"}, **kind)
    ways = {"auto": stack[2], "first": stack[0], "max": stack.max(0), "mean": np.rint(stack.mean(0))}
    for way, expected in {**ways, "bands": picture(10)}.items():
        same(together(file, stack=way)[0][0], expected)


def test_a_pyramid_gives_its_largest_level_within_the_limit(monkeypatch):
    with tifffile.TiffWriter(file := io.BytesIO()) as writer:
        values = last(picture(3)).astype("uint8")
        writer.write(values[::8, ::8])  # a preview
        writer.write(values, subifds=1, tile=(16, 16))
        writer.write(values[::2, ::2], subfiletype=1, tile=(16, 16))
    same(alone(file.getvalue()), picture(3))
    monkeypatch.setattr(tiff_format, "MOST_PIXELS", 1000)
    same(alone(file.getvalue()), picture(3)[:, ::2, ::2])


def test_tiffs_that_pillow_refuses_or_garbles():
    grey, colour = picture()[0], picture(3)
    contig = {"photometric": "minisblack", "planarconfig": "contig"}
    files = [
        *(tiff(last(picture(bands) * 257), "uint16", **contig) for bands in (3, 4, 13)),
        tiff(grey / 255, "float64"),
        tiff(last(colour / 255), "float32", photometric="rgb"),
        tiff(colour * 256, "uint16", photometric="rgb", planarconfig="separate"),
        tiff(grey / 255, "float32", byteorder=">", compression="zlib"),
        tiff(grey * 8 - 1000, "int16", byteorder=">", compression="zlib"),
        tiff(grey - 128, "int8"),
        tiff(grey << 24, "uint32"),
        tiff(65535 - grey * 257, "uint16", photometric="miniswhite"),
        tiff(255 - grey, "uint8", photometric="miniswhite"),
        tiff(255 - grey, "uint16", colormap=np.tile(np.arange(65536)[::-1] % 256 * 257, (3, 1)).astype("u2")),
    ]
    for read in (*map(alone, files), *together(*files)[0]):  # also with all number types in one data set
        assert np.abs(read[0] - grey).max() <= 1


@pytest.mark.parametrize("mode", ["1", "L", "LA", "P", "RGB", "RGBA", "CMYK", "YCbCr"])
def test_8_bit_tiffs_are_bit_for_bit_those_of_pillow(mode):
    image = Image.fromarray(last(picture(4)).astype("uint8")).convert(mode)
    for compression in ("tiff_lzw", *(["jpeg"] if mode in ("L", "RGB", "YCbCr") else [])):
        file = written(image.save, "TIFF", compression=compression)
        for channels in (1, 3):
            same(alone(file, channels=channels), alone(file, channels=channels, decoder=1))


@pytest.mark.parametrize("orientation", range(1, 9))
def test_orientation_in_exif_xmp_and_tiff_tags(orientation):
    image, exif = Image.fromarray(last(picture(3)).astype("uint8")), Image.Exif()
    exif[274] = orientation
    tagged = written(image.save, "JPEG", exif=exif)
    xmp, marker = b"http://ns.adobe.com/xap/1.0/\0<x:xmpmeta/>", b"\xff\xe1"
    stored = np.asarray(Image.open(io.BytesIO(tagged)))
    expected = np.asarray(ImageOps.exif_transpose(Image.open(io.BytesIO(tagged))))
    for file in (
        tagged.replace(marker, marker + (len(xmp) + 2).to_bytes(2) + xmp + marker, 1),
        written(image.save, "JPEG", xmp=b'<rdf:Description tiff:Orientation="%d"/>' % orientation),
        tiff(stored, "uint16", extratags=[(274, "H", 1, orientation)]),
    ):
        same(last(alone(file, range=(0, 255))), expected)
        assert check_image(io.BytesIO(file)) == expected.shape[:2]


@pytest.mark.parametrize(("end", "tail"), [(b"\r\n", b""), (b"\r\n", b"\r\n"), (b"\n", b"\n"), (b"\r", b"")])
def test_line_ends_of_a_ppm_header_shift_no_channel(end, tail):
    pixels = picture(3)
    pixels[0, 0, 0] = ord("\n")
    same(alone(end.join([b"P6", b"48 32", b"255", last(pixels).astype("uint8").tobytes()]) + tail), pixels)


def test_dicom_is_rescaled_inverted_and_read_by_frame():
    grey = picture()[0]
    packed = pydicom.dcmread(io.BytesIO(dicom((grey * 8 - 1000).astype("int16"))))
    stream = imagecodecs.jpeg8_encode(packed.pixel_array.view("u2") & 4095, lossless=True, bitspersample=12)
    packed.PixelData = pydicom.encaps.encapsulate([bytes(stream)])
    packed.file_meta.TransferSyntaxUID = pydicom.uid.JPEGLosslessSV1
    padded = dicom(np.where(grey, grey * 8 - 1000, 2000).astype("int16"), PixelPaddingValue=2000)
    read, contents = together(
        dicom((grey * 4).astype("uint16"), RescaleSlope=2, RescaleIntercept=-1000),
        dicom((4095 - grey * 8).astype("uint16"), "MONOCHROME1", RescaleSlope=1, RescaleIntercept=-1000),
        dicom((np.stack([0 * grey, grey, 0 * grey]) * 8 - 1000).astype("int16")),
        dicom((255 - grey).astype("uint8"), "MONOCHROME1", 8),
        written(packed.save_as),
        padded,
    )
    assert contents.decided == {"range": ((-1000, 1040),)}
    same(read[:, 0], [grey] * 6)


def test_a_range_that_misses_the_values_is_reported():
    file = tiff(picture()[0], "uint16")
    assert "nearly blank" in together(file, range=(0, 65535))[1].warnings[0]
    read, contents = together(file, range=(100, 355))
    same(read[0, 0], (picture()[0] - 100).clip(0))
    assert contents.warnings == ()


def test_files_over_the_limits_are_refused_by_their_header():
    def npy(*shape, descr="<u2"):
        header = {"shape": shape, "descr": descr, "fortran_order": False}
        return written(np.lib.format.write_array_header_1_0, header)

    for file, reason in (
        (written(Image.new("1", (2_000_000, 1)).save, "PNG"), "aspect ratio"),
        (npy(20_000, 20_000), "178,956,970 pixels"),
        (npy(5000, 5000, 100), "values with its 100 bands"),
        (npy(0, 5), "no pixels"),
        (npy(7), "no image"),
        (npy(8, 8, descr="|O"), "object values"),
        (npy(8, 8), "truncated"),
        (dicom(picture()[0].astype("uint16"))[:-9], "truncated"),
        (tiff(picture()[0], "uint16")[:-900], "read"),
    ):
        with pytest.raises(UnreadableImage, match=reason):
            inspect_image(io.BytesIO(file))
    with pytest.raises(ValueError, match="600 bands exceed the limit of 512"):
        together(written(np.save, np.zeros((8, 8, 600))))


@pytest.mark.parametrize("how", [Resize(), Resize(interpolation="bicubic")])
@pytest.mark.parametrize("bands", [2, 4, 13])
def test_each_band_is_resized_by_itself(bands, how):
    images = torch.from_numpy(picture(2 * bands).astype("uint8")).view(2, bands, 32, 48)
    for batch in (images, images[:, :, :2]):
        each = [resize_square(band[None, None], 12, how) for band in batch.flatten(0, 1)]
        same(resize_square(batch, 12, how), torch.cat(each).view(2, bands, 12, 12))


@pytest.mark.parametrize("container", ["jp2", "j2k"])
@pytest.mark.parametrize(("bands", "bits"), [(1, 8), (3, 8), (4, 8), (1, 12), (3, 16), (5, 15)])
def test_jpeg_2000_keeps_its_bits_and_bands(bands, bits, container):
    values = last(picture(bands)).astype("uint8" if bits == 8 else "uint16")
    file = bytes(imagecodecs.jpeg2k_encode(values, codecformat=container, bitspersample=bits, planar=False))
    same(alone(file, channels=bands, range=(0, 255)), picture(bands))
    assert together(file)[1].decided.get("channels", 3) == max(3, bands)
    with pytest.raises(UnreadableImage):
        check_image(io.BytesIO(file[: len(file) // 2]))


@pytest.mark.parametrize("kind", [nibabel.Nifti1Image, nibabel.Nifti2Image])
@pytest.mark.parametrize("stored", [[[0, 1], [1, 1], [2, 1]], [[2, -1], [0, 1], [1, -1]]])
@pytest.mark.parametrize("packed", [bytes, gzip.compress])
def test_nifti_gives_the_slices_of_the_scanner_however_they_are_stored(kind, stored, packed):
    slices = picture(5)  # as in DICOM: columns run to the patient's left, rows to the back
    image = kind(slices.T.astype("int16"), np.diag([-1, -1, 1, 1])).as_reoriented(np.array(stored))
    image.header.set_slope_inter(2, -1000)
    file = packed(image.to_bytes())
    for stack, expected in {"auto": slices[2], "first": slices[0], "max": slices.max(0)}.items():
        same(alone(file, channels=1, range=(-1000, -490), stack=stack)[0], expected)
    with pytest.raises(UnreadableImage):
        alone(file[:-6])


def test_nifti_with_thick_sagittal_slices_and_two_contrasts():
    volume = np.zeros((3, 48, 32, 2), "uint8")
    volume[1] = picture(2).T
    same(alone(nibabel.Nifti1Image(volume, np.diag([5, -1, -1, 1])).to_bytes(), channels=2), picture(2))


def test_jp2_and_nifti(tmp_path):
    Image.fromarray(last(picture(3)).astype("uint8")).save(tmp_path / "a.jp2")
    for name in ("b.nii.gz", "b_seg.nii.gz", "c.nii"):
        nibabel.save(
            nibabel.Nifti1Image(picture(3).T.astype("uint8"), np.diag([-1, -1, 1, 1])), tmp_path / name
        )
    (tmp_path / "metadata.csv").write_text("file,label\na,0\nb,1\nc,2")
    part = load_all(DataSettings(name=str(tmp_path))).images
    assert (part.ids, part.labels.tolist()) == (["a.jp2", "b.nii.gz", "c.nii"], [0, 1, 2])
    same(part[0], picture(3))
    same(part[1][0], picture(3)[1])


def test_volumes_with_slices_last(tmp_path):
    for depth in (7, 9):
        np.save(tmp_path / f"{depth}.npy", last(picture(depth)).astype("int16"))
    settings = DataSettings(name=str(tmp_path), stack="middle", range=(0, 255))
    same(load_all(settings).images[1], picture(9)[[4, 4, 4]])
    same(load_all(settings.but(stack="max")).images[0][0], picture(7).max(0))
    earlier = load_all(settings.but(rules=3))
    same(earlier.images[0], picture(7))
    assert "data.stack has no effect" in earlier.partition.notes[-1]


@pytest.mark.parametrize("reading", [{"channels": 5}, {"channels": 1}, {"bands": (5, 2), "range": (0, 900)}])
def test_scene_without_memory(reading, monkeypatch):
    """In strips, a scene gives the same pixels, and needs little more than its values and these pixels."""
    values = np.tile(picture(5), (32, 22)) * 9
    options = {"photometric": "minisblack", "planarconfig": "contig", "extratags": [(42113, "s", 0, "90")]}
    file = tiff(last(values), "uint16", **options)
    whole = alone(file, **reading)
    monkeypatch.setattr(raster, "AT_ONCE", 50_000)
    tracemalloc.start()
    try:
        in_strips, (_, peak) = alone(file, **reading), tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    same(in_strips, whole)
    assert peak < 3.5 * values.size


@pytest.mark.parametrize(
    ("deep", "says"), [(1, "1 of 50 measured images are clipped"), (12, "38 of 50 measured")]
)
def test_dicom_of_two_depths(deep, says):
    depths = [16] * deep + [12] * (50 - deep)
    files = [dicom((picture()[0] << bits - 8).astype("uint16"), bits=bits) for bits in depths]
    contents = together(*files)[1]
    assert "with 16 bits beside 12: 0" in contents.warnings[0]
    assert says in contents.losses.notes()[0]
    first, final = (alone(file, range="image").astype(int) for file in (files[0], files[-1]))
    assert np.abs(first - final).max() <= 1


def test_the_share_of_clipped_pixels_leaves_out_no_data_and_an_empty_border():
    values = np.float32([np.nan] * 100 + [0] * 50 + [20] * 5 + [150] * 20 + [900] * 25).reshape(10, 20)
    losses = []
    read_image(io.BytesIO(written(np.save, values)), Reading(range=(100, 200)), on_loss=losses.append)
    assert losses == [(0.3, False)]


@pytest.mark.parametrize(("top", "warned"), [(4095, True), (65535, False)])
def test_8_bits_suit_only_an_encoder_with_a_customary_range(top, warned, recwarn):
    pixels_of(last(picture()).astype("uint8"), Reading(range=(0, top)))
    assert bool(recwarn.list) == warned
