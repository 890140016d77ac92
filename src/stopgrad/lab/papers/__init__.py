"""The experiments of the ledger: a folder for each paper, and `methods` for our own claim.

Every `Experiment` in these files is in the ledger, except those in the folders `findings`.
To add a claim, add a file.
"""

import re
from importlib import import_module
from pkgutil import walk_packages
from types import ModuleType

from stopgrad.lab.ledger.schema import Experiment

HEADLINES = (
    "stopgrad-methods",
    "zhang2022-tbl2",
    "tian2021-tbl9",
    "halvagal2023-isoloss",
    "raft2021-collapse",
)
"""The claims of `stopgrad reproduce headlines`: the collapse, and a main result of each paper."""

MAIN_TABLES = {
    "tian2021": ("tian2021-tbl9", "imagenet"),
    "halvagal2023": ("halvagal2023-isoloss", "cifar10"),
    "raft2021": ("raft2021-tbl1", "cifar10"),
    "zhang2022": ("zhang2022-tbl4", "cifar100"),
}
"""The claim and the scale of `stopgrad reproduce PAPER`."""


def collect(package: ModuleType) -> dict[str, Experiment]:
    """Return the experiments in all files of a package by id, fig2 before fig10."""
    found: dict[str, Experiment] = {}
    for module in walk_packages(package.__path__, f"{package.__name__}."):
        if "findings" in module.name.split("."):
            continue
        for value in vars(import_module(module.name)).values():
            if isinstance(value, Experiment) and found.setdefault(value.id, value) is not value:
                raise ValueError(f"{module.name}: another experiment already has the id '{value.id}'")
    return dict(sorted(found.items(), key=lambda item: re.sub(r"\d+", lambda n: n[0].zfill(4), item[0])))


EXPERIMENTS = collect(import_module(__name__))
