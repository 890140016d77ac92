"""Check that the tests still catch the faults of ``faults.toml``.

    python tests/faults/run.py            # all faults
    python tests/faults/run.py theory/    # those whose file or test contains one of the words

Each fault is applied to a temporary copy of the source. The libraries are imported once, and each test runs
in a fork, so this needs Linux or macOS. The exit status is 1 unless every fault is caught.
"""

import atexit
import gc
import os
import shutil
import sys
import tempfile
import tomllib
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

import pytest

ROOT = Path(__file__).resolve().parents[2]
LIBRARIES = ("torch", "torch._dynamo", "torchvision", "lightning_fabric", "scipy.stats", "sklearn.manifold")


class Fault(NamedTuple):
    file: str  # below src/stopgrad
    text: str
    replacement: str
    test: str  # below tests


def read_faults(words):
    table = tomllib.loads(Path(__file__).with_name("faults.toml").read_text(encoding="utf-8"))
    faults = [Fault(**entry) for entry in table["fault"]]
    if not words:
        return faults
    return [fault for fault in faults if any(word in fault.file or word in fault.test for word in words)]


def run_tests(source, tests, log):
    """Return pytest's exit status for tests that import stopgrad from ``source``."""
    sys.stdout.flush()
    child = os.fork()
    if child:
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    status = pytest.ExitCode.INTERNAL_ERROR
    try:
        with log.open("w", encoding="utf-8") as file:
            os.dup2(file.fileno(), 1)
            os.dup2(file.fileno(), 2)
        os.chdir(ROOT)
        os.environ["PYTHONPATH"] = str(source)
        sys.path.insert(0, str(source))
        assert Path(import_module("stopgrad").__file__).is_relative_to(source)
        options = ["-q", "-x", "--tb=line", "-p", "no:cacheprovider"]
        status = pytest.main([*options, *(f"tests/{test}" for test in tests)])
        sys.stdout.flush()
    finally:
        os._exit(status)


@contextmanager
def replaced(path, text):
    """Give a file another text for a while. Its time changes too, so its old bytecode is not used."""
    original = path.rename(path.with_suffix(".original"))
    path.write_text(text, encoding="utf-8")
    try:
        yield
    finally:
        original.replace(path)


def outcome(fault, source, log):
    """Return "caught", or what happened instead."""
    path = source / "stopgrad" / fault.file
    text = path.read_text(encoding="utf-8") if path.is_file() else ""
    if text.count(fault.text) != 1:
        return f"the text occurs {text.count(fault.text)} times"
    with replaced(path, text.replace(fault.text, fault.replacement)):
        status = run_tests(source, [fault.test], log)
    words = {pytest.ExitCode.TESTS_FAILED: "caught", pytest.ExitCode.OK: "MISSED"}
    return words.get(status, f"pytest ended with status {status}")


def main(words):
    faults = read_faults(words)
    if not faults:
        sys.exit(f"no fault has a file or test with {' or '.join(words)}")
    os.environ["OMP_NUM_THREADS"] = "1"
    sys.dont_write_bytecode = False
    for name in LIBRARIES:
        import_module(name)
    gc.freeze()
    atexit.register(gc.unfreeze)  # or triton reports its frozen objects as leaks
    with tempfile.TemporaryDirectory() as folder:
        source, log = Path(folder) / "src", Path(folder) / "log"
        shutil.copytree(ROOT / "src", source)
        if run_tests(source, sorted({fault.test for fault in faults}), log) != pytest.ExitCode.OK:
            sys.exit(f"{log.read_text(encoding='utf-8')}\nThe tests must pass without a fault.")
        caught = 0
        for fault in faults:
            found = outcome(fault, source, log)
            caught += found == "caught"
            print(f"{fault.file}: {found}")
    print(f"{caught} of {len(faults)} faults were caught.")
    return 0 if caught == len(faults) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
