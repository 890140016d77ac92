"""Labels that arrive after a run has ended."""

import errno
import json
import shutil

import numpy as np
import pytest
import torch
from typer.testing import CliRunner

import stopgrad as sg
from stopgrad.adaptation import labels as label_maps
from stopgrad.adaptation import refit
from stopgrad.adaptation.labels import STRETCHES, fit_labels
from stopgrad.cli import app
from stopgrad.errors import UsageError
from stopgrad.stored.run import Run

from .savings import take

pytestmark = pytest.mark.usefixtures("quick_runs")


def names(numbers):
    return [f"{i:02}.png" for i in numbers]


def table(file, numbers, **columns):
    columns = {"id": "{:02}.png".format, "label": lambda i: ("=a", "bä", "c")[i % 3]} | columns
    rows = [columns, *([str(cell(i)) for cell in columns.values()] for i in numbers)]
    file.write_text("\n".join(map(",".join, rows)), encoding="utf-8")
    return file


def files(folder):
    return {file: file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def computed(run, images, numbers):
    encoder = sg.load_encoder(run)
    return encoder(torch.stack([encoder.transform(images / name) for name in names(numbers)])).detach()


def adapt(images, out, **more):
    sources = [{"weights": "patches", "size": 16}]
    sg.adapt(images, out, sources=sources, ignore="none", choose_by="rule", views=1, width=24, **more)
    return out


@pytest.fixture(scope="module", autouse=True)
def vectors_kept(quick_runs):
    with pytest.MonkeyPatch.context() as patch:
        take(patch, "vectors")
        yield


@pytest.fixture(scope="module")
def images(stripes, tmp_path_factory):
    folder = tmp_path_factory.mktemp("refit") / "images"
    folder.mkdir()
    for file in stripes.glob("*/*.png"):
        shutil.copy(file, folder)
    return folder


@pytest.fixture(scope="module")
def old(images, quick_probes):
    out = adapt(images, images.with_name("old"))
    sg.embed(out, out / "vectors" / "images.npz", images)
    return out


@pytest.fixture(scope="module")
def new(old):
    """It has seen 30 labels. Their table is gone, and the run has moved."""
    before, labels = files(old), table(old.with_name("some.csv"), range(30))
    with pytest.MonkeyPatch.context() as patch:
        take(patch, "export")
        sg.refit(old, labels=labels, out=old.with_name("written"))
    assert files(old) == before
    labels.unlink()
    return old.with_name("written").rename(old.with_name("new"))


@pytest.fixture(scope="module")
def measured(images, quick_probes):
    labels = table(images.with_name("all.csv"), range(90), who=lambda i: i // 3)
    return adapt({"name": str(images), "group": "who"}, images.with_name("measured"), labels=labels)


def test_all_labels_shape_the_head_and_no_image_is_embedded_again(old, new, images, tmp_path):
    plain = computed(old, images, range(90))
    matrix = fit_labels(plain[:30], torch.arange(30) % 3).matrix
    assert (matrix - torch.eye(len(matrix))).abs().max() > 0.1
    assert Run(new).labelled_ids == set(names(range(30)))
    assert Run(new).summary["adapted"]["refit"]["embedded"] == 0
    assert sg.embed(new, tmp_path / "v.npz", images)["reused"] == 90
    sg.export(new, out=tmp_path / "exported")
    with np.load(tmp_path / "v.npz") as file:
        np.testing.assert_allclose(file["vectors"], plain @ matrix, atol=2e-3)
        assert file["classes"].tolist() == ["=a", "bä", "c"]
    for place in (new, new / "exported", tmp_path / "exported"):
        np.testing.assert_allclose(computed(place, images, range(90)), plain @ matrix, atol=2e-3)
    assert not any(b".refit-" in content for content in files(new).values())


def test_a_second_refit_forgets_the_first_labels(old, new, images, tmp_path):
    sg.refit(new, table(tmp_path / "t.csv", range(40, 46)), tmp_path / "again")
    plain = computed(old, images, range(40, 60))
    expected = plain @ fit_labels(plain[:6], torch.arange(40, 46) % 3).matrix
    np.testing.assert_allclose(computed(tmp_path / "again", images, range(40, 60)), expected, atol=2e-3)
    assert Run(tmp_path / "again").labelled_ids == set(names(range(40, 46)))
    assert set(Run(tmp_path / "again").evaluation.ids) == set(names([*range(40), *range(46, 90)]))


def test_a_stopped_refit_embeds_nothing_twice(new, images, tmp_path, monkeypatch):
    def stop(*_):
        raise KeyboardInterrupt

    moved, out = shutil.copytree(images, tmp_path / "moved"), tmp_path / "runs" / "out"
    (moved / "00.png").write_bytes((moved / "00.png").read_bytes() + b"\0")
    labels = table(tmp_path / "t.csv", [0, 1])
    with monkeypatch.context() as patch:
        patch.setattr(refit.Refit, "solve", stop)
        with pytest.raises(KeyboardInterrupt):
            sg.refit(new, labels, out, moved)
    assert sg.refit(new, labels, out, moved)["adapted"]["refit"]["embedded"] == 0
    assert list(out.parent.iterdir()) == [out]


def test_only_labelled_images_without_a_vector_are_embedded(new, images, tmp_path):
    moved = shutil.copytree(images, tmp_path / "moved")
    for name in names([0, 80]):
        (moved / name).write_bytes((moved / name).read_bytes() + b"\0")
    summary = sg.refit(new, table(tmp_path / "t.csv", [0, 1, 99]), tmp_path / "out", moved)
    assert summary["adapted"]["refit"].items() >= {"embedded": 1, "labels": 2}.items()
    assert any("99.png" in note for note in summary["read"]["notes"])
    assert sg.embed(tmp_path / "out", tmp_path / "v.npz", moved)["reused"] == 89


def test_the_report_has_the_new_figures_and_no_old_one(old, new):
    from stopgrad.report.html import parts

    summary = Run(new).summary
    assert summary.keys() == Run(old).summary.keys()
    assert summary["verdict"] == "healthy"
    for key in ("knn", "linear_probe", "quality", "alignment", "published", "start", "images_per_second"):
        assert summary[key] is None
    assert not summary["adapted"]["correlations"]
    assert "images that the head has learned from" in summary["adapted"]["notes"][-1]
    assert f"{100 * summary['adapted']['refit']['with_labels']:.1f} % with the" in parts(Run(new), "", "")[0]


def test_the_old_test_part_and_groups_hold_even_if_a_table_between_lacks_them(measured, tmp_path):
    splits = json.loads((measured / "splits.json").read_bytes())["images"]
    rest = [int(name[:2]) for name, part in zip(splits["id"], splits["split"], strict=True) if part != "test"]
    between = sg.refit(measured, table(tmp_path / "t.csv", rest[:20]), tmp_path / "between")
    assert between["knn"] is None
    summary = sg.refit(tmp_path / "between", table(tmp_path / "t.csv", range(90)), tmp_path / "out")
    assert Run(tmp_path / "out").labelled_ids == set(names(rest))
    assert summary["read"]["groups"] == 30
    assert summary["adapted"]["test_images"] == 90 - len(rest) > 0
    probed = sg.probe(tmp_path / "out")
    assert probed["knn"] == summary["knn"]
    assert probed["seen"] == 0
    for name in ("linear_probe_20", "linear_probe_20_raw"):
        assert min(probed[name], summary[name]) > 0.5


def test_new_groups_across_the_old_test_part_cost_no_label(measured, tmp_path):
    labels = table(tmp_path / "t.csv", range(90), patient=lambda i: i // 3 % 6)
    summary = sg.refit(measured, labels, tmp_path / "out")
    assert (summary["adapted"]["refit"]["labels"], summary["read"]["groups"], summary["knn"]) == (90, 6, None)


def test_the_strongest_stretch_of_two_classes_is_no_collapse(old, tmp_path, monkeypatch):
    monkeypatch.setattr(label_maps, "STRETCHES", STRETCHES)
    monkeypatch.setattr(label_maps, "USUAL", max(STRETCHES))
    summary = sg.refit(
        old, table(tmp_path / "t.csv", range(90), label=lambda i: i % 3 // 2), tmp_path / "out"
    )
    assert summary["adapted"]["stretch"]["share"] == 0.9
    assert summary["verdict"] == "healthy"


def test_the_command_holds_out_a_named_test_part(old, tmp_path):
    labels = table(tmp_path / "t.csv", range(45), split=lambda i: "test" if i < 9 else "train")
    said = CliRunner().invoke(
        app, ["refit", str(old), "--labels", str(labels), "--out", str(tmp_path / "out")]
    )
    assert Run(tmp_path / "out").labelled_ids == set(names(range(9, 45)))
    assert "% with the labels" in said.stdout
    assert "of 9 test images" in said.stdout


def test_probe_and_compare_recognise_seen_images_under_other_names(old, new, images, tmp_path):
    for i in range(20, 70):
        folder = tmp_path / ("test" if i < 36 else "train") / "abc"[i % 3]
        folder.mkdir(parents=True, exist_ok=True)
        shutil.copy(images / f"{i}.png", folder / f"copy{i}.png")
    assert sg.probe(new, tmp_path).items() >= {"seen": 10, "test_images": 6}.items()
    ranking = sg.compare(old, new, data=tmp_path)["ranking"]
    assert {row["path"]: row.get("seen") for row in ranking} == {str(old): None, str(new): 10}
    with pytest.raises(UsageError, match="seen the labels of all test images"):
        sg.probe(new)


def test_bad_input_and_a_full_disk_leave_nothing(old, tmp_path, monkeypatch):
    good, out = table(tmp_path / "good.csv", range(9)), tmp_path / "runs" / "out"
    (tmp_path / "config.yaml").write_text("format: 3\nmethod: byol\n", encoding="utf-8")
    for run, labels, place, says in (
        (old, table(tmp_path / "one.csv", [0, 3, 6]), out, "two classes, and finds 1"),
        (old, table(tmp_path / "sizes.csv", range(40), label=lambda i: i / 7), out, "holds measurements"),
        (old, tmp_path / "gone.csv", out, "gone.csv"),
        (tmp_path, good, out, "needs a run of stopgrad adapt"),
        (old, good, old, "exists already"),
        (old, good, good, "exists already"),
    ):
        with pytest.raises(UsageError, match=says):
            sg.refit(run, labels, place)

    def full(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(refit, "write_summary", full)
    with pytest.raises(OSError, match="No space"):
        sg.refit(old, good, out)
    assert not list(out.parent.iterdir())
