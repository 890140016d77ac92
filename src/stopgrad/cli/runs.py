"""Commands about runs: pretrain, probe, embed, export."""

from pathlib import Path
from typing import Annotated, Any, Literal

import typer

from stopgrad.cli.output import Json, Quiet, at_work, percent, show
from stopgrad.config import flags
from stopgrad.errors import UsageError, nearest

app = typer.Typer()

Run = Annotated[
    Path,
    typer.Argument(metavar="RUN", help="Folder with an encoder, from label, adapt, finetune or pretrain."),
]
Data = Annotated[
    str | None,
    typer.Option(help="The images to work on. A folder, s3:// URL, name of a data set, or hf:NAME."),
]
DataDir = Annotated[Path | None, typer.Option(help="Where the files of the data set are on disk.")]
Labels = Annotated[
    str | None,
    typer.Option(metavar="FILE", help="Table of labels. It may also give splits and groups."),
]
Tile = Annotated[
    int | None,
    typer.Option(
        min=0, metavar="SIZE", help="Cut large scenes into tiles of SIZE pixels. A run keeps it; 0 cuts none."
    ),
]
Batch = Annotated[
    str | None,
    typer.Option(
        metavar="COLUMN|LEVEL",
        help="Compare labs or plates. Name their column, or their level of subfolders (1: top).",
    ),
]
DataSets = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="PATH=VALUE",
        help="Change a setting. Only those under data, such as data.layout=any/class.",
    ),
]
Device = Annotated[flags.Device, typer.Option(help="Device to compute on. auto: a GPU if there is one.")]
Ignore = Annotated[
    str | None,
    typer.Option(
        help="What does not matter in the images. Any of: rotation,flip,colour,tint,brightness,blur,scale."
    ),
]
Stages = Annotated[
    int | None,
    typer.Option(min=1, max=4, metavar="N", help="Keep only the first N of a ResNet's 4 stages."),
]


@app.command()
def pretrain(
    data: Data = None,
    data_dir: DataDir = None,
    download: Annotated[
        bool | None, typer.Option("--download", help="Download the data set if it is missing.")
    ] = None,
    method: Annotated[str | None, typer.Option(help="Training method, from `stopgrad methods`.")] = None,
    model: Annotated[
        str | None,
        typer.Option(
            help="Architecture of the network. "
            "One of auto, resnet-s, resnet-p, resnet-w, resnet-m, resnet18 and timm/NAME."
        ),
    ] = None,
    weights: Annotated[
        str | None,
        typer.Option(help="Pretrained weights: hf:OWNER/NAME, pretrained, a run, or a file or folder."),
    ] = None,
    out: Annotated[
        Path | None, typer.Option(help="Where to write the result. Default: a new folder in runs/.")
    ] = None,
    epochs: Annotated[
        int | None, typer.Option(min=1, metavar="N", help="Number of passes through all images.")
    ] = None,
    batch_size: Annotated[
        int | None, typer.Option(min=2, metavar="N", help="Number of images in a training step.")
    ] = None,
    lr: Annotated[
        float | None, typer.Option(min=0, metavar="RATE", help="Learning rate. It is used exactly as given.")
    ] = None,
    seed: Annotated[
        int | None, typer.Option(min=0, metavar="N", help="Random seed. Another number gives another run.")
    ] = None,
    device: Annotated[
        flags.Device | None, typer.Option(help="Device to compute on. auto: a GPU if there is one.")
    ] = None,
    precision: Annotated[
        flags.Precision | None, typer.Option(help="Number format. bf16 and fp16 are faster on GPUs.")
    ] = None,
    compile: Annotated[
        flags.Compile | None,
        typer.Option(help="Mode of torch.compile, which makes long runs on GPUs faster."),
    ] = None,
    recipe: Annotated[
        str | None,
        typer.Option(help="Which default settings to use: auto, paper, or a name such as digits-smoke."),
    ] = None,
    resume: Annotated[bool, typer.Option("--resume", help="Continue the stopped run in --out.")] = False,
    config: Annotated[
        Path | None, typer.Option(help="YAML file of settings. A run's config.yaml repeats that run.")
    ] = None,
    sets: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="PATH=VALUE",
            help="Change a setting. `stopgrad settings` lists them. Can be repeated.",
        ),
    ] = None,
    fail_on_collapse: Annotated[
        bool, typer.Option("--fail-on-collapse", help="Exit with status 1 if a fault is found.")
    ] = False,
    preflight: Annotated[
        bool, typer.Option("--preflight", help="Look for mistakes with a first batch before training.")
    ] = False,
    on_collapse: Annotated[
        flags.OnCollapse | None,
        typer.Option(help="If training fails: warn, stop, or rescue (go back, change a setting, continue)."),
    ] = None,
    stop_when_flat: Annotated[
        bool | None,
        typer.Option("--stop-when-flat", help="End the training early once the encoder stops improving."),
    ] = None,
    time: Annotated[
        str | None, typer.Option(help="Time limit, such as 90s, 20m or 2h. It sets the epochs.")
    ] = None,
    plan: Annotated[bool, typer.Option("--plan", help="Only print what would be done.")] = False,
    quiet: Quiet = False,
    as_json: Json = False,
    ignore: Ignore = None,
    labels: Labels = None,
    fit: Annotated[
        Literal["crop", "pad", "squeeze"] | None,
        typer.Option(help="How images become square. Default: crop, which keeps only the middle."),
    ] = None,
    tile: Tile = None,
    stages: Stages = None,
) -> None:
    """Train an encoder without labels. Then measure how good it is, and write a report."""
    changes = flags.settings_of({**locals(), "fit": None})
    with at_work(quiet) as jobs:
        from stopgrad.config.schema import RunSettings

        changes = with_assignments(changes, sets, [*RunSettings.model_fields, "ignore", "stages"])
        summary = jobs.pretrain(
            out=out,
            config=config,
            resume=resume,
            preflight=preflight,
            fit=fit,
            time=time,
            plan=plan,
            quiet=quiet,
            **changes,
        )
    if not summary:  # not the first process of a distributed run
        return
    if plan:
        show(summary, as_json, summary["says"])
        return
    show(summary, as_json, summary_lines(summary))
    if summary["verdict"] == "diverged" or (fail_on_collapse and summary["verdict"] != "healthy"):
        raise typer.Exit(1)


@app.command()
def probe(
    run: Run,
    data: Data = None,
    data_dir: DataDir = None,
    device: Device = "auto",
    as_json: Json = False,
    labels: Labels = None,
    sets: DataSets = None,
    tile: Tile = None,
    quiet: Quiet = False,
) -> None:
    """Measure how good a run's encoder is on labelled images.

    Prints the accuracies of kNN and of linear probes.
    """
    with at_work(quiet) as jobs:
        from stopgrad.data.sources.describe import describe
        from stopgrad.data.sources.skipped import Skipped
        from stopgrad.report.accuracies import ACCURACIES
        from stopgrad.report.cautions import cautions

        result = jobs.probe(run, with_sets(data, sets, tile), data_dir, device, labels=labels)
    lines = [
        f"{percent(result[key])}  {name}" for key, name in ACCURACIES.items() if result.get(key) is not None
    ]
    if result.get("seen"):
        lines.append(
            f"Test images: {result['test_images']:,} scored, and {result['seen']:,} left out, because the "
            "encoder has seen their labels or those of their groups."
        )
    show(
        result,
        as_json,
        [
            *describe(result["read"], [Skipped(**file) for file in result["skipped"]]),
            "Accuracy on the test images:",
            *lines,
            "kNN asks an image's nearest neighbours. A linear probe is a linear classifier on the vectors.",
            *cautions(result),
        ],
    )


@app.command()
def embed(
    run: Run,
    out: Annotated[
        Path, typer.Option(help="Where to write the result. A .npz or .parquet file, or its URL.")
    ],
    data: Data = None,
    data_dir: DataDir = None,
    part: Annotated[
        Literal["train", "val", "test", "all"] | None,
        typer.Option(help="Part of a named data set, or of the run's own images. Default: test."),
    ] = None,
    layer: Annotated[
        Literal["h", "z"],
        typer.Option(
            help="h: the encoder's features, for most uses. z: the projections, which the loss compares."
        ),
    ] = "h",
    device: Device = "auto",
    precision: Annotated[
        Literal["fp32", "bf16"],
        typer.Option(help="Number format. bf16 is faster on some machines, but less exact."),
    ] = "fp32",
    as_json: Json = False,
    labels: Labels = None,
    sets: DataSets = None,
    fast: Annotated[
        bool,
        typer.Option(
            "--fast-decode", help="Decode large JPEGs at a smaller size. It changes the vectors a little."
        ),
    ] = False,
    distributed: Annotated[
        bool, typer.Option(help="Under torchrun or srun, share the work among the processes.")
    ] = True,
    thumbnails: Annotated[
        bool, typer.Option("--thumbnails", help="Add small pictures to a .parquet file, for embedding-atlas.")
    ] = False,
    tile: Tile = None,
    quiet: Quiet = False,
) -> None:
    """Write the vectors of images to a file. Run it again to continue or to update the file."""
    with at_work(quiet) as jobs:
        result = jobs.embed(
            run,
            out,
            with_sets(data, sets, tile),
            data_dir,
            labels=labels,
            part=part,
            layer=layer,
            device=device,
            precision=precision,
            fast=fast,
            distributed=distributed,
            thumbnails=thumbnails,
        )
    if not result:  # the first process reports
        return
    lines = [f"{result['images']} vectors of width {result['width']} in {result['out']}"]
    if result["reused"]:
        lines.append(f"{result['reused']} were computed before, {result['images'] - result['reused']} now")
    for file in result["skipped"]:
        count = f" ({file['count']:,} in all)" if file["count"] else ""
        lines.append(f"skipped {file['path']}: {file['reason']}{count}")
    lines += [f"note: {note}" for note in result["notes"]]
    show(result, as_json, lines)


@app.command()
def export(
    run: Run,
    format: Annotated[
        Literal["safetensors", "timm", "torch", "onnx"], typer.Option(help="File format.")
    ] = "safetensors",
    out: Annotated[
        Path | None, typer.Option(help="Where to write the result. Default: exported/ in the run folder.")
    ] = None,
    data: Annotated[
        Path | None,
        typer.Option(help="The images to work on. The example code is tried on them. Default: the run's."),
    ] = None,
    as_json: Json = False,
    quiet: Quiet = False,
) -> None:
    """Save a run's encoder for use in other programs. The saved file is checked."""
    with at_work(quiet) as jobs:
        result = jobs.export(run, format, out, data)
    lines = [f"{result['model']}  (checked: its vectors differ by at most {result['max_difference']:.1e})"]
    show(result, as_json, [*lines, f"how to use it: {result['description']}", *result["notes"]])


def with_sets(data: str | None, sets: list[str] | None, tile: int | None = None) -> Any:
    """Return the argument ``data`` of a job that takes no other settings."""
    if not sets and tile is None:
        return data
    return with_assignments(flags.settings_of({"data": data, "tile": tile}), sets, ["data"]).get("data")


def with_assignments(changes: dict[str, Any], sets: list[str] | None, known: list[str]) -> dict[str, Any]:
    """Return settings with the values of ``--set``; `UsageError` for a name that is not ``known``."""
    from stopgrad.config.parse import assignment, merge

    for text in sets or []:
        changes = merge(changes, assignment(text))
    for name in changes:
        if name not in known:  # such as `out`, an argument of the job
            raise UsageError(f"{name}: unknown setting{nearest(name, known)}")
    return changes


def summary_lines(summary: dict[str, Any]) -> list[str]:
    """Return the first screen of the report as text: how good the encoder is, and what to do next."""
    from stopgrad.data.sources.skipped import Skipped, summarise
    from stopgrad.report.answer import accuracies, answer, next_steps
    from stopgrad.report.published import comparison
    from stopgrad.stored import run

    ended = run.Run(Path(summary["run"]))
    said = answer(ended)
    lines = [f"{said.verdict}: {said.headline}", *([said.learned] if said.learned else []), ""]
    if (compared := comparison(ended)) is not None:
        rows = ["{:<22}{:>12}{:>8}{:>12}".format(*row) for row in (compared.head, *compared.rows)]
        lines += [compared.says, *rows, ""]
    if not ended.adapted:
        lines += [f"{name:<22}{percent(value)}" for name, value in accuracies(ended)]
    if summary["skipped"]:
        skipped = summarise(Skipped(**file) for file in summary["skipped"])
        lines.append(f"{'skipped files':<22}{skipped}   (see {ended.folder.log})")
    lines += [f"{'note':<22}{note}" for note in (summary.get("read") or {}).get("notes", ())]
    lines.append(
        f"{'report':<22}{ended.folder.report if ended.folder.report.exists() else 'none, see train.log'}"
    )
    for step in next_steps(ended):
        lines += ["", step.why, *([f"    {step.command}"] if step.command else [])]
    return lines
