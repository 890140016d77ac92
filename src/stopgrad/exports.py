"""Export an encoder for Python, timm and transformers, as a torch program, or as ONNX.

All formats turn a picture into a vector in the same way. The shorter side is resized, as the encoder's
setting ``resize`` says. The S x S pixels in the middle are cut out, scaled to [0, 1], normalised per channel,
``(pixels - mean) / std``, and encoded. timm and transformers read these steps from ``config.json``;
``torch`` and ``onnx`` models contain them. For images with other bands or more than 8 bits, the steps of
`RawInput` come first: these two models contain them too, and the example for timm shows them.

Shapes: B batch, C channels, H W a picture, S image side, D features.
"""

import copy
import io
import json
import os
import subprocess
import sys
import warnings
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, redirect_stdout
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, cast, get_args

import numpy as np
import torch
from pydantic import ValidationError
from safetensors import SafetensorError
from safetensors.torch import load_file, save
from torch import Tensor, nn
from torch.nn.functional import interpolate

from stopgrad.data.pictures import pixels_of
from stopgrad.data.raw_input import RawInput
from stopgrad.data.sources.decoding.formats.raster import Values
from stopgrad.data.sources.decoding.reading import Reading
from stopgrad.errors import UsageError, first_line, require, unknown
from stopgrad.files import replace_file
from stopgrad.networks.adapted import ADAPTED
from stopgrad.networks.encoders import (
    CIFAR_STEMS,
    CONVNET_S,
    Encoder,
    EncoderSettings,
    build_encoder,
    timm_call,
)
from stopgrad.networks.export_examples import BAND_BY_BAND, example_for
from stopgrad.resize import PLAIN, Resize, resize_square
from stopgrad.stored.exports import DESCRIPTION, WEIGHTS, export_files, read_description
from stopgrad.stored.formats import EXPORT, KEY
from stopgrad.version import VERSION

if TYPE_CHECKING:
    from PIL.Image import Image

Format = Literal["safetensors", "timm", "torch", "onnx"]
FORMATS: tuple[Format, ...] = get_args(Format)

TOLERANCE = 1e-5
"""Largest difference allowed after a round trip; relative to the largest feature if that is above 1."""
ADAPTED_TOLERANCE = 2e-4
"""The same for adapted encoders. Their head enlarges weak directions, and so their rounding."""

FILES: dict[Format, tuple[str, str]] = {
    "safetensors": (WEIGHTS, DESCRIPTION),
    "timm": (WEIGHTS, DESCRIPTION),
    "torch": ("model.pt2", "model.pt2.json"),
    "onnx": ("model.onnx", "model.onnx.json"),
}
"""File names of the model and its description for each format; one folder can hold all formats.

``safetensors`` and ``timm`` write the same files, but ``timm`` guarantees that timm can load them.
"""


_READERS: dict[Format, str] = {
    "torch": """
import torch
program = torch.export.load("model.pt2").module()
def encode(images):
    with torch.no_grad():
        return program(torch.from_numpy(images)).numpy()
""",
    "timm": f"""
import timm, torch
from PIL import Image
model = timm.create_model("local-dir:.", pretrained=True).eval()
{BAND_BY_BAND}
def encode(images):
    with torch.no_grad():
        return model(torch.stack([transform(x) for x in images])).numpy()
""",
    "onnx": """
import onnxruntime
session = onnxruntime.InferenceSession("model.onnx", providers=["CPUExecutionProvider"])
def encode(images):
    return session.run(None, {"images": images})[0]
""",
}

# Encodes batches of two sizes. Neither is the traced size, so this checks that the batch axis is dynamic.
_READER = """
import sys
import numpy
{reader}
images = numpy.load("images.npy")
features = numpy.concatenate([encode(images[:1]), encode(images[1:])])
assert "stopgrad" not in sys.modules
numpy.save("features.npy", features)
"""


@dataclass(frozen=True)
class Transform:
    """Turns a picture into the input of an encoder. ``size`` is S; the statistics are of images in [0, 1]."""

    size: int
    mean: tuple[float, ...]
    std: tuple[float, ...]
    resize: Resize = PLAIN
    reading: Reading = field(default_factory=Reading, hash=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "reading", self.reading.but(channels=len(self.mean)))

    def __setstate__(self, state: dict[str, Any]) -> None:
        """Restore a pickled transform. That of version 0.2 has no ``reading``."""
        vars(self).update(state)
        if "reading" not in state:
            vars(self)["reading"] = Reading(channels=len(self.mean), decoder=1)

    def __call__(self, picture: "str | Path | Image | Values | Tensor") -> Tensor:
        """Return the middle of a picture, resized and normalised: float32 (C, S, S).

        Args:
            picture: the path of an image file, a Pillow image or a NumPy array, which are read with the bands
                and the range of the training; or a uint8 tensor (C, H, W) of finished pixels.

        Raises:
            UsageError: if the file is not an image, or the tensor has another dtype or shape.
        """
        pixels = pixels_of(picture, self.reading)
        return self.normalise(resize_square(pixels[None], self.size, self.resize))[0]

    def normalise(self, pixels: Tensor) -> Tensor:
        """Turn pixels (B, C, S, S) from 0 to 255 into the encoder's input, float32."""
        mean, std = (torch.tensor(x, device=pixels.device)[:, None, None] for x in (self.mean, self.std))
        return (pixels / 255 - mean) / std


class PretrainedEncoder(Encoder):
    """A trained encoder in eval mode, with its ``transform``.

    ``encoder(images)`` takes a batch (B, C, S, S) of transformed pictures and returns features (B, D).
    """

    def __init__(self, encoder: Encoder, transform: Transform) -> None:
        super().__init__(encoder.body, encoder.settings, encoder.channels, encoder.image_size, encoder.width)
        self.transform = transform
        self.eval()


class Exported(NamedTuple):
    """The files of an export: the weights, and the JSON file beside them.

    ``max_difference`` is the largest absolute difference between the features of the encoder and those of the
    file read back, over a random batch.
    """

    model: Path
    description: Path
    max_difference: float


@torch.no_grad()
def export_encoder(encoder: Encoder, folder: Path, format: Format, info: Mapping[str, Any]) -> Exported:
    """Export ``encoder`` to ``folder``, in eval mode and float32, and check the files by reading them back.

    ``timm``, ``torch`` and ``onnx`` files are read back in a new process that does not import stopgrad.
    If the features differ by more than :data:`TOLERANCE`, nothing is written and an older export stays.

    Args:
        encoder: is not changed, nor are its mode, its device and the random state.
        folder: created if missing; the file names are in :data:`FILES`.
        format: see `stopgrad.jobs.export`. ``torch`` and ``onnx`` models take uint8 (B, C, H, W), any size.
        info: ``mean`` and ``std`` (C floats each) of the training images in [0, 1], optionally their
            ``reading`` (a `Reading`), and any other entries for the description.

    Raises:
        UsageError: if the format is unknown or cannot hold the architecture, or a feature is not finite.
        MissingExtra: if the libraries of the format are not installed.
        RuntimeError: if the round trip failed.
    """
    if format not in FORMATS:
        raise unknown("export format", format, list(FORMATS))
    for key in ("mean", "std"):
        if len(info.get(key, ())) != encoder.channels:
            raise UsageError(
                f"export: info['{key}'] needs one number for each of {encoder.channels} channels"
            )
    mean, std = (tuple(float(value) for value in info[key]) for key in ("mean", "std"))
    encoder = copy.deepcopy(encoder).to(device="cpu", dtype=torch.float32).requires_grad_(False)
    transform = Transform(
        encoder.image_size, mean, std, encoder.settings.resize, info.get("reading", Reading())
    )
    trained = PretrainedEncoder(encoder, transform)
    description = _describe(trained, format, {k: v for k, v in info.items() if k not in ("mean", "std")})
    # images that need no resizing, which each library rounds in its own way
    side = encoder.settings.resize.before_crop(encoder.image_size)
    shape = (5, encoder.channels, side, side)
    images = torch.randint(0, 256, shape, dtype=torch.uint8, generator=torch.Generator().manual_seed(0))
    pixels = images
    if format in ("torch", "onnx") and (raw := RawInput.of(transform.reading)) is not None:
        images = raw.random(5, side, side)
        pixels = raw(images).to(torch.uint8)
    expected = trained(torch.stack([trained.transform(image) for image in pixels]))
    if not torch.isfinite(expected).all():
        raise UsageError(
            "export: the encoder's features are NaN or infinite; train again with a lower learning rate"
        )

    folder.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=folder, prefix=".export-") as scratch:
        model, text = (Path(scratch) / name for name in FILES[format])
        _WRITERS[format](trained, model)
        text.write_text(json.dumps(description, indent=2) + "\n", encoding="utf-8")
        if format == "safetensors":
            again = read_encoder(model)
            features = again(torch.stack([again.transform(image) for image in images]))
        else:
            features = _read_elsewhere(format, Path(scratch), images)
        tolerance = ADAPTED_TOLERANCE if encoder.settings.name.startswith(ADAPTED) else TOLERANCE
        difference = _difference(features, expected, format, tolerance)
        for file in (model, text):
            with file.open("rb+") as written:
                os.fsync(written.fileno())
            replace_file(file, folder / file.name)
    return Exported(folder / model.name, folder / text.name, difference)


def read_encoder(path: Path) -> PretrainedEncoder:
    """Load the encoder of a ``safetensors`` or ``timm`` export of this or an earlier version, on the CPU.

    Args:
        path: ``model.safetensors``, or its folder. No code in the files is run.

    Raises:
        UsageError: if a file is missing or damaged, or the two files do not fit together.
    """
    weights, text = export_files(path)
    for file in (weights, text):
        if not file.is_file():
            raise UsageError(
                f"{file}: no such file; an exported encoder needs both {weights.name} and {text.name}"
            )
    config = read_description(text)
    try:
        settings = EncoderSettings.model_validate(config["stopgrad"]["encoder"])
        shown = config["pretrained_cfg"]
        channels, size, _ = map(int, shown["input_size"])
        reading = Reading.model_validate(config["stopgrad"].get("reading", {}))
        transform = Transform(size, tuple(shown["mean"]), tuple(shown["std"]), settings.resize, reading)
    except (KeyError, TypeError, ValueError, ValidationError) as error:
        reason = first_line(error)
        raise UsageError(f"{text}: not the description of an exported encoder ({reason})") from error
    with torch.random.fork_rng(devices=[]):  # the random initial weights are replaced below
        encoder = build_encoder(settings, channels, size)
    try:
        encoder.body.load_state_dict(load_file(weights), strict=True)
    except (RuntimeError, SafetensorError, OSError) as error:
        raise UsageError(f"{weights}: not the weights of {settings.name} ({first_line(error)})") from error
    return PretrainedEncoder(encoder, transform)


def _describe(encoder: PretrainedEncoder, format: Format, info: Mapping[str, Any]) -> dict[str, Any]:
    """Return the description of a model: how to use it, and the fields that timm and transformers need."""
    settings, mode = encoder.settings, "L" if encoder.channels == 1 else "RGB"  # as Pillow calls them
    call = _timm(encoder)
    if format == "timm" and call is None:
        what = f"{settings.name} with a CIFAR stem" if settings.stem in CIFAR_STEMS else settings.name
        others = ", ".join(name for name in FORMATS if name != "timm")
        raise UsageError(f"export format 'timm': timm cannot build {what}; choose one of {others}")
    raw = RawInput.of(encoder.transform.reading)
    example = example_for(
        "timm" if call and format == "safetensors" else format, None if raw is None else raw.code()
    )
    about = {
        "example": example.format(mode=mode).splitlines(),
        "encoder": settings.model_dump(exclude={"weights"}),
        **info,
        "reading": encoder.transform.reading.model_dump(mode="json", exclude_defaults=True),
        KEY: EXPORT.version,
        "version": VERSION,
    }
    shown = {
        "input_size": [encoder.channels, encoder.image_size, encoder.image_size],
        **settings.resize.for_timm(encoder.image_size),
        "crop_mode": "center",
        "mean": encoder.transform.mean,
        "std": encoder.transform.std,
    }
    if format in ("torch", "onnx"):
        pixels = f"uint8 (batch, {encoder.channels}, height, width), {mode} from 0 to 255"
        return {
            "input": f"images: {raw.described if raw else pixels}, of any size",
            "output": f"features: float32 (batch, {encoder.width})",
            "inside": shown,
            **about,
        }
    name, arguments = call or (f"stopgrad/{settings.name}", {})
    classes = arguments.get("num_classes", 0)  # timm calls the outputs of a last linear layer classes
    return {
        "architecture": name,
        "num_classes": classes,
        "num_features": encoder.width,
        # transformers' AutoModel drops that layer, so its `pooler_output` would be another vector
        "do_pooling": not classes,
        "model_args": {k: v for k, v in arguments.items() if k not in ("pretrained", "num_classes")},
        "pretrained_cfg": {**shown, "num_classes": classes, **_layers(encoder.body)},
        "stopgrad": about,
    }


def _timm(encoder: Encoder) -> tuple[str, dict[str, Any]] | None:
    """Return the name and arguments that build the same network in timm, or None if timm lacks it."""
    if encoder.settings.name.startswith((CONVNET_S, ADAPTED)) or encoder.settings.stem in CIFAR_STEMS:
        return None
    return timm_call(encoder.settings.name, encoder.channels, encoder.image_size)


def _layers(body: nn.Module) -> dict[str, Any]:
    """Return the entries that timm needs to change the input channels or add a classifier."""
    known = getattr(body, "pretrained_cfg", {})
    first = next((name for name, layer in body.named_modules() if isinstance(layer, nn.Conv2d)), None)
    return {"first_conv": first, **{key: known.get(key) for key in ("classifier", "fixed_input_size")}}


def _write_safetensors(encoder: PretrainedEncoder, path: Path) -> None:
    # Cloned, because the format refuses tensors that share memory, as tied weights do.
    state = {
        name: tensor.clone(memory_format=torch.contiguous_format)
        for name, tensor in encoder.body.state_dict().items()
    }
    path.write_bytes(save(state, metadata={"format": "pt"}))  # `save_file` lets only the owner read the file


class _Whole(nn.Module):
    """Preprocessing and encoder as one traceable module: uint8 (B, C, H, W), any size, to features (B, D)."""

    def __init__(self, encoder: PretrainedEncoder) -> None:
        super().__init__()
        self.encoder, self.raw = encoder, RawInput.of(encoder.transform.reading)
        self.eval()

    def forward(self, images: Tensor) -> Tensor:
        """Apply `resize_square` (here without branches), `Transform.normalise` and the encoder."""
        size, short = self.encoder.image_size, cast(int, torch.sym_min(*images.shape[-2:]))
        resize = self.encoder.settings.resize
        wanted, pixels = resize.before_crop(size), self.raw(images) if self.raw else images.float()
        if resize.interpolation == "legacy":
            wanted = cast(int, torch.sym_max(size, torch.sym_min(short, wanted)))
        sides = [side * wanted // short for side in images.shape[-2:]]
        if resize.interpolation == "legacy":
            pixels = interpolate(pixels, sides, mode="bilinear", antialias=True)
        else:
            for shape in ([images.shape[-2], sides[1]], sides):  # Pillow and torch round after each direction
                pixels = interpolate(pixels, shape, mode=resize.interpolation, antialias=True)
                pixels = (pixels + 0.5).floor().clamp(0, 255)
        for axis, side in zip((2, 3), sides, strict=True):
            rest = side - size
            start = rest // 2 + rest % 2 * (rest // 2 % 2)  # half of it, rounded to even
            pixels = pixels.index_select(axis, start + torch.arange(size))
        features: Tensor = self.encoder(self.encoder.transform.normalise(pixels))
        return features


def _traceable(encoder: PretrainedEncoder) -> tuple[_Whole, tuple[Tensor], dict[str, Any]]:
    """Return what torch's tracers need: a module, its inputs for one pass, and the sizes that may change."""
    # no side is a multiple of another, or the tracer would take related sizes for the same dimension
    images = torch.zeros(2, encoder.channels, 101, 77, dtype=torch.uint8)
    names = {0: "batch", 2: "height", 3: "width"}
    sizes = {axis: torch.export.Dim(name, min=1) for axis, name in names.items()}
    if (whole := _Whole(encoder)).raw is not None:
        images, needed = whole.raw.random(2, 101, 77), whole.raw.needed
        sizes[1] = torch.export.Dim("bands", min=needed if needed > 3 else 1)
    return whole, (images,), {"images": sizes}


def _write_torch(encoder: PretrainedEncoder, path: Path) -> None:
    module, images, sizes = _traceable(encoder)
    with _traced("torch", encoder):
        program = torch.export.export(module, images, dynamic_shapes=sizes)
        with warnings.catch_warnings():
            # torch warns about the counter of every batch norm, which inference does not use.
            warnings.filterwarnings("ignore", message="No complete tensor found")
            torch.export.save(program, path)


def _write_onnx(encoder: PretrainedEncoder, path: Path) -> None:
    for library in ("onnx", "onnxscript", "onnxruntime"):
        require(library, "onnx")
    module, images, sizes = _traceable(encoder)
    with _traced("onnx", encoder), redirect_stdout(io.StringIO()):  # older versions of onnxscript print
        torch.onnx.export(
            module, images, path, dynamo=True, dynamic_shapes=sizes, input_names=["images"],
            output_names=["features"], external_data=False, verbose=False,
        )  # fmt: skip


@contextmanager
def _traced(format: Format, encoder: Encoder) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # torch's tracers raise many kinds of errors, none the caller's fault
        others = ", ".join(name for name in FORMATS if name != format)
        raise UsageError(
            f"export format '{format}': torch cannot trace {encoder.settings.name} ({first_line(error)}); "
            f"choose one of {others}"
        ) from error


_WRITERS = {
    "safetensors": _write_safetensors,
    "timm": _write_safetensors,
    "torch": _write_torch,
    "onnx": _write_onnx,
}


def _read_elsewhere(format: Format, folder: Path, images: Tensor) -> Tensor:
    np.save(folder / "images.npy", images.numpy())
    reader = subprocess.run(
        [sys.executable, "-X", "utf8", "-c", _READER.format(reader=_READERS[format])],
        cwd=folder, capture_output=True, encoding="utf-8", errors="replace", check=False,
    )  # fmt: skip
    if reader.returncode != 0:
        last = (reader.stderr.strip().splitlines() or [f"exit status {reader.returncode}"])[-1]
        raise RuntimeError(f"export format '{format}': a new process cannot use the file: {last}")
    return torch.from_numpy(np.load(folder / "features.npy"))


def _difference(features: Tensor, expected: Tensor, format: Format, tolerance: float) -> float:
    if features.shape != expected.shape:
        raise RuntimeError(
            f"export format '{format}': the file gives features {tuple(features.shape)}, "
            f"the encoder {tuple(expected.shape)}"
        )
    difference = float((features - expected).abs().max())
    if not difference <= tolerance * max(1.0, float(expected.abs().max())):
        raise RuntimeError(
            f"export format '{format}': features read back differ by up to {difference:.2g}; "
            "nothing was written"
        )
    return difference
