"""The digest of the source code is recorded with a trial, and does not decide whether it is reused."""

from functools import partial

from stopgrad.lab.ledger import runner
from stopgrad.lab.ledger.source import source_of
from stopgrad.lab.ledger.spec import Trial
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.papers.tian2021.integral import integral

CODE = b'raise ValueError("a message")\n'


def package(folder, changed=None, code=b'raise ValueError("another message")\n'):
    for name in ("training", "theory", "cli"):
        (folder / name).mkdir(parents=True)
        (folder / name / "file.py").write_bytes(code if name == changed else CODE)
    return partial(source_of, package=folder)


def test_the_digest_is_of_the_folders_that_can_affect_a_trial(tmp_path):
    before = package(tmp_path / "before")

    def differs(after):
        return [
            after(trial) != before(trial) for trial in (Trial("training", {}), Trial("exact", {}, integral))
        ]

    assert differs(package(tmp_path / "a", "training")) == [True, True]
    assert differs(package(tmp_path / "b", "theory")) == [False, True]
    assert differs(package(tmp_path / "c", "cli")) == [False, False]
    assert differs(package(tmp_path / "d", "training", CODE.replace(b"\n", b"\r\n"))) == [False, False]


def test_changing_a_message_repeats_no_trial(tmp_path, ran, experiment):
    jobs = runner.plan([experiment()])
    runner.run(jobs, TrialStore(tmp_path / "store", package(tmp_path / "before")))
    done = runner.run(jobs, TrialStore(tmp_path / "store", package(tmp_path / "after", "training")))
    assert done.reused == done.older == set(jobs)
    assert len(ran) == 2
