"""A new predictor and a new loss term.

stopgrad pretrain --data digits --method examples/own_method.py:method --set predictor.gain=30
"""

import torch
from torch import nn

import stopgrad as sg


class LogPredictor(nn.Module):
    """DirectPred with a logarithm of the eigenvalues in place of their square root."""

    def __init__(self, dim, gain=10.0, rho=0.3):
        super().__init__()
        self.gain, self.rho = gain, rho
        self.register_buffer("correlation", torch.zeros(dim, dim))
        self.register_buffer("matrix", torch.eye(dim))

    def forward(self, z):
        """Predict (B, D) from (B, D)."""
        return z @ self.matrix

    def after_step(self, z):
        """Compute the matrix anew from the projections of all views."""
        z = torch.cat(z)
        self.correlation.lerp_(z.T @ z / len(z), 1 - self.rho)
        s, u = torch.linalg.eigh(self.correlation)
        self.matrix.copy_(u * (torch.log1p(self.gain * s.clamp(min=0) / s.max()) + 0.1) @ u.T)


def decorrelation(z, weight=0.1):
    """The mean squared correlation between different dimensions."""
    z = torch.cat(z)
    z = nn.functional.normalize(z - z.mean(dim=0), dim=0)
    return weight * (z.T @ z).fill_diagonal_(0).square().mean()


method = sg.Method(target="ema", predictor=LogPredictor, terms=[decorrelation])
