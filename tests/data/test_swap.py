"""A process that is killed while it puts its results in place leaves the old set or the new one."""

import subprocess
import sys
from pathlib import Path

import pytest

from stopgrad.data.files import swap

OLD = {"c.csv": "old", "maps/1.svg": "old", "maps/mine.txt": "mine", "r.html": "edited"}
NEW = OLD | {"c.csv": "new", "maps/1.svg": "new", "r.html": "new", "r.html.bak": "edited"}
PROGRAM = """
import itertools, os, sys
from pathlib import Path
from stopgrad.data.files import swap

step, count, calls = getattr(swap, sys.argv[1]), int(sys.argv[2]), itertools.count()
end = getattr(os, "killpg", lambda *_: os._exit(9))
setattr(swap, sys.argv[1], lambda *given: end(0, 9) if next(calls) == count else step(*given))
with swap.swapping([table := Path("c.csv")]) as new:
    new.replace(table, {".": swap.version(table)}).write_text("new")
    new.replace(Path("r.html"), {}).write_text("new")
    (maps := new.replace(Path("maps"), {"1.svg": swap.version(Path("maps/1.svg"))})).mkdir()
    (maps / "1.svg").write_text("new")
    new.commit(table)
"""


@pytest.mark.parametrize(
    ("step", "count"), [("write_text", 3), *(("_rename", count) for count in (0, 2, 4, 6, 7))]
)
def test_a_kill_of_the_whole_process_group_leaves_a_whole_set(tmp_path, step, count):
    (tmp_path / "maps").mkdir()
    for name, text in OLD.items():
        (tmp_path / name).write_text(text, "utf-8")
    # the process that stands by shares the pipe for errors, so this waits for it too
    ended = subprocess.run(
        [sys.executable, "-c", PROGRAM, step, str(count)],
        cwd=tmp_path, capture_output=True, text=True, start_new_session=True, check=False,
    )  # fmt: skip
    assert abs(ended.returncode) == 9, ended.stderr
    files = (file for file in tmp_path.rglob("*") if file.is_file() and file.suffix != ".writing")
    left = {file.relative_to(tmp_path).as_posix(): file.read_text("utf-8") for file in files}
    assert left == (NEW if step == "_rename" else OLD)
    assert not list(tmp_path.glob(f"*{swap.STAGE}"))
    assert ("it is kept as r.html.bak" in " ".join(ended.stderr.split())) == (step == "_rename" and count < 7)


def test_a_file_that_comes_after_a_power_cut_is_kept_with_a_warning(tmp_path, monkeypatch, capsys):
    def cut(source, target):
        if source.name == "new.csv":
            (table := Path("c.csv")).write_text("typed since", "utf-8")
            monkeypatch.setattr(swap, "_rename", rename)
            swap.finish(table)  # as the next call begins
            sys.exit()
        rename(source, target)

    monkeypatch.chdir(tmp_path)
    (table := Path("c.csv")).write_text("old", "utf-8")
    rename, new = swap._rename, swap.Swap(())
    new.replace(table, {".": swap.version(table)}).write_text("new", "utf-8")
    monkeypatch.setattr(swap, "_rename", cut)
    with pytest.raises((SystemExit, FileNotFoundError)):
        new.commit()
    assert [file.read_text("utf-8") for file in sorted(Path().iterdir())] == ["new", "typed since"]
    assert "it is kept as c.csv.bak" in " ".join(capsys.readouterr().err.split())
