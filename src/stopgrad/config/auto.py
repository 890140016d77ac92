"""Every automatic choice of a training, as a function of the facts. Nothing here reads a file or a device."""

import math
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple, cast

from stopgrad.config.facts import Facts, Machine, Weights
from stopgrad.config.parse import merge
from stopgrad.config.recipes import OF_DATA, RECIPES
from stopgrad.data.arrangement import Arrangement
from stopgrad.data.augment.geometry import MIDDLE
from stopgrad.data.sources import DataSettings, Survey
from stopgrad.errors import UsageError, unknown
from stopgrad.methods.catalog import entry_of
from stopgrad.methods.target import Teacher
from stopgrad.networks.encoders import (
    CONVNET_S,
    CONVNETS,
    ON_PATCHES,
    SMALL,
    SMALL_IMAGE,
    EncoderSettings,
    is_small,
    with_stem,
)
from stopgrad.networks.patches import PATCHES
from stopgrad.networks.timm_names import STAGES


class Effort(NamedTuple):
    """The ``work`` of a run, and the ``images`` that it sees. An image counts once per epoch."""

    work: float
    images: int


Precision = Literal["fp32", "bf16", "fp16"]
USUAL_METHOD = "directpred"
"""The method for a named data set, such as the bundled digits."""
PHOTOGRAPHS, CONTINUE = "photographs", "continue"
"""Recipes that depend on the images, for random and for pretrained starting weights; see `photographs`."""
ONE_CORE, ONE_GPU = SPEED_RUNS = "one-core", "one-gpu"
"""The recipes in which a method learns alone. Networks and lengths follow the work; see `speed_run`."""
TEACHER_SIZE = 128
"""Image size in pixels, without `AMPLE` work, for teachers that were trained on larger images. It can be
larger than the encoder's, because a teacher sees each image only once."""
TAUGHT_IMAGES = 30_000
"""From how many images IsoLoss learns only `PATCHES` at first, at least; an image counts once per epoch."""
SOLVABLE = 512
"""Number of training images from which their `Arrangement` is judged, and last layers are solved."""
WITH_OWN_TEACHER = ("byol", "simsiam", "directpred", "isoloss")
"""Methods that get published starting weights as an additional teacher."""
LARGE = 200
"""Image size in pixels from which training needs `AMPLE` work."""
ENOUGH = 64
"""Image size in pixels that replaces such large sizes, for an encoder that is trained."""
FIRST_STAGES, STAGES_SIZE = 2, 48
"""The stages of a published ResNet that a short run trains, and their image size in pixels."""
LARGEST = 224
"""Largest default image size in pixels. The memory and time of a transformer grow quickly beyond it."""
WORK = (0.0, 2.0, 8.0, 32.0)
"""The levels of `RunSettings.work`. They are far apart, because a measured speed is noisy."""
AMPLE = WORK[1]
"""Work from which larger networks and images are used."""
WIDER = {
    "convnet-64": Effort(0.0, 0),
    "convnet-128": Effort(0.02, 50_000),
    "convnet-256": Effort(0.3, 400_000),
}
"""The networks of `ONE_CORE`, and the run from which each is used. One core has a work of 0.003 a minute."""
DEEPER = {"convnet-128x3": Effort(0.0, 0), "convnet-256x3": Effort(8.0, 4_000_000)}
"""The same for `ONE_GPU`."""
NETWORKS = {ONE_CORE: WIDER, ONE_GPU: DEEPER}
MADE_FOR = {name: recipe for recipe, own in NETWORKS.items() for name in own}
"""Network -> its recipe."""
HARDER, ENLARGED = "simclr-32", 40
"""The views of small photographs for all but the first of these. Their crops are smaller and so show things
larger, which whole images match at this size in pixels."""
LEARN_ALONE = ("byol", "simsiam", "directpred", "isoloss", "raft", "sigreg")
"""Methods for which `ONE_CORE` can be the default."""
ALONE = Effort(0.01, 30_000)
"""The run from which `ONE_CORE` is the default."""
SHOWN = {ONE_CORE: 300_000, ONE_GPU: 4_000_000}
"""Number of images that each recipe sees without a time limit; an image counts once per epoch."""
USUAL_SECONDS = 900.0
"""The time that is assumed without a limit."""


def work_in(seconds: float | None, speed: float, finely: bool = False) -> float:
    """Return the level of `WORK` that fits into a time, at ``speed`` floating-point operations per second.

    ``finely`` adds the levels on which only `ONE_CORE` depends.
    """
    levels = (*WORK, ALONE.work, *(least.work for least in WIDER.values())) if finely else WORK
    return max(level for level in levels if level <= speed * (seconds or USUAL_SECONDS) / 1e15)


def stages(images: Arrangement | None, found: Survey | None) -> int | None:
    """Return how many stages of a published ResNet a short run keeps; None for all.

    The later stages know the objects in everyday photographs, and nothing that a short run learns could
    replace that. Large images of varied scenes count as such, however they are arranged. Too few images to
    judge are also too few to learn from.
    """
    if images is None or found is None or images.is_everyday:
        return None
    return None if images.varied and _side(found) >= TEACHER_SIZE else FIRST_STAGES


def frozen_stages(kept: int, channels: int) -> int:
    """Return how many of the ``kept`` first stages of a trained ResNet stay as they are.

    Filters for colour images are repeated for further bands, so they must learn to tell these apart.
    """
    return 1 if kept > 1 and channels <= 3 else 0


def _side(found: Survey) -> int:
    """Return the shorter side in pixels of a typical image."""
    return min(found.height or 224, found.width or 224)


def method(data: str, facts: Facts, is_cut: bool = False) -> str:
    """Return the default method for a data set or a folder.

    Published weights are their own teacher, unless only their first stages are kept. These continue with
    IsoLoss, as a run of this package does.
    """
    if facts.start is not None:
        return "isoloss" if facts.start.of_run or is_cut else "distil"
    return USUAL_METHOD if data in OF_DATA else "isoloss"


def recipe_for(name: str, method: str, data: str, started: bool) -> str:
    """Resolve the name of a recipe to one of `RECIPES`, `PHOTOGRAPHS` or `CONTINUE`.

    "paper" is the recipe that the method was published with. "auto" is `CONTINUE` for an encoder with
    pretrained weights, otherwise the recipe of a known data set, and `PHOTOGRAPHS` for all other images.

    Raises:
        UsageError: for an unknown name or method.
    """
    if name == "paper":
        name = entry_of(method).recipe
    if name == "auto":
        name = CONTINUE if started else OF_DATA.get(data, PHOTOGRAPHS)
    known = [PHOTOGRAPHS, CONTINUE, *RECIPES]
    if name not in known:
        raise unknown("recipe", name, ["auto", "paper", *known])
    return name


def learns_alone(
    facts: Facts, work: float, data: DataSettings, epochs: int | None = None, view_size: int | None = None
) -> bool:
    """Return whether a method with one of the `SPEED_RUNS` is expected to beat the patch teacher.

    The teacher is ready in seconds, so it wins the shortest runs. It also knows better where a pattern
    is, which tells signs and letters apart. The recipes were not made for Apple's GPU, many bands,
    tiny images, or too few to be judged. ``epochs`` and ``view_size`` are the user's.
    """
    found = facts.images
    if found is None or facts.arrangement is None or facts.machine.device == "mps":
        return False
    shown = (epochs or math.inf) * min(found.images, data.limit or found.images)
    suits = not facts.arrangement.handed and data.count <= 4 and (view_size or _side(found)) >= 24
    return suits and work >= ALONE.work and shown >= ALONE.images


def image_size(weights: Weights, work: float, enough: int = ENOUGH) -> int | None:
    """Return the image size for trained weights: their own, or ``enough`` if that takes too much work."""
    if weights.size is None or weights.of_run:
        return weights.size
    size = enough if work < AMPLE and weights.size >= LARGE else min(weights.size, LARGEST)
    return weights.patch * round(size / weights.patch)  # a transformer sees only whole patches


def of_weights(weights: Weights, work: float, is_cut: bool = False) -> dict[str, Any]:
    """Return the defaults of a run that starts from weights: their network and their preprocessing.

    The first stages of a published network change too much to keep its image size, its margin or its
    statistics of batch normalisation.
    """
    if is_cut and not weights.of_run:
        return {"data": weights.data, "encoder": {k: v for k, v in weights.encoder.items() if k != "resize"}}
    encoder = {**weights.encoder, **({} if weights.of_run else {"batch_norm": "fixed"})}
    known = {"view_size": image_size(weights, work), "projector": weights.projector}
    return {"data": weights.data, "encoder": encoder, **{key: value for key, value in known.items() if value}}


def teacher(given: Teacher, resize: dict[str, Any], size: int, facts: Facts, work: float) -> Teacher:
    """Complete a teacher from its weights. ``resize`` has the user's choices, ``size`` is the run's own."""
    weights = facts.teacher or Weights()
    name = weights.encoder.get("name") or given.name or CONVNET_S
    size = given.size or image_size(weights, work, TEACHER_SIZE) or size
    stem, usual = weights.encoder.get("stem"), with_stem(EncoderSettings(name=name), size).stem
    stem = given.stem or (None if stem in (usual, "auto") else stem)
    return given.but(name=name, size=size, stem=stem, resize=resize_for(weights, resize))


def resize_for(weights: Weights, chosen: Mapping[str, Any]) -> dict[str, Any]:
    """Complete the chosen fields of `Resize`. Who names a crop, as runs before ``fit`` did, gets a crop."""
    return {**weights.encoder.get("resize", {}), **({"fit": "crop"} if "crop" in chosen else {}), **chosen}


def photographs(
    found: Survey,
    work: float,
    view_size: int | None = None,
    epochs: int | None = None,
    batch_size: int | None = None,
    encoder: str | None = None,
    started: bool = False,
    own_teacher: bool = False,
    stop_when_flat: bool = False,
    transformer: bool = False,
    arrangement: Arrangement | None = None,
    channels: int = 3,
    ignores: bool = False,
) -> dict[str, Any]:
    """Return default settings for users' own images, based on their number, their size, and the work.

    Images are enlarged only for pretrained weights. They are shrunk once, when they are loaded.

    Args:
        found: the images.
        work: see `RunSettings.work`.
        view_size, epochs, batch_size, encoder: values chosen by the user, the last one by its name; the other
            settings are adapted to them.
        started: whether the encoder starts from pretrained weights.
        own_teacher: whether these weights are also its teacher.
        stop_when_flat: whether the run may end early. It is then evaluated more often.
        transformer: whether the encoder has self-attention.
        arrangement, channels: of the images, for IsoLoss on at least `SOLVABLE` of them.
        ignores: whether the user says what to ignore. Then neither turns nor greyscale are added unasked.
    """
    ample = work >= AMPLE
    side = _side(found)
    size = view_size or min(side, 96 if ample else 64)
    small_batches = arrangement is not None and not ample
    batch = batch_size or min(
        256 if ample else 64 if small_batches else 128, 2 ** int(math.log2(max(found.images // 2, 2)))
    )
    # pretrained networks spend more work on larger images, and new ones also on more epochs
    shown = 6e5 * work if ample and not started else 3e5
    passes = epochs or round(min(200, max(5, shown / found.images)))
    steps = passes * max(1, found.images // batch)
    evaluations = 10 if stop_when_flat else 4
    shrinks = side > size
    seen = max(size * 3 // 2, TEACHER_SIZE)  # the teacher needs details that the encoder does not see
    taught: dict[str, Any] = {"views": "mild", "data": {"image_size": min(side, seen) if shrinks else None}}
    optimizer = {
        "name": "muon",
        "lr": 7e-3 if small_batches else 1.2e-2,
        "momentum": 0.95,
        "weight_decay": 0.05,
    }
    larger = "resnet18" if size > SMALL_IMAGE else "resnet-m"  # timm cannot build a CIFAR stem
    # wide filters take long on many bands
    smaller = "resnet-p" if arrangement and channels <= 4 and size >= 16 else "resnet-s"
    encoder = encoder or (larger if ample else smaller)
    if started:
        # a pretrained transformer collapses at the rates that suit convolutional networks
        lr, taught_lr = (1e-5, 1e-5) if transformer else (1e-4, 1e-3)
        optimizer = {"name": "adamw", "lr": lr, "weight_decay": 0.05}
        # small batches give more steps in about the same time
        taught |= {"optimizer": {"lr": taught_lr}, "batch_size": min(batch, 64 if ample else 32)}
    projector = {"kind": "none", "out": 256} if encoder in SMALL else {"hidden": ()}
    methods = {PATCHES: {"views": "mild", "projector": projector}, "distil": taught}
    if started:
        methods["distil"] = {**taught, "projector": {"hidden": ()}}
    if own_teacher:
        methods |= {name: {**taught, "teacher": {}} for name in WITH_OWN_TEACHER}
    # a small batch has too few images for the correlation of the projections
    spectral = {"rho": 0.9} if small_batches else {}
    if not started:
        alone = min(0.9, max(0.2 if arrangement else 0.4, TAUGHT_IMAGES / (passes * found.images)))
        teacher = {"name": PATCHES, "alone": round(alone, 2)}
        # with a teacher, a slow copy as the target makes each step slower and the encoder no better
        methods["isoloss"] = {"views": "mild", "target": {"kind": "same"}, "teacher": teacher}
        if arrangement is not None:
            methods["isoloss"] = merge(methods["isoloss"], _solved(arrangement, encoder, ignores))
            if encoder == "resnet-w":  # it can learn more than its teacher knows
                methods["isoloss"]["teacher"] |= {"alone": round(max(alone, 0.4), 2), "strength": 0.1}
                spectral |= {"exponent": 1.0, "eps": 0.02}
    return {
        "data": {"image_size": min(side, size * 3 // 2) if shrinks else None},
        "views": "simclr-32" if size <= 64 else "simclr-96",
        "view_size": size,
        "encoder": {"name": encoder, "first_layer": "patches" if encoder in ON_PATCHES else "whitened"},
        "projector": {"hidden": (512,), "out": 128},
        "predictor": {"mlp": {"hidden": 512}, **({"spectral": spectral} if spectral else {})},
        # the target network forgets its initial weights within a tenth of the run
        "target": {"ema": {"tau": min(0.99, max(0.9, 1 - 10 / steps))}},
        "optimizer": optimizer,
        "schedule": {"warmup_epochs": passes / 10},
        "epochs": passes,
        "batch_size": batch,
        "evaluation": {
            "every": -(-passes // evaluations),
            # more images where they choose the best epoch or end the training
            "images": 1024 if ample or started or stop_when_flat else 512,
            "labelled": 10_000,
            "calibrated": True,
        },
        "methods": methods,
    }


def speed_run(
    recipe: str,
    found: Survey | None,
    work: float,
    arrangement: Arrangement | None = None,
    ignores: bool = False,
    crop: float | None = None,
    view_size: int | None = None,
    epochs: int | None = None,
    network: str | None = None,
    own_views: object = None,
) -> dict[str, Any]:
    """Return what one of the `SPEED_RUNS` changes for the images and the work.

    A wider network needs a while to catch up with a narrow one. ``network`` and ``own_views`` are the user's
    choices, if any. See `first_stages` for the other arguments.
    """
    shown = epochs * found.images if epochs and found else math.inf
    fitting = [
        name for name, least in NETWORKS[recipe].items() if work >= least.work and shown >= least.images
    ]
    name = network if network in MADE_FOR else fitting[-1]
    least = NETWORKS[MADE_FOR[name]][name]
    own: dict[str, Any] = {"encoder": {"name": name}}
    if found is not None:
        seen = arrangement or Arrangement()
        views = views_for(seen, ignores, upright="moderate")
        is_small = _side(found) < 48
        is_long = recipe == ONE_GPU or least.work > 0
        is_harder = is_small and views == "moderate" and is_long and own_views in (None, HARDER)
        size = view_size or (ENLARGED if is_harder else 32 if is_small else 48)
        epochs = epochs or round(min(200, max(1, max(SHOWN[recipe], least.images) / found.images)))
        own |= {
            "data": {"image_size": min(_side(found), size * 3 // 2)},
            "views": HARDER if is_harder else views,
            "view_size": size,
            # the network shrinks a view to an eighth, and would lose the rim of other sizes
            "view_scale": int(0.75 * size / 8) * 8 / size if size >= 32 else 0.75,
            "evaluation": {"every": -(-epochs // 10), "images": 512, "labelled": 10_000},
        }
        if recipe == ONE_GPU:
            own["evaluation"] = {"every": -(-epochs // 4)}
            own["batch_size"] = min(
                RECIPES[recipe]["batch_size"], 2 ** int(math.log2(max(found.images // 2, 2)))
            )
        own = merge(own, _for_middles(found, seen, views, size, crop))
    return own if epochs is None else {**own, "epochs": epochs, "schedule": {"warmup_epochs": epochs / 32}}


def narrower(network: str, suited: str) -> str | None:
    """Return the next narrower network, if ``network`` is wider than the one ``suited`` to its epochs.

    The work tells only roughly how many images a network sees: their size and bfloat16 matter too.
    """
    names = [name for name, recipe in MADE_FOR.items() if recipe == MADE_FOR.get(network)]
    if network not in names or suited not in names[: names.index(network)]:
        return None
    return names[names.index(network) - 1]


def first_stages(
    found: Survey,
    work: float,
    arrangement: Arrangement | None,
    ignores: bool,
    kept: int = FIRST_STAGES,
    crop: float | None = None,
    channels: int = 3,
    **chosen: Any,
) -> dict[str, Any]:
    """Return default settings for the first stages of a trained ResNet.

    The first of the ``kept`` stages stays as it is. The others learn nearly as a new network does: with Muon
    at a high rate, in many small steps. They have few pixels to spend, so they see only the middle of large
    images whose rim is background. ``crop`` is that of `Resize`, if it is decided already. See `photographs`
    for the other arguments.
    """
    ample = work >= AMPLE
    largest_batch = 2 ** int(math.log2(max(found.images // 2, 2)))
    sizes = {
        "view_size": 96 if ample else STAGES_SIZE,
        "batch_size": min(largest_batch, 128 if ample else 32),
    }
    recipe = photographs(found, work, **(sizes | chosen), started=True)
    seen, size = arrangement or Arrangement(), recipe["view_size"]
    own: dict[str, Any] = {
        "views": views_for(seen, ignores),
        "frozen_stages": frozen_stages(kept, channels),
        "projector": {"out": 64},
        "predictor": {"spectral": {"rho": 0.9}},
        "optimizer": {"name": "muon", "lr": 7e-3, "momentum": 0.95},
        # a slow copy as the target would make each step a quarter slower
        "methods": {"isoloss": {"target": {"kind": "same"}}},
    }
    if arrangement is not None and kept < STAGES:
        own["methods"]["isoloss"]["encoder"] = {"last_layer": "solved"}
    own |= _for_middles(found, seen, own["views"], size, crop)
    return merge({**recipe, "methods": {"distil": {"projector": {"hidden": ()}}}}, own)


def _for_middles(
    found: Survey, seen: Arrangement, views: str, size: int, crop: float | None
) -> dict[str, Any]:
    """Return the changes that leave out the rim of large images, if it is background or ``crop`` says so."""
    side = _side(found)
    if crop != MIDDLE and (crop is not None or not seen.empty_rim or seen.handed or side < 2 * size):
        return {}
    return {
        "views": views.replace("moderate", "mild").replace("mild", "middle"),
        "encoder": {"resize": {"crop": MIDDLE}},
        "data": {"image_size": min(side, 7 * size // 4)},
    }


def views_for(images: Arrangement, ignores: bool, upright: str = "mild") -> str:
    """Return views that flip and turn images only if that seems not to matter, and the user has not said."""
    if images.handed:
        return "mild-unflipped"
    return "mild" if ignores else upright if images.upright else "mild-turned"


def _solved(images: Arrangement, encoder: str, ignores: bool) -> dict[str, Any]:
    """Return the settings that use the closed form. It drops what the views change, so they must fit."""
    return {
        "views": views_for(images, ignores, upright="moderate"),
        # centred, so that the cosine compares what differs between images
        "projector": {"final_bn": "plain"},
        "teacher": {"patterns": 128, "solved": True, "centre": 1.5 if images.centred else 0.0},
        "encoder": {"last_layer": "solved" if encoder in SMALL else "trained"},
    }


def warmup_epochs(usual: float, epochs: int) -> float:
    """Return the recipe's warm-up, but at most a quarter of the run."""
    return min(usual, epochs / 4)


TINY_VIEWS = 16
"""Views up to this size reach the last stride of a ResNet as one pixel. On a CPU, PyTorch then computes wrong
gradients in bfloat16."""


def precision(name: str, machine: Machine, view_size: int | None = None, encoder: str = "") -> Precision:
    """Return the precision. "auto" is bfloat16 if the hardware multiplies matrices in it, else float32.

    On a CPU, it is also float32 for `TINY_VIEWS`.

    Raises:
        UsageError: for fp16 without CUDA, because only there the loss can be scaled; and for bf16 on a CPU,
            if the views may reach a stride of the ``encoder`` as one pixel.
    """
    side = view_size if machine.device == "cpu" and view_size is not None else math.inf
    if name == "auto":
        return "bf16" if machine.bf16 and side > TINY_VIEWS else "fp32"
    has_fewer_strides = encoder in CONVNETS or is_small(encoder)
    if name == "bf16" and side <= (TINY_VIEWS // 2 if has_fewer_strides else TINY_VIEWS):
        raise UsageError(
            f"precision: on a CPU, bf16 can give wrong gradients for views of {side} pixels; use fp32"
        )
    if name == "fp16" and machine.device != "cuda":
        raise UsageError(f"precision: fp16 needs CUDA, but the device is {machine.device}; use bf16 or fp32")
    return cast(Precision, name)


def threads(given: int | Literal["auto"], machine: Machine, encoder: str) -> int:
    """Return the number of threads. "auto" is 1 for a small encoder on the CPU, else PyTorch's default.

    With 1, each view has its own thread. For resnet-s, "auto" is PyTorch's default if that is above 2,
    because this encoder can use more threads.
    """
    if given != "auto":
        return given
    is_light = encoder in CONVNETS or is_small(encoder)
    alone = encoder == CONVNET_S or (is_light and machine.threads <= 2)
    return 1 if machine.device == "cpu" and alone else machine.threads
