"""Methods of the catalogue: several processes under DDP do what one does on the joint batch."""

import importlib.util
import multiprocessing
import os
from pathlib import Path

import pytest
import torch

from stopgrad.evaluation.shares import ALONE, Shares
from stopgrad.methods.catalog import CATALOG
from stopgrad.methods.precision import threads_of_an_operation
from stopgrad.runs.processes import launch

from ..ranks import WAIT, free_port, variables
from .families import FAMILIES, RELATIVES
from .methods import NEW

SCRIPT = Path(__file__).with_name("processes.py")
STEP, RUN = 1e-9, 1e-6
"""How near step 1 and the whole run must be."""
FEW = ["byol", "directpred", "simclr", "supervised"]
"""For four processes: a moving target, a correlation and a loss of the joint batch, labels."""
REST = [name for name in NEW if name not in FEW] + ["isoloss*3", "raft*4", "sigreg*3"]
"""For two."""


spec = importlib.util.spec_from_file_location(SCRIPT.stem, SCRIPT)
script = importlib.util.module_from_spec(spec)
spec.loader.exec_module(script)


@pytest.fixture(scope="module")
def results(forks, tmp_path_factory):
    """What each process saved: one launch for all names."""

    def of(launcher, world, names):
        folder = tmp_path_factory.mktemp(launcher)
        forks.run(SCRIPT, folder, *names, launcher=launcher, world=world)
        return [torch.load(folder / f"{rank}.pt", weights_only=True) for rank in range(world)]

    return of


@pytest.fixture(scope="module")
def two(results):
    return results("torchrun", 2, REST)


@pytest.fixture(scope="module")
def families(results):
    return results("torchrun", 2, FAMILIES.values())


@pytest.fixture(scope="module")
def four(results):
    return results("srun", 4, FEW)


@pytest.fixture(scope="module")
def four_of_all(results):
    return results("srun", 4, CATALOG)


def assert_near(found, expected, near, where):
    torch.testing.assert_close(found, expected, rtol=near, atol=near, msg=lambda m: f"{where}: {m}")


def assert_as_one(name, found):
    entries = [rank["entries"][name] for rank in found]
    for entry in entries:
        assert not isinstance(entry, str), entry
    alone = script.train(name, launch(script.settings(name)))
    losses = torch.stack([entry["losses"] for entry in entries]).mean(0)
    assert_near(losses[0], alone["losses"][0], STEP, "loss of step 1")
    assert_near(losses, alone["losses"], RUN, "losses")
    assert alone["gradients"]
    for part, near in (("gradients", STEP), ("state", RUN)):
        for entry in entries:
            assert entry[part].keys() == alone[part].keys()
        for key, expected in alone[part].items():
            for entry in entries[1:]:
                assert torch.equal(entries[0][part][key], entry[part][key]), f"{part} {key}: ranks differ"
            assert_near(entries[0][part][key], expected, near, f"{part} {key}")


@pytest.mark.parametrize("name", REST)
def test_two_processes_do_what_one_does_on_the_joint_batch(name, two):
    assert_as_one(name, two)


@pytest.mark.parametrize("family", FAMILIES)
def test_two_processes_train_each_family_of_encoders_as_one_does(family, families):
    assert_as_one(FAMILIES[family], families)


@pytest.mark.slow
@pytest.mark.parametrize("name", RELATIVES)
def test_two_processes_train_related_encoders_as_one_does(name, results):
    assert_as_one(name, results("torchrun", 2, [name]))


@pytest.mark.parametrize("name", FEW)
def test_four_processes_of_slurm_do_what_one_does_on_the_joint_batch(name, four):
    assert_as_one(name, four)


@pytest.mark.slow
@pytest.mark.parametrize("name", CATALOG)
def test_four_processes_do_what_one_does_on_the_joint_batch(name, four_of_all):
    assert_as_one(name, four_of_all)


def evaluate_as(told, file):
    os.environ.update({name: str(value) for name, value in told.items()})
    fabric = launch(script.settings("byol"))
    torch.save(script.evaluate(Shares(fabric.global_rank, fabric.world_size, fabric.device)), file)
    fabric.barrier()


def evaluated_in_shares(launcher, world, folder):
    """What each process finds. They are forked from this one, which has imported all that they need."""
    context, port = multiprocessing.get_context("fork"), free_port()
    files = [folder / f"{rank}.pt" for rank in range(world)]
    processes = [
        context.Process(target=evaluate_as, args=(variables(launcher, rank, world, port), file))
        for rank, file in enumerate(files)
    ]
    for process in processes:
        process.start()
    try:
        for process in processes:
            process.join(WAIT)
            assert process.exitcode == 0
    finally:
        for process in processes:
            process.kill()
    return [torch.load(file, weights_only=True) for file in files]


@pytest.fixture(scope="module")
def alone():
    with threads_of_an_operation(1):
        return script.evaluate(ALONE)


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system cannot fork")
def test_evaluation_in_shares_gives_every_process_the_numbers_of_one(alone, tmp_path):
    with threads_of_an_operation(1):  # a forked process would wait for threads that it does not have
        found = evaluated_in_shares("srun", 4, tmp_path)
    for rank in found:
        for name in ("h", "few", "quality"):
            assert torch.equal(rank[name], alone[name]), name
        for name in ("nodes", "modes", "knn"):
            assert rank[name] == alone[name], name
    assert alone["nodes"]["z"] != alone["nodes"]["z_train"]
    assert len(alone["modes"]["p"]) > 1


def test_the_first_step_of_a_resumed_run_adds_as_later_steps_do(four):
    for rank in four:
        first, second = rank["gradients"]
        assert all(torch.equal(a, b) for a, b in zip(first, second, strict=True))
