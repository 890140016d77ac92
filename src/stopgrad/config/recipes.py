"""Recipes: default settings of a run for a data set, or as a method was published.

A recipe is a table with the structure of `RunSettings`. For target and predictor, it holds the defaults of
each kind under the name of the kind. It never chooses a kind: that is the catalogue's. It may also have:

- ``methods`` and ``datasets``: further settings of single methods and data sets.
- ``without_ema``: those for a target of the kind ``same``.
- ``light``: true if it is made for speed. A method that has a light form in the catalogue is trained in it.
- ``rules``: what fits it to a user's images, in order. Each is the name of one of `rules.RULES`, or a pair of
  `rules.CONDITIONS` and the table that applies if they hold.
- ``length``, for the rule of that name: how many ``images`` a run sees, in at least ``fewest_epochs``, and
  how many ``warmups`` and ``evaluations`` would fill it.
- ``details``: true if a teacher needs larger images than the encoder.

``recipe: paper`` selects the recipe of the method's paper, in the version of `AS_PUBLISHED` if there is one.

The papers multiply the learning rate by batch / 256. The recipes hold the product, because
`OptimizerSettings.lr` is never scaled. SGD on a loss that is c times ours is SGD on ours with c times the
learning rate and 1 / c of the weight decay, and the recipes hold these.

Stored trials refer to recipes by name, so a corrected recipe gets a new name.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from stopgrad.config.parse import merge
from stopgrad.networks.encoders import RESNETS

PHOTOGRAPHS, CONTINUE, ONE_CORE, ONE_GPU = "photographs", "continue", "one-core", "one-gpu"
SMALL_VIT = "small-vit"
SPEED_RUNS = (ONE_CORE, ONE_GPU)
"""The recipes in which a method learns alone from random weights."""
NO_SETTINGS = ("methods", "light", "rules", "length", "details")


class Effort(NamedTuple):
    """The ``work`` of a run, and the ``images`` that it sees. An image counts once per epoch."""

    work: float
    images: int


def small_vit(patch: int, width: int, depth: int) -> str:
    """Return the name of a ViT without a class token, whose vector is the mean of its tokens."""
    sizes = f"depth={depth},embed_dim={width},fc_norm=False,global_pool='avg',num_heads={max(1, width // 32)}"
    return f"timm/vit_tiny_patch16_224(class_token=False,{sizes},patch_size={patch})"


# Learning rate chosen on the validation images for BYOL and SimSiam; the others were not tuned.
DIGITS: dict[str, Any] = {
    "views": "digits",
    "view_size": 16,
    "encoder": {"name": "convnet-s"},
    "projector": {"hidden": (256,), "out": 64},
    "predictor": {"mlp": {"hidden": 256}},
    "target": {"ema": {"tau": 0.99}},
    "optimizer": {"name": "sgd", "lr": 0.2, "momentum": 0.9, "weight_decay": 4e-4},
    "schedule": {"warmup_epochs": 2},
    "epochs": 24,
    "batch_size": 64,
    "precision": "fp32",  # convolutions this small gain nothing from half precision
    "methods": {
        "wmse": {"projector": {"out": 16}},  # whitening needs more images in a batch than dimensions
        "dino": {
            # convnet-s takes one size, and a small crop rarely shows the digit
            "view_roles": {"large": {"area": None}, "small": {"count": 1, "size": 1.0, "area": (0.6, 0.9)}},
            "projector": {"prototypes": 256, "final_bn": "plain"},
            "target": {"ema": {"tau": 0.9}},
            "distance": {"teacher_temperature": 0.04},
            "optimizer": {"name": "muon", "lr": 0.01},
        },
        "ijepa": {
            # with fixed positions, the tokens of these mostly black images keep nothing else
            "encoder": {"name": small_vit(4, 64, 2)},
            "view_roles": {"masked": {"area": None, "mask": {"count": 1, "area": 0.3}}},
            "predictor": {"transformer": {"width": 32, "depth": 1, "heads": 2}},
            "optimizer": {"name": "muon", "lr": 0.01},
        },
        "mean-shift": {"distance": {"queue": 1024}, "optimizer": {"lr": 0.1}},
    },
}

DIGITS_SMOKE: dict[str, Any] = {
    **DIGITS,
    "data": {"limit": 2048},
    "target": {"ema": {"tau": 0.98}},
    "optimizer": {**DIGITS["optimizer"], "lr": 0.3},
    "schedule": {"warmup_epochs": 1},
    "epochs": 8,
}

# ResNet-18 with the CIFAR stem. Optimiser as in Halvagal et al. 2023 (SGD, momentum 0.9, weight decay 4e-4,
# 10 warm-up epochs, EMA rising to 1), but with half their batch size and half their learning rate of 0.1.
CIFAR: dict[str, Any] = {
    "views": "simclr-32",
    "view_size": 32,
    "encoder": {"name": "resnet18"},
    "projector": {"hidden": (512,), "out": 128},
    "predictor": {"mlp": {"hidden": 512}},
    "target": {"ema": {"tau": 0.996, "schedule": "cosine"}},
    "optimizer": {"name": "sgd", "lr": 0.05, "momentum": 0.9, "weight_decay": 4e-4},
    "schedule": {"warmup_epochs": 10},
    "epochs": 200,
    "batch_size": 256,
    "evaluation": {"knn_k": 200, "knn_temperature": 0.1, "control": False},
}

# Near Tian et al. 2021 on STL-10, see DIRECTPRED: SGD 0.03, momentum 0.9, weight decay 4e-4, batch 128, EMA
# 0.996.
STL: dict[str, Any] = {
    **CIFAR,
    "views": "simclr-96",
    "view_size": 96,
    "target": {"ema": {"tau": 0.996}},
    "optimizer": {"name": "sgd", "lr": 0.03, "momentum": 0.9, "weight_decay": 4e-4},
    "epochs": 100,
    "batch_size": 128,
}

TINY_IMAGENET: dict[str, Any] = {**CIFAR, "views": "simclr-96", "view_size": 64}

# For one CPU core, where the method alone must do the learning. Chosen on training images of CIFAR-10, see
# docs/measurements/one_core.md.
FOR_ONE_CORE: dict[str, Any] = {
    "data": {"image_size": 32},
    "views": "moderate",
    "view_size": 32,
    "view_scale": 0.75,
    "view_count": 4,
    "encoder": {"name": "convnet-64", "first_layer": "whitened", "last_layer": "solved"},
    "projector": {"hidden": (256,), "out": 128},
    "predictor": {"mlp": {"hidden": 256}, "spectral": {"rho": 0.9}},
    "target": {"ema": {"tau": 0.95}},
    "optimizer": {
        "name": "muon",
        "lr": 0.01,
        "momentum": 0.9,
        "weight_decay": 0.05,
        "follows_precision": True,
        "predictor": {"lr_scale": 4},
    },
    "schedule": {"warmup_epochs": 0.1},
    "epochs": 3,
    "batch_size": 64,
    "evaluation": {"raw": False, "calibrated": True},
    "methods": {
        "sigreg": {"distance": {"weight": 0.015}},
        "dino": {"view_roles": {"small": {"count": 2, "area": (0.15, 0.4)}}},
    },
    "light": True,
    "length": {"images": 300_000, "fewest_epochs": 1, "warmups": 32, "evaluations": 10},
    "rules": (
        "convnet", "small views", "middle", "length", "full batch",
        ("known images", {"evaluation": {"images": 512, "labelled": 10_000}}),
    ),
}  # fmt: skip
WIDER = {
    "convnet-64": Effort(0.0, 0),
    "convnet-128": Effort(0.02, 50_000),
    "convnet-256": Effort(0.3, 400_000),
}
"""Its networks, and the run from which each is used. One core has a work of 0.003 a minute."""

# The same, scaled up for one GPU. The trials of benchmarks/gpu/speedrun.py vary its values.
FOR_ONE_GPU = merge(FOR_ONE_CORE, {
    "view_passes": "joint",
    "encoder": {"name": "convnet-128x3"},
    "projector": {"hidden": (1024,), "out": 128},
    "predictor": {"mlp": {"hidden": 1024}},
    "epochs": 100,
    "batch_size": 256,
    "methods": {"supervised": {"view_passes": "separate"}},
    "length": {"images": 4_000_000, "evaluations": 4},
    "rules": ("convnet", "small views", "middle", "length", "batch size"),
})  # fmt: skip
DEEPER = {"convnet-128x3": Effort(0.0, 0), "convnet-256x3": Effort(8.0, 4_000_000)}
NETWORKS = {ONE_CORE: WIDER, ONE_GPU: DEEPER}
MADE_FOR = {name: recipe for recipe, own in NETWORKS.items() for name in own}
"""Network -> its recipe."""

# What the next three share. Sizes are upper limits, which the rules lower for small folders and images.
# benchmarks/accuracy/photographs.py has the trials that chose their values.
_OWN_IMAGES: dict[str, Any] = {
    "view_size": 64,
    "batch_size": 128,
    "projector": {"hidden": (512,), "out": 128},
    "predictor": {"mlp": {"hidden": 512}},
    "evaluation": {"images": 1024, "labelled": 10_000, "calibrated": True},
    "length": {"images": 300_000, "fewest_epochs": 5, "warmups": 10, "evaluations": 4},
}
_LARGER = ("ample work", {"view_size": 96, "batch_size": 256, "evaluation": {"images": 1024}})
_WATCHED = ("an early stop", {"length": {"evaluations": 10}, "evaluation": {"images": 1024}})
_MILD = {"views": "mild"}

# From random weights, where a method would not learn enough alone.
FOR_PHOTOGRAPHS = merge(_OWN_IMAGES, {
    "optimizer": {"name": "muon", "lr": 1.2e-2, "momentum": 0.95, "weight_decay": 0.05},
    "evaluation": {"images": 512},
    "methods": {"isoloss": _MILD, "patches": _MILD, "distil": {**_MILD, "details": True}},
    "light": True,
    "rules": (
        _LARGER, _WATCHED,
        ("ample work", {"length": {"images_per_work": 600_000}}),
        # a small batch has too few images for the correlation of the projections
        ("closed forms and little work",
         {"batch_size": 64, "optimizer": {"lr": 7e-3}, "predictor": {"spectral": {"rho": 0.9}}}),
        "view size", "batch size", "length", "moving average", "shrinking", "resnet", "patch teacher",
        "closed forms",
    ),
})  # fmt: skip

# From trained weights. They spend ample work on larger images, and not on more epochs.
FOR_WEIGHTS = merge(_OWN_IMAGES, {
    "optimizer": {"name": "adamw", "lr": 1e-4, "weight_decay": 0.05},
    "methods": {
        "patches": _MILD,
        "distil": {"projector": {"hidden": ()}},
        # their heads begin at random, and must learn long before the encoder moves far
        "dino": {
            "view_roles": {"small": {"count": 2, "size": 0.6, "area": (0.15, 0.4)}},
            # on new images the vectors share a large mean, behind which a new head would see no differences
            "projector": {"final_bn": "plain"},
            "distance": {"teacher_temperature": 0.04},
            "optimizer": {"projector_lr_scale": 30, "decay_all": False},
            "batch_size": 32,
        },
        "ijepa": {
            "predictor": {"transformer": {"width": 96, "depth": 2, "heads": 3}},
            "optimizer": {"predictor": {"lr_scale": 100}, "decay_all": False},
            "batch_size": 32,
        },
    },
    "rules": (
        _LARGER, _WATCHED, "view size", "batch size", "length", "moving average", "own teacher",
        # small batches give more steps in about the same time
        ("a teacher", {**_MILD, "details": True, "optimizer": {"lr": 1e-3}, "batch_size": 32}),
        ("a teacher and ample work", {"batch_size": 64}),
        ("a transformer", {"optimizer": {"lr": 1e-5}}),  # it collapses at the rates of convolutional networks
        "batch size", "shrinking", "resnet",
    ),
})  # fmt: skip

# What `CONTINUE` is for the first stages of a trained ResNet. They learn nearly as a new network does: with
# Muon at a high rate, in many small steps.
FOR_FIRST_STAGES = merge(_OWN_IMAGES, {
    "view_size": 48,
    "batch_size": 32,
    "encoder": {"first_layer": "whitened"},
    "projector": {"out": 64},
    "predictor": {"spectral": {"rho": 0.9}},
    "optimizer": {"name": "muon", "lr": 7e-3, "momentum": 0.95, "weight_decay": 0.05},
    "methods": {"distil": {"projector": {"hidden": ()}}},
    "light": True,
    "rules": (
        ("ample work", {"view_size": 96, "batch_size": 128}), _WATCHED,
        "batch size", "length", "moving average", "shrinking", "first stages", "middle",
    ),
})  # fmt: skip

# For methods with a mask, which need tokens.
FOR_SMALL_VIT: dict[str, Any] = {
    "views": "moderate",
    "view_size": 48,
    "encoder": {"name": small_vit(8, 96, 3), "positions": "sincos"},
    "projector": {"hidden": (256,), "out": 128},
    "predictor": {"mlp": {"hidden": 256}, "transformer": {"width": 48, "depth": 1, "heads": 2}},
    "target": {"ema": {"tau": 0.97}},
    "optimizer": {"name": "muon", "lr": 0.01, "momentum": 0.9, "weight_decay": 0.05, "decay_all": False},
    "schedule": {"warmup_epochs": 1},
    "epochs": 20,
    "batch_size": 64,
    "evaluation": {"images": 512, "labelled": 10_000, "raw": False},
    "length": {"images": 300_000, "fewest_epochs": 1, "warmups": 20, "evaluations": 10},
    "rules": (
        ("ample work", {"batch_size": 256, "target": {"ema": {"tau": 0.99}}, "optimizer": {"lr": 0.005},
                        "predictor": {"transformer": {"width": 96, "depth": 3, "heads": 3}}}),
        "vit", "length", "full batch", "shrinking",
    ),
}  # fmt: skip

SAMPLES = "samples"
# For a user's own encoder and views, on inputs that are no images. Views and their size are for images only.
OF_SAMPLES: dict[str, Any] = {
    "views": "mild",
    "view_size": 32,
    "encoder": {"name": "resnet-s"},
    "projector": {"hidden": (256,), "out": 64},
    "predictor": {"mlp": {"hidden": 256}},
    "target": {"ema": {"tau": 0.99}},
    "optimizer": {"name": "adamw", "lr": 0.002, "weight_decay": 0.01},
    "schedule": {"warmup_epochs": 2},
    "epochs": 50,
    "batch_size": 64,
    "evaluation": {"every": 5},
    "rules": ("full batch",),
}

# What release 0.5 called one-core. Its runs and the stored table of methods name it.
FIRST_ONE_CORE: dict[str, Any] = {
    "data": {"image_size": 32},
    "views": "reduced",
    "view_size": 32,
    "encoder": {"name": "convnet-m"},
    "projector": {"hidden": (256,), "out": 64},
    "predictor": {"mlp": {"hidden": 256}},
    "target": {"ema": {"tau": 0.95}},
    "optimizer": {
        "name": "muon",
        "lr": 0.03,
        "momentum": 0.9,
        "weight_decay": 0.05,
        "predictor": {"lr_scale": 4},
    },
    "schedule": {"warmup_epochs": 1},
    "epochs": 32,
    "batch_size": 128,
    "evaluation": {"raw": False},
}


# Tian et al. 2021, appendix C: STL-10 and CIFAR-10, SGD 0.03, weight decay 4e-4. The following are
# from their code: a constant learning rate, a loss of -2 cos summed over both views (4 times ours), a
# target that starts from weights of its own, full colour jitter for STL-10, and a projector whose batch
# normalisation learns no scale.
DIRECTPRED: dict[str, Any] = {
    **STL,
    "views": "simclr-96-strong",
    "projector": {"hidden": (512,), "out": 128, "hidden_affine": False},
    "target": {"ema": {"tau": 0.996, "init": "independent"}},
    "optimizer": {"name": "sgd", "lr": 4 * 0.03, "momentum": 0.9, "weight_decay": 4e-4 / 4},
    "schedule": {"name": "constant", "warmup_epochs": 0},
    "datasets": {name: {"views": "simclr-32", "view_size": 32} for name in ("cifar10", "cifar100")},
}

# Halvagal et al. 2023, appendix D and Table 3. The paper does not give the epochs; they are from CIFAR. It
# adds nothing to the eigenvalues of the predictor. On Tiny ImageNet it has encoder.stem=cifar-pooled, which
# the ledger sets.
ISOLOSS: dict[str, Any] = {
    **CIFAR,
    "predictor": {**CIFAR["predictor"], "spectral": {"eps": 0.0}},
    "optimizer": {"name": "sgd", "lr": 0.1, "momentum": 0.9, "weight_decay": 4e-4},
    "batch_size": 512,
    "datasets": {
        "stl10": {"views": "simclr-96-strong", "view_size": 96},
        "tiny-imagenet": {"view_size": 64},
    },
}

# Shi et al. 2020, appendix C: CIFAR-10 enlarged to 96 pixels, Adam, an EMA rate of 4e-3.
RAFT: dict[str, Any] = {
    **CIFAR,
    "views": "simclr-96",
    "view_size": 96,
    "projector": {"hidden": (512,), "out": 128},
    "predictor": {"mlp": {"hidden": 512, "bn": False}},
    "target": {"ema": {"tau": 0.996}},
    "optimizer": {"name": "adamw", "lr": 3e-4, "weight_decay": 0.0},
    "schedule": {"name": "constant", "warmup_epochs": 0},
    "epochs": 300,
    "batch_size": 128,
}

# Zhang et al. 2022, appendix A.1: CIFAR-100, constant learning rate of the predictor. Their Eq. 2 is twice
# our loss, but Algorithms 2 and 3 have our 1/2, and so has solo-learn, with which they trained.
ZHANG: dict[str, Any] = {
    **CIFAR,
    "projector": {"hidden": (2048, 2048), "out": 2048},
    "predictor": {"mlp": {"hidden": 512}, "two-fc": {"hidden": 512}},
    "optimizer": {
        "name": "sgd", "lr": 0.5, "momentum": 0.9, "weight_decay": 1e-5, "predictor": {"constant_lr": True},
    },
    "schedule": {"warmup_epochs": 10},
    "epochs": 1000,
    "batch_size": 256,
}  # fmt: skip

# The four recipes above are the basis of the short trials. Those below follow each paper's text, and its
# authors' code where the text is silent. docs/reference/recipes.md gives the source of each value.
_CIFARS = ("cifar10", "cifar100")
_CIFAR_MEAN = (0.4914, 0.4822, 0.4465)
_SOLO_LEARN_STD = (0.247, 0.243, 0.261)
_IMAGENET_COLOURS = {"mean": (0.485, 0.456, 0.406), "std": (0.229, 0.224, 0.225)}
_OF_ALL_AUTHORS = {
    "encoder": {"zero_init_residual": False, "stem_init": "pytorch"},
    "evaluation": {"hold_out": False},
}

DIRECTPRED_PAPER = merge(DIRECTPRED, {
    **_OF_ALL_AUTHORS,
    "views": "directpred-96",
    "predictor": {"mlp": {"affine": False}},
    "datasets": {
        "cifar10": {"views": "directpred-32", "data": {"mean": _CIFAR_MEAN, "std": (0.2023, 0.1994, 0.2010)}},
        "cifar100": {"views": "directpred-32"},
        "stl10": {"data": {"mean": (0.0, 0.0, 0.0), "std": (1.0, 1.0, 1.0)}},
    },
})  # fmt: skip

# Their loss is 4 times ours. The floor is the square root of their smallest eigenvalue, 1e-6.
ISOLOSS_PAPER = merge(ISOLOSS, {
    **_OF_ALL_AUTHORS,
    "views": "isoloss-32",
    "projector": {"hidden": (4096,), "out": 256},
    "predictor": {"mlp": {"hidden": 4096}, "spectral": {"floor": 1e-3, "timing": "before-view"}},
    "optimizer": {"lr": 4 * 0.1, "weight_decay": 4e-4 / 4},
    "schedule": {"warmup_start": 3e-5 / 0.1},
    "epochs": 1000,
    "datasets": {
        **{name: {"encoder": {"stem": "solo-learn"}} for name in _CIFARS},
        "stl10": {"views": "isoloss-96", "data": {"mean": (0.4914, 0.4823, 0.4466), "std": _SOLO_LEARN_STD}},
        "tiny-imagenet": {"encoder": {"stem": "cifar-pooled"}, "data": _IMAGENET_COLOURS},
    },
})  # fmt: skip

# run_experiments.sh of fmi-basel/implicit-var-reg. With LARS, no learning rate makes up for a factor of the
# loss, so the pairs have their weights.
_FOUR_TIMES = [{"query": "p1", "key": "t2", "weight": 2.0}, {"query": "p2", "key": "t1", "weight": 2.0}]
ISOLOSS_CODE = merge(ISOLOSS_PAPER, {
    "views": "solo-learn-32",
    "target": {"ema": {"tau": 0.99}},
    "predictor": {"spectral": {"rho": 0.998, "floor": 0.0, "solver": "eigh"}},
    "optimizer": {
        "name": "lars", "lr": 1.0, "weight_decay": 1e-4, "decay_all": False, "trust_coefficient": 0.02,
        "trust_clip": True,
    },
    "schedule": {"warmup_start": 3e-5},
    "batch_size": 256,
    "methods": {
        **{name: {"pairing": _FOUR_TIMES} for name in ("isoloss", "isoloss-euclidean", "directpred")},
        "byol": {"pairing": _FOUR_TIMES, "optimizer": {"weight_decay": 1e-5}},
    },
    "without_ema": {
        "predictor": {"spectral": {"rho": 0.5}},
        "optimizer": {"name": "sgd", "lr": 0.1, "decay_all": True},
        "schedule": {"warmup_start": 3e-5 / 0.1},
    },
    "datasets": {"stl10": {"views": "solo-learn-96"}, "tiny-imagenet": {"encoder": {"stem": "imagenet"}}},
})  # fmt: skip

RAFT_PAPER = merge(RAFT, {
    **_OF_ALL_AUTHORS,
    "views": "raft-96",
    "target": {"ema": {"init": "independent"}},
    "datasets": {name: {"data": _IMAGENET_COLOURS} for name in _CIFARS},
})  # fmt: skip

ZHANG_PAPER = merge(ZHANG, {
    **_OF_ALL_AUTHORS,
    "views": "zhang2022-32",
    "schedule": {"interval": "epoch", "warmup_start": 0.003 / 0.5},
    "datasets": {
        name: {"encoder": {"stem": "solo-learn"}, "data": {"mean": _CIFAR_MEAN, "std": _SOLO_LEARN_STD}}
        for name in _CIFARS
    },
})  # fmt: skip

IMAGENET: dict[str, Any] = {
    "views": "byol-224",
    "view_size": 224,
    "encoder": {"name": "resnet50"},
    "schedule": {"warmup_epochs": 10},
    "evaluation": {"knn_k": 200, "knn_temperature": 0.1, "control": False},
}

# Chen and He 2021, section 4: ImageNet, 100 epochs, constant learning rate of the predictor.
SIMSIAM: dict[str, Any] = {
    **IMAGENET,
    "views": "simclr-96",
    "projector": {"hidden": (2048, 2048), "out": 2048},
    "predictor": {"mlp": {"hidden": 512}},
    "optimizer": {
        "name": "sgd", "lr": 0.1, "momentum": 0.9, "weight_decay": 1e-4, "predictor": {"constant_lr": True},
    },
    "schedule": {"warmup_epochs": 0},
    "epochs": 100,
    "batch_size": 512,
}  # fmt: skip

# Grill et al. 2020, section 3.3: ImageNet. No weight decay and no LARS adaptation for biases and
# normalisation, as in their code.
BYOL: dict[str, Any] = {
    **IMAGENET,
    "projector": {"hidden": (4096,), "out": 256},
    "predictor": {"mlp": {"hidden": 4096}},
    "target": {"ema": {"tau": 0.996, "schedule": "cosine"}},
    "optimizer": {"name": "lars", "lr": 3.2, "momentum": 0.9, "weight_decay": 1.5e-6, "decay_all": False},
    "epochs": 1000,
    "batch_size": 4096,
}

# Tian et al. 2021, section 4, Table 9, 60 epochs: ImageNet, BYOL's networks, only one view as target. The
# paper gives neither learning rate nor weight decay; they are SimSiam's.
DIRECTPRED_60: dict[str, Any] = {
    **BYOL,
    "optimizer": {"name": "sgd", "lr": 0.05, "momentum": 0.9, "weight_decay": 1e-4},
    "epochs": 60,
    "batch_size": 256,
    "methods": {
        name: {"pairing": [{"query": "p1", "key": "t2", "weight": 1.0}]}
        for name in ("byol", "byol-lp", "directpred")
    },
}

# Chen et al. 2020, section 2.2: ImageNet, LARS, temperature 0.5 at this batch.
SIMCLR: dict[str, Any] = {
    **IMAGENET,
    "views": "simclr-96",
    "projector": {"hidden": (2048,), "out": 128},
    "optimizer": {"name": "lars", "lr": 4.8, "momentum": 0.9, "weight_decay": 1e-6, "decay_all": False},
    "epochs": 100,
    "batch_size": 4096,
}

# Zbontar et al. 2021, section 2.2: ImageNet. Their code uses another learning rate for biases; ours does not.
BARLOW: dict[str, Any] = {
    **IMAGENET,
    "projector": {"hidden": (8192, 8192), "out": 8192},
    "optimizer": {"name": "lars", "lr": 1.6, "momentum": 0.9, "weight_decay": 1.5e-6, "decay_all": False},
    "epochs": 1000,
    "batch_size": 2048,
}

# Bardes et al. 2022, section 4.2: ImageNet.
VICREG: dict[str, Any] = {**BARLOW, "optimizer": {**BARLOW["optimizer"], "weight_decay": 1e-6}}

# Ermolov et al. 2021, section 4: CIFAR-10, Adam with L2 decay. Ours is decoupled: no difference at 1e-6.
WMSE: dict[str, Any] = {
    **CIFAR,
    "projector": {"hidden": (1024,), "out": 64},
    "optimizer": {"name": "adamw", "lr": 3e-3, "weight_decay": 1e-6},
    "epochs": 1000,
    "batch_size": 512,
    "methods": {"wmse": {"distance": {"slice": 128}}},
}

# Caron et al. 2021, section 3.2, with the lengths and crops of their code: ImageNet, ViT-S/16, 100 epochs.
# Ours has no stochastic depth.
DINO: dict[str, Any] = {
    **IMAGENET,
    "views": "dino-224",
    "encoder": {"name": "timm/vit_small_patch16_224"},
    "projector": {"hidden": (2048, 2048), "out": 256, "prototypes": 65_536},
    "optimizer": {
        "name": "adamw", "lr": 1e-3, "weight_decay": 0.04, "final_weight_decay": 0.4, "decay_all": False,
        "clip": 3.0, "clip_each": True, "freeze_prototypes": 0.01,
    },
    "schedule": {"warmup_epochs": 10, "final": 1e-6 / 1e-3},
    "epochs": 100,
    "batch_size": 512,
    "methods": {"dino": {"view_roles": {"small": {"count": 8, "size": 96 / 224}}}},
}  # fmt: skip

# Assran et al. 2023, appendix A.1, and in1k_vith14_ep300.yaml of their code: ImageNet, ViT-H/14.
IJEPA: dict[str, Any] = {
    **IMAGENET,
    "views": "ijepa-224",
    "encoder": {
        "name": "timm/vit_huge_patch14_224(class_token=False,fc_norm=False,global_pool='avg')",
        "positions": "sincos",
    },
    "projector": {},
    "predictor": {"transformer": {"width": 384, "depth": 12, "heads": 16}},
    "optimizer": {
        "name": "adamw", "lr": 1e-3, "weight_decay": 0.04, "final_weight_decay": 0.4, "decay_all": False,
    },
    "schedule": {"warmup_epochs": 40, "warmup_start": 0.2, "final": 1e-6 / 1e-3},
    "epochs": 300,
    "batch_size": 2048,
    "methods": {"ijepa": {"view_roles": {"masked": {"mask": {"kept": 0.25}}}}},
}  # fmt: skip

# Koohpayegani et al. 2021, with the command in the README of their code: ImageNet.
MEAN_SHIFT: dict[str, Any] = {
    **IMAGENET,
    "views": "simclr-96",
    "projector": {"hidden": (4096,), "out": 512},
    "predictor": {"mlp": {"hidden": 4096}},
    "optimizer": {"name": "sgd", "lr": 0.05, "momentum": 0.9, "weight_decay": 1e-4},
    "schedule": {"warmup_epochs": 0, "interval": "epoch"},
    "epochs": 200,
    "batch_size": 256,
    "methods": {"mean-shift": {"distance": {"count": 10, "queue": 128_000}}},
}


def _narrow(recipe: dict[str, Any], out: int) -> dict[str, Any]:
    """Return a recipe with hidden layers of 64 units in projector and predictor, for very small encoders."""
    projector = {**recipe["projector"], "hidden": (64,) * len(recipe["projector"]["hidden"]), "out": out}
    kinds = recipe["predictor"]
    predictor = {kind: {**own, "hidden": 64} if "hidden" in own else own for kind, own in kinds.items()}
    return {**recipe, "projector": projector, "predictor": predictor}


RECIPES: dict[str, dict[str, Any]] = {
    "digits": DIGITS,
    "digits-smoke": DIGITS_SMOKE,
    "cifar": CIFAR,
    "stl10": STL,
    "tiny-imagenet": TINY_IMAGENET,
    PHOTOGRAPHS: FOR_PHOTOGRAPHS,
    CONTINUE: FOR_WEIGHTS,
    ONE_CORE: FOR_ONE_CORE,
    ONE_GPU: FOR_ONE_GPU,
    SMALL_VIT: FOR_SMALL_VIT,
    SAMPLES: OF_SAMPLES,
    "one-core-0.5": FIRST_ONE_CORE,
    "directpred": DIRECTPRED,
    "directpred-60": DIRECTPRED_60,
    "isoloss": ISOLOSS,
    "raft": RAFT,
    "zhang2022": ZHANG,
    "directpred-paper": DIRECTPRED_PAPER,
    "isoloss-paper": ISOLOSS_PAPER,
    "isoloss-code": ISOLOSS_CODE,
    "raft-paper": RAFT_PAPER,
    "zhang2022-paper": ZHANG_PAPER,
    "simsiam": SIMSIAM,
    "byol": BYOL,
    "simclr": SIMCLR,
    "barlow-twins": BARLOW,
    "vicreg": VICREG,
    "wmse": WMSE,
    "dino": DINO,
    "ijepa": IJEPA,
    "mean-shift": MEAN_SHIFT,
    "directpred-narrow": _narrow(DIRECTPRED, 32),
    "isoloss-narrow": _narrow(ISOLOSS, 32),
    "raft-narrow": _narrow(RAFT, 32),
    "zhang2022-narrow": _narrow(ZHANG, 64),  # the width for which the limit of a collapsed rank was chosen
}

AS_PUBLISHED = {name: f"{name}-paper" for name in ("directpred", "isoloss", "raft", "zhang2022")}
"""The recipe of a paper's short trials -> the one that was checked against its authors' code."""

OF_DATA: dict[str, str] = {
    "digits": "digits",
    "cifar10": "cifar",
    "cifar100": "cifar",
    "stl10": "stl10",
    "tiny-imagenet": "tiny-imagenet",
}


def recipe_on(name: str, data: str, encoder: object = None, target: str | None = None) -> dict[str, Any]:
    """Return one of the `RECIPES` as it is for a data set, the user's encoder and a kind of target."""
    recipe = merge(RECIPES[name], for_data(name, data, encoder))
    recipe.pop("datasets", None)
    if target == "expectation":  # it has its own number of views
        recipe.pop("view_count", None)
        recipe.pop("view_passes", None)
    without_ema = recipe.pop("without_ema", {})
    return merge(recipe, without_ema) if target == "same" else recipe


def for_data(name: str, data: str, encoder: object = None) -> Mapping[str, Any]:
    """Return what a recipe changes for a data set. Its stem is left out if the user's encoder has none."""
    changes = dict(RECIPES[name].get("datasets", {}).get(data, {}))
    if encoder not in (None, *RESNETS):
        changes.pop("encoder", None)
    return changes
