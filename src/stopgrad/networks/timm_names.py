"""Names of timm's networks: ``timm/ARCHITECTURE[.TAG][(ARGUMENT=VALUE,...)]``.

The arguments are those of ``timm.create_model``, as Python literals. They are part of the name, so that
teachers, adapted encoders and exports build the same network again. Four arguments are not passed as they
are: ``mlp_layer`` names a class of ``timm.layers``, ``bands`` says for each channel of the images which band
of the weights it is, counted from 1, ``stages`` keeps only the first stages of a ResNet, and ``linear`` ends
these with a linear layer.
"""

import ast
import json
import re
from collections.abc import Mapping
from difflib import get_close_matches
from typing import Any

from stopgrad.errors import UsageError, nearest

TIMM_PREFIX = "timm/"
STAGES = 4
"""Number of stages of a whole ResNet."""
MLP_LAYERS = ("Mlp", "GluMlp", "GatedMlp", "SwiGLU", "SwiGLUPacked")
_NOT_ARCHITECTURE = re.compile(
    r"num_classes|in_chans|img_size|features_only|out_indices|device|dtype|model_name"
    r"|pretrained\w*|checkpoint_path|cache_dir|\w*drop\w*_rate"
)
"""Arguments that a run sets itself, that name other files, or that only add noise to a training."""


def split_name(name: str) -> tuple[str, dict[str, Any]]:
    """Return timm's own name of a network, and its arguments; `UsageError` if these cannot be used.

    >>> split_name("timm/resnet18.a1_in1k(act_layer='silu')")
    ('resnet18.a1_in1k', {'act_layer': 'silu'})
    """
    model, opened, rest = name.removeprefix(TIMM_PREFIX).partition("(")
    if not opened:
        return model, {}
    try:
        match ast.parse(f"f({rest}", mode="eval").body:
            case ast.Call(func=ast.Name(), args=[], keywords=words) if all(word.arg for word in words):
                arguments = {str(word.arg): _value(word) for word in words}
            case _:
                raise ValueError(rest)
        json.dumps(arguments)  # an export stores them
    except (SyntaxError, TypeError, ValueError):
        raise UsageError(
            f"encoder.name: cannot read the arguments in {name!r}; write them as in "
            "timm/resnet18(act_layer='silu')"
        ) from None
    if refused := [key for key in arguments if _NOT_ARCHITECTURE.fullmatch(key)]:
        raise UsageError(f"encoder.name: {refused[0]} cannot be set in the name of a network; remove it")
    bands = arguments.get("bands", [1])
    if not (isinstance(bands, list | tuple) and bands and all(type(b) is int and b > 0 for b in bands)):
        raise UsageError(
            f"encoder.name: the bands in {name!r} must be numbers from 1 on, as in bands=[4,3,2]"
        )
    if type(stages := arguments.get("stages", STAGES)) is not int or not 1 <= stages <= STAGES:
        raise UsageError(f"stages: must be a number from 1 to {STAGES}, not {stages!r}")
    if "linear" in arguments and (arguments["linear"] is not True or stages == STAGES):
        raise UsageError(
            f"encoder.name: linear in {name!r} is for the first stages of a ResNet, as in "
            "timm/resnet18(linear=True,stages=2)"
        )
    return model, arguments


def _value(word: ast.keyword) -> Any:
    """Return a literal, or the name of a layer that is written as on model cards: ``torch.nn.SiLU``."""
    if isinstance(word.value, ast.Name | ast.Attribute):
        last = ast.unparse(word.value).rpartition(".")[2]
        if word.arg == "mlp_layer":
            return last
        if word.arg == "act_layer" and last[0].isupper():
            return last.lower()
    return ast.literal_eval(word.value)


def arguments_of(name: str | None) -> dict[str, Any]:
    """Return the arguments in the name of any encoder. Only those of timm have some."""
    return split_name(name)[1] if name and name.startswith(TIMM_PREFIX) else {}


def with_classes(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Replace the name in ``mlp_layer`` by its class, which timm needs; `ValueError` if it has none."""
    if (name := arguments.get("mlp_layer")) is None:
        return dict(arguments)
    if name not in MLP_LAYERS:
        raise ValueError(f"mlp_layer must be one of {', '.join(MLP_LAYERS)}")
    from timm import layers

    return {**arguments, "mlp_layer": getattr(layers, name)}


def with_arguments(name: str, stored: Mapping[str, Any]) -> str:
    """Add the ``model_args`` of timm's ``config.json`` to a name. Arguments in the name override them.

    >>> with_arguments("resnet18", {"act_layer": "silu", "num_classes": 10})
    "timm/resnet18(act_layer='silu')"
    """
    model, own = split_name(name)
    more = {
        key: value for key, value in stored.items()
        if key not in own and value is not None and not _NOT_ARCHITECTURE.fullmatch(key)
        and (key, value) != ("global_pool", "")  # without pooling there is no vector
    }  # fmt: skip
    listed = ",".join(f"{key}={value!r}" for key, value in sorted({**more, **own}.items()))
    return f"{TIMM_PREFIX}{model}({listed})" if more else name


def completed(name: str, trained: str) -> str:
    """Return a name with the arguments of the ``trained`` network, if both have the same architecture."""
    same = trained.startswith(TIMM_PREFIX) and _architecture(name) == _architecture(trained)
    return with_arguments(name, split_name(trained)[1]) if same else name


def published_config(name: str) -> dict[str, Any]:
    """Return timm's ``pretrained_cfg`` of a network; empty if it has none.

    Raises:
        UsageError: if timm has no such network, or no weights with this tag.
    """
    import timm

    model, _ = split_name(name)
    if not timm.is_model(model):
        models = timm.list_models()
        near = get_close_matches(model, models, n=3)
        hint = f", similar names: {', '.join(TIMM_PREFIX + one for one in near)}" if near else ""
        raise UsageError(
            f"encoder.name: timm has no model '{model}'{hint}; timm.list_models() lists all {len(models)}"
        )
    try:
        found = timm.get_pretrained_cfg(model)
    except RuntimeError:
        architecture, _, tag = model.partition(".")
        tags = [one.partition(".")[2] for one in timm.list_models(f"{architecture}.*", include_tags=True)]
        hint = nearest(tag, tags) if tags else "; remove it"
        raise UsageError(f"encoder.name: timm's {architecture} has no tag '{tag}'{hint}") from None
    return {} if found is None else dict(found.to_dict())


def _architecture(name: str) -> str:
    return re.split(r"[.(]", name.removeprefix(TIMM_PREFIX))[0]
