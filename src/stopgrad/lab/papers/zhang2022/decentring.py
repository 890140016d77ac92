"""How W-MSE, Barlow Twins and DINO keep the centre out of the gradient (Zhang et al. 2022, section 3.3).

Legend: N images, D dimensions; z_a, z_b (N, D) two views, o the mean of z_b.
"""

import torch
from torch import Tensor

from stopgrad.lab.ledger.rules import All, Always
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.zhang2022.common import ROUNDING
from stopgrad.methods.distances import DISTANCES, Distance


def decentring(distance: str, images: int = 256, width: int = 8, seed: int = 0) -> Result:
    """Return what a distance makes of the centre of random vectors, by minus its gradient by each z_a.

    Numbers:

    - ``center_pull``: length of the gradient's mean over the images, over the root mean square of its rows.
      The pull of z_b alone has the mean o. So if this is 0, the rest of the gradient has the mean o_e = -o.
    - ``centred_target``: cosine of o and o_e, where o_e is what the gradient's mean gains if o is subtracted
      from the targets z_b, as DINO does. 0 if nothing changes.
    - ``least``: the largest component along o of what the gradient of a single image gains, over the root
      mean square of the gradient's rows.
    """
    random = torch.Generator().manual_seed(seed)
    center = torch.randn(width, generator=random, dtype=torch.float64)
    image, *noise = torch.randn(3, images, width, generator=random, dtype=torch.float64)
    z_a, z_b = (center + image + 0.4 * x for x in noise)
    loss, o = DISTANCES[distance].model_validate({}), z_b.mean(dim=0)
    pull = _pull(loss, z_a, z_b)
    gained, size = _pull(loss, z_a, z_b - o) - pull, pull.square().sum(dim=1).mean().sqrt()
    return Result(
        {
            "center_pull": float(pull.mean(dim=0).norm() / size),
            "centred_target": float(torch.cosine_similarity(gained.mean(dim=0), o, dim=0)),
            "least": float((gained @ o).max() / (o.norm() * size)),
        }
    )


def _pull(loss: Distance, z_a: Tensor, z_b: Tensor) -> Tensor:
    """Return minus the gradient of the loss by z_a, times N. (N, D)"""
    z_a = z_a.detach().requires_grad_()
    return -len(z_a) * torch.autograd.grad(loss(z_a, z_b), z_a)[0]


DECENTRING = Experiment(
    id="zhang2022-decentring",
    section="section 3.3, relation to prior works",
    title="De-centring in W-MSE, Barlow Twins and DINO",
    claim="The gradients of W-MSE, Barlow Twins and DINO have an o_e that points away from the centre. In "
    "the first two, no pull towards the centre is left. DINO's centred targets reduce this pull for every "
    "image.",
    function=decentring,
    arms=(
        Arm("W-MSE", {"distance": "wmse"}),
        Arm("Barlow Twins", {"distance": "barlow-twins"}),
        Arm("DINO", {"distance": "cross-entropy"}),
        Arm("naive Siamese", {"distance": "cosine"}),
    ),
    rule=All(
        Always("W-MSE", "center_pull", high=ROUNDING),
        Always("Barlow Twins", "center_pull", high=ROUNDING),
        Always("naive Siamese", "center_pull", low=0.05),
        Always("DINO", "centred_target", high=-0.1),
        Always("DINO", "least", high=ROUNDING),
    ),
)
