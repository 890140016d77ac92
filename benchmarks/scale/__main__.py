"""The overhead of `adapt` and `embed`, with JPEGs of 16 pixels and a transformer of one block.

    python -m benchmarks.scale growth --work FOLDER      ten times the images: time, memory and serial time
    python -m benchmarks.scale processes --work FOLDER   two processes against one; needs two idle cores
    python -m benchmarks.scale overhead --work FOLDER --against OTHER/src    adapt against another version
    python -m benchmarks.scale again --work FOLDER       the files that a second embed opens

Each process has one thread, and times leave out starting Python. A figure "for each image" is the difference
between a large and a small folder, divided by that of their images. It leaves out the fixed work: the sample,
the evaluation and the report. The files are in the system's cache, so no disk is measured.
"""

from argparse import Namespace
from inspect import getdoc
from pathlib import Path

from benchmarks.harness import machine, markdown, options, save
from benchmarks.scale.inputs import folder, shards, weights
from benchmarks.scale.job import Task, measure

COMMANDS = ("adapt", "embed")
WARM_UP, SMALL = 50, 2500
"""Numbers of images: of a first run that loads the libraries, and of one that just fills the sample."""
Table = list[list[str]]


def tasks(work: Path, count: int, network: str) -> list[Task]:
    """Return the tasks to adapt to a folder, and to embed it."""
    data = str(folder(work, count))
    return [
        {"command": "adapt", "data": data, "images": count, "weights": str(weights(work, network))},
        {"command": "embed", "data": data, "out": f"{count}.parquet"},
    ]


def growth(given: Namespace) -> Table:
    """Ten times the images, with the narrow network. The peak of embed includes that of adapt before it."""
    few, many = given.images // 10, given.images
    sides = [measure(tasks(given.work, count, "narrow"), given.work) for count in (few, many)]
    lines = [["command", f"CPU s, {few:,}", f"CPU s, {many:,}", "ratio", "peak GB of each"]]
    lines[0] += ["µs for each image", "of these serial"]
    for name, small, large in zip(COMMANDS, *sides, strict=True):
        each, shared = (1e6 * (large[key] - small[key]) / (many - few) for key in ("cpu", "shared"))
        times = [f"{small['cpu']:.1f}", f"{large['cpu']:.1f}", f"{large['cpu'] / small['cpu']:.1f}"]
        peaks = f"{small['peak'] / 1e9:.2f}, {large['peak'] / 1e9:.2f}"
        lines.append([name, *times, peaks, f"{each:.0f}", f"{each - shared:.0f}"])
    return lines


def processes(given: Namespace) -> Table:
    """Two processes of torchrun against one, by the clock, with the wide network.

    The last column is for the CPU time of the first process's networks. It is 2 if cores keep their speed.
    """
    work = [task for count in (WARM_UP, SMALL, given.images) for task in tasks(given.work, count, "wide")]
    sides = [measure(work, given.work, count) for count in (1, 2)]
    lines = [[f"{given.images:,} images", "s, one process", "s, two", "speed-up", "speed-up for each image"]]
    lines[0].append("of the networks alone")
    for number, name in enumerate(COMMANDS):
        (_, small_one, one), (_, small_two, two) = (side[number :: len(COMMANDS)] for side in sides)
        further = [(one[key] - small_one[key]) / (two[key] - small_two[key]) for key in ("clock", "networks")]
        ratios = [f"{ratio:.2f}" for ratio in (one["clock"] / two["clock"], *further)]
        lines.append([name, f"{one['clock']:.1f}", f"{two['clock']:.1f}", *ratios])
    return lines


def overhead(given: Namespace) -> Table:
    """The CPU time of adapt for each image and its view, with the wide network."""
    work = [tasks(given.work, count, "wide")[0] for count in (WARM_UP, SMALL, given.images)]
    lines, rests = [["version", "µs, decoding", "µs, networks", "µs, all else", "all else, relative"]], []
    for name, source in {given.against.resolve().parent.name: given.against, "this one": None}.items():
        _, small, large = measure(work, given.work, source=source)
        whole, decoding, networks = (
            1e6 * (large[key] - small[key]) / (given.images - SMALL)
            for key in ("cpu", "decoding", "networks")
        )
        rests.append(rest := whole - decoding - networks)
        lines.append([name, f"{decoding:.0f}", f"{networks:.0f}", f"{rest:.0f}", f"{rest / rests[0]:.2f}"])
    return lines


def again(given: Namespace) -> Table:
    """How often embed opens an image or a shard: the first time, and again with nothing changed."""
    sources = {"folder": str(folder(given.work, given.images)), "shards": shards(given.work, given.images)}
    work = tasks(given.work, WARM_UP, "narrow")[:1]
    for name, data in sources.items():
        work += [{"command": "embed", "data": data, "out": f"{name}.parquet"}] * 2
    _, *found = measure(work, given.work)
    lines = [
        [f"{given.images:,} training images", "opened at first", "opened again", "CPU time, again / first"]
    ]
    for name, first, second in zip(sources, found[::2], found[1::2], strict=True):
        lines.append(
            [name, f"{first['opened']:,}", f"{second['opened']:,}", f"{second['cpu'] / first['cpu']:.2f}"]
        )
    return lines


MEASURES = {
    "growth": (growth, 1_000_000),
    "processes": (processes, 35_000),
    "overhead": (overhead, 12_500),
    "again": (again, SMALL),
}


def main() -> None:
    """Measure and print one table."""
    parser = options(__doc__)
    parser.add_argument("measure", choices=MEASURES)
    parser.add_argument("--work", type=Path, required=True, help="folder for the images, which are kept")
    parser.add_argument("--images", type=int, help="number of images in the large folder")
    parser.add_argument("--against", type=Path, help="the folder src of another version")
    given = parser.parse_args()
    table, usual = MEASURES[given.measure]
    given.images = given.images or usual
    if table is overhead and given.against is None:
        parser.error("overhead needs --against")
    lines = table(given)
    about = f"{getdoc(table)}\n\n{machine('torch', 'timm', threads=1)}"
    print(page := f"# Many images: {given.measure}\n\n{about}\n\n{markdown(lines)}")
    if given.write:
        save(f"scale_{given.measure}", page)


if __name__ == "__main__":
    main()
