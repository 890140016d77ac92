"""Read a flow from a YAML file. Its matrices are nested lists, array files or random draws."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from stopgrad._utils.yaml_files import read_mapping
from stopgrad.errors import UsageError, nearest
from stopgrad.theory.domain import NONNEGATIVE, POSITIVE, matrix, number, whole
from stopgrad.theory.flow.model import Flow


def from_config(config: Mapping[str, Any] | str | Path) -> tuple[Flow, np.ndarray]:
    """Read a flow and its times from a YAML file, or from a mapping with the same keys.

    The keys are the fields of `Flow`, ``t_end`` (> 0) and ``points`` (>= 2, by default 101). A matrix is one
    of:

    - a nested list;
    - the path of a ``.npy`` file;
    - an array in an ``.npz`` file, ``file.npz:name``; the name is optional if there is only one array;
    - for W, W_p and W_a, a random matrix: ``{random: {shape: [n2, n1], scale: 0.1, seed: 0}}``. Its entries
      are independent and normal with standard deviation ``scale``. Matrices with equal seeds get different
      numbers.

    Paths are relative to the folder of the YAML file. Raises UsageError for an unknown key, a file that
    cannot be read, or a value outside its domain.

    Examples:
        >>> matrices = {"X": [[1.0]], "X_prime": [[0.25]], "W": [[0.5]], "W_p": [[0.5]]}
        >>> flow, times = from_config({**matrices, "t_end": 60, "points": 3})
        >>> times.tolist()
        [0.0, 30.0, 60.0]
    """
    folder = Path() if isinstance(config, Mapping) else Path(config).parent
    given = dict(config) if isinstance(config, Mapping) else _read_yaml(Path(config))
    known = [*Flow.__dataclass_fields__, "t_end", "points"]
    for key in given:
        if key not in known:
            raise UsageError(f"config: unknown key '{key}'{nearest(str(key), known)}")
    for key in ("X", "X_prime", "W", "t_end"):
        if given.get(key) is None:
            raise UsageError(f"{key}: missing; the flow needs it")
    t_end = number("t_end", _real(given.pop("t_end")), POSITIVE)
    points = whole("points", given.pop("points", 101), 2)
    for name in ("X", "X_prime", "W", "W_p", "W_a"):
        if given.get(name) is not None:
            given[name] = _matrix(name, given[name], folder)
    for name in ("alpha_p", "beta", "eta", "eta_p"):
        if name in given:
            given[name] = _real(given[name])
    return Flow(**given), np.linspace(0, t_end, points)


def run_config(config: Mapping[str, Any] | str | Path) -> dict[str, Any]:
    """Compute the trajectory of a config, in the form that ``stopgrad theory flow --json`` prints.

    Examples:
        >>> matrices = {"X": [[1.0]], "X_prime": [[0.25]], "W": [[0.5]], "W_p": [[0.5]]}
        >>> round(run_config({**matrices, "eta": 0.0, "t_end": 200})["norm_W"][-1], 2)
        0.8
    """
    flow, times = from_config(config)
    return flow.trajectory(times).to_dict()


def _read_yaml(path: Path) -> dict[str, Any]:
    return read_mapping(path, f"--config {path}")


def _real(value: Any) -> Any:
    """Convert a string to a number if possible: YAML 1.1 reads 1e-3 as a string, for lack of a point."""
    try:
        return float(value) if isinstance(value, str) else value
    except ValueError:
        return value


def _matrix(name: str, value: Any, folder: Path) -> np.ndarray:
    if isinstance(value, str):
        return matrix(name, _load(name, value, folder))
    if isinstance(value, Mapping):
        if name.startswith("X"):
            raise UsageError(f"{name}: a nested list or the path of an array is needed, not a mapping")
        return _random(name, value)
    return matrix(name, value)


def _random(name: str, value: Mapping[str, Any]) -> np.ndarray:
    given = value.get("random")
    if set(value) != {"random"} or not isinstance(given, Mapping):
        raise UsageError(
            f"{name}: a mapping must have the form {{random: {{shape: [n2, n1], scale: 0.1, seed: 0}}}}"
        )
    for key in given:
        if key not in ("shape", "scale", "seed"):
            raise UsageError(
                f"{name}.random: unknown key '{key}'{nearest(str(key), ['shape', 'scale', 'seed'])}"
            )
    shape, seed = given.get("shape"), whole(f"{name}.random.seed", given.get("seed", 0), 0)
    sizes = shape if isinstance(shape, list | tuple) else []
    if len(sizes) != 2 or not all(isinstance(n, int) and not isinstance(n, bool) and n > 0 for n in sizes):
        raise UsageError(f"{name}.random.shape: {shape!r} must be two positive whole numbers")
    scale = number(f"{name}.random.scale", _real(given.get("scale", 0.1)), NONNEGATIVE)
    random = np.random.default_rng([seed, ("W", "W_p", "W_a").index(name)])
    return scale * random.standard_normal(tuple(sizes))


def _load(name: str, text: str, folder: Path) -> np.ndarray:
    file, colon, key = text.rpartition(":")
    if not (colon and file.endswith(".npz")):
        file, key = text, ""
    path = folder / file
    if path.suffix not in (".npy", ".npz"):
        raise UsageError(f"{name}: {text!r} is neither a matrix nor the path of a .npy or .npz file")
    try:
        content = np.load(path, allow_pickle=False)
        if isinstance(content, np.ndarray):
            return content
        with content:
            return content[_only(name, path, list(content.files), key)]
    except OSError as error:
        raise UsageError(f"{name}: {path}: {error.strerror or 'is no array file'}") from None
    except UsageError:
        raise
    except Exception:  # the exception depends on where the archive is damaged
        raise UsageError(f"{name}: {path}: is no array file, or one that needs pickle") from None


def _only(name: str, path: Path, keys: list[str], key: str) -> str:
    if not key and len(keys) == 1:
        return keys[0]
    if key not in keys:
        wanted = f"no array '{key}'" if key else f"{len(keys)} arrays, name one as {path.name}:NAME"
        raise UsageError(f"{name}: {path}: holds {wanted}. Known: {', '.join(keys)}")
    return key
