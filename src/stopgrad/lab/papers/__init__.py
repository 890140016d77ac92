"""The experiments of the ledger: a package for each paper, and `methods` for our own claim."""

from stopgrad.lab.ledger.schema import Experiment
from stopgrad.lab.papers import halvagal2023, methods, raft2021, tian2021, zhang2022

EXPERIMENTS: dict[str, Experiment] = {
    experiment.id: experiment
    for paper in (halvagal2023, raft2021, tian2021, zhang2022, methods)
    for experiment in paper.EXPERIMENTS
}
