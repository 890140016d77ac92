"""The jobs that hand a run's encoder to other programs."""

from pathlib import Path

from torch import nn

from stopgrad._utils.files import link_if_equal
from stopgrad._utils.progress import display
from stopgrad._utils.results import Result
from stopgrad.data.sources import (
    DataSettings,
    load_all,
)
from stopgrad.data.sources.decoding.failures import FileForbidden
from stopgrad.data.sources.finding.data_names import data_name, folder_of
from stopgrad.data.sources.storage import Place, is_folder
from stopgrad.errors import ReadFailure, UsageError, local_input, local_output
from stopgrad.exports import Format, PretrainedEncoder, Transform, export_encoder, read_encoder, sample_files
from stopgrad.jobs.inputs import Inputs, job
from stopgrad.networks._given import refuse_unused, template_of
from stopgrad.networks.adapted import ADAPTED
from stopgrad.report.answer import student_command
from stopgrad.runs.loading import load_run
from stopgrad.stored.checkpoint import weights_file
from stopgrad.stored.exports import export_files
from stopgrad.stored.run import Run, RunFolder


class ExportResult(Result):
    """The files of an export, and the largest difference between their vectors and those of the run."""

    run: str
    format: Format
    model: str
    description: str
    max_difference: float
    notes: list[str]


@job()
def export(
    run: str | Path,
    format: Format = "safetensors",
    out: str | Path | None = None,
    data: str | Path | None = None,
    *,
    model: nn.Module | None = None,
) -> ExportResult:
    """Write a run's encoder in a format for other programs, and check the files by reading them back.

    Args:
        run: a run folder, for the encoder that the run chose at its end; or one of its checkpoints.
        format: "safetensors" for `load_encoder`, and for timm and transformers if timm has the architecture;
            "timm", the same files, or an error if timm lacks the architecture; "torch" (a torch.export
            program) or "onnx".
        out: folder to write to; by default ``exported`` in the run folder.
        data: a folder of images for which the export's example is written and checked; by default the run's.
        model: the module of a run that has trained your own, see `load_encoder`.

    Raises:
        UsageError: if the format cannot hold the architecture, or the check fails.

    Examples:
        >>> files = sg.export("runs/first", "safetensors", "encoder")  # doctest: +SKIP
        >>> files.model, files.description  # doctest: +SKIP
    """
    local_output(out)
    inputs = Inputs.open(run, data, device="cpu", model=model, precision=None)
    loaded = inputs.loaded
    if format == "timm" and loaded.encoder.settings.name.startswith(ADAPTED):
        command = student_command(Run(loaded.folder.path), str(loaded.folder.path))
        raise UsageError(
            "export format 'timm': timm cannot build an adapted encoder; choose safetensors, torch or onnx, "
            f"or teach it to a network of timm: {command}"
        )
    info = {
        "mean": loaded.facts.mean,
        "std": loaded.facts.std,
        "method": loaded.settings.method,
        "reading": loaded.reading,
    }
    folder = Path(out) if out is not None else loaded.folder.exported
    written = export_encoder(loaded.encoder, folder, format, info, _example_files(inputs), inputs.module)
    if out is None:
        link_if_equal(weights_file(loaded.folder.checkpoint), written.model)
    return ExportResult(
        run=str(run),
        format=format,
        model=str(written.model),
        description=str(written.description),
        max_difference=written.max_difference,
        notes=written.notes(),
    )


def _example_files(inputs: Inputs) -> list[Place]:
    """Return some files of a folder. The run's own may be gone or forbidden, which is no error."""
    data = inputs.data.get("name")
    folder = folder_of(DataSettings(name=data_name(data)) if data else inputs.loaded.settings.data)
    try:
        if folder is None or not is_folder(folder):
            raise UsageError(f"--data {data}: not a folder of images")
        with display(False):
            return sample_files(load_all(inputs.settings).images)
    except UsageError as error:
        of_machine = isinstance(error, ReadFailure) and not isinstance(error, FileForbidden)
        if data is not None or (of_machine and isinstance(folder, Path)):
            raise
        return []


@job()
def load_encoder(path: str | Path, *, model: nn.Module | None = None) -> PretrainedEncoder:
    """Load a trained encoder, ready to use: in eval mode, on the CPU, with its ``transform``.

    Args:
        path: a run folder, for the encoder that the run exported; or the folder or weights file that
            `export` wrote as "safetensors" or "timm".
        model: if `pretrain` was given your own module, one with the same layers. A copy gets the weights.

    Raises:
        UsageError: if ``path`` holds no encoder, or a damaged one.

    Examples:
        >>> encoder = sg.load_encoder("runs/first")  # doctest: +SKIP
        >>> vectors = encoder(encoder.transform("photos/cats/0.jpg")[None])  # doctest: +SKIP
    """
    local_input(path)
    path, module = Path(path), template_of(model)
    if path.is_file() or (path.is_dir() and any(file.is_file() for file in export_files(path))):
        read = read_encoder(path, module)
        refuse_unused(module, read.settings.name, path)
        return read
    if not RunFolder(path).config.is_file():
        raise UsageError(
            f"{path}: no run and no exported encoder here; give the folder that you chose with --out"
        )
    loaded = load_run(path, "cpu", module=module)
    encoder, facts = loaded.encoder, loaded.facts
    transform = Transform(encoder.image_size, facts.mean, facts.std, encoder.settings.resize, loaded.reading)
    return PretrainedEncoder(encoder, transform)
