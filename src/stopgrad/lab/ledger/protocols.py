"""How each paper measures the accuracy of a linear classifier. `linear_evaluation.py` follows these."""

from typing import Literal

from pydantic import Field

from stopgrad._utils.frozen import Frozen


class Protocol(Frozen):
    """A linear evaluation."""

    fit: Literal["adam", "nesterov", "lbfgs", "online"]
    """adam and nesterov (momentum 0.9) train on the frozen encoder with the settings below. lbfgs is our own
    probe, with all labels. online tests the classifier that was trained beside the encoder."""
    epochs: int = Field(default=1, ge=1)
    batch_size: int = Field(default=128, ge=1)
    lr: float = Field(default=0.1, gt=0)
    weight_decay: float = Field(default=0.0, ge=0)
    schedule: Literal["constant", "cosine"] = "constant"
    inputs: Literal["plain", "standardised", "crops"] = "plain"
    """The features of whole images, as they are or standardised, or those of random crops and flips."""
    reported: Literal["last", "best"] = "last"
    """The epoch whose test accuracy counts. The best one is optimistic."""


# Tian et al. 2021 give no settings for STL-10 and CIFAR-10. These are of their code, linear_feature_eval.py
# in facebookresearch/luckmatters.
TIAN = Protocol(fit="adam", epochs=50, lr=3e-4, weight_decay=1e-3, inputs="standardised", reported="best")

# On ImageNet they follow BYOL (section 4). Its code, byol/configs/eval.py in deepmind-research, has a rate of
# 0.2 for each 256 images of a batch.
BYOL = Protocol(fit="nesterov", epochs=80, batch_size=1024, lr=0.8, schedule="cosine", inputs="crops")

# Halvagal et al. 2023, appendix D: frozen features of all labelled images. They name no optimiser.
HALVAGAL = Protocol(fit="lbfgs")

# Shi et al. 2020, appendix C, give epochs and rate. The rest is from eval/eval.py of WOWNICE/RAFT.
RAFT = Protocol(fit="adam", epochs=100, lr=5e-4, batch_size=512, inputs="crops")
RAFT_ASSUMED = Protocol(fit="adam", epochs=100, lr=5e-4)
"""That of stored trials which were made before the comparison with their code."""

# Zhang et al. 2022, appendix A.1: solo-learn's online classifier.
ZHANG = Protocol(fit="online", lr=0.1)

OF_PAPER = {
    "tian2021": TIAN,
    "halvagal2023": HALVAGAL,
    "raft2021": RAFT,
    "zhang2022": ZHANG,
    "stopgrad": TIAN,
}
