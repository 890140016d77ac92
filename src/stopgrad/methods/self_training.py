"""Learn classes from few labels, from a teacher's guesses, and from a moving average of the network itself.

Legend: M training images, B images of a batch, K classes.
"""

from collections.abc import Sequence
from typing import NamedTuple, Self

import torch
from pydantic import Field
from torch import Tensor, nn
from torch.nn.functional import cross_entropy, one_hot

from stopgrad._utils.devices import send
from stopgrad._utils.frozen import Frozen
from stopgrad._utils.ranks import all_gather_with_grad
from stopgrad.methods.method import Branch, Learner, Nodes
from stopgrad.methods.target_modules import EmaTarget
from stopgrad.networks.encoders import Encoder

MOMENTUM = 0.97
"""How much of the running statistics of the guesses each step keeps."""
HANDOVER = 0.05
"""Share of the run in which the moving average gains its full say."""
TINY = 1e-4
"""Lower bound of a probability, so that no single pseudo-label rules a class out."""


class SelfTraining(Frozen):
    """How `stopgrad finetune` learns from images without a label.

    Each such image is trained towards its likeliest class. At first that is the teacher's. Once the network
    has learned these, a moving average of it has most of the say (Tarvainen and Valpola 2017, Mean Teacher).
    Uncertain guesses count less (Chen et al. 2023, SoftMatch).
    """

    tau: float = Field(0.97, ge=0, lt=1)
    """How much of the moving average each step keeps."""
    begin: float = Field(0.5, ge=0, le=1)
    """Share of the run after which the moving average gives classes. An early one teaches its own errors."""
    teacher: float = Field(0.3, ge=0, le=1)
    """How much the teacher's opinion still counts then, if that of the moving average counts 1."""
    smoothing: float = Field(0.1, ge=0, lt=1)
    """Share of each target that is spread over all classes (label smoothing)."""
    fast_decode: bool = True
    """Whether large JPEGs are decoded at a smaller size, in training and ever after. No export can do that,
    so new runs turn it off."""

    def build(self, encoder: Encoder, classes: int) -> "SelfTrainingLearner":
        """Build a learner from ``encoder`` for ``classes`` classes."""
        return SelfTrainingLearner(self, encoder, classes)


class Guesses(NamedTuple):
    """The likeliest ``classes`` (B,) of some images, and their ``confidence`` (B,)."""

    classes: Tensor
    confidence: Tensor


class SelfTrainingLearner(Learner):
    """Encoder and linear classifier, with a moving average of both. Call `teach` before the training.

    Its nodes t are the class probabilities (B, K) of each view: the moving average's, once that has a say.
    """

    pseudo_labels: Tensor
    usual: Tensor
    variance: Tensor
    say: Tensor
    early_steps: Tensor
    """The steps until `SelfTraining.begin`, as first planned. A resumed run needs them for its batches."""

    def __init__(self, settings: SelfTraining, encoder: Encoder, classes: int) -> None:
        super().__init__()
        self.settings, self.encoder = settings, encoder
        self.projector, self.predictor = nn.Identity(), nn.Identity()
        last = nn.Linear(encoder.width, classes)
        for weights in last.parameters():  # random ones would send noise into a pretrained encoder
            nn.init.zeros_(weights)
        self.classifier = nn.Sequential(nn.BatchNorm1d(encoder.width), last)
        self.average = EmaTarget(self.online, settings.tau, buffers="average").eval()
        self.register_buffer("pseudo_labels", torch.zeros(0, classes), persistent=False)
        # running means of the confidence in each class, and of its variance
        self.register_buffer("usual", torch.full((classes,), 0.5))
        self.register_buffer("variance", torch.tensor(0.04))
        self.register_buffer("say", torch.tensor(0.0))
        self.register_buffer("early_steps", torch.tensor(0))

    @property
    def online(self) -> nn.Sequential:
        """Encoder and classifier: the part that the moving average follows."""
        return nn.Sequential(self.encoder, self.classifier)

    def train(self, mode: bool = True) -> Self:
        """Set the mode. The moving average stays in evaluation mode, so each image gets its own guess."""
        super().train(mode)
        self.average.eval()
        return self

    @torch.no_grad()
    def set_pseudo_labels(self, pseudo_labels: Tensor) -> None:
        """Store the teacher's probabilities (M, K), which are 0 where it has none."""
        self.pseudo_labels = pseudo_labels.to(self.usual.device)

    def branch(self, x: Tensor) -> Branch:
        """Compute the features, the probabilities of the moving average, and as ``taught`` the scores."""
        h = self.encoder(x)
        scores = self.classifier(h)
        guessed = scores.detach()
        if not self.say.is_cpu or self.say:  # reading it would wait for a GPU, so there both are computed
            guessed = torch.where(self.say > 0, self.average(x), guessed)
        return Branch(h, h, h, guessed.float().softmax(1), scores)

    def join(
        self, branches: Sequence[Branch], labels: Tensor | None = None, indices: Tensor | None = None
    ) -> Nodes:
        """Compute the weighted cross-entropy of all views. ``labels`` (B,) are -1 where there is none."""
        if labels is None or indices is None:
            raise ValueError("self-training needs the labels and the indices of its images")
        h, t = tuple(branch.h for branch in branches), tuple(branch.t for branch in branches)
        pseudo_labels = self._pseudo_labels_of(indices)
        guesses = self.guess(torch.stack(t).mean(0), pseudo_labels)
        classes = torch.where(labels >= 0, labels, guesses.classes)
        weights = torch.where(labels >= 0, 1, self.weigh(guesses, pseudo_labels))
        smoothing = self.settings.smoothing
        losses = [
            cross_entropy(branch.taught, classes, reduction="none", label_smoothing=smoothing)
            for branch in branches
        ]
        return Nodes((torch.stack(losses) * weights).mean(), h, h, h, t, indices)

    def guess(self, own: Tensor, pseudo_labels: Tensor) -> Guesses:
        """Join the probabilities (B, K) of the moving average and of the teacher."""
        alone = own.clamp(min=TINY).log()
        of_teacher = 1 - self.say * (1 - self.settings.teacher)
        joint = (self.say * alone + of_teacher * pseudo_labels.clamp(min=TINY).log()) / (
            self.say + of_teacher
        )
        confidence, classes = torch.where(pseudo_labels.any(1, keepdim=True), joint, alone).softmax(1).max(1)
        return Guesses(classes, confidence)

    def weigh(self, guesses: Guesses, pseudo_labels: Tensor) -> Tensor:
        """Return weights (B,) from 0 to 1, which fall as the confidence drops below that of its class."""
        shortfall = (self.usual[guesses.classes] - guesses.confidence).clamp(min=0)
        weights = torch.exp(-(shortfall**2) / (self.variance + TINY))
        return torch.where(pseudo_labels.any(1), weights, self.say * weights)

    @torch.no_grad()
    def after_step(self, nodes: Nodes, progress: float) -> None:
        """Update the running statistics with the images of all processes, and then the moving average."""
        assert nodes.indices is not None
        own = all_gather_with_grad(torch.stack(nodes.t).mean(0))
        guesses = self.guess(own, all_gather_with_grad(self._pseudo_labels_of(nodes.indices)))
        members = one_hot(guesses.classes, len(self.usual)).to(own.dtype)
        counts = members.sum(0)
        means = guesses.confidence @ members / counts.clamp(min=1)
        self.usual.lerp_(torch.where(counts > 0, means, self.usual), 1 - MOMENTUM)
        self.variance.lerp_((guesses.confidence - self.usual[guesses.classes]).square().mean(), 1 - MOMENTUM)
        self.say.fill_(min(1.0, max(0.0, progress - self.settings.begin) / HANDOVER))
        self.average.update(self.online)

    def _pseudo_labels_of(self, indices: Tensor) -> Tensor:
        return self.pseudo_labels[send(indices, self.pseudo_labels.device)]
