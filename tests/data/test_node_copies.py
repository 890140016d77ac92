"""Two nodes with copies of their own. Threads stand for their processes."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

import pytest

from stopgrad.data.files import node_copies
from stopgrad.data.files.caches.file_checks import read_cache, write_cache
from stopgrad.data.files.stores import Files
from stopgrad.data.workers import sharing

NAMES = [f"{number:03}.bmp" for number in range(200)]


@pytest.fixture
def first(tmp_path, monkeypatch):
    monkeypatch.setattr(node_copies, "MOST_FILES", 18)
    (folder := tmp_path / "first").mkdir()
    for name in NAMES:
        (folder / name).write_bytes(name.encode() * 9)
    return folder


def compared(first, second):
    """Return the error of two processes on the first node and three on the second, which must agree."""
    folders, barrier, box = [first, second, first, second, second], Barrier(5, timeout=60), [None] * 5

    def process(rank):
        def gather(own):
            box[rank] = own
            barrier.wait()
            values = list(box)
            barrier.wait()
            return values

        node_copies.compare_copies(Files(folders[rank], NAMES), rank, gather)

    with ThreadPoolExecutor(5) as pool:
        started = [pool.submit(process, rank) for rank in range(5)]
    (error,) = {str(one.exception() or "") for one in started}
    return error


def copied(first, with_times):
    second = shutil.copytree(first, first.with_name("second"))
    for name in () if with_times else NAMES:
        os.utime(second / name, (1e9, 1e9))
    return second


@pytest.mark.parametrize("with_times", [True, False])
@pytest.mark.parametrize("node", [0, 1])
@pytest.mark.parametrize(
    "content", [None, b"short", b"101.bmp" * 8 + b"101.bmq"], ids=["gone", "cut", "edit"]
)
def test_one_different_file_is_named(first, with_times, node, content):
    folders = first, copied(first, with_times)
    later = (file := folders[node] / "101.bmp").stat().st_mtime + 100
    file.unlink()
    if content:
        file.write_bytes(content)
        os.utime(file, (later, later))
    assert f"{folders[1] / file.name} of process" in compared(*folders)


@pytest.mark.parametrize("with_times", [True, False])
def test_a_file_that_both_nodes_wrote_in_one_tick_of_the_clock_is_read(first, with_times):
    second = copied(first, with_times)
    (file := second / "101.bmp").write_bytes(b"101.bmq" * 9)
    later = file.stat().st_mtime + 100
    for folder in (first, second):
        os.utime(folder / file.name, (later, later))
    assert f"{file} of process" in compared(first, second)


@pytest.mark.parametrize("with_times", [True, False])
def test_equal_copies_are_hardly_read_and_a_doubt_is_told(first, with_times, monkeypatch, capsys):
    digest, read = node_copies._digest, []
    monkeypatch.setattr(node_copies, "_digest", lambda *given: read.append(given) or digest(*given))
    assert not compared(first, copied(first, with_times))
    assert len(read) <= 2 * (16 if with_times else 16 + 18)
    assert ("a sample" in capsys.readouterr().err) != with_times


def test_a_common_disk_is_not_listed_again(first, monkeypatch):
    monkeypatch.delattr(node_copies, "_size_and_time")
    assert not compared(first, first)


def test_what_was_learned_from_a_different_copy_is_forgotten(first):
    with sharing.helped_by(object()):
        write_cache("tiles", str(first), {"digests": [1]})
    assert read_cache("tiles", str(first))
    assert compared(first, first / "missing")
    assert not read_cache("tiles", str(first))
