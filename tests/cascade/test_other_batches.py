"""Batches and earlier labels in a cascade."""

import stopgrad as sg

from .test_classify import LABELS, _small_folders_are_large  # noqa: F401


def test_batches_are_compared_on_full_vectors_and_earlier_classes_stay(cheap_run):
    cheap, exact = (
        sg.classify(cheap_run, labels=LABELS, batch=r"(\d)\.", exact=one) for one in (False, True)
    )
    assert cheap.decided_by["cheap"] > 0
    assert cheap.batches == exact.batches
    later = {f"{i:03}.png": "abc"[i % 3] for i in range(30, 48) if i % 3 < 2}
    added = sg.classify(cheap_run, labels=later, classifier=cheap_run)
    assert added.decided_by["cheap"] > 0
    assert (added.table["class"] == exact.table["class"]).mean() > 0.9
