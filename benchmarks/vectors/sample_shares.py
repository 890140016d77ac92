"""How often the interval of a class's share in a sample holds, and how wide it is, for simulated users.

    python -m benchmarks.vectors.sample_shares FOLDER --relight NAME RUN IMAGES
    python -m benchmarks.vectors.sample_shares FOLDER [--users 200]

FOLDER has NAME.npz for each set, from `stopgrad embed` on IMAGES, which has a subfolder for each class. The
samples of tissue.npz, nuclei.npz and malaria.npz are the slides and patients in the files' names. Any other
set is divided into samples with random shares. --relight embeds three of them under other lamps.

The true classes answer. A team has one user of each kind. They share their first chosen images, and the
samples that they leave without labels. Each has their own random labels, and their own classifier.
"""

import re
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
import torch
from PIL import Image

import stopgrad as sg
from benchmarks.harness import machine, markdown, options, save
from benchmarks.shift.changes import CHANGES
from stopgrad.classifiers import choice, trust
from stopgrad.classifiers.held_out import _held_out, space_for
from stopgrad.classifiers.labels import ASKED, AUDITED, CHOSEN, CONFIRMED, DIRECTED, RANDOM, RESERVED, Labels
from stopgrad.classifiers.model import Model, lead
from stopgrad.classifiers.sample_shares import draw_directed, sample_shares
from stopgrad.classifiers.space import Space

SAMPLES = {"tissue": r"HE-\d+", "nuclei": r"(?<=/)P\d+", "malaria": r"(?<=/)C\d+"}
MADE, SIZE, MOST, LAMPS, RELIT = 15, 300, 6000, ("warm", "dark", "pale"), 150
FIRST, EACH, UNLABELLED, CHECKED = 60, 10, 0.25, 300
USERS = (
    "few",
    "one sample",
    "examples",
    "chosen",
    "random",
    "10 in each",
    "directed",
    "audit",
    "in bulk",
    "saved",
)
KINDS = ("all", "no label", "unusual share", "own lamp", "own lamp, no label", "without a class", "folder")


def divided(name, ids):
    """Return the rows that are used, their classes and samples, and the lamps of some samples."""
    truth = np.unique([one.split("/")[0] for one in ids], return_inverse=True)[1]
    random = np.random.default_rng(0)
    if name in SAMPLES:
        samples = np.unique([re.search(SAMPLES[name], one)[0] for one in ids], return_inverse=True)[1]
        order = random.permutation(samples.max() + 1)
        samples[~np.isin(samples, order[np.bincount(samples)[order].cumsum() <= MOST])] = -1
    else:
        samples = np.full(len(ids), -1)
        for number in range(MADE):
            shares = random.dirichlet(np.full(truth.max() + 1, 0.5))
            odds = (shares / np.bincount(truth))[truth] * (samples < 0)
            samples[random.choice(len(ids), SIZE, replace=False, p=odds / odds.sum())] = number
    rows = np.flatnonzero(samples >= 0)
    samples = np.unique(samples[rows], return_inverse=True)[1]
    large = np.flatnonzero(np.bincount(samples) >= min(RELIT, np.median(np.bincount(samples))))
    lamps = dict(zip(random.permutation(large).tolist(), LAMPS, strict=False))
    kept = np.ones(len(rows), bool)
    for number in lamps:
        kept[random.permutation(np.flatnonzero(samples == number))[RELIT:]] = False
    return rows[kept], truth[rows[kept]], samples[kept], lamps


def relight(folder, name, run, images):
    ids = np.load(folder / f"{name}.npz")["ids"]
    rows, _, samples, lamps = divided(name, ids)
    with TemporaryDirectory() as changed:
        for place in np.flatnonzero(np.isin(samples, list(lamps))):
            image = Image.open(Path(images) / ids[rows[place]]).convert("RGB")
            CHANGES[lamps[samples[place]]](image).save(f"{changed}/{place:06}.png")
        sg.embed(run, f"{changed}/vectors.npz", changed, quiet=True)
        (folder / f"{name}.lamps").write_bytes(Path(changed, "vectors.npz").read_bytes())


class Study:
    """A set with its samples."""

    def __init__(self, path):
        file = np.load(path)
        rows, self.truth, self.samples, lamps = divided(path.stem, file["ids"])
        self.vectors, self.relit = file["vectors"][rows].astype(np.float32), list(lamps)
        self.vectors[np.isin(self.samples, self.relit)] = np.load(path.with_suffix(".lamps"))["vectors"]
        self.space, self.size = Space(torch.from_numpy(self.vectors)), len(rows)
        self.classes = tuple(map(str, range(self.truth.max() + 1)))
        self.counts = np.zeros((self.samples.max() + 1, len(self.classes)))
        np.add.at(self.counts, (self.samples, self.truth), 1)

    def labels(self, asked, given=False):
        """Return the true classes of the images that were ``asked`` for, or are ``given``."""
        return Labels(self.classes, np.where((asked != "") | given, self.truth, -1), asked.copy())

    def fitted(self, space, labels):
        """Return the held-out scores, those of all images, and the unfamiliar images."""
        held = _held_out(space, labels, np.ones(self.size, bool), None, None)
        model = Model.of(space, held.solution, self.classes, [1, 0], tested=0)
        outputs, scores = model.predict_with_scores(space.vectors)
        return held, scores.numpy(), outputs["unfamiliar"].numpy()

    def team(self, seed):
        """Yield the kind of each user who fits a classifier, their labels, and what is `fitted` to these."""
        random, every = np.random.default_rng(seed), np.ones(len(self.classes), bool)
        left_out = random.permutation(len(self.counts))[: round(UNLABELLED * len(self.counts))]
        lots, is_open = random.random(self.size), ~np.isin(self.samples, left_out)
        first = np.full(self.size, "", np.array(ASKED).dtype)
        for _ in range(2):
            first[choice.choose(self.space, self.labels(first), lots * is_open, FIRST // 2)] = CHOSEN
        space = space_for(self.space, self.labels(first))
        scores = self.fitted(space, self.labels(first))[1]
        free = np.flatnonzero(is_open & (lots >= RESERVED) & (first == ""))
        by_lead = free[np.argsort(lead(torch.from_numpy(scores)).numpy()[free])]
        for user in USERS[:-1]:
            asked, given = first.copy(), np.zeros(self.size, bool)
            waiting = random.permutation(np.flatnonzero(is_open & (lots < RESERVED)))
            if user == "examples":  # as many of each class, and none of the hardest third
                asked[:], easy = "", random.permutation(by_lead[len(by_lead) // 3 :])
                for number in range(len(self.classes)):
                    given[easy[self.truth[easy] == number][: 80 // len(self.classes)]] = True
            elif user == "few":
                asked[random.permutation(np.flatnonzero(first != ""))[15:]] = ""
            elif user == "one sample":
                asked[:], mixed = "", np.sort(self.counts, axis=1)[:, -2] >= 10
                own = np.flatnonzero(self.samples == random.choice(np.flatnonzero(mixed)))
                asked[random.permutation(own)[:FIRST]] = CHOSEN
            elif user != "chosen":
                asked[waiting[:40]] = RANDOM
            if user == "10 in each":
                for number in np.unique(self.samples[free]):
                    asked[random.permutation(free[self.samples[free] == number])[:EACH]] = DIRECTED
            for _ in range(2 * (user == "directed")):
                labels, count = self.labels(asked), EACH * (len(self.counts) - len(left_out)) // 2
                found = sample_shares(labels, *self.fitted(space, labels), self.samples, every)
                asked[draw_directed(labels, lots * is_open, self.samples, found, count)] = DIRECTED
            if user == "audit":
                asked[by_lead[:CHECKED]] = CHOSEN
                asked[random.choice(np.flatnonzero(asked == ""), 100, replace=False)] = AUDITED
            if user == "in bulk":  # the wrong ones are passed over
                shown = random.choice(by_lead[len(by_lead) // 4 :], CHECKED, replace=False)
                asked[shown[scores[shown].argmax(1) == self.truth[shown]]] = CONFIRMED
            labels = self.labels(asked, given)
            yield user, labels, *self.fitted(space, labels)

    def saved(self, seed):
        """Return a classifier of half of the samples, and the other samples."""
        random = np.random.default_rng(seed)
        old, new = np.array_split(random.permutation(len(self.counts)), 2)
        rows = random.permutation(np.flatnonzero(np.isin(self.samples, old)))[:800]
        y = np.where(np.arange(len(rows)) < 100, self.truth[rows], -1)
        return sg.Classifier().fit(self.vectors[rows], y), np.sort(new)

    def judged(self, user, labels, *fitted):
        """Return whether each interval holds, by the `KINDS` of samples, and the widths."""
        every, scores = np.ones(len(self.classes), bool), fitted[1]
        found = sample_shares(labels, *fitted, self.samples, every)
        figures = self.by_kind(user, found.low, found.high, np.bincount(self.samples, labels.known) == 0)
        counted_as = np.zeros_like(self.counts)
        np.add.at(counted_as, (self.samples, np.where(labels.known, labels.index, scores.argmax(1))), 1)
        sizes = self.counts.sum(1, keepdims=True)
        if user == "random":
            figures["error"] = np.abs(found.value - self.counts / sizes).ravel()
            figures["error of counts"] = (np.abs(counted_as - self.counts) / sizes).ravel()
        if user in ("few", "examples", "chosen", "random"):
            whole = sample_shares(labels, *fitted, 0 * self.samples, every)
            figures["folder"] = holds(whole.low, whole.high, self.counts.sum(0, keepdims=True)).ravel()
        if user == "random" and len(every) > 2:
            counted = np.arange(len(every)) != np.flatnonzero(labels.blind)[0] % len(every)
            rest = sample_shares(labels, *fitted, self.samples, counted)
            figures["without a class"] = holds(rest.low, rest.high, self.counts * counted)[:, counted].ravel()
        drawn = np.bincount(self.samples, labels.blind)
        if user in ("10 in each", "directed"):
            figures[f"widest, {user}"] = [(found.high - found.low)[drawn > 0].max()]
        if user == "10 in each":
            answers = [self.truth[labels.blind & (self.samples == one)] for one in np.flatnonzero(drawn)]
            hits = [(hit, len(own)) for own in answers for hit in np.bincount(own, minlength=len(every))]
            figures["width"] = (found.high - found.low)[drawn > 0].ravel()
            figures["labels alone"] = [one.high - one.low for one in (trust.proportion(*hit) for hit in hits)]
        return figures

    def judged_saved(self, classifier, new):
        """Do `judged` for a classifier that is applied to ``new`` samples."""
        rows, (low, high) = np.isin(self.samples, new), np.full((2, *self.counts.shape), np.nan)
        for name, sample in classifier.shares(self.vectors[rows], self.samples[rows]).items():
            for number, share in sample["classes"].items():
                low[int(name), int(number)], high[int(name), int(number)] = share["low"], share["high"]
        return self.by_kind("saved", low, high, np.ones(len(low), bool))

    def by_kind(self, user, low, high, no_label):
        """Sort the intervals (G, T) by the kinds of their samples. NaN stands for none."""
        shares = self.counts / self.counts.sum(1, keepdims=True)
        relit, no_label = np.isin(np.arange(len(shares)), self.relit)[:, None], no_label[:, None]
        kinds = (True, no_label, np.abs(shares - shares.mean(0)) > 0.2, relit, relit & no_label)
        right, given = holds(low, high, self.counts), np.isfinite(low)
        figures = {name: right[given & kind] for name, kind in zip(KINDS, kinds, strict=False)}
        width = "width, saved" if user == "saved" else "width, no label" if user == "random" else ""
        return figures | {user: right[given], width: (high - low)[given & no_label]}


def holds(low, high, counts):
    shares = counts / np.maximum(counts.sum(1, keepdims=True), 1)
    return (low <= shares + 1e-9) & (shares <= high + 1e-9) | np.isnan(low)


def mean(users, key):
    values = np.concatenate([[], *(user.get(key, []) for user in users)])
    return 100 * values.mean() if len(values) else np.nan


WIDTHS = (
    "width",
    "labels alone",
    "width, no label",
    "width, saved",
    "widest, 10 in each",
    "widest, directed",
)
TABLES = {
    "Coverage in %, by the kind of sample": KINDS,
    "Coverage in %, by the kind of user": USERS,
    "Mean width in points. The first two columns are for 10 random labels in each sample": WIDTHS,
    "Mean absolute error in points, of the share and of the table's plain counts": (
        "error",
        "error of counts",
    ),
}


def tables(sets):
    def row(name, keys):
        return [name, *(f"{mean(sets[name], key):.1f}".replace("nan", "-") for key in keys)]

    return "\n".join(
        f"{title}:\n\n{markdown([['set', *keys], *(row(name, keys) for name in sets)])}"
        for title, keys in TABLES.items()
    )


def main():
    parser = options(__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--users", type=int, default=200)
    parser.add_argument("--relight", nargs=3, metavar=("NAME", "RUN", "IMAGES"))
    arguments = parser.parse_args()
    if arguments.relight:
        relight(arguments.folder, *arguments.relight)
        return
    sets = {}
    for path in sorted(arguments.folder.glob("*.npz")):
        study, teams = Study(path), range(arguments.users // len(USERS))
        users = [study.judged(*user) for seed in teams for user in study.team(seed)]
        users += [study.judged_saved(*study.saved(seed)) for seed in teams]
        sets[f"{path.stem} ({len(study.counts)} samples)"] = users
    page = (
        f"# Shares in each sample\n\n{machine('scipy')}\n\n{arguments.users} users a set.\n\n{tables(sets)}"
    )
    print(page)
    if arguments.write:
        save("sample_shares", page)


if __name__ == "__main__":
    main()
