"""Images that have passed the user's transforms, or that Hugging Face reads from an archive."""

import io
import zipfile

import datasets
import numpy as np
import pytest
import torch
from PIL import Image
from torch.utils.data import Subset, TensorDataset
from torchvision import transforms
from torchvision.transforms import v2

from stopgrad.errors import UsageError

from .test_in_memory import FIRST, PIXELS, found, pixels

TENSORS = torch.from_numpy(FIRST) / 255
IMAGENET = transforms.Normalize([0.485, 0.456, 0.406], [0.229, 0.224, 0.225])
OWN = [0.7, 0.55, 0.68], [0.17, 0.21, 0.15]
pytestmark = pytest.mark.filterwarnings("error:.*Normalize")


class Transformed(torch.utils.data.Dataset):
    def __init__(self, transform):
        self.transform = transform

    def __len__(self):
        return len(TENSORS)

    def __getitem__(self, i):
        return self.transform(TENSORS[i])


@pytest.mark.parametrize("given", [{}, {"range": "image"}])
@pytest.mark.parametrize(
    "images",
    [
        TensorDataset(IMAGENET(TENSORS)),
        (2 * TENSORS - 1).permute(0, 2, 3, 1).numpy(),
        Subset(Transformed(transforms.Compose([transforms.Normalize(*OWN)])), range(24)),
        Subset(Transformed(v2.Compose([v2.Normalize(*OWN)])), range(9))
        + Subset(Transformed(IMAGENET), range(9, 24)),
    ],
)
def test_normalize_is_undone(images, given):
    np.testing.assert_array_equal(pixels(images, **given), FIRST)


def test_also_after_resizing():
    resize = transforms.Resize((16, 16))
    undone = pixels(Transformed(transforms.Compose([resize, transforms.Normalize(*OWN)])))
    np.testing.assert_allclose(undone, 255 * resize(TENSORS), atol=0.501)


def test_a_run_that_measured_a_range_reads_the_values_as_before():
    raw, undone = (found(IMAGENET(TENSORS), **given).images for given in ({"range": (-3, 3)}, {}))
    np.testing.assert_allclose(raw[0], 255 * (IMAGENET(TENSORS[0]) + 3) / 6, atol=0.501)
    assert raw.store.stamp(0) != undone.store.stamp(0)


def test_an_unknown_normalize_is_named_and_other_floats_are_left_alone():
    with pytest.warns(UserWarning, match="passed Normalize"):
        found(transforms.Normalize(*OWN)(TENSORS))
    found(np.random.default_rng(0).normal(0, 1, (8, 20, 20)))
    found(TENSORS * 1000 - 500)


def test_a_hugging_face_data_set_in_a_zip_archive(tmp_path):
    with zipfile.ZipFile(tmp_path / "train.zip", "w") as archive:
        for i, values in enumerate(PIXELS):
            Image.fromarray(values).save(content := io.BytesIO(), "png")
            archive.writestr(f"{i:02}.png", content.getvalue())
    cells = [{"bytes": None, "path": f"zip://{i:02}.png::{tmp_path / 'train.zip'}"} for i in range(24)]
    images = datasets.Dataset.from_dict({"image": cells}).cast_column("image", datasets.Image())
    np.testing.assert_array_equal(pixels(images), FIRST)
    (tmp_path / "train.zip").unlink()
    with pytest.raises(UsageError, match=r"zip://00\.png cannot be read"):
        found(images)
