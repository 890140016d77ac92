"""A class name means one thing on the way from a folder to its classes."""

import re
from collections import defaultdict
from pathlib import Path

import stopgrad

PACKAGE = Path(stopgrad.__file__).parent
WAY = (
    "data", "labels", "adaptation", "networks", "embedding", "classifiers", "runs", "stored", "jobs",
    "label_page",
)  # fmt: skip


def test_no_class_name_is_defined_twice():
    homes = defaultdict(list)
    for folder in WAY:
        assert (PACKAGE / folder).is_dir()
        for file in (PACKAGE / folder).rglob("*.py"):
            for name in re.findall(r"^class (\w+)", file.read_text("utf-8"), re.MULTILINE):
                homes[name].append(file.relative_to(PACKAGE).as_posix())
    assert {name: files for name, files in homes.items() if len(files) > 1} == {}
