"""The files of a long history, whose text is put together from parts."""

import json

from stopgrad.data.labels.tracking.content import Fingerprint, Status
from stopgrad.data.labels.tracking.history import History, files_in
from stopgrad.stored.answers import Entry


def test_each_save_of_a_long_history_writes_all_that_has_changed(tmp_path):
    history = History()

    def answer(numbers, label):
        for key in (f'"é\udcff" {number}.png' for number in numbers):
            history.bind(key, Fingerprint(key, Status(1, 2, 3, len(label)), "a", "b", 5))
            history.labels[key], history.confirmed[key] = label, Entry(label, "chosen")

    for change in (
        lambda: answer(range(2000), "cat"),
        lambda: answer(range(2000, 2024), "cat"),
        lambda: answer([0, 999, 1000], "big dog"),
        lambda: history.forget(set(list(history.labels)[5:1200:2])),
    ):
        change()
        history.save(tmp_path)
        history.save_confirmed(tmp_path)
        assert History.read(tmp_path) == history
        for text in (file.read_text("ascii") for file in files_in(tmp_path)):
            assert text == json.dumps(json.loads(text))
