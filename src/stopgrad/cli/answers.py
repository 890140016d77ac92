"""Commands that use a run's encoder on a folder: label, classify, search, duplicates."""

from pathlib import Path
from typing import Annotated, Any

import typer

from stopgrad.cli.classified import lines_of
from stopgrad.cli.explore import PORT
from stopgrad.cli.output import Json, Quiet, at_work, show
from stopgrad.cli.runs import Batch, DataSets, Device, Run, Tile, with_sets
from stopgrad.errors import UsageError

app = typer.Typer()

Folder = Annotated[
    str | None, typer.Option(help="The images to work on. A folder or s3:// URL. Default: the run's.")
]
LISTED = 20
"""Number of groups, and of images in each, that are printed."""


@app.command()
def label(
    run: Annotated[
        str, typer.Argument(metavar="RUN", help="A folder of images, or a run that was made for them.")
    ],
    data: Folder = None,
    labels: Annotated[
        str | None,
        typer.Option(
            metavar="FILE", help="Table of labels. Your answers are added to it. Default: one in the run."
        ),
    ] = None,
    suggest: Annotated[
        int | None,
        typer.Option(min=0, metavar="N", help="Open no page, but write N images to label to --out."),
    ] = None,
    random: Annotated[
        int, typer.Option(min=0, metavar="N", help="With --suggest: add N random images, for the accuracy.")
    ] = 0,
    out: Annotated[
        Path | None,
        typer.Option(help="Where to write the result. This is the new run, or the CSV file of --suggest."),
    ] = None,
    port: Annotated[int, typer.Option(min=0, max=65535, help="Port of the page. 0: any free port.")] = PORT,
    browser: Annotated[bool, typer.Option(help="Open the page in the browser.")] = True,
    device: Device = "auto",
    sets: DataSets = None,
    as_json: Json = False,
    tile: Tile = None,
    quiet: Quiet = False,
    time: Annotated[
        str | None, typer.Option(help="Time limit, such as 90s, 20m or 2h. It applies to making the encoder.")
    ] = None,
    weights: Annotated[
        list[str] | None,
        typer.Option(
            help="Pretrained weights: hf:OWNER/NAME, pretrained, a run, or a file or folder. "
            "The encoder is made from them, as by adapt."
        ),
    ] = None,
    classifier: Annotated[
        str | None,
        typer.Option(
            help="Saved classifier to start from, or a run that has one. Your labels add to what it knows. "
            "With --data, the default is the run's classifier; --classifier none starts afresh."
        ),
    ] = None,
) -> None:
    """Label a few well-chosen images in the browser.

    Given a folder of images, it makes an encoder for them meanwhile, and saves that as a run.
    """
    images = with_sets(data, sets, tile)
    shared: dict[str, Any] = {"labels": labels, "device": device, "time": time, "weights": weights}
    shared["classifier"] = classifier
    names_table = out is not None and out.suffix.lower() == ".csv"
    if suggest is None and not names_table and not random:
        with at_work(quiet):  # it also spares the page long pauses for garbage collection
            from stopgrad.explorer.serve import label as serve

        serve(run, images, out=out, port=port, browser=browser, as_json=as_json, quiet=quiet, **shared)
        return
    if suggest is None or out is None:
        raise UsageError("label: give both --suggest N and --out FILE; the page saves to --labels FILE")
    with at_work(quiet):
        from stopgrad.jobs.labelling.suggest import suggest as job

        result = job(run, suggest, out, images, random=random, **shared)
    lines = [
        f"{len(result['chosen'])} chosen and {len(result['random'])} random images in {result['out']}",
        "Fill in its column 'label', and give it to stopgrad classify with --labels.",
    ]
    show(result, as_json, lines + _remarks(result))


@app.command()
def classify(
    run: Run,
    out: Annotated[
        Path,
        typer.Option(help="Where to write the result. A table (.csv, .parquet) or a map (.tif, .geojson)."),
    ],
    data: Folder = None,
    labels: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="Table of labels. Default: your last answers in `stopgrad label`, and subfolders.",
        ),
    ] = None,
    classifier: Annotated[
        Path | None,
        typer.Option(
            help="Saved classifier to start from, or a run that has one. Without --labels, it is applied "
            "as it is."
        ),
    ] = None,
    onnx: Annotated[Path | None, typer.Option(help="Also write encoder and classifier as one file.")] = None,
    device: Device = "auto",
    sets: DataSets = None,
    as_json: Json = False,
    tile: Tile = None,
    quiet: Quiet = False,
    counts: Annotated[
        Path | None,
        typer.Option(help="Also write the size of each class in each subfolder, scene and group."),
    ] = None,
    exact: Annotated[
        bool,
        typer.Option("--exact", help="Use the full encoder for every image, also in a large folder."),
    ] = False,
    batch: Batch = None,
    align: Annotated[
        bool,
        typer.Option("--align", help="Adjust the saved classifier to images of another lab or camera."),
    ] = False,
) -> None:
    """Give every image a class, and estimate the accuracy.

    It learns from a few labels, or applies a saved classifier.
    """
    with at_work(quiet):
        from stopgrad.jobs.classifying.classify import classify as job

        images = with_sets(data, sets, tile)
        result = job(
            run, out, images, labels=labels, classifier=classifier, onnx=onnx, counts=counts, device=device,
            exact=exact, batch=batch, align=align,
        )  # fmt: skip
    show(result, as_json, lines_of(result) + _remarks(result))


@app.command()
def search(
    run: Run,
    image: Annotated[Path, typer.Argument(metavar="IMAGE", help="The picture to search by.")],
    data: Folder = None,
    count: Annotated[int, typer.Option(min=1, metavar="N", help="Number of images to list.")] = 10,
    device: Device = "auto",
    sets: DataSets = None,
    as_json: Json = False,
    tile: Tile = None,
    quiet: Quiet = False,
    exact: Annotated[
        bool, typer.Option("--exact", help="Use the full encoder for every image, also in a large folder.")
    ] = False,
) -> None:
    """List the images that are most similar to a picture."""
    with at_work(quiet):
        from stopgrad.jobs.searching import search as job

        result = job(run, image, with_sets(data, sets, tile), count=count, device=device, exact=exact)
    lines = [f"{match['similarity']:6.3f}  {match['id']}" for match in result["matches"]]
    show(result, as_json, lines + _remarks(result))


@app.command()
def duplicates(
    run: Run,
    data: Folder = None,
    out: Annotated[
        Path | None, typer.Option(help="Where to write the result. A .csv or .parquet file.")
    ] = None,
    device: Device = "auto",
    sets: DataSets = None,
    as_json: Json = False,
    tile: Tile = None,
    quiet: Quiet = False,
) -> None:
    """List the images that are copies of each other. No image is changed."""
    with at_work(quiet):
        from stopgrad.jobs.duplicates.duplicates import duplicates as job

        result = job(run, with_sets(data, sets, tile), out=out, device=device)
    groups = result["groups"]
    across = sum(group["across_splits"] for group in groups)
    lines = [
        f"groups of copies among {result['images']:,} images: {len(groups):,}, across splits: {across:,}"
    ]
    for group in groups[:LISTED]:
        where = f" in {' and '.join(sorted(set(group['splits'])))}" if group["across_splits"] else ""
        lines.append(f"{len(group['ids'])} {'exact' if group['exact'] else 'near'} copies{where}")
        members = zip(group["scores"], group["ids"], strict=True)
        lines += [f"    {score:.3f}  {name}" for score, name in members][:LISTED]
    if groups:
        lines.append(f"all are in {out}" if out else "--out FILE writes all of them to a table")
    show(result, as_json, lines + _remarks(result))


def _remarks(result: dict[str, Any]) -> list[str]:
    from stopgrad.data.sources.skipped import Skipped, summarise

    skipped = summarise(Skipped(**file) for file in result["skipped"])
    return [f"skipped: {skipped}"] * bool(skipped) + [f"note: {note}" for note in result["notes"]]
