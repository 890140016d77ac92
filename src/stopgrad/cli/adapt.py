"""The adapt command."""

from pathlib import Path
from typing import Annotated, Literal

import typer

from stopgrad.cli.output import Json, Quiet, at_work, show
from stopgrad.cli.runs import Batch, Data, DataDir, Ignore, Labels, Tile, summary_lines, with_assignments
from stopgrad.config import flags

app = typer.Typer()


@app.command()
def adapt(
    data: Data = None,
    data_dir: DataDir = None,
    time: Annotated[
        str | None, typer.Option(help="Time limit, such as 90s, 5m or 1h. Downloads are extra.")
    ] = None,
    weights: Annotated[
        list[str] | None,
        typer.Option(
            help="Network to take features from: hf:OWNER/NAME, pretrained, a run, a file or folder of "
            "weights, or patches. Can be repeated. Default: DINOv2-small, ResNet-18 and patches."
        ),
    ] = None,
    model: Annotated[
        list[str] | None, typer.Option(help="Network of weights that do not name theirs, such as timm/NAME.")
    ] = None,
    ignore: Ignore = None,
    out: Annotated[
        Path | None, typer.Option(help="Folder to write to. Default: a new folder in runs/.")
    ] = None,
    seed: Annotated[int | None, typer.Option(min=0, metavar="N", help="Random seed of the views.")] = None,
    device: Annotated[flags.Device | None, typer.Option(help="Default: a GPU if there is one.")] = None,
    resume: Annotated[bool, typer.Option("--resume", help="Continue the stopped run in --out.")] = False,
    config: Annotated[
        Path | None, typer.Option(help="YAML file, such as config.yaml of an adapted run.")
    ] = None,
    sets: Annotated[
        list[str] | None,
        typer.Option(
            "--set", metavar="PATH=VALUE", help="Change a setting, such as width=64. Can be repeated."
        ),
    ] = None,
    plan: Annotated[
        bool, typer.Option("--plan", help="Only print what would be downloaded and done, and in what time.")
    ] = False,
    quiet: Quiet = False,
    as_json: Json = False,
    labels: Labels = None,
    fit: Annotated[
        Literal["crop", "pad", "squeeze"] | None,
        typer.Option(help="How images become square. Default: squeeze, which keeps everything, as pad does."),
    ] = None,
    fast: Annotated[
        bool, typer.Option("--fast", help="Make a much cheaper encoder, which is somewhat less accurate.")
    ] = False,
    tile: Tile = None,
    batch: Batch = None,
) -> None:
    """Fit pretrained networks to your images in minutes. No labels are needed. Start here."""
    changes = flags.settings_of(
        {"data": data, "data_dir": data_dir, "labels": labels, "tile": tile, "seed": seed, "device": device}
    )
    changes |= {name: value for name, value in (("fit", fit), ("fast", fast)) if value}
    with at_work(quiet) as jobs:
        from stopgrad.config.adapt import AdaptSettings

        changes = with_assignments(changes | {"ignore": ignore}, sets, list(AdaptSettings.model_fields))
        summary = jobs.adapt(
            out=out, time=time, weights=weights, model=model, config=config, resume=resume, plan=plan,
            quiet=quiet, batch=batch, **changes,
        )  # fmt: skip
    if summary:  # only the first process has one
        show(summary, as_json, summary["says"] if plan else summary_lines(summary))
