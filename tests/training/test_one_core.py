"""The recipe one-core: its encoder trains on small views, and is evaluated on whole images."""

import pytest
import torch

import stopgrad as sg
from stopgrad.config.auto import work_in
from stopgrad.config.facts import Facts, Machine
from stopgrad.config.resolve import resolve
from stopgrad.data.sources import Survey
from stopgrad.errors import UsageError
from stopgrad.migrations.settings import migrate_settings
from stopgrad.networks.convnets import EqualContrast, Quarters
from stopgrad.networks.encoders import EncoderSettings, build_encoder
from stopgrad.runs.processes import launch
from stopgrad.stored.run import RunFolder
from stopgrad.training.muon import equalised_roughly
from stopgrad.training.optimizer import build_optimizer
from stopgrad.training.pretrain import complete, run
from stopgrad.training.session import Session
from stopgrad.training.trainer import Trainer

FEW = {
    "recipe": "one-core",
    "data": {"name": "digits", "limit": 8},
    "batch_size": 4,
    "device": "cpu",
    "epochs": 2,
}


def session_of(**changes):
    settings = complete(resolve(FEW | changes))
    return Session.open(settings, launch(settings))


@pytest.mark.parametrize("size", [8, 24, 33, 64])
def test_the_vector_of_convnet_m_has_the_four_quarters_of_an_image_of_any_size(size):
    encoder = build_encoder(EncoderSettings(name="convnet-m"), 3, 32).eval()
    assert encoder(torch.rand(2, 3, size, size)).shape == (2, encoder.width) == (2, 4 * 256)


def test_convnet_m_has_the_weights_of_the_stored_trials():
    encoder = build_encoder(EncoderSettings(name="convnet-m"), 3, 32)
    convolutions = 16 * 3 * 32 + 9 * 32 * 64 + 9 * 64 * 128 + 128 * 256
    assert sum(weight.numel() for weight in encoder.parameters()) == convolutions + 2 * (32 + 64 + 128 + 256)


@pytest.mark.parametrize(("whole", "view"), [(32, 24), (16, 12)])
def test_the_views_follow_the_size_of_whole_images(whole, view):
    session = session_of(view_size=whole)
    batches = session.batches()
    assert [one.shape[-2:] for one in next(batches.epoch(0)).views] == [(view, view)] * 4
    batches.close()
    assert session.embedder.size == whole
    assert all(module.training for module in session.learner.encoder.modules())


def test_an_encoder_for_one_size_refuses_smaller_views():
    with pytest.raises(UsageError, match=r"24 pixels, but convnet-s takes only .* --set views=moderate"):
        session_of(encoder={"name": "convnet-s"})
    assert session_of(encoder={"name": "convnet-s"}, views="moderate").views.size == 32


@pytest.mark.parametrize("shape", [(1, 1), (3, 3), (4, 4), (5, 2)])
def test_quarters_are_those_of_adaptive_pooling(shape):
    maps = torch.rand(2, 3, *shape)
    pooled = torch.nn.functional.adaptive_avg_pool2d(maps, 2)
    torch.testing.assert_close(Quarters()(maps), pooled.permute(0, 2, 3, 1).flatten(1))


def test_strong_patches_get_one_contrast_and_flat_ones_stay_weak():
    maps = torch.tensor([10.0, 100.0, 0.01]).expand(1, 4, 1, 3)
    assert EqualContrast()(maps)[0, 0, 0].tolist() == pytest.approx([1, 1, 0.03], abs=0.005)


@pytest.mark.parametrize(("name", "channels"), [("convnet-64", 256), ("convnet-128", 512)])
def test_the_last_layer_starts_as_the_mean_over_the_image(name, channels):
    body, images = build_encoder(EncoderSettings(name=name), 3, 32).eval().body, torch.rand(2, 3, 32, 32)
    torch.testing.assert_close(body(images), body[:-2](images).mean((2, 3)).repeat(1, 512 // channels))


@pytest.mark.parametrize(
    ("minutes", "cores", "images", "expected"),
    [
        (5, 1, 50_000, ("convnet-64", 12)),
        (5, 2, 50_000, ("convnet-128", 12)),
        (10, 1, 6000, ("convnet-128", 100)),
        (600, 8, 10**7, ("convnet-128", 1)),
    ],
)
def test_network_and_epochs_follow_time_cores_and_images(minutes, cores, images, expected):
    changes = {"recipe": "one-core", "work": work_in(60 * minutes, cores * 1e11, "one-core")}
    own = resolve(
        changes | {"data": {"name": "photos"}}, Facts(Machine("cpu"), Survey(images, 9, 32, 32, None))
    )
    assert (own.encoder.name, own.epochs) == expected
    assert own.schedule.warmup_epochs == own.epochs / 32


@pytest.mark.parametrize("precision", ["fp32", "bf16"])
@pytest.mark.parametrize("recipe", ["one-core", "one-core-0.5"])
def test_muon_rounds_only_where_recipe_and_precision_ask_for_it(recipe, precision):
    session = session_of(recipe=recipe)
    optimizer = build_optimizer(session.settings.optimizer, session.learner, precision=precision)
    assert (optimizer._equalised is equalised_roughly) == ((recipe, precision) == ("one-core", "bf16"))


def test_only_the_layers_in_the_middle_get_gradients():
    body = session_of().learner.encoder.body
    trained = {name.split(".")[0] for name, weight in body.named_parameters() if weight.requires_grad}
    assert trained == {"block1", "block2", "block3"}


def test_a_run_of_release_0_5_keeps_its_recipe():
    stored = resolve(FEW | {"recipe": "one-core-0.5"}).model_dump(mode="json")
    del stored["view_count"], stored["optimizer"]["follows_precision"]
    then = resolve(migrate_settings(stored | {"format": 5, "recipe": "one-core"}, "config.yaml"))
    assert then == resolve(FEW | {"recipe": "one-core-0.5"})
    assert migrate_settings({"format": 6, "recipe": "one-core"}, "config.yaml")["recipe"] == "one-core"


def test_a_stopped_run_ends_with_the_same_bits_and_a_solved_layer(
    tmp_path, unmeasured, same_state, monkeypatch
):
    settings = resolve(FEW | {"method": "byol", "data": {"name": "digits", "limit": 12}})
    run(settings, tmp_path / "whole", show_progress=False)
    with monkeypatch.context() as patch:
        patch.setattr(Trainer, "judge", lambda _: 1 / 0)  # after the checkpoint of the first epoch
        with pytest.raises(ZeroDivisionError):
            run(settings, tmp_path / "stopped", show_progress=False)
    before = sg.load_encoder(tmp_path / "stopped")
    run(settings, tmp_path / "stopped", resume=True, show_progress=False)
    same_state(*(RunFolder(tmp_path / name).checkpoint for name in ("whole", "stopped")))
    images = torch.rand(2, 1, 32, 32)
    first, second = before(images).chunk(2, dim=1)
    torch.testing.assert_close(first, second)  # still the mean over the image, twice
    assert not torch.allclose(*sg.load_encoder(tmp_path / "whole")(images).chunk(2, dim=1))
