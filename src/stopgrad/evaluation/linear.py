"""Linear probe: multinomial logistic regression on frozen features, by L-BFGS on the whole training part.

The optimum is the same as that of scikit-learn's ``LogisticRegression``. It is found in fewer steps, because
the features are scaled along their principal axes. One decomposition serves all regularisation strengths. The
loss and its gradient are summed over parts of the rows, so that no second copy of a large training part is
needed. They are computed on a GPU if there is one.

Shapes: N training images, V validation images, M test images, D features, K classes, B rows of a part,
A principal axes.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import cache, cached_property
from importlib import import_module

import numpy as np
import torch
from threadpoolctl import ThreadpoolController  # type: ignore[import-untyped]
from torch import Tensor

from stopgrad.diagnostics.spread import double, has_float64
from stopgrad.errors import UsageError
from stopgrad.evaluation.balanced import balanced_accuracy
from stopgrad.evaluation.vectors import check_labels, check_vectors

GRID = tuple(10.0**exponent for exponent in range(-4, 3))
"""Inverse regularisation strengths tried, for features scaled to unit variance."""
HELD_OUT = 0.2
"""Fraction of each class's training images that is held out to choose C if there is no validation part."""
MAX_ITERATIONS = 500
EXACT, ROUGH = 64 * np.finfo(float).eps, 1e-5
"""Relative change of the loss at which a fit stops: the final one, and those that choose C. On 10,000 vectors
of photographs, the rough ones take half the time and change the accuracy by less than 0.2 points."""
ONE_THREAD_UP_TO = 10**8
"""N * D * K below which a second BLAS thread makes the fit slower: 4096 x 128 x 10 on two busy cores took
0.6 s with one thread and 2.3 s with two."""
DOUBLE_UP_TO = 2**20
"""N * D up to which everything is computed in float64 on the CPU; above, in float32 on the given device."""
KEPT_UP_TO = 2**30
"""Largest size in bytes of standardised features that are kept on the CPU. Larger ones are computed part by
part whenever they are needed."""
SCORES_AT_ONCE = 2**24
"""Largest B * K."""
ROWS_AT_ONCE = 16_384


@dataclass(frozen=True)
class ProbeResult:
    """Result of a linear probe.

    Attributes:
        accuracy: fraction in [0, 1] on the test part.
        top5: fraction in [0, 1] of the test part whose class is among the five with the highest scores.
        c: the chosen inverse regularisation strength: C of scikit-learn's ``LogisticRegression``, for the
            standardised features or, with ``standardise=False``, for the features as given.
        validation_accuracy: fraction in [0, 1] by which C was chosen.
        balanced: mean of the accuracies of the classes of the test part.
        hits: whether each test image is classified correctly, bool (M,).
    """

    accuracy: float
    top5: float
    c: float
    validation_accuracy: float
    balanced: float | None = None
    hits: Tensor = field(default_factory=Tensor, compare=False, repr=False)


@dataclass(frozen=True)
class _Part:
    features: Tensor
    labels: Tensor

    def take(self, rows: Tensor) -> "_Part":
        return _Part(self.features[rows], self.labels[rows])


@dataclass(frozen=True)
class _Rows:
    """Iterates over standardised features (B, D) and labels (1, B) in parts, on the device of the fit.

    ``mean`` (D,) and ``scale`` (D,) or () are float64 on the CPU.
    """

    part: _Part
    mean: Tensor
    scale: Tensor
    classes: int
    device: torch.device
    dtype: torch.dtype

    def __iter__(self) -> Iterator[tuple[Tensor, Tensor]]:
        yield from self._kept or self._made()

    @cached_property
    def _kept(self) -> list[tuple[Tensor, Tensor]] | None:
        """All parts, or None if there is not enough memory for them."""
        size = self.part.features.numel() * self.dtype.itemsize
        room = KEPT_UP_TO
        if self.device.type == "cuda":
            room = torch.cuda.mem_get_info(self.device)[0] // 2
        return list(self._made()) if size <= room else None

    @cached_property
    def axes(self) -> tuple[Tensor, Tensor]:
        """Variances (A,) along the principal axes, and the axes as columns (D, A), float64 on the CPU.

        If there are few rows, the axes span only these. The optimal weights have no part outside their span.
        """
        count, width = self.part.features.shape
        if 2 * count <= width:
            vectors, lengths, _ = torch.linalg.svd(
                torch.cat([x.cpu().double() for x, _ in self]).T, full_matrices=False
            )
            return lengths.square() / count, vectors
        second = sum(((x.T @ x).cpu().double() for x, _ in self), torch.zeros(()))
        values, vectors = torch.linalg.eigh(second / count)
        return values.clamp(min=0), vectors

    def _made(self) -> Iterator[tuple[Tensor, Tensor]]:
        mean, scale = (x.to(self.device, self.dtype) for x in (self.mean, self.scale))
        size = max(1, SCORES_AT_ONCE // self.classes)
        for x, labels in zip(self.part.features.split(size), self.part.labels.split(size), strict=True):
            yield (x.to(self.device, self.dtype) - mean) / scale, labels[None].to(self.device)


def linear_probe(
    train: Tensor,
    train_labels: Tensor | None,
    test: Tensor,
    test_labels: Tensor | None,
    validation: tuple[Tensor, Tensor] | None = None,
    standardise: bool = True,
    seed: int = 0,
    device: torch.device | str = "cpu",
) -> ProbeResult:
    """Fit on the training part by L-BFGS, choose C without the test part, score on the test part.

    C is the value of :data:`GRID` with the best accuracy on the validation part. Ties go to the strongest
    regularisation. Without a validation part, a stratified fifth of the training part is used for this
    choice. The final classifier is fitted on the whole training part.

    Args:
        train: (N, D) features.
        train_labels: (N,) class indices.
        test: (M, D) features.
        test_labels: (M,) class indices.
        validation: features (V, D) and class indices (V,).
        standardise: divide each feature by its own standard deviation over the training part. If False,
            divide all features by one common scale: the model is then that of the raw features, and the
            values of ``GRID`` mean something else.
        seed: for the stratified split.
        device: where a training part of more than :data:`DOUBLE_UP_TO` numbers is fitted, in float32.

    Raises:
        UsageError: no labels, a single class, NaN or infinity, widths that differ, or too few labels to
            hold some out.
    """
    fit_part = _part(train, train_labels, "linear probe, training part")
    test_part = _part(test, test_labels, "linear probe, test part")
    known = fit_part.labels.unique()
    if len(known) < 2:
        raise UsageError("linear probe, training part: all labels are of one class; it needs two or more")
    if validation is None:
        choose_fit, choose_score = _held_out(fit_part, seed)
    else:
        choose_fit, choose_score = fit_part, _part(*validation, "linear probe, validation part")
    for part in (choose_score, test_part):
        if part.features.shape[1] != fit_part.features.shape[1]:
            raise UsageError(
                f"linear probe: {part.features.shape[1]} features, but {fit_part.features.shape[1]} "
                "in the training part; use the same encoder for both"
            )
    one_thread = fit_part.features.numel() * len(known) < ONE_THREAD_UP_TO
    solver = _Solver.of(fit_part, device)
    with limited_threads(1) if one_thread else nullcontext():
        standard = _moments(choose_fit.features, standardise)
        strength, validation_accuracy = solver.choose(choose_fit, choose_score, standard)
        if validation is None:
            standard = _moments(fit_part.features, standardise)
        classifier = solver.fit(fit_part, standard, strength)
        hits, top5 = classifier.hits(test_part), classifier.score(test_part, top=5)
    # ||w / s||^2 / (2 C) = ||w||^2 / (2 C s^2): C in units of the features as given.
    c = strength if standardise else strength / float(standard[1]) ** 2
    balanced = balanced_accuracy(hits, test_part.labels)
    return ProbeResult(float(hits.double().mean()), top5, c, validation_accuracy, balanced, hits)


def untuned_hits(
    train: Tensor, labels: Tensor, test: Tensor, truth: Tensor, unlabelled: Tensor,
    device: torch.device | str = "cpu",
) -> Tensor:  # fmt: skip
    """Return the hits (M,) of a probe with C = 1, which needs no further labels to choose it.

    The features are standardised by those of ``unlabelled`` (any, D), since a few would vary by chance.
    """
    part = _part(train, labels, "linear probe, training part")
    if len(known := part.labels.unique()) < 2:
        return truth == known
    with limited_threads(1) if train.numel() * len(known) < ONE_THREAD_UP_TO else nullcontext():
        return _Solver.of(part, device).fit(part, _moments(unlabelled, True), 1.0).hits(_Part(test, truth))


def few_labels(labels: Tensor | None, per_class: int | float, seed: int) -> Tensor:
    """Indices (int64, ascending) of ``per_class`` random images of each class, or all of a smaller class.

    A float is a share of each class, and gives at least one image.

    Raises:
        UsageError: no labels, or ``per_class`` not above 0.
    """
    if per_class <= 0:
        raise UsageError(f"labels per class: {per_class} is below 1")
    known = check_labels(labels, 0 if labels is None else len(labels), "few labels").cpu().numpy()
    chosen = [
        members[: max(1, round(per_class * len(members))) if isinstance(per_class, float) else per_class]
        for members in _shuffled_classes(known, seed)
    ]
    return torch.from_numpy(np.sort(np.concatenate(chosen))) if chosen else torch.empty(0, dtype=torch.int64)


def limited_threads(count: int) -> AbstractContextManager[object]:
    """Return a context in which the libraries of a fit use at most ``count`` threads."""
    limited: AbstractContextManager[object] = _thread_pools().limit(limits=count)
    return limited


@cache
def _thread_pools() -> ThreadpoolController:
    """Find the thread pools once: the search through all loaded libraries takes longer than a small fit."""
    import_module("scipy.optimize")  # it loads a BLAS of its own
    return ThreadpoolController()


def _part(features: Tensor, labels: Tensor | None, what: str) -> _Part:
    check_vectors(features, what)
    return _Part(features.detach(), check_labels(labels, len(features), what).cpu().contiguous())


def _shuffled_classes(labels: np.ndarray, seed: int) -> list[np.ndarray]:
    generator = np.random.default_rng(seed)
    return [generator.permutation(np.flatnonzero(labels == label)) for label in np.unique(labels)]


def _held_out(part: _Part, seed: int) -> tuple[_Part, _Part]:
    # Hold out at least one image of each class with two or more; a single image is only used for fitting.
    score = torch.zeros(len(part.labels), dtype=torch.bool)
    for members in _shuffled_classes(part.labels.numpy(), seed):
        score[members[: min(len(members) - 1, max(1, round(HELD_OUT * len(members))))]] = True
    if not score.any():
        raise UsageError(
            "linear probe: one label per class is not enough to choose the regularisation; "
            "add more labels or a validation part"
        )
    return part.take(~score), part.take(score)


def _moments(features: Tensor, standardise: bool) -> tuple[Tensor, Tensor]:
    """Return the mean (D,), and the scale (D,) or the common scale (), float64 on the CPU."""
    # Centring does not change the model (its intercept is not regularised), but makes the fit much faster.
    parts = features.split(ROWS_AT_ONCE)
    mean = sum((double(part).sum(dim=0).cpu() for part in parts), torch.zeros(())) / len(features)
    squares = (((part.cpu().double() - mean) ** 2).sum(dim=0) for part in parts)
    variance = sum(squares, torch.zeros(())) / len(features)
    # Rounding gives constant features a variance of about (eps * mean)^2, which must not be scaled up to 1.
    variance[variance <= (10 * torch.finfo(torch.float64).eps * mean.abs()) ** 2] = 0.0
    scale = (variance if standardise else variance.mean()).sqrt()
    return mean, torch.where(scale == 0.0, 1.0, scale)


@dataclass(frozen=True)
class _Solver:
    """The known classes, and the device and dtype of a fit."""

    known: Tensor
    device: torch.device
    dtype: torch.dtype

    @classmethod
    def of(cls, part: _Part, device: torch.device | str) -> "_Solver":
        known, device = part.labels.unique(), torch.device(device)
        # losses are summed in float64, which Metal does not have
        if part.features.numel() <= DOUBLE_UP_TO or not has_float64(device):
            device = torch.device("cpu")
        double = part.features.numel() <= DOUBLE_UP_TO
        return cls(known, device, torch.float64 if double else torch.float32)

    def rows(self, part: _Part, standard: tuple[Tensor, Tensor]) -> _Rows:
        places = torch.searchsorted(self.known, part.labels)
        return _Rows(_Part(part.features, places), *standard, len(self.known), self.device, self.dtype)

    def choose(
        self, fit_part: _Part, score_part: _Part, standard: tuple[Tensor, Tensor]
    ) -> tuple[float, float]:
        """Return the strength of the grid that is best on ``score_part``, and the accuracy there.

        All strengths are tried. If the classes lie in weak directions, the accuracy can fall before it rises.
        """
        best, highest = GRID[0], -1.0
        rows = self.rows(fit_part, standard)
        # Every fit starts from zero. If it started from the previous solution, a weakly regularised fit would
        # stop there, and would be chosen for the accuracy of the previous one.
        for strength in GRID:
            accuracy = _Classifier(self, standard, _minimise(rows, strength, ROUGH)).score(score_part)
            if accuracy > highest:
                best, highest = strength, accuracy
        return best, highest

    def fit(self, part: _Part, standard: tuple[Tensor, Tensor], strength: float) -> "_Classifier":
        return _Classifier(self, standard, _minimise(self.rows(part, standard), strength, EXACT))


@dataclass(frozen=True)
class _Classifier:
    """Weights (K, D + 1) for standardised features, intercepts last; (1, D + 1) for two classes."""

    solver: _Solver
    standard: tuple[Tensor, Tensor]
    weights: Tensor

    def score(self, part: _Part, top: int = 1) -> float:
        """Return the share in [0, 1] of the images whose class is among the ``top`` with the highest scores.

        Labels that were not in the training part count as errors.
        """
        return float(self.hits(part, top).double().mean())

    def hits(self, part: _Part, top: int = 1) -> Tensor:
        """Return for each image whether `score` counts it as right."""
        best = []
        for x, _ in self.solver.rows(part, self.standard)._made():
            scores = _scores(x, self.weights.to(x))
            best.append(scores.argmax(dim=0)[None] if top == 1 else scores.topk(min(top, len(scores)), 0)[1])
        places = torch.cat(best, dim=1).cpu()
        return (self.solver.known[places] == part.labels).any(dim=0)


def _minimise(rows: _Rows, strength: float, tolerance: float) -> Tensor:
    """Return weights (K, D + 1) that minimise the mean loss of ``rows`` plus ||w||^2 / (2 C N).

    The search stops when the loss changes by less than ``tolerance``, relative to its size.
    Stopping at MAX_ITERATIONS is accurate enough: the accuracy converges long before the weights.
    """
    count, (variances, vectors) = len(rows.part.labels), rows.axes
    # with two classes, the first always scores zero: the same model, and C has its usual meaning
    shape = (rows.classes if rows.classes > 2 else 1, len(variances) + 1)
    # along each of these, the curvature at the start is 1
    steps = vectors / (variances / rows.classes + 1 / (strength * count)).sqrt()

    def weights_at(flat: np.ndarray) -> Tensor:
        place = torch.from_numpy(flat).view(shape)
        return torch.cat([place[:, :-1] @ steps.T, place[:, -1:]], dim=1)

    def objective(flat: np.ndarray) -> tuple[float, np.ndarray]:
        weights = weights_at(flat)
        loss, gradient = _loss(rows, weights)
        penalised = weights[:, :-1]
        loss = loss / count + float(penalised.square().sum()) / (2 * strength * count)
        gradient = gradient.div_(count)
        along_steps = (gradient[:, :-1] + penalised / (strength * count)) @ steps
        return loss, torch.cat([along_steps, gradient[:, -1:]], dim=1).flatten().numpy()

    options = {"maxiter": MAX_ITERATIONS, "maxls": 50, "gtol": 1e-4, "ftol": tolerance}
    from scipy.optimize import minimize  # here, because it takes half a second that would delay each run

    found = minimize(objective, np.zeros(shape).ravel(), method="L-BFGS-B", jac=True, options=options)
    return weights_at(found.x)


def _scores(x: Tensor, weights: Tensor) -> Tensor:
    """Return scores (K, B). A row per class takes half the time of a column per class."""
    scores = torch.addmm(weights[:, -1:], weights[:, :-1], x.T)
    return scores if len(scores) > 1 else torch.cat([torch.zeros_like(scores), scores])


def _loss(rows: _Rows, weights: Tensor) -> tuple[float, Tensor]:
    """Return the summed cross-entropy, and its gradient in the shape of ``weights``, float64 on the CPU."""
    weights = weights.to(rows.device, rows.dtype)
    gradient = torch.zeros_like(weights)
    loss = torch.zeros((), dtype=torch.float64, device=rows.device)
    for x, labels in rows:
        log_p = _scores(x, weights).log_softmax(dim=0)
        loss -= log_p.gather(0, labels).sum(dtype=torch.float64)
        residual = log_p.exp_()
        residual.scatter_(0, labels, residual.gather(0, labels) - 1)
        residual = residual[-len(weights) :]
        gradient[:, :-1].addmm_(residual, x)
        gradient[:, -1] += residual.sum(dim=1)
    return float(loss), gradient.cpu().double()
