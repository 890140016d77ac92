"""The tutorials are stored with their outputs, and run at a small size."""

import re
from pathlib import Path

import nbclient
import nbformat
import pytest

TUTORIALS = Path(__file__).parents[1] / "docs/tutorials"


def code_cells(notebook):
    return [cell for cell in notebook.cells if cell.cell_type == "code"]


def outputs(notebook):
    return [output for cell in code_cells(notebook) for output in cell.outputs]


def printed_with(steps, name, folder):
    """Run a tutorial with fewer steps, and return what it prints."""
    notebook = nbformat.read(TUTORIALS / name, as_version=4)
    first = code_cells(notebook)[0]
    first.source, changed = re.subn(r"STEPS = \d+", f"STEPS = {steps}", first.source)
    assert changed == 1
    nbclient.execute(notebook, cwd=str(folder))
    return "".join(output.get("text", "") for output in outputs(notebook))


@pytest.mark.parametrize("path", sorted(TUTORIALS.glob("*.ipynb")), ids=lambda path: path.stem)
def test_a_tutorial_was_run_in_order_with_pictures_and_without_warnings(path):
    notebook = nbformat.read(path, as_version=4)
    counts = [cell.execution_count for cell in code_cells(notebook)]
    assert counts == list(range(1, len(counts) + 1))
    assert any("image/png" in output.get("data", {}) for output in outputs(notebook))
    assert not [output for output in outputs(notebook) if output.get("name") == "stderr"]


@pytest.mark.ci
def test_only_the_method_without_an_extra_gradient_collapses(tmp_path):
    printed = printed_with(100, "methods.ipynb", tmp_path)
    *others, neither = map(float, re.findall(r"spread of p (\S+)", printed))
    assert len(others) == 5
    assert neither < 0.05 < min(others), printed


@pytest.mark.ci
def test_the_monitor_tells_the_broken_runs_apart(tmp_path):
    printed = printed_with(100, "collapse.ipynb", tmp_path)
    assert "no predictor: complete-collapse" in printed
    assert "no stop-gradient: target-leak" in printed
