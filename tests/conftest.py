"""Pictures in every format, written here; the index cache goes to a place of its own.

Properties are tried on the same draws in every run, so that a change is what turns a test red; new draws are
for ``make test-search``.
"""

import atexit
import gc
import hashlib
import json
import os
import shutil
import struct
import sys
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import cache, partial, wraps
from importlib.util import module_from_spec, spec_from_file_location
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple
from weakref import WeakSet

import numpy as np
import pytest
from hypothesis import settings
from numpy.typing import NDArray
from PIL import Image
from pillow_heif import register_heif_opener

from . import offline

# as in `make test`, and before torch is imported: with a process a core, more threads wait for each other
os.environ.setdefault("OMP_NUM_THREADS", "1")
gc.disable()  # until the tests are collected, see `pytest_collection_finish`
register_heif_opener()
settings.register_profile("same", derandomize=True, deadline=None, max_examples=50)
settings.register_profile("search", deadline=None, print_blob=True)
settings.load_profile("same")

collect_ignore_glob = ["*/make_*.py"]  # these scripts import earlier releases

Rgb = NDArray[np.uint8]


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The files of trainings first: one that is long and begins last keeps the other processes waiting."""
    items.sort(key=lambda item: item.path.parent.name != "training")
    for item in items:
        if "forks" in getattr(item, "fixturenames", ()):
            item.add_marker("ci")


def pytest_collection_finish() -> None:
    """Millions of objects of modules and tests stay to the end: the garbage collector need not visit them."""
    gc.freeze()
    atexit.register(gc.unfreeze)  # or triton reports its frozen objects as leaks
    gc.set_threshold(20_000)
    gc.enable()


@pytest.fixture(scope="session", autouse=True)
def _no_metadata_requests() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        offline.guard(patch)
        yield


@pytest.fixture(scope="session", autouse=True)
def _caches(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Folders in one of their own: `mktemp` reads the names of all that it has made before."""
    root = tmp_path_factory.mktemp("caches")
    os.environ["XDG_CACHE_HOME"] = str(root / "shared")  # for the fixtures of modules and of the session
    os.environ.pop("STOPGRAD_CACHE_GB", None)
    return (root / str(number) for number in count())


@pytest.fixture(autouse=True)
def _own_cache(_caches: Iterator[Path], monkeypatch: pytest.MonkeyPatch) -> None:
    folder = next(_caches)
    folder.mkdir()
    monkeypatch.setenv("XDG_CACHE_HOME", str(folder))


@pytest.fixture(scope="session", autouse=True)
def _digits_made_once() -> Iterator[None]:
    """Making the bundled digits takes longer than many of the hundreds of small runs that load them."""
    from stopgrad.data import sources

    made = cache(sources.load_digits)
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sources.DATASETS, "digits", lambda settings: made())
        yield


@pytest.fixture(scope="session", autouse=True)
def _plugins_found_once() -> Iterator[None]:
    """Each new Fabric would read the metadata of all installed packages."""
    from lightning_fabric.utilities import registry

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(registry, "entry_points", cache(registry.entry_points))
        yield


@pytest.fixture(scope="session", autouse=True)
def _gpus_counted_once() -> Iterator[None]:
    """Without a GPU, torch would look for NVIDIA's library again whenever settings are resolved."""
    import torch

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(torch.cuda, "device_count", cache(torch.cuda.device_count))
        yield


@pytest.fixture(scope="session", autouse=True)
def _commands_built_once() -> Iterator[None]:
    """Each call of the command line would read the signatures of all commands."""
    import typer.main

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(typer.main, "get_command", cache(typer.main.get_command))
        yield


@pytest.fixture(scope="session", autouse=True)
def _patches_clustered_once() -> Iterator[None]:
    """The same images and state of the generator give the same filters, and leave it in the same state."""
    import torch

    from stopgrad.networks import patches

    patterns, known = patches._patterns, {}

    def digest(values: torch.Tensor) -> bytes:
        return hashlib.sha256(values.detach().contiguous().view(torch.uint8).numpy()).digest()

    def remembering(images: torch.Tensor, layer: torch.nn.Conv2d) -> tuple[torch.Tensor, ...]:
        if not images.is_cpu or torch.is_autocast_enabled("cpu"):
            return patterns(images, layer)
        constants = (patches.DRAWN, patches.ROUNDS, patches.SOFT, patches.SPECTRA)
        key = (digest(images), images.shape, layer.weight.shape, constants, digest(torch.get_rng_state()))
        if key not in known:
            known[key] = (patterns(images, layer), torch.get_rng_state())
        found, state = known[key]
        torch.set_rng_state(state)
        return tuple(values.clone() for values in found)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(patches, "_patterns", remembering)
        yield


@pytest.fixture(scope="session", autouse=True)
def _no_waiting_for_the_disk() -> Iterator[None]:
    """`fsync` guards against a power cut, which no test causes. `fstat` also fails for a closed file."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", os.fstat)
        yield


@pytest.fixture(scope="session", autouse=True)
def _quick_unused_guesses() -> Iterator[None]:
    """With ``ignore``, the symmetries that patch features find are only reported, and change no vector."""
    from stopgrad.adaptation.inputs import Inputs

    traits = Inputs.traits

    @wraps(traits)
    def quickly(inputs: Inputs, *arguments: Any) -> Any:
        with pytest.MonkeyPatch.context() as patch:
            if inputs.given.ignore is not None and all(source.is_patches for source in inputs.found):
                patch.setattr("stopgrad.networks.patches.DRAWN", 4000)
                patch.setattr("stopgrad.adaptation.sources.LOOKED_AT", 24)
            return traits(inputs, *arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Inputs, "traits", quickly)
        yield


@pytest.fixture
def small_encoder(monkeypatch: pytest.MonkeyPatch) -> None:
    """`convnet-s` with one layer of each kind, for tests that do not ask how well it learns."""
    from torch import nn

    def build(channels: int, size: int) -> nn.Module:
        return nn.Sequential(
            nn.Conv2d(channels, 8, 4, stride=4, bias=False), nn.BatchNorm2d(8), nn.ReLU(inplace=True),
            nn.Flatten(), nn.Linear(8 * (size // 4) ** 2, 128, bias=False), nn.BatchNorm1d(128),
        )  # fmt: skip

    monkeypatch.setattr("stopgrad.networks.encoders._convnet_s", build)


@pytest.fixture(scope="module", autouse=True)
def _small_maps(request: pytest.FixtureRequest) -> Iterator[None]:
    """t-SNE takes seconds for each report. Only the tests of pages need all of its points."""
    from stopgrad.evaluation import neighbours

    with pytest.MonkeyPatch.context() as patch:
        if request.path.parent.name not in ("browser", "evaluation", "explorer", "report"):
            patch.setattr(neighbours, "embedding_map", partial(neighbours.embedding_map, limit=32))
        yield


@pytest.fixture(autouse=True)
def _monitors_end_with_their_test(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Detach what a test has attached: each monitor delays every later step of any optimiser here."""
    from stopgrad.diagnostics.monitor import Monitor

    monitors: WeakSet[Monitor] = WeakSet()
    attach = Monitor.attach

    @wraps(attach)
    def attaching(monitor: Monitor, *model: Any, **names: Any) -> Monitor:
        monitors.add(monitor)
        return attach(monitor, *model, **names)

    monkeypatch.setattr(Monitor, "attach", attaching)
    yield
    for monitor in list(monitors):
        monitor.detach()


@pytest.fixture(scope="module")
def quick_probes() -> Iterator[None]:
    """Linear probes of a few iterations, for tests that do not ask how good they are: the rest takes less."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("stopgrad.evaluation.linear.GRID", (1.0,))
        patch.setattr("stopgrad.evaluation.linear.MAX_ITERATIONS", 5)
        yield


class Ended(NamedTuple):
    """How a command ended: its exit status, and what it wrote to stdout and stderr."""

    status: int
    out: str
    err: str

    @property
    def json(self) -> dict[str, Any]:
        """The one document on stdout; anything else there fails."""
        return json.loads(self.out, parse_constant=lambda name: pytest.fail(f"{name} is no JSON"))


@pytest.fixture
def stopgrad(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Callable[..., Ended]:
    """Run a command; stdout and stderr are those of the process, so nothing slips by."""

    def call(*arguments: object) -> Ended:
        from stopgrad import cli

        monkeypatch.setattr(sys, "argv", ["stopgrad", *map(str, arguments)])
        capfd.readouterr()
        with pytest.raises(SystemExit) as stop:
            cli.main()
        assert isinstance(stop.value.code, int)
        return Ended(stop.value.code, *capfd.readouterr())

    return call


@pytest.fixture(scope="session")
def forks() -> Iterator[Any]:
    """Starts programs in processes of their own without the seconds that imports take, see `ranks.py`."""
    if not hasattr(os, "fork"):
        pytest.skip("this system cannot fork")
    path = Path(__file__).with_name("ranks.py")
    spec = spec_from_file_location(path.stem, path)
    assert spec is not None
    assert spec.loader is not None
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    started = module.Forks()
    yield started
    started.close()


@pytest.fixture
def dying_at() -> Callable[[int], object]:
    """A context in which training dies at a step, as if the process had been killed there."""
    from stopgrad.training.state import TrainState

    class Died(BaseException):
        pass

    @contextmanager
    def dying(step: int) -> Iterator[None]:
        record = TrainState.record

        def recording(state: TrainState, loss: object) -> None:
            if state.step == step:
                raise Died
            record(state, loss)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(TrainState, "record", recording)
            with pytest.raises(Died):
                yield

    return dying


@pytest.fixture
def copied_at(monkeypatch: pytest.MonkeyPatch) -> Callable[..., AbstractContextManager[None]]:
    """A context in which a run's folder is copied at some steps: what a process killed there leaves.

    Such runs ask for a checkpoint after every step. Within an epoch, only those to be copied are written.
    """
    from stopgrad.training.state import TrainState
    from stopgrad.training.trainer import Trainer

    save = Trainer.save

    @contextmanager
    def copying(folder: Path, copies: Mapping[int, Path]) -> Iterator[None]:
        def saving(trainer: Trainer) -> None:
            if trainer.epoch_ended or trainer.state.step in copies:
                save(trainer)

        monkeypatch.setattr(Trainer, "save", saving)  # also for the runs that resume
        record = TrainState.record

        def recording(state: TrainState, loss: object) -> None:
            if state.step in copies:
                shutil.copytree(folder, copies[state.step])
            record(state, loss)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(TrainState, "record", recording)
            yield
        assert all(copy.is_dir() for copy in copies.values())

    return copying


@pytest.fixture(scope="session")
def embedding() -> Callable[[Path], dict[str, NDArray[np.generic]]]:
    """Reads a file of `stopgrad embed`, as other programs do: vectors, ids, and labels and classes if any."""

    def read(path: Path) -> dict[str, NDArray[np.generic]]:
        if path.suffix == ".npz":
            with np.load(path) as file:
                return dict(file)
        table = pytest.importorskip("pyarrow.parquet").read_table(path)
        names = {"vector": "vectors", "id": "ids", "label": "labels"}
        there = {
            to: np.array(table[own].to_pylist()) for own, to in names.items() if own in table.column_names
        }
        classes = (table.schema.metadata or {}).get(b"stopgrad.classes")
        return there if classes is None else there | {"classes": np.array(json.loads(classes))}

    return read


def _grey(rgb: Rgb) -> Rgb:
    return np.asarray(Image.fromarray(rgb).convert("L"))


def _png_16_rgb(path: Path, rgb: Rgb) -> None:
    def chunk(kind: bytes, data: bytes) -> bytes:
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    height, width = rgb.shape[:2]
    rows = (rgb.astype(">u2") * 257).reshape(height, -1)
    raw = b"".join(b"\0" + row.tobytes() for row in rows)
    head = struct.pack(">IIBBBBB", width, height, 16, 2, 0, 0, 0)
    path.write_bytes(
        b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", head) + chunk(b"IDAT", zlib.compress(raw)) + chunk(b"IEND", b"")
    )


def _tiff_16_rgb(path: Path, rgb: Rgb) -> None:
    height, width = rgb.shape[:2]
    data = (rgb.astype("<u2") * 257).tobytes()
    bits = 8 + len(data)
    tags = [
        (256, 4, 1, width), (257, 4, 1, height), (258, 3, 3, bits), (259, 3, 1, 1), (262, 3, 1, 2),
        (273, 4, 1, 8), (277, 3, 1, 3), (278, 4, 1, height), (279, 4, 1, len(data)),
    ]  # fmt: skip
    directory = struct.pack("<H", len(tags)) + b"".join(struct.pack("<HHII", *tag) for tag in tags)
    path.write_bytes(
        b"II*\0"
        + struct.pack("<I", bits + 6)
        + data
        + struct.pack("<3H", 16, 16, 16)
        + directory
        + b"\0\0\0\0"
    )


def _rotated_jpeg(path: Path, rgb: Rgb) -> None:
    exif = Image.Exif()
    exif[0x0112] = 6  # to be turned by 90 degrees clockwise
    Image.fromarray(np.ascontiguousarray(np.rot90(rgb))).save(path, quality=98, subsampling=0, exif=exif)


def _see_through(rgb: Rgb) -> Image.Image:
    """The picture, with what is white made transparent black."""
    alpha = np.full((*rgb.shape[:2], 1), 255, np.uint8)
    hidden = (rgb == 255).all(2)
    alpha[hidden] = 0
    colours = np.where(hidden[..., None], 0, rgb).astype(np.uint8)
    return Image.fromarray(np.concatenate([colours, alpha], 2))


def _palette(path: Path, rgb: Rgb, see_through: bool) -> None:
    image = Image.fromarray(rgb).quantize(192)
    if not see_through:
        image.save(path)
        return
    index = np.asarray(image).copy()
    index[(rgb == 255).all(2)] = 200  # a black entry
    colours = Image.fromarray(index).convert("P")
    colours.putpalette((image.getpalette() + [0] * 768)[:768])
    colours.save(path, transparency=200)


@dataclass(frozen=True)
class Format:
    """How to write a picture, and how near to it (mean absolute difference of 255) it must decode."""

    suffix: str
    write: Callable[[Path, Rgb], None]
    near: float
    kind: str = "rgb"  # or grey, binary


def _save(convert: Callable[[Rgb], Image.Image], **options: object) -> Callable[[Path, Rgb], None]:
    return lambda path, rgb: convert(rgb).save(path, **options)


def _numbers(dtype: type, scale: float) -> Callable[[Rgb], Image.Image]:
    return lambda rgb: Image.fromarray((_grey(rgb) * dtype(scale)).astype(dtype))


FORMATS: dict[str, Format] = {
    "png": Format("png", _save(Image.fromarray), 0),
    "png-grey": Format("png", _save(_numbers(np.uint8, 1)), 0, "grey"),
    "png-grey-16": Format("png", _save(_numbers(np.uint16, 257)), 0, "grey"),
    "png-rgb-16": Format("png", _png_16_rgb, 0),
    "png-rgba": Format("png", _save(_see_through), 0),
    "png-grey-alpha": Format("png", _save(lambda x: _see_through(x).convert("LA")), 1, "grey"),
    "png-palette": Format("png", lambda p, x: _palette(p, x, False), 6),
    "png-palette-alpha": Format("png", lambda p, x: _palette(p, x, True), 6),
    "png-1": Format("png", _save(lambda x: Image.fromarray(_grey(x) >= 128)), 0, "binary"),
    "jpeg": Format("jpg", _save(Image.fromarray, quality=98, subsampling=0), 2),
    "jpeg-grey": Format("JPEG", _save(_numbers(np.uint8, 1), quality=98), 2, "grey"),
    "jpeg-cmyk": Format("jpeg", _save(lambda x: Image.fromarray(x).convert("CMYK"), quality=98), 3),
    "jpeg-rotated": Format("jpg", _rotated_jpeg, 2),
    "webp": Format("webp", _save(Image.fromarray, lossless=True), 0),
    "webp-rgba": Format("webp", _save(_see_through, lossless=True), 0),
    "webp-lossy": Format("webp", _save(Image.fromarray, quality=95), 6),
    "tiff": Format("tif", _save(Image.fromarray), 0),
    "tiff-grey-16": Format("tiff", _save(_numbers(np.uint16, 257)), 0, "grey"),
    "tiff-rgb-16": Format("tiff", _tiff_16_rgb, 0),
    "tiff-float": Format("tiff", _save(_numbers(np.float32, 1 / 255)), 0, "grey"),
    "tiff-float-255": Format("tiff", _save(_numbers(np.float32, 1)), 0, "grey"),
    "tiff-int-32": Format("tiff", _save(_numbers(np.int32, 257)), 0, "grey"),
    "tiff-cmyk-lzw": Format(
        "tiff", _save(lambda x: Image.fromarray(x).convert("CMYK"), compression="tiff_lzw"), 0
    ),
    "bmp": Format("bmp", _save(Image.fromarray), 0),
    "gif": Format("gif", _save(lambda x: Image.fromarray(x).quantize(255)), 6),
    "avif": Format("avif", _save(Image.fromarray, quality=95), 3),
    "heic": Format("heic", _save(Image.fromarray, quality=95), 3),
}  # fmt: skip


@pytest.fixture(scope="session")
def formats() -> dict[str, Format]:
    return FORMATS


def _draw(height: int, width: int, seed: int) -> Rgb:
    """A smooth picture with black, white and saturated places, unlike its own mirror images."""
    phase = np.random.default_rng(seed).uniform(0, 6, 3)
    y, x = np.mgrid[:height, :width] / max(height, width)
    waves = [np.sin(phase[0] + 3 * x), np.cos(phase[1] + 4 * y), np.sin(phase[2] + 2 * x + 3 * y)]
    rgb = np.rint(np.stack(waves, 2) * 127 + 128).clip(0, 255).astype(np.uint8)
    rgb[: height // 4, : width // 3] = 255
    rgb[-height // 5 :, : width // 4] = 0
    return rgb


@pytest.fixture(scope="session")
def draw() -> Callable[[int, int, int], Rgb]:
    """(height, width, seed) -> uint8 (H,W,3)."""
    return _draw


def _damage(folder: Path) -> list[str]:
    whole = folder / "whole.png"
    rgb = _draw(40, 50, 0)
    Image.fromarray(rgb).save(whole)
    png = whole.read_bytes()
    whole.unlink()
    jpeg, webp = folder / "cut.jpg", folder / "cut.webp"
    Image.fromarray(rgb).save(jpeg)
    jpeg.write_bytes(jpeg.read_bytes()[:-400])
    Image.fromarray(rgb).save(webp)
    webp.write_bytes(webp.read_bytes()[:60])
    (folder / "empty.png").write_bytes(b"")
    (folder / "cut.png").write_bytes(png[: len(png) // 2])
    (folder / "text.tiff").write_bytes(b"this is no picture at all\n" * 20)
    return ["cut.jpg", "cut.png", "cut.webp", "empty.png", "text.tiff"]


@pytest.fixture
def mixed_folder(tmp_path: Path) -> tuple[Path, list[str]]:
    """200 flat files of all formats and many sizes, and the names of the 5 damaged ones among them."""
    root = tmp_path / "mixed"
    root.mkdir()
    kinds = list(FORMATS.items())
    for i in range(195):
        name, kind = kinds[i % len(kinds)]
        kind.write(root / f"{i:03}-{name}.{kind.suffix}", _draw(24 + i % 7, 30 + i % 11, i))
    return root, _damage(root)


@pytest.fixture
def prepared(monkeypatch: pytest.MonkeyPatch) -> Callable[..., Path]:
    """Return ``write_run(images, out)``, whose runs need no network in this process; see ``prepared.py``."""
    from .prepared import load_run, write_run

    monkeypatch.setattr("stopgrad.jobs.inputs.load_run", load_run)
    return write_run
