"""Mean shift's idea as your own method: blend the neighbours of a weak view into its target.

stopgrad pretrain --data photos --method examples/neighbours.py:method
"""

import torch
from torch import nn
from torch.nn import functional as F

import stopgrad as sg


class Blend(nn.Module):
    """The cosine with a target that is moved towards its ``k`` nearest earlier targets."""

    def __init__(self, dim, size=1024, k=5, share=0.5):
        super().__init__()
        self.k, self.share = k, share
        self.register_buffer("queue", F.normalize(torch.randn(size, dim)))

    def forward(self, p, t):
        """Return the distance of each image, from predictions and targets (B, D)."""
        t = F.normalize(t)
        near = self.queue[(t @ self.queue.T).topk(self.k).indices].mean(dim=1)
        return -F.cosine_similarity(p, t.lerp(near, self.share))

    def after_step(self, t):
        """Put the targets of the weak view at the front of the queue."""
        self.queue.copy_(torch.cat([F.normalize(t[0]), self.queue])[: len(self.queue)])


strong, weak = sg.View(networks="online"), sg.View(strength="weak", networks="target")
method = sg.Method(views=[strong, weak], target="ema", predictor="mlp", distance=Blend)
