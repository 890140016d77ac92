"""What is shown of long work, in a terminal and in a log."""

import re
import time
from types import SimpleNamespace

import pytest

from stopgrad._utils import progress


def test_a_log_says_where_the_work_is_again_and_again(capsys, monkeypatch):
    monkeypatch.setattr(progress, "EVERY", 0.05)
    monkeypatch.setattr(progress, "REPEAT", 0.05)
    with progress.display(), progress.phase("Reading", 10) as reading:
        reading.advance(5)
        time.sleep(0.3)
    lines = capsys.readouterr().err.splitlines()
    assert len(lines) >= 3
    assert all(line.startswith("Reading 50 %") for line in lines)


@pytest.mark.parametrize(("minutes", "fewest", "most"), [(1, 1, 1), (5, 5, 5), (600, 40, 60)])
def test_a_log_names_each_phase_once_and_repeats_the_training_seldom(
    minutes, fewest, most, capsys, monkeypatch
):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(progress, "time", clock)
    shown = progress.Display()

    def wait(seconds):
        """Let the time pass. Every check finds another evaluation within the training."""
        clock.now += seconds
        shown.phases[1:] = [progress.Phase(shown, "Evaluating", None, 0)]
        return clock.now > 60 * minutes

    monkeypatch.setattr(shown._ended, "wait", wait)
    with shown.phase("Training", 100, 0, kept=True):
        shown._tell()
    titles = [line.split()[0] for line in capsys.readouterr().err.splitlines()]
    assert titles.count("Evaluating") == 1
    assert fewest <= titles.count("Training") <= most


def test_a_long_wait_is_announced_as_soon_as_its_length_is_known(capsys, monkeypatch):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(progress, "time", clock)
    shown = progress.Display()

    def wait(seconds):
        clock.now += seconds
        embedding.done = int(clock.now // 8)
        return clock.now > 50

    monkeypatch.setattr(shown._ended, "wait", wait)
    with shown.phase("Embedding", 100, 0, kept=True) as embedding:
        shown._tell()
    assert capsys.readouterr().err.splitlines() == ["Embedding 0 %  0:04", "Embedding 1 %  0:08, 13:12 left"]


def test_a_phase_that_tells_nothing_is_seen_all_the_same(capsys, monkeypatch):
    monkeypatch.setattr(progress, "EVERY", 0.05)
    with progress.display(), progress.phase("Writing"):
        time.sleep(0.2)
    assert "Writing" in capsys.readouterr().err


def test_time_left_follows_the_pace_of_this_start():
    """Of a run that is resumed at 90 of 100, the steps made before say nothing of the pace."""
    with progress.phase("Training", 100, done=90) as training:
        assert training.seconds_left is None
        time.sleep(0.2)
        training.advance(5)
        assert training.seconds_left == pytest.approx(0.2, rel=0.3)


@pytest.mark.parametrize("variable", ["RANK", "SLURM_PROCID"])
def test_of_several_processes_the_first_alone_shows_anything(variable, capsys, monkeypatch):
    monkeypatch.setattr(progress, "EVERY", 0.05)
    monkeypatch.setenv(variable, "1")
    with progress.display(), progress.phase("Reading"):
        time.sleep(0.2)
    assert capsys.readouterr().err == ""


def test_phases_within_a_display_are_those_of_the_outermost(capsys):
    with progress.display(visible=False) as outer, progress.display() as inner:
        assert inner is outer
        with progress.phase("Embedding", 4) as embedding:
            progress.advance(3)
            assert embedding.done == 3
        progress.advance(1)  # nobody is counting
    with progress.display() as fresh:
        assert fresh is not outer
    assert not re.search("Embedding", capsys.readouterr().err)
