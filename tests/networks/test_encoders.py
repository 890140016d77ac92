import pytest
import torch
from torch import nn

from stopgrad.errors import UsageError
from stopgrad.networks._unset import unset_encoder
from stopgrad.networks.encoders import SMALL, EncoderSettings, build_encoder


def weights(encoder):
    return sum(parameter.numel() for parameter in encoder.parameters())


def test_convnet_s_is_the_published_one():
    encoder = build_encoder(EncoderSettings(), channels=1, image_size=16)
    convolutions = [layer for layer in encoder.modules() if isinstance(layer, nn.Conv2d)]
    shapes = [(c.out_channels, c.kernel_size, c.stride) for c in convolutions]
    assert shapes == [(width, (3, 3), (2, 2)) for width in (32, 64, 128)]
    # weights by hand: convolutions, Linear 512 -> 128, scale and shift of four batch norms
    norms = 2 * (32 + 64 + 128 + 128)
    assert weights(encoder) == 9 * (1 * 32 + 32 * 64 + 64 * 128) + 512 * 128 + norms
    assert encoder.width == 128


@pytest.mark.parametrize("size", [7, 16, 28, 33])
@pytest.mark.parametrize("channels", [1, 3])
def test_convnet_s_takes_any_size(size, channels):
    encoder = build_encoder(EncoderSettings(), channels, size)
    assert encoder.training
    assert encoder(torch.rand(4, channels, size, size)).shape == (4, 128)


@pytest.mark.parametrize(
    ("stem", "size", "side"), [("auto", 32, 4), ("auto", 64, 2), ("imagenet", 32, 1), ("cifar", 64, 8)]
)
def test_stems_of_resnet18(stem, size, side):
    """The CIFAR stem keeps the resolution: an 8-fold reduction, against 32-fold with ImageNet's."""
    encoder = unset_encoder(EncoderSettings(name="resnet18", stem=stem), channels=3, image_size=size)
    sides = []
    encoder.body.layer4.register_forward_hook(lambda module, inputs, output: sides.append(output.shape[-1]))
    assert encoder(torch.rand(2, 3, size, size)).shape == (2, encoder.width) == (2, 512)
    assert sides == [side]
    assert encoder.settings.stem == ("cifar" if side * 8 == size else "imagenet")


@pytest.mark.parametrize("name", SMALL)
def test_twice_the_image_size_is_less_than_twice_the_work_for_a_small_encoder(name):
    def multiplications(size):
        encoder, counts = unset_encoder(EncoderSettings(name=name), channels=3, image_size=size), []
        for layer in encoder.modules():
            if isinstance(layer, nn.Conv2d):
                layer.register_forward_hook(
                    lambda own, x, y: counts.append(y.numel() * own.weight[0].numel())
                )
        assert encoder(torch.rand(2, 3, size, size)).shape == (2, encoder.width)
        return sum(counts)

    small, large = multiplications(32), multiplications(64)
    assert small < large < 2 * small


@pytest.mark.parametrize("name", ["resnet-s", "resnet-p"])
def test_resnets_take_a_single_pixel(name):
    encoder = unset_encoder(EncoderSettings(name=name), channels=3, image_size=1)
    assert encoder.training
    assert encoder(torch.rand(2, 3, 1, 1)).shape == (2, encoder.width)


def test_resnets_are_those_of_torchvision_without_a_classifier():
    torchvision = pytest.importorskip("torchvision")
    for name, classifier in (("resnet18", 512 * 1000 + 1000), ("resnet50", 2048 * 1000 + 1000)):
        encoder = unset_encoder(EncoderSettings(name=name, stem="imagenet"), channels=3, image_size=32)
        with torch.device("meta"):
            theirs = getattr(torchvision.models, name)()
        assert weights(encoder) == weights(theirs) - classifier
        assert encoder.width == classifier // 1000 - 1


# mobilenetv3 returns other features than `num_features` says; the ViT needs to be told the image size
@pytest.mark.parametrize("name", ["resnet10t", "vit_tiny_patch16_224", "mobilenetv3_small_050"])
def test_timm_models_give_one_vector_an_image(name):
    encoder = unset_encoder(EncoderSettings(name=f"timm/{name}"), channels=1, image_size=32)
    assert encoder(torch.rand(2, 1, 32, 32)).shape == (2, encoder.width)
    assert encoder.training


def test_the_same_seed_gives_the_same_weights():
    def drawn(seed):
        torch.manual_seed(seed)
        return build_encoder(EncoderSettings(name="resnet-p"), 3, 32).body.conv1.weight

    first = drawn(1)
    assert torch.equal(first, drawn(1))
    assert not torch.equal(first, drawn(2))


def test_building_leaves_the_batch_norms_untouched():
    encoder = build_encoder(EncoderSettings(), 1, 16)
    norms = [layer for layer in encoder.modules() if isinstance(layer, nn.BatchNorm2d)]
    assert all(norm.num_batches_tracked == 0 and not norm.running_mean.any() for norm in norms)


@pytest.mark.parametrize(
    ("settings", "size", "says"),
    [
        (EncoderSettings(name="convnet"), 16, "did you mean 'convnet-s'"),
        (EncoderSettings(name="timm/resnt10t"), 32, "timm/resnet10t"),
        (EncoderSettings(name="timm/inception_v3"), 16, "cannot use 3x16x16 images"),
        (EncoderSettings(name="convnet-s", stem="cifar"), 16, "encoder.stem"),
        (EncoderSettings(name="timm/resnet18", stem="cifar"), 32, "encoder.stem"),
    ],
)
def test_what_cannot_be_built_is_named_in_one_line(settings, size, says):
    with pytest.raises(UsageError, match=says) as error:
        unset_encoder(settings, channels=3, image_size=size)
    assert "\n" not in str(error.value)


def test_fixed_statistics_of_batch_norm_see_no_batch():
    """In training the encoder gives each image what it gives it in evaluation, but learns all the same."""
    torch.manual_seed(0)
    images = 3 + 2 * torch.randn(8, 1, 16, 16)
    for kind in ("fixed", "batch"):
        encoder = build_encoder(EncoderSettings(batch_norm=kind), 1, 16)
        alone = encoder.eval()(images)
        batch = encoder.train()(images)
        assert torch.allclose(alone, batch) == (kind == "fixed")
        assert torch.equal(encoder.eval()(images), alone) == (kind == "fixed")
        batch.sum().backward()
        assert all(w.grad is not None for w in encoder.parameters())
