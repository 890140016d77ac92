"""Tiles have the pixels of their scene, and scenes or blocks stay in one split."""

import os
import pickle
import tracemalloc
from types import SimpleNamespace

import numpy as np
import pytest
import tifffile
from PIL import Image

import stopgrad as sg
from stopgrad.data.decoding.decode import read_image
from stopgrad.data.decoding.formats import raster, tiff
from stopgrad.data.settings import Opened
from stopgrad.data.skipped import summarise
from stopgrad.data.sources import DataSettings, load_all, load_dataset
from stopgrad.data.splits.splits_file import Kept, keep_splits
from stopgrad.data.tiles import cutting, recent, scan, scene, windows
from stopgrad.data.tiles.grid import file_of, parsed
from stopgrad.errors import ReadFailure, UsageError

H, W = 70, 100


@pytest.fixture
def folder(tmp_path):
    recent.RECENT.clear()
    (tmp_path / "scenes").mkdir()
    return tmp_path / "scenes"


def noise(*shape, dtype="u1", seed=0):
    return np.random.default_rng(seed).integers(1, 256 if dtype == "u1" else 4000, shape).astype(dtype)


def tiles(folder, tile=24, **more):
    return load_all(DataSettings(name=str(folder), tile=tile, **more))


def assert_crops(images, whole):
    covered = np.zeros(whole.shape[1:], bool)
    for i, (_, x, y, size) in enumerate(map(parsed, images.ids)):
        assert images[i].shape[1:] == (size, size)
        np.testing.assert_array_equal(images.decode(i), whole[:, y : y + size, x : x + size])
        covered[y : y + size, x : x + size] = True
    assert covered.all()


TILED, GREY = {"tile": (16, 32), "compression": "zlib"}, {"photometric": "minisblack"}
NODATA = [(42113, "s", 0, "7", True)]
TIFFS = {
    "plain": ((H, W, 3), "u1", {}),
    "tiled": ((H, W, 3), "u1", TILED),
    "uncompressed tiles": ((H, W, 3), "u1", {"tile": (32, 16), "bigtiff": True}),
    "strips": ((H, W, 3), "u2", {"rowsperstrip": 9, "compression": "lzw", "predictor": True}),
    "jpeg": ((H, W, 3), "u1", {"tile": (32, 32), "compression": "jpeg"}),
    "big-endian": ((H, W), "u2", {"byteorder": ">"}),
    "floats": ((H, W), "f4", {**TILED, "predictor": True, "extratags": NODATA}),
    "13 bands": ((H, W, 13), "u2", {**TILED, **GREY, "planarconfig": "contig"}),
    "13 planes": ((13, H, W), "i2", {**TILED, **GREY, "planarconfig": "separate"}),
    "plain planes": ((5, H, W), "u2", {**GREY, "planarconfig": "separate"}),
    "a page for each row": ((H, W, 13), "u2", {}),
    "ome": ((3, 2, H, W), "u2", {**TILED, "ome": True, "metadata": {"axes": "ZCYX"}}),
    "imagej": ((5, 2, H, W), "u2", {"imagej": True, "truncate": True}),
    "inverted": ((H, W), "u1", {**TILED, "photometric": "miniswhite"}),
    "palette": ((H, W), "u1", {**TILED, "colormap": noise(3, 256).astype("u2") * 257}),
    **{
        f"turned {n}": ((H, W, 3), "u1", {**TILED, "extratags": [(274, "H", 1, n, True)]})
        for n in range(2, 9)
    },
}


@pytest.mark.parametrize("kind", TIFFS)
def test_windows_of_a_tiff_are_crops_of_the_whole(folder, kind, monkeypatch):
    shape, dtype, options = TIFFS[kind]
    tifffile.imwrite(path := folder / "a.tif", noise(*shape, dtype=dtype), **options)
    monkeypatch.delattr(scene, "_decoded_whole")
    images = pickle.loads(pickle.dumps(tiles(folder).images))
    assert len(images) == 15
    assert_crops(images, read_image(str(path), images.reading))


WRITERS = {
    "a.png": lambda path: Image.fromarray(noise(H, W, 3)).save(path),
    "deep.png": lambda path: Image.fromarray(noise(H, W, dtype="u2")).save(path),
    "alpha.png": lambda path: Image.fromarray(noise(H, W, 4)).save(path),
    "a.jpg": lambda path: Image.fromarray(noise(H, W, 3)).save(path),
    "a.jp2": lambda path: Image.fromarray(noise(H, W, dtype="u2")).save(path),
    "cmyk.tif": lambda path: Image.fromarray(noise(H, W, 3)).convert("CMYK").save(path),
    "libtiff.tif": lambda path: Image.fromarray(noise(H, W, 3)).save(path, compression="jpeg"),
    "bits.tif": lambda path: tifffile.imwrite(path, noise(H, W) > 99),
    "appended.tif": lambda path: [tifffile.imwrite(path, noise(H, W, seed=n), append=True) for n in range(5)],
    "last.npy": lambda path: np.save(path, noise(H, W, 6, dtype="f4")),
    "first.npy": lambda path: np.save(path, noise(6, H, W, dtype=">u2")),
    "fortran.npy": lambda path: np.save(path, np.asfortranarray(noise(H, W, 3))),
}


@pytest.mark.parametrize("name", WRITERS)
def test_tiles_of_other_files_are_crops_of_the_whole(folder, name):
    WRITERS[name](path := folder / name)
    images = tiles(folder).images
    assert_crops(images, read_image(str(path), images.reading))


def test_channel_files_of_two_resolutions(folder):
    tifffile.imwrite(folder / "a_B02.tif", noise(72, 102, dtype="u2"), **TILED)
    tifffile.imwrite(folder / "a_B09.tif", noise(12, 17, dtype="u2"))
    images = tiles(folder, 20, channel_files="B02,B09").images
    assert_crops(images, read_image(str(folder / "a_B02.tif"), images.reading))


@pytest.mark.parametrize("subifds", [0, 1])
def test_a_pyramid_over_the_limit_is_cut_at_its_full_size(folder, monkeypatch, subifds):
    values = noise(128, 160, 3)
    with tifffile.TiffWriter(folder / "a.tif") as file:
        file.write(values, subifds=subifds, metadata=None, **TILED)
        file.write(values[::2, ::2], subfiletype=1, metadata=None, **TILED)
    for module in (raster, tiff):
        monkeypatch.setattr(module, "MOST_PIXELS", 10_000)
    assert tiles(folder, None).images[0].shape == (3, 64, 80)
    assert_crops(tiles(folder).images, values.transpose(2, 0, 1))


def write_sparse(path, side):
    """Write a scene with so many tiles of 512 pixels along each side, of which two have content."""
    stored = (noise(512, 512) if number in (0, side + 2) else None for number in range(side**2))
    tifffile.imwrite(path, stored, shape=(side * 512,) * 2, dtype="u1", tile=(512, 512), compression="zlib")


def test_a_scene_over_the_limit_needs_tiles(folder):
    write_sparse(folder / "a.tif", 27)
    with pytest.raises(UsageError, match="--tile"):
        tiles(folder, None)


def test_a_sparse_scene_over_the_limit_needs_little_memory(folder, monkeypatch):
    write_sparse(folder / "a.tif", 11)  # 32 MB of pixels
    for module in (raster, tiff):
        monkeypatch.setattr(module, "MOST_PIXELS", 30_000_000)
    with pytest.raises(UsageError, match="--tile"):
        tiles(folder, None)
    tracemalloc.start()
    try:
        found = tiles(folder, 512, workers=0)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 20e6
    assert found.images.ids == ["a.tif/x0_y0_s512", "a.tif/x1024_y512_s512"]
    assert summarise(found.skipped).startswith("119 empty tiles")


def test_hints_for_large_files(folder, monkeypatch):
    monkeypatch.setattr(cutting, "HUGE", H * W)
    monkeypatch.setattr(raster, "MOST_PIXELS", H * W)
    for name, width in {"scene.png": W, "photo.jpg": W, "small.png": W - 1, "over.png": W + 1}.items():
        Image.fromarray(noise(H, width, 3)).save(folder / name)
    shrunk, skipped = tiles(folder, None).partition.notes
    assert "size: scene.png; to cut scenes into tiles, add --tile" in shrunk
    assert "skipped: over.png" in skipped
    assert "save it as a tiled TIFF" in tiles(folder).skipped[0].reason


def test_empty_tiles(folder):
    values = np.full((8, 48), 500, "f4")
    values[:, 8:12], values[:, 12:16] = np.nan, 7
    values[0, 16], values[0, 24], values[0, 32] = 7, 502, -1
    values[:, 40:] = noise(8, 8)
    tifffile.imwrite(folder / "a.tif", values, extratags=NODATA)

    def kept(**settings):
        found = tiles(folder, 8, **settings)
        assert sum(one.count for one in found.skipped) == 6 - len(found.images)
        return [parsed(name)[1] for name in found.images.ids]

    assert kept() == [24, 32, 40]
    assert kept(nodata=-1) == [24, 40]
    assert kept(empty_spread=2) == [32, 40]
    assert len(kept(empty_spread=None)) == 6
    with pytest.raises(UsageError, match=r"no tile is left .*empty_spread"):
        kept(empty_spread=1000)


def test_a_narrow_scene_gives_narrow_tiles_and_saved_vectors_give_none(folder):
    tifffile.imwrite(folder / "a.tif", noise(10, 48, 3))
    np.save(folder / "vectors.npy", noise(200, 64, dtype="f4"))
    images = tiles(folder).images
    assert [image.shape for image in images] == [(3, 10, 24)] * 2
    assert images.store.positions(np.arange(2))["height"].tolist() == [10, 10]


def test_damage_costs_only_its_tiles(folder):
    tifffile.imwrite(path := folder / "a.tif", noise(64, 64, 3), **TILED)
    with tifffile.TiffFile(path) as file:
        offset = file.pages[0].dataoffsets[1]
    content = bytearray(path.read_bytes())
    (folder / "half.tif").write_bytes(content[: len(content) // 2])
    content[offset : offset + 20] = bytes(20)
    path.write_bytes(content)
    found = tiles(folder, 32)
    assert found.images.ids == ["a.tif/x0_y0_s32", "a.tif/x0_y32_s32", "a.tif/x32_y32_s32"]
    assert [one.path for one in found.skipped] == ["half.tif", "a.tif"]
    assert found.skipped[1].reason == "1 of its 4 tiles cannot be decoded"


def test_a_scene_is_scanned_once_and_a_change_is_noticed(folder, monkeypatch):
    tifffile.imwrite(path := folder / "a.tif", values := noise(48, 48, 3), **TILED)
    before = tiles(folder).images
    with monkeypatch.context() as patched:
        patched.delattr(scan, "look_at")
        assert tiles(folder).images.ids == before.ids
    values[0, 30] = 0
    tifffile.imwrite(path, values, **TILED)
    os.utime(path, (1, 1))
    np.testing.assert_array_equal(before[0].permute(1, 2, 0), values[:24, :24])
    with pytest.raises(ReadFailure, match="changed"):
        before[1]
    assert (tiles(folder).images.store.digests != before.store.digests).tolist() == [
        False,
        True,
        False,
        False,
    ]


def test_shuffled_tiles_do_not_decode_their_scenes_again(folder, monkeypatch):
    scenes = {f"{number}.png": noise(600, 600, seed=number) for number in range(4)}
    for name, values in scenes.items():
        Image.fromarray(values).save(folder / name)
    monkeypatch.setattr(recent, "BYTES", 1 << 18)
    train = load_dataset(DataSettings(name=str(folder), tile=200), in_memory=False).train
    recent.RECENT.clear()
    monkeypatch.delattr(scene, "open_raster")
    for i, (name, x, y, size) in enumerate(map(parsed, train.ids)):
        np.testing.assert_array_equal(train[i][0], scenes[name][y : y + size, x : x + size])


def test_a_pass_in_order_decodes_each_strip_once(folder, monkeypatch):
    tifffile.imwrite(folder / "a.tif", noise(300, 1000), rowsperstrip=7, compression="zlib")
    monkeypatch.setattr(recent, "BYTES", 1 << 15)
    decoded, decode = [], windows._Segments._decoded
    monkeypatch.setattr(
        windows._Segments, "_decoded", lambda *given: decoded.append(given[2]) or decode(*given)
    )
    tiles(folder, 64, workers=0)
    assert decoded == list(range(43))


def test_resuming_names_a_changed_tile(folder, tmp_path):
    tifffile.imwrite(folder / "a.tif", values := noise(H, W))
    keep_splits(tmp_path / "splits.json", (before := tiles(folder)).partition)
    resumed = Opened(splits=Kept.read(tmp_path / "splits.json"), exactly=True)
    assert tiles(folder, opened=resumed).split.tolist() == before.split.tolist()
    values[30, 5] = 0
    tifffile.imwrite(folder / "a.tif", values)
    with pytest.raises(UsageError, match=r"1 image with other content \(a.tif/x0_y24_s24"):
        tiles(folder, opened=resumed)


def test_only_recent_values_are_kept(monkeypatch):
    monkeypatch.setattr(recent, "BYTES", 25_000)
    kept, made = recent.Recent(), []
    for key in "abacab":
        kept.get(key, lambda key=key: made.append(key), lambda _: 10_000)
    assert made == list("abcb")


def splits_by(found, key):
    assert set(found.split) >= {0, 1, 2}
    splits = {}
    for name, split in zip(found.images.ids, found.split, strict=True):
        splits.setdefault(key(name), set()).add(split)
    return max(map(len, splits.values()))


def test_scenes_and_patients_stay_in_one_split(folder):
    for number in range(24):
        (place := folder / ("ill", "well")[number // 12]).mkdir(exist_ok=True)
        tifffile.imwrite(place / f"p{number // 2}-{number}.tif", noise(24, 24, seed=number))
    found = tiles(folder, 8)
    assert (found.partition.groups, splits_by(found, file_of)) == (24, 1)
    assert found.images.labels.tolist() == [0] * 108 + [1] * 108
    assert splits_by(tiles(folder, 8, group=r"(p\d+)-\d+.tif$"), lambda name: name.split("-")[0]) == 1
    assert splits_by(tiles(folder, 8, group="none"), file_of) > 1


def test_one_scene_is_split_by_blocks_that_share_no_pixel(folder):
    tifffile.imwrite(folder / "a.tif", noise(259, 261))
    found = tiles(folder, 8)
    assert "splits go by blocks of 32 pixels" in found.partition.notes[-1]
    assert found.partition.groups == 64
    assert splits_by(found, lambda name: (parsed(name)[1] // 32, parsed(name)[2] // 32)) == 1
    covered = np.zeros((3, 259, 261), bool)
    for (_, x, y, _), split in zip(map(parsed, found.images.ids), found.split, strict=True):
        covered[split, y : y + 8, x : x + 8] = True
    assert (covered.sum(0) == 1).all()


@pytest.mark.parametrize(
    ("table", "expected"),
    [
        ("file,label\na.tif,p\nb,q", "pppqqq"),
        ("id,label\na.tif/x24_y0_s24,q\na.tif,p\nb.tif/x36_y0_s24,r", "pqp--r"),
        ("file,x,y,label\na.tif,30,23,p\nb.tif,59,5,q\nb.tif,0,24,r", "-p---q"),
        ("file,x,y,label\na.tif,36.0,0,p\nb.tif,,,q", "--pqqq"),
        ("id,file,x,y,class\na.tif/x36_y0_s24,a.tif,36,0,p\nb.tif/x0_y0_s24,b.tif,0,0,q", "--pq--"),
        ("id,file,class\na.tif/x36_y0_s24,a.tif,p\nb.tif/x0_y0_s24,b.tif,q", "--pq--"),
        ("file,x,y,label\na,30,23,p\nB,36,0,q", "-p---q"),
        ("file,x,y,label\na.tif,60,0,p\na.tif,0,0,q\nb.tif,59,23,p", "q----p"),
        ("file,x (px),y (px),label\na.tif,30,23,p\nb.tif,59,5,q", "-p---q"),
        ("file,Centroid Y px,Centroid X px,X µm,Y µm,label\na.tif,23,30,1,1,p\nb.tif,5,59,1,1,q", "-p---q"),
        ("file;x;y;label\na.tif;1.000;0;p\nb.tif;30;0;q", None),
        ("file;x;y;label\na.tif;0;2,000;p\nb.tif;30;0;q", None),
        ("id,label\na.tif/x0_y0_s32,p\nb.tif/x0_y0_s32,q", None),
        ("file,x,y,label\na.tif,11.58,8.1,p\nb.tif,13.4,2.5,q", "p--q--"),
    ],
)
def test_a_table_names_scenes_tiles_or_pixels(folder, tmp_path, table, expected):
    for name in "ab":
        tifffile.imwrite(folder / f"{name}.tif", noise(24, 60))
    (path := tmp_path / "labels.csv").write_text(table, encoding="utf-8")
    if expected is None:
        with pytest.raises(UsageError, match="line 2"):
            tiles(folder, labels=path)
    else:
        found = tiles(folder, labels=path)
        assert "".join([*found.classes, "-"][label] for label in found.images.labels) == expected


@pytest.mark.parametrize(
    ("table", "message"),
    [
        ("x,y,label\n3,4,p\n30,4,q", "add a column 'file'"),
        ("id,x,y,kind\n1,3,4,p\n2,30,4,q", "add a column 'file'"),
        ("file,x (µm),y (µm),label\na.tif,3,4,p", "not in pixels"),
        ("file,x %,y %,label\na.tif,3,4,p", "not in pixels"),
        ("file,x,y,label\na.tif,3,20,p", "a.tif has no tile at x=3 y=20"),
    ],
)
def test_positions_that_name_no_tile_are_explained(folder, tmp_path, table, message):
    tifffile.imwrite(folder / "a.tif", noise(20, 60))
    (path := tmp_path / "labels.csv").write_text(table, encoding="utf-8")
    with pytest.raises(UsageError, match=message):
        tiles(folder, labels=path)


@pytest.mark.parametrize(("job", "more"), [("adapt", {"weights": "patches"}), ("pretrain", {})])
@pytest.mark.parametrize("limit", [{"time": "1m"}, {"plan": True}])
def test_the_search_for_empty_tiles_stops_in_time_and_continues(
    job, more, limit, folder, tmp_path, monkeypatch
):
    for name in "abcd":
        tifffile.imwrite(folder / f"{name}.tif", noise(24, 72))
    look_at, seen = scan.look_at, []
    monkeypatch.setattr(scan, "look_at", lambda *given: seen.append(given) or look_at(*given))
    monkeypatch.setattr(scan, "time", SimpleNamespace(time=lambda: 20 * len(seen)))
    monkeypatch.setattr(scan, "_PIXELS", 1)
    with pytest.raises(UsageError, match=r"1 of 4 are done and kept, .* about 3:00"):
        getattr(sg, job)(folder, out=tmp_path / "run", tile=24, **limit, **more)
    assert len(seen) == 4
    assert (len(tiles(folder).images), len(seen)) == (12, 4 + 9)
