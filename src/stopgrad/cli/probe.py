"""`stopgrad probe`: measure an encoder on labelled images."""

from typing import Annotated

import typer

from stopgrad.cli.options import Data, DataDir, DataSets, Device, Labels, Objects, Run, Tile, with_sets
from stopgrad.cli.output import Json, Quiet, at_work, percent, show, skipped_lines
from stopgrad.cli.paths import check_paths

app = typer.Typer()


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
    objects: Objects = None,
    model: Annotated[
        str | None,
        typer.Option(help="Architecture of the network. For a checkpoint: timm/NAME, resnet18 or resnet50."),
    ] = None,
    image_size: Annotated[
        int | None, typer.Option(min=4, help="For a checkpoint: width and height of the images in pixels.")
    ] = None,
    quiet: Quiet = False,
) -> None:
    """Measure how good a run's encoder is on labelled images.

    Prints the accuracies of kNN and of linear probes. With --model, RUN is a checkpoint of another library.
    """
    check_paths(None if model else run, None if data_dir else data)
    with at_work(quiet, only="probing") as jobs:
        from stopgrad.data.describe import describe
        from stopgrad.report.accuracies import ACCURACIES
        from stopgrad.report.cautions import cautions

        images = with_sets(data, sets, tile, objects)
        result = jobs.probe(run, images, data_dir, device, labels=labels, model=model, image_size=image_size)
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
            *describe(result["read"], []),
            *skipped_lines(result["skipped"]),
            "Accuracy on the test images:",
            *lines,
            "kNN asks an image's nearest neighbours. A linear probe is a linear classifier on the vectors.",
            *cautions(result),
        ],
    )
