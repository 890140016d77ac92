"""A user's own views: what the callable gets, and what becomes of its result."""

import random

import numpy as np
import pytest
import torch
from PIL import Image, ImageFilter
from torch.utils.data import Dataset, Subset, TensorDataset
from torchvision import transforms as v1
from torchvision.datasets import FakeData
from torchvision.transforms import v2

from stopgrad.data.batches import CalledBatches
from stopgrad.data.drawings import drawings
from stopgrad.data.in_memory.normalised import stated_by
from stopgrad.data.in_memory.samples import SampleStore
from stopgrad.data.in_memory.yielded import Yielded
from stopgrad.data.own_views import CalledViews, OwnViews, PerView
from stopgrad.data.parts import ArrayPart, SamplePart
from stopgrad.errors import UsageError
from stopgrad.jobs.own_inputs import own_inputs

PIXELS = torch.randint(0, 256, (12, 3, 1, 1), dtype=torch.uint8, generator=torch.Generator().manual_seed(0))
IMAGES = (PIXELS // 2 + torch.arange(64, dtype=torch.uint8).view(8, 8)).contiguous()
PART = ArrayPart(IMAGES, None, list(map(str, range(12))))
NORMALISE = ((0.4, 0.5, 0.6), (0.2, 0.1, 0.3))
TO_TENSOR = [v2.ToImage(), v2.ToDtype(torch.float32, scale=True)]
NORMALISED = v1.Compose([v1.ToTensor(), v1.Normalize(*NORMALISE)])


def tried(code, part=PART, size=8):
    return CalledViews.tried_on(part, OwnViews(**OwnViews.of(code)), size)


def noisy(x):
    return x + 0.01 * (torch.randn_like(x) + np.random.randn() + random.random())  # noqa: NPY002


@pytest.mark.parametrize(
    ("code", "takes"),
    [
        (v2.Compose([*TO_TENSOR, v2.Normalize(*NORMALISE)]), "picture"),
        (v1.Compose([v1.ToTensor(), v1.Normalize(*NORMALISE)]), "picture"),
        (torch.nn.Sequential(v2.Identity(), v2.Normalize(*NORMALISE)), "tensor"),
        (lambda picture: [NORMALISED(picture), NORMALISED(picture)], "picture"),
        (v2.PILToTensor(), "picture"),
        (v2.RandomHorizontalFlip(p=0), "tensor"),
        (lambda x: x.mul_(1), "tensor"),
        (lambda picture: picture.filter(ImageFilter.GaussianBlur(0)), "picture"),
        (lambda picture: np.array(picture.convert("RGB")), "picture"),
    ],
)
def test_code_that_changes_nothing_gives_the_images_in_0_to_1(code, takes):
    views = tried(code)
    assert views.takes == takes
    for view in views.stacked(PART, range(12), 2, seed=0, epoch=0):
        torch.testing.assert_close(view, IMAGES / 255)


def test_a_pipeline_for_colours_takes_grey_images():
    grey = ArrayPart(IMAGES[:, :1], None, PART.ids)
    views = tried(v1.Compose([v1.ToTensor(), v1.Normalize(*NORMALISE)]), grey)
    torch.testing.assert_close(views.stacked(grey, range(12), 1, 0, 0)[0], grey.images / 255)


def test_views_have_the_size_and_the_number_that_the_code_gives():
    views = tried(PerView((v2.RandomResizedCrop(6), v2.CenterCrop(6), v2.Resize(6))))
    assert (views.size, views.per_call) == (6, 3)
    torch.testing.assert_close(views.stacked(PART, [4], 3, 0, 0)[1, 0], IMAGES[4, :, 1:7, 1:7] / 255)
    assert tried(lambda x: x[:, :4], size=5).stacked(PART, [0], 2, 0, 0).shape == (2, 1, 3, 5, 5)


@pytest.mark.parametrize(
    ("code", "says"),
    [
        (lambda x: (x - 0.5) / 0.2, "leave out any normalisation"),
        (lambda x: 255 * x, "images are in"),
        (lambda x: None, "must return a tensor, an array or a PIL image, or a list of them, got NoneType"),
        (lambda x: [x, x[:, :4, :6]], "must have one shape"),
        (lambda x: x[:2], r"must return images \(3, H, W\), got \(2, 8, 8\)"),
        (lambda x: x.nothing, r"lambda failed in test_own_views.py, line \d+: AttributeError"),
    ],
)
def test_code_that_gives_no_such_images_is_refused(code, says):
    with pytest.raises(UsageError, match=says):
        tried(code)


def test_views_depend_on_seed_epoch_and_image_alone_and_leave_the_generators_as_they_were():
    views = tried(noisy)

    def epoch(number, start=0, **changes):
        batches = CalledBatches(PART, views, 4, **{"seed": 0, "workers": 0, **changes})
        made = torch.stack([torch.stack(batch.views) for batch in batches.epoch(number, start)])
        batches.close()
        return made

    before = torch.get_rng_state(), np.random.get_state()[1], random.getstate()  # noqa: NPY002
    whole = epoch(1)
    assert torch.equal(torch.get_rng_state(), before[0])
    assert (np.random.get_state()[1] == before[1]).all()  # noqa: NPY002
    assert random.getstate() == before[2]
    assert torch.equal(epoch(1, start=2), whole[2:])
    assert torch.equal(epoch(1, workers=2), whole)
    assert torch.equal(epoch(1, rank=1, world=2), whole[:, :, 2:])
    draws = [
        views.stacked(PART, [row], 2, *at) - IMAGES[row] / 255
        for row in (0, 1)
        for at in [(0, 0), (0, 1), (1, 0)]
    ]
    assert len({round(float(view.std()), 7) for drawn in draws for view in drawn}) == 12


def test_code_with_a_generator_of_its_own_is_noticed():
    generator = torch.Generator()
    assert not tried(lambda x: x * torch.rand((), generator=generator)).repeats
    assert tried(noisy).repeats


@pytest.mark.parametrize(
    "code", [lambda x: x.add_(1).numpy()[:, 1:], lambda x: np.add(x, 1, out=x)[:, 1:].copy()]
)
def test_samples_reach_the_code_as_they_are_and_stay_so(code):
    part = SamplePart(1000 * torch.randn(12, 2, 5), None, PART.ids)
    before = part.images.clone()
    made = tried(code, part).stacked(part, range(12), 2, 0, 0)
    assert torch.equal(made, torch.stack([before[..., 1:] + 1] * 2))
    assert torch.equal(part.images, before)


class Pictures(Dataset):
    def __init__(self, transform=None):
        self.transform = transform

    def __len__(self):
        return len(IMAGES)

    def __getitem__(self, i):
        picture = Image.fromarray(IMAGES[i].permute(1, 2, 0).numpy())
        return self.transform(picture) if self.transform else picture, i % 2


CROP = v2.Compose([v2.RandomResizedCrop(8), *TO_TENSOR])


@pytest.mark.parametrize(
    ("data", "yields"),
    [
        (Pictures(PerView((CROP, CROP))), True),
        (Subset(Pictures(CROP), range(8)), True),
        ([((x, x + 1), 0) for x in IMAGES / 255], True),
        (Pictures(v2.Compose(TO_TENSOR)), False),
        (TensorDataset(IMAGES / 255, IMAGES / 255), False),  # as with masks
        (IMAGES, False),
        (["a.png"], False),
    ],
)
def test_a_data_set_yields_views_if_its_items_have_several_or_change(data, yields):
    assert (Yielded.found_in(data) is not None) == yields


def test_a_data_set_with_a_transform_is_evaluated_without_it_and_stays_as_it_is():
    given = Subset(Pictures(CROP), [3, 5, 7, 9])
    data, views, are_samples = own_inputs(given, None, has_module=True)
    assert not are_samples
    assert np.array_equal(data[1][0], IMAGES[5].permute(1, 2, 0))
    assert given.dataset.transform is CROP
    assert views.dataset is given


@pytest.mark.parametrize(
    ("data", "has_module", "views", "are_samples"),
    [
        (np.zeros((9, 20)), True, noisy, True),
        (np.zeros((9, 20), np.uint8), True, noisy, True),
        (torch.zeros(9, 3, 128), True, noisy, True),
        (TensorDataset(torch.zeros(9, 3, 128), torch.zeros(9)), True, noisy, True),
        (IMAGES, True, noisy, False),
        (Pictures(), True, noisy, False),
        (["a.png"], True, noisy, False),
        ("photos", True, noisy, False),
        (torch.zeros(9, 16, 16), True, "mild", False),
        (torch.zeros(9, 16, 16), False, noisy, False),
    ],
)
def test_arrays_stay_as_they_are_for_own_encoders_and_views(data, has_module, views, are_samples):
    assert own_inputs(data, views, has_module).are_samples == are_samples


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (np.array([[1, 2], [3, np.nan]]), "sample 1: has NaN"),
        ([np.zeros(3), np.zeros(4)], r"sample 1: has the shape \(4,\), but the first has \(3,\)"),
        (np.zeros(5), r"expected a shape such as \(N, length\)"),
        (np.array([["a"]]), "must hold only numbers"),
        (np.zeros((2, 2), complex), "complex"),
    ],
)
def test_samples_are_finite_numbers_of_one_shape(data, says):
    with pytest.raises(UsageError, match=says):
        SampleStore(data)


@pytest.mark.parametrize("shape", [(1,), (50,), (3, 50), (50, 3), (20, 30), (3, 9, 9), (2, 3, 4, 5)])
def test_samples_of_any_shape_are_drawn(shape):
    drawn = drawings(torch.randn(2, 1, *shape, generator=torch.Generator().manual_seed(0)), 16)
    assert drawn.shape == (2, 1, 3, 16, 16)
    assert 0 <= drawn.min() <= drawn.max() <= 1
    assert shape == (1,) or not torch.equal(*drawn)


def test_a_data_set_of_torchvision_keeps_no_normalisation_without_its_transform():
    given = FakeData(4, (3, 8, 8), transform=PerView((NORMALISED, NORMALISED)))
    assert stated_by(given)
    assert not stated_by(own_inputs(given, None, has_module=False).data)
