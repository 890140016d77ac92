"""Blocks, stops and processes do not change the encoder."""

import shutil
from pathlib import Path

import pytest
import torch

import stopgrad as sg
from stopgrad.adaptation import features, plan
from stopgrad.errors import UsageError
from stopgrad.run import Run


@pytest.fixture(scope="module", autouse=True)
def _small_blocks(quick_probes):
    with pytest.MonkeyPatch.context() as patch:  # as in small_blocks.py
        patch.setattr(plan, "SAMPLE", 52)
        patch.setattr(features, "BLOCK", 24)
        patch.setattr("stopgrad.jobs._write_report", lambda _: None)
        yield


@pytest.fixture(scope="module")
def alone(stripes, sources, tmp_path_factory):
    out = tmp_path_factory.mktemp("alone")
    sg.adapt(stripes, out, sources=sources[::2], views=2, width=12, ignore="none", keep_features=True)
    return out


def vectors(run, stripes):
    encoder = sg.load_encoder(run)
    return encoder(torch.stack([encoder.transform(file) for file in sorted(stripes.glob("*/*"))]))


def test_every_view_counts_once_with_its_image_and_once_with_neighbours(alone):
    assert Run(alone).summary["adapted"]["chosen"]["views"] == "both"
    counted = torch.load(alone / "cached-features/moments.pt")["value"]["moments"]["count"]
    assert counted == 74 * 2 * 2


def test_streamed_equals_whole(alone, stripes, tmp_path, monkeypatch):
    monkeypatch.setattr(features, "BLOCK", 1000)
    sg.adapt({"workers": 2}, tmp_path, config=alone / "config.yaml")
    torch.testing.assert_close(vectors(tmp_path, stripes), vectors(alone, stripes), atol=1e-3, rtol=0)


def test_two_processes_equal_one(alone, stripes, tmp_path, forks):
    program = Path(__file__).with_name("small_blocks.py")
    forks.run(
        program, "adapt", "--config", alone / "config.yaml", "--out", tmp_path, launcher="torchrun", world=2
    )
    torch.testing.assert_close(vectors(tmp_path, stripes), vectors(alone, stripes), atol=1e-3, rtol=0)


def test_a_stopped_run_resumes_exactly_and_repeats_no_block(alone, stripes, sources, tmp_path, monkeypatch):
    images, out = shutil.copytree(stripes, tmp_path / "images"), tmp_path / "run"
    compute, done, stops = features.Features.of, [], [2, 5, 10]  # in the sample, the stream, the evaluation

    def stopping(self, part, rows, views, *more):
        if stops and len(done) == stops[0]:
            stops.pop(0)
            raise KeyboardInterrupt
        done.append((*part.take(rows).ids, views))
        return compute(self, part, rows, views, *more)

    monkeypatch.setattr(features.Features, "of", stopping)
    while stops:
        with pytest.raises(KeyboardInterrupt):
            sg.adapt(images, out, sources=sources[::2], views=2, width=12, ignore="none", resume=True)
    (images / "a/00.png").rename(images / "a/new.png")
    with pytest.raises(UsageError, match=r"missing or unreadable \(a/00.png\), 1 image added"):
        sg.adapt(out=out, resume=True)
    shutil.copy(images / "a/new.png", images / "a/00.png")
    sg.adapt(out=out, resume=True)
    assert len(done) == len(set(done))
    assert torch.equal(vectors(out, stripes), vectors(alone, stripes))


def test_embed_reuses_the_vectors_of_streamed_images(alone, stripes, tmp_path, embedding):
    assert sg.embed(alone, tmp_path / "v.npz", stripes, quiet=True)["reused"] == 90
    reused = torch.from_numpy(embedding(tmp_path / "v.npz")["vectors"])
    torch.testing.assert_close(reused, vectors(alone, stripes), atol=1e-3, rtol=0)
