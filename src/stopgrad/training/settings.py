"""All settings of a run in one object. `config.yaml` stores them and `--set` changes them."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any, Literal, Self, get_args

import yaml
from pydantic import BaseModel, Field, ValidationError, model_validator

from stopgrad.catalog import CATALOG, lookup
from stopgrad.data.invariances import ignoring, read_ignored
from stopgrad.data.sources import DataSettings
from stopgrad.data.views import Views, preset
from stopgrad.errors import UsageError, nearest, unknown
from stopgrad.frozen import Frozen, named
from stopgrad.method import Method, Supervised
from stopgrad.networks.encoders import EncoderSettings
from stopgrad.networks.heads import ProjectorSettings
from stopgrad.parts.distances import DistanceSettings
from stopgrad.parts.gradient import GradientSettings
from stopgrad.parts.pairing import Pair
from stopgrad.parts.predictors import PredictorSettings
from stopgrad.parts.target import Ema, ExtraTeacher, Target, Teacher
from stopgrad.training.flags import Compile, Device, OnCollapse, Precision
from stopgrad.training.optimizer import OptimizerSettings, ScheduleSettings
from stopgrad.training.precision import resolve_device
from stopgrad.training.recipes import CONTINUE, RECIPES, STL, photographs, recipe_for, recipe_on, usual_method
from stopgrad.training.start import defaults_with
from stopgrad.training.teacher import with_teacher

KINDS = ("target", "predictor")
AXES = ("target", "predictor", "gradient", "pairing", "distance")
OPTIONS = (*AXES, "teacher")
"""The options of a method. Only the teacher may be missing."""
NAMED = {"target", "predictor", "gradient", "distance"}
"""Axes that also accept a plain name, which selects that kind with its default settings."""
SCALARS = {"str", "int", "float", "bool", "constrained-int", "constrained-float"}


class EvaluationSettings(Frozen):
    """What is measured during and after training, and on which images."""

    every: int = Field(1, ge=1)
    """Number of epochs between two evaluations."""
    images: int = Field(1024, ge=8)
    """Number of images in each evaluation during training. More images are slower but more exact."""
    knn_k: int = Field(20, ge=1)
    """How many of the nearest training images vote on the class of a test image."""
    knn_temperature: float = Field(0.07, gt=0)
    """How much more the votes of nearer images count. Smaller values favour the nearest images."""
    control: bool = True
    """Also evaluate the untrained encoder, to show whether training improved it."""
    calibrated: bool = False
    """Give the untrained encoder what the run takes from the images without training: the whitened first
    layer, and the statistics of batch normalisation. These alone can add some points of accuracy."""
    labelled: int | None = Field(None, ge=8)
    """Maximum number of training images for the search for neighbours and for fitting the linear classifiers.
    null uses all."""
    raw: bool = True
    """Fit the linear classifier with all labels a second time, on features that are not standardised. The
    second fit takes six times as long."""


class RunSettings(Frozen):
    """All settings of a run. The same settings and the same data give the same run.

    The five parts of the method (target, predictor, gradient, pairing, distance) are None for ``supervised``.
    """

    method: str = "directpred"
    """Name of the training method; `stopgrad methods` lists them. The method sets the defaults of target,
    predictor, gradient, pairing and distance. For your own images on a CPU the default is isoloss. From
    published weights it is distil, and from a run isoloss."""
    target: Target | None = None
    """What computes the vectors that the encoder learns to predict: the encoder itself, a slowly changing
    copy of it, or another network, the teacher."""
    predictor: PredictorSettings | None = None
    """The small network after the projector. It predicts the vector of the other view."""
    gradient: GradientSettings | None = None
    """Which part of the gradient of the loss is used. Most methods use all of it."""
    pairing: tuple[Pair, ...] | None = None
    """Which vectors the loss compares, as a list of weighted pairs."""
    distance: DistanceSettings | None = None
    """How two vectors are compared: the loss of one pair."""
    teacher: ExtraTeacher | None = None
    """A network that the encoder also learns from, in addition to the method. null: none."""
    recipe: str = "auto"
    """Which default settings to use. auto chooses them to fit the images and the starting weights. paper uses
    the settings the method was published with. Other recipes have names, such as continue or digits-smoke."""
    data: DataSettings = DataSettings()
    """Which images to learn from."""
    views: str | Views
    """How training images are changed at random: digits, mild, simclr-32, simclr-96, simclr-96-strong,
    byol-224, or a full list of operations."""
    view_size: int = Field(ge=4)
    """Width and height in pixels of the images given to the encoder. Smaller images are faster."""
    encoder: EncoderSettings
    """The network that turns an image into a vector. You keep this network after training."""
    projector: ProjectorSettings
    """The small network after the encoder. It is used only during training."""
    optimizer: OptimizerSettings
    """How the weights are changed at each step."""
    schedule: ScheduleSettings
    """How the learning rate changes over the run."""
    epochs: int = Field(ge=1)
    """Number of passes through all training images."""
    batch_size: int = Field(ge=2)
    """Number of images in each training step, summed over all processes and accumulated parts."""
    accumulate: int = Field(1, ge=1)
    """Number of parts in which each batch is computed. More parts need less memory. The batch size must be a
    multiple of this number."""
    seed: int = Field(0, ge=0, lt=2**63)
    """Seed of all random numbers. Another seed gives another run."""
    device: Device = "auto"
    """Device to compute on. auto uses a GPU if there is one."""
    precision: Precision = "auto"
    """Number format of the training steps. auto uses bf16 if the hardware computes fast with it."""
    threads: Annotated[int, Field(ge=1)] | Literal["auto"] = "auto"
    """Number of CPU threads for each operation. auto uses 1 for convnet-s, whose operations are too small to
    split, and PyTorch's default for larger encoders."""
    compile: Compile = "none"
    """Mode of `torch.compile` for the training steps. Compiling takes some minutes at the start; then
    training is faster on GPUs. If compiling fails, the run continues without it. reduce-overhead needs
    CUDA."""
    on_collapse: OnCollapse = "warn"
    """What to do when the training fails. warn writes the cause and the first thing to change to train.log.
    stop also ends the training if it collapses. rescue goes back to the last healthy checkpoint and continues
    with the first remedy that fits the settings."""
    stop_when_flat: bool = False
    """End the training early once the encoder stops improving: when its quality, measured without labels, has
    not risen for three evaluations. The learning rate then falls to its final value within a few epochs."""
    evaluation: EvaluationSettings = EvaluationSettings()
    """What is measured, and on which images."""
    checkpoint_minutes: float = Field(10, gt=0)
    """Longest time between two checkpoints, in minutes. A checkpoint is also saved after each epoch."""

    @model_validator(mode="after")
    def _whole(self) -> Self:
        parts = {axis: getattr(self, axis) for axis in AXES}
        if isinstance(lookup(self.method).method, Supervised):
            given = [axis for axis, part in parts.items() if part is not None]
            if given:
                raise ValueError(f"{given[0]}: method 'supervised' has no {given[0]}, remove it")
            if self.teacher is not None:
                raise ValueError("teacher: method 'supervised' has no teacher, remove it")
        elif missing := [axis for axis, part in parts.items() if part is None]:
            raise ValueError(f"{missing[0]}: method '{self.method}' needs a {missing[0]}, it cannot be null")
        try:
            _ = self.full_method
        except ValidationError as error:  # parts that cannot be combined
            raise ValueError(describe(error, Method)) from None
        if self.batch_size % self.accumulate:
            raise ValueError(
                f"accumulate: batch_size {self.batch_size} is not a multiple of {self.accumulate}"
            )
        if self.schedule.warmup_epochs > self.epochs:
            raise ValueError(
                f"schedule.warmup_epochs: {self.schedule.warmup_epochs:g} is more than epochs {self.epochs}"
            )
        return self

    @property
    def full_method(self) -> Method | Supervised:
        """The method with all its options: those of the catalogue, changed by these settings."""
        if self.target is None:
            return Supervised()
        return Method.model_validate({name: getattr(self, name) for name in OPTIONS})

    @property
    def has_start(self) -> bool:
        """Whether training starts from pretrained weights."""
        return self.encoder.weights is not None

    @property
    def any_teacher(self) -> Teacher | None:
        """The network to learn from, as the target or in addition to it."""
        return self.target if isinstance(self.target, Teacher) else self.teacher

    def with_teacher(self, teacher: Teacher) -> Self:
        """Return the settings with other settings of `any_teacher`."""
        return self.but(**{"target" if self.teacher is None else "teacher": teacher})

    @property
    def is_own_teacher(self) -> bool:
        """Whether the teacher is the encoder itself with its starting weights."""
        own, teacher = self.encoder, self.any_teacher
        same = teacher is not None and (teacher.name, teacher.weights) == (own.name, own.weights)
        return self.has_start and same

    @property
    def has_control(self) -> bool:
        """Whether to evaluate an encoder with random weights too; never for a run from pretrained weights."""
        return self.evaluation.control and not self.has_start

    def make_views(self) -> Views:
        """The augmentations of both views."""
        return preset(self.views, self.view_size) if isinstance(self.views, str) else self.views

    def to_yaml(self) -> str:
        """Return the complete settings as YAML, as in `config.yaml`."""
        return yaml.safe_dump(self.model_dump(mode="json", exclude_none=True), sort_keys=False)


def resolve(changes: Mapping[str, Any]) -> RunSettings:
    """Return complete settings from the few that the user has chosen.

    Values come from these sources; later ones override earlier ones: defaults of the fields, the catalogue's
    parts for the method, the recipe (of the data set, or of the method's paper), defaults for the starting
    weights and for a teacher, ``changes``. If ``changes`` selects another kind of target or predictor, the
    catalogue's settings for that axis are ignored.

    Args:
        changes: nested dictionary with the structure of `RunSettings`. Without a ``method``, or with an
            encoder named "auto", the usual one for the data is used. ``ignore`` adds operations to the views,
            see `stopgrad.data.invariances`.

    Raises:
        UsageError: one line with the exact path of the wrong setting, what is allowed, and the nearest name.
    """
    encoder = changes.get("encoder")
    if isinstance(encoder, Mapping) and encoder.get("name") == "auto":
        changes = {**changes, "encoder": {key: value for key, value in encoder.items() if key != "name"}}
    ignored = read_ignored(changes.get("ignore") or ())
    changes = {key: value for key, value in changes.items() if key != "ignore"}
    settings = with_teacher(_resolve(changes), changes)
    return settings.but(views=ignoring(settings.make_views(), ignored)) if ignored else settings


def _resolve(changes: Mapping[str, Any]) -> RunSettings:
    """Do the work of `resolve`, except for settings that depend on a teacher."""
    data, encoder = (changes.get(key) or {} for key in ("data", "encoder"))
    name = str(data.get("name", "digits")) if isinstance(data, Mapping) else "digits"
    weights = encoder.get("weights") if isinstance(encoder, Mapping) else None
    device, own_teacher = _device(changes), False
    if isinstance(weights, str) and isinstance(model := encoder.get("name"), str | None):
        of_weights = defaults_with(weights, model, device)
        changes, own_teacher = merge(of_weights, changes), of_weights["method"] == "distil"
    method = changes.get("method", usual_method(name, device))
    if not isinstance(method, str):
        raise UsageError(f"method: a name is needed, got {_short(method)}. Known: {', '.join(CATALOG)}")
    recipe = recipe_for(str(changes.get("recipe", "auto")), method, name, weights is not None)
    if recipe in RECIPES:
        return _complete(changes, method, recipe_on(recipe, name))
    # report wrong settings before reading any image
    checked = _complete(changes, method, STL)
    if all(name in changes for name, field in RunSettings.model_fields.items() if field.is_required()):
        return checked  # such as the config.yaml of a run
    sizes = ("view_size", "epochs", "batch_size", "stop_when_flat")
    chosen: dict[str, Any] = {key: getattr(checked, key) for key in sizes if key in changes}
    if "name" in changes.get("encoder", {}):  # given by the user, or by the weights
        chosen["encoder"] = checked.encoder.name
    if recipe == CONTINUE:
        chosen |= {"started": True, "own_teacher": own_teacher and changes.get("teacher", {}) is not None}
    return _complete(changes, method, photographs(checked.data, resolve_device(checked.device), **chosen))


def _device(changes: Mapping[str, Any]) -> str:
    """Return the device to compute on. Whether it is available is checked later."""
    device = changes.get("device")
    return str(device) if device in get_args(Device) and device != "auto" else resolve_device("auto")


def _complete(changes: Mapping[str, Any], method: str, recipe: Mapping[str, Any]) -> RunSettings:
    """Return ``changes`` completed with defaults from a recipe and the catalogue."""
    defaults = dict(recipe)
    own = defaults.pop("methods", {}).get(method, {})
    if _kind(changes, {}, "target") == "teacher":  # the user's teacher replaces that of the recipe
        own = {**own, "teacher": None}
    of_kind = {axis: defaults.pop(axis) for axis in KINDS if axis in defaults}
    merged = merge(_parts(method), {"projector": lookup(method).projector.model_dump()})
    merged = merge(merged, defaults)
    for axis, kinds in of_kind.items():
        kind = _kind(changes, merged, axis)
        if kind in kinds:
            merged = merge(merged, {axis: {"kind": kind, **kinds[kind]}})
    merged = merge(merge(merged, own), {**changes, "method": method})
    epochs, chosen = merged["epochs"], changes.get("schedule", {})
    own_warmup = not isinstance(chosen, Mapping) or "warmup_epochs" in chosen
    if isinstance(epochs, int) and not own_warmup and epochs < 4 * merged["schedule"]["warmup_epochs"]:
        merged = merge(merged, {"schedule": {"warmup_epochs": epochs / 4}})
    return validate(merged)


def facts_of(settings: RunSettings) -> dict[str, Any]:
    """Return the facts that explain a collapse (see `stopgrad.diagnostics.doctor.examine`).

    The result is empty for methods with negatives, with loss terms over the whole batch, or with a teacher.
    By design, they need no stop-gradient, no predictor and no moving target. It is also empty if the target
    is centred, as in DINO: centring replaces the predictor.
    """
    method = settings.full_method
    if not isinstance(method, Method) or method.distance.of_batch or isinstance(method.target, Teacher):
        return {}
    if isinstance(method.target, Ema) and method.target.centring is not None:
        return {}
    return {
        "stops_gradient": method.stops_gradient,
        "predictor": method.predictor.kind,
        "symmetric": bool(getattr(method.predictor, "symmetric", False)),
        "ema": method.target.tau if isinstance(method.target, Ema) else None,
        "weight_decay": settings.optimizer.weight_decay,
        "lr_scale": settings.optimizer.predictor.lr_scale,
    }


def validate(settings: Mapping[str, Any]) -> RunSettings:
    """Create `RunSettings` from a complete nested dictionary.

    Raises:
        UsageError: one line that names the first wrong setting by its path.
    """
    try:
        return RunSettings.model_validate(settings)
    except ValidationError as error:
        raise UsageError(describe(error, RunSettings)) from None


def merge(base: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``base`` with ``changes`` merged into it. A dictionary of another ``kind`` is replaced whole.

    >>> merge({"distance": "cosine"}, {"distance": {"kind": "infonce", "temperature": 0.1}})
    {'distance': {'kind': 'infonce', 'temperature': 0.1}}
    """
    merged = dict(base)
    for key, value in changes.items():
        old = merged.get(key)
        if key in NAMED:
            old, value = named(old), named(value)
        if isinstance(old, Mapping) and isinstance(value, Mapping):
            other_kind = "kind" in old and value.get("kind", old["kind"]) != old["kind"]
            merged[key] = dict(value) if other_kind else merge(old, value)
        else:
            merged[key] = value
    return merged


def read_yaml(path: Path) -> dict[str, Any]:
    """Read a settings file as a nested dictionary.

    Raises:
        UsageError: if the file is missing, is not YAML or does not contain a mapping.
    """
    try:
        content = yaml.safe_load(path.read_text())
    except OSError as error:
        raise UsageError(f"--config {path}: {error.strerror}") from None
    except (yaml.YAMLError, ValueError) as error:  # ValueError: not UTF-8, or a date like 2026-13-01
        where = getattr(error, "problem_mark", None)
        line = f" in line {where.line + 1}" if where else ""
        raise UsageError(f"--config {path}: not YAML{line}") from None
    if not isinstance(content, dict):
        raise UsageError(
            f"--config {path}: has no settings; write a mapping of names to values, such as epochs: 10"
        )
    return content


def assignment(text: str) -> dict[str, Any]:
    """Parse ``predictor.eps=0.1`` as ``{"predictor": {"eps": 0.1}}``; the value is parsed as YAML.

    Raises:
        UsageError: if there is no ``=``, or if the value is not YAML.
    """
    path, equals, value = text.partition("=")
    if not equals or not path.strip():
        raise UsageError(f"--set {text}: needs the form path=value, for example predictor.eps=0.1")
    try:
        nested: Any = _scalar(value)
    except (yaml.YAMLError, ValueError):  # ValueError: for a date like 2026-13-01
        raise UsageError(f"--set {text}: the value is not YAML") from None
    for key in reversed(path.strip().split(".")):
        nested = {key: nested}
    return nested


def describe(error: ValidationError, model: type[BaseModel]) -> str:
    """Describe the first validation error in one line: path, problem, and allowed values or nearest name."""
    # where a name or a mapping is allowed and a mapping was given, report only the errors inside it
    faults = [e for e in error.errors() if e["type"] != "string_type" or not isinstance(e["input"], Mapping)]
    first = (faults or error.errors())[0]
    path = _path(first["loc"], model)
    if first["type"] == "value_error":
        message = str(first["ctx"]["error"])
        return f"{path}: {message}" if path else message
    if first["type"] == "union_tag_invalid":
        tags = [tag.strip(" '") for tag in first["ctx"]["expected_tags"].split(",")]
        kind = first["ctx"]["discriminator"].strip("'")
        return str(unknown(f"{path}.{kind}", first["ctx"]["tag"], tags))
    if first["type"] == "extra_forbidden":
        siblings = _fields_at(first["loc"][:-1], model)
        return f"{path}: unknown setting{nearest(str(first['loc'][-1]), siblings)}"
    # every member of a union reports what it expects
    messages = [e["msg"] for e in faults or [first] if _path(e["loc"], model) == path]
    message = ", or ".join(dict.fromkeys(message[0].lower() + message[1:] for message in messages))
    given = "" if first["type"] == "missing" else f", got {_short(first['input'])}"
    return f"{path}: {message}{given}"


def _short(value: Any) -> str:
    """Return the repr of a value, shortened if it is long."""
    text = repr(value)
    return text if len(text) <= 80 else f"{text[:77]}..."


def _parts(method: str) -> dict[str, Any]:
    found = lookup(method).method
    return {} if isinstance(found, Supervised) else found.model_dump()


def _kind(changes: Mapping[str, Any], merged: Mapping[str, Any], axis: str) -> str | None:
    changed = named(changes.get(axis))
    chosen = changed.get("kind") if isinstance(changed, Mapping) else None
    return chosen if isinstance(chosen, str) else merged.get(axis, {}).get("kind")


def _scalar(value: str) -> Any:
    """Parse a YAML scalar, and also 1e-3, which YAML 1.1 reads as a string because it has no point."""
    parsed = yaml.safe_load(value)
    if isinstance(parsed, str):
        try:
            return float(parsed)
        except ValueError:
            return parsed
    return parsed


def _path(location: Sequence[str | int], model: type[BaseModel]) -> str:
    """Return the dotted path without the tags that pydantic inserts for the members of a union."""
    return ".".join(str(step) for step, _ in _walk(location, model))


def _fields_at(location: Sequence[str | int], model: type[BaseModel]) -> list[str]:
    """Names of the settings below ``location``."""
    here = _walk(location, model)[-1][1] if location else [model]
    return sorted({name for m in here for name in m.model_fields})


def _walk(
    location: Sequence[str | int], model: type[BaseModel]
) -> list[tuple[str | int, list[type[BaseModel]]]]:
    steps: list[tuple[str | int, list[type[BaseModel]]]] = []
    here = [model]
    for step in location:
        if isinstance(step, str) and ("[" in step or step in SCALARS):
            continue  # pydantic's name for a union member that is not a plain model
        tagged = [m for m in here if step in (_tag(m), m.__name__)]
        if tagged and not any(step in m.model_fields for m in here):
            here = tagged
            if steps:
                steps[-1] = (steps[-1][0], here)
            continue
        if isinstance(step, str):
            fields = [m.model_fields[step].annotation for m in here if step in m.model_fields]
            here = [inner for annotation in fields for inner in models_in(annotation)]
        steps.append((step, here))
    return steps


def tag_field(model: type[BaseModel]) -> str | None:
    """Return the name of the field that holds the kind of a model, or None."""
    return next((name for name in ("kind", "op") if name in model.model_fields), None)


def _tag(model: type[BaseModel]) -> Any:
    name = tag_field(model)
    return None if name is None else model.model_fields[name].default


def models_in(annotation: Any) -> list[type[BaseModel]]:
    """The models inside a type such as ``Annotated[A | B, ...] | None`` or ``tuple[A, ...]``."""
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return [annotation]
    return [model for inner in getattr(annotation, "__args__", ()) for model in models_in(inner)]
