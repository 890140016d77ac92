"""ImageNet's official validation images are the test part, in each of their usual layouts."""

import shutil

import pytest

from stopgrad.data.sources import DataSettings, load_dataset
from stopgrad.errors import UsageError

from .layouts import WNIDS, imagenet


@pytest.mark.parametrize("labels", ["devkit", "kaggle", "folders"])
def test_each_image_has_its_class_and_part(labels, tmp_path):
    imagenet(tmp_path, labels)
    data = load_dataset(DataSettings(name="ilsvrc2012", dir=tmp_path))
    assert (len(data.train) + len(data.val), len(data.test)) == (30, 6)
    for part, folder in ((data.train, "train"), (data.val, "train"), (data.test, "val")):
        assert {name.split("/")[0] for name in part.ids} == {folder}
        shown = [WNIDS[part[i].sum(dim=(1, 2)).argmax()] for i in range(len(part))]
        assert [data.classes[label] for label in part.labels] == shown


@pytest.mark.parametrize(
    ("damage", "said"),
    [
        (lambda at: shutil.rmtree(at / "val"), "no images in val/"),
        (lambda at: shutil.rmtree(at / "train" / WNIDS[0]), "which train/ lacks"),
        (lambda at: next(at.glob("*.gz")).unlink(), "put ILSVRC2012_devkit_t12.tar.gz"),
        (lambda at: next(at.glob("*.gz")).write_text("x"), "damaged"),
        (lambda at: next(at.glob("val/*")).rename(at / "val/a.JPEG"), "val/a.JPEG has no label"),
    ],
)
def test_an_incomplete_copy_is_refused(damage, said, tmp_path):
    imagenet(tmp_path)
    damage(tmp_path)
    with pytest.raises(UsageError, match=said):
        load_dataset(DataSettings(name="ilsvrc2012", dir=tmp_path))
