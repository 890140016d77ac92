"""The short programs in the description of an export, which show how to use it without this package."""

_OPEN = """\
from PIL import Image, ImageOps

picture = ImageOps.exif_transpose(Image.open("photo.jpg")).convert("{mode}")
"""
_PIXELS = """\
pixels = np.array(picture).reshape(1, picture.height, picture.width, -1).transpose(0, 3, 1, 2)
"""
EXAMPLES: dict[str, str] = {
    "safetensors": """\
import stopgrad as sg
import torch

encoder = sg.load_encoder(".")
with torch.no_grad():
    vectors = encoder(encoder.transform("photo.jpg")[None])
""",
    "timm": f"""\
import timm
import torch
{_OPEN}
model = timm.create_model("local-dir:.", pretrained=True).eval()
transform = timm.data.create_transform(**timm.data.resolve_model_data_config(model))
with torch.no_grad():
    vectors = model(transform(picture)[None])
""",
    "torch": f"""\
import numpy as np
import torch
{_OPEN}{_PIXELS}
model = torch.export.load("model.pt2").module()
with torch.no_grad():
    vectors = model(torch.from_numpy(pixels))
""",
    "onnx": f"""\
import numpy as np
import onnxruntime
{_OPEN}{_PIXELS}
session = onnxruntime.InferenceSession("model.onnx")
(vectors,) = session.run(None, dict(images=pixels))
""",
}
"""Code that turns ``photo.jpg`` into a vector (1, D), to run in the export's folder.

The description file of each export includes its example.
"""
_VALUES = """\
import tifffile

with tifffile.TiffFile("image.tif") as file:
    values, last = file.asarray().astype("float32"), file.series[0].axes[-1]
values = np.array(values if last == "X" else np.moveaxis(values, -1, 0), ndmin=3)  # bands, height, width
"""
BAND_BY_BAND = """\
config = timm.data.resolve_model_data_config(model)
resize = timm.data.create_transform(**config, normalize=False)
mean, std = (torch.tensor(config[key])[:, None, None] for key in ("mean", "std"))
def transform(pixels):
    return (torch.cat([resize(Image.fromarray(band)) for band in pixels]) / 255 - mean) / std
"""
_TIMM_FOR_BANDS = f"""\
import numpy as np
import timm
import torch
from PIL import Image
{_VALUES}{{steps}}
model = timm.create_model("local-dir:.", pretrained=True).eval()
{BAND_BY_BAND}with torch.no_grad():
    vectors = model(transform(pixels)[None])
"""


def example_for(format: str, steps: str | None) -> str:
    """Return the program for a format. ``steps`` is `RawInput.code`, if the model takes a file's values."""
    if steps is None:
        return EXAMPLES[format]
    if format == "timm":
        return _TIMM_FOR_BANDS.format(steps=steps)
    example = EXAMPLES[format].replace(_OPEN + _PIXELS, _VALUES + "pixels = values[None]\n")
    return example.replace("photo.jpg", "image.tif")
