"""Every colour type and bit depth of PNG, plain and interlaced, as in the basic files of PngSuite."""

import struct
import zlib

import numpy as np
import pytest

from stopgrad.data.decoding.decode import read_image

GREY, RGB, PALETTE, GREY_ALPHA, RGBA = 0, 2, 3, 4, 6
DEPTHS = {GREY: (1, 2, 4, 8, 16), RGB: (8, 16), PALETTE: (1, 2, 4, 8), GREY_ALPHA: (8, 16), RGBA: (8, 16)}
ADAM7 = ((0, 0, 8, 8), (0, 4, 8, 8), (4, 0, 8, 4), (0, 2, 4, 4), (2, 0, 4, 2), (0, 1, 2, 2), (1, 0, 2, 1))


def png(values, kind, depth, interlaced, palette):
    passes = [values[y::down, x::across] for y, x, down, across in ADAM7] if interlaced else [values]
    bits = (row[..., None] >> np.arange(depth)[::-1] & 1 for one in passes for row in one)
    chunks = [
        b"IHDR" + struct.pack(">2I5B", *values.shape[1::-1], depth, kind, 0, 0, interlaced),
        *[b"PLTE" + palette.tobytes()] * (kind == PALETTE),
        b"IDAT" + zlib.compress(b"".join(b"\0" + np.packbits(row).tobytes() for row in bits)),
        b"IEND",
    ]
    framed = ((len(one) - 4).to_bytes(4) + one + zlib.crc32(one).to_bytes(4) for one in chunks)
    return b"\x89PNG\r\n\x1a\n" + b"".join(framed)


@pytest.mark.parametrize("interlaced", [0, 1])
@pytest.mark.parametrize(("kind", "depth"), [(kind, depth) for kind in DEPTHS for depth in DEPTHS[kind]])
def test_its_pixels(kind, depth, interlaced, tmp_path):
    random, white = np.random.default_rng(0), 2**depth - 1
    values = random.integers(white + 1, size=(11, 13, 3 if kind in (RGB, RGBA) else 1))
    values[0], values[1] = 0, white
    palette = random.integers(256, size=(white + 1, 3), dtype=np.uint8)
    expected = palette[values[..., 0]] if kind == PALETTE else values * 255 / white
    if kind in (GREY_ALPHA, RGBA):
        values = np.dstack([values, np.full((11, 13), white)])
    (tmp_path / "a.png").write_bytes(png(values, kind, depth, interlaced, palette))
    found = read_image(str(tmp_path / "a.png"), 3).transpose(1, 2, 0).astype(float)
    assert np.abs(found - expected).max() <= (depth == 16)
