"""Learn from time series with your own encoder and views: the outlines of 442 leaves of six species.

pip install sktime  # it brings the data, OSULeaf of the UCR archive
python examples/time_series.py
"""

import torch
from sktime.datasets import load_osuleaf
from torch import nn

import stopgrad as sg


def view(series):
    """Start the outline anywhere, keep a stretch of it, and change its scale."""
    length = series.shape[-1]
    kept = series.roll(int(torch.randint(length, ())), -1)[:, : int(torch.randint(length // 2, length, ()))]
    stretched = nn.functional.interpolate(kept[None], length, mode="linear")[0]
    return stretched * torch.empty(()).uniform_(0.7, 1.3) + 0.3 * torch.randn(())


def block(inputs, outputs):
    """Halve the length."""
    return nn.Sequential(nn.Conv1d(inputs, outputs, 9, stride=2), nn.BatchNorm1d(outputs), nn.ReLU())


if __name__ == "__main__":
    series, species = load_osuleaf(return_type="numpy3d")  # (442, 1, 427)
    encoder = nn.Sequential(
        block(1, 32), block(32, 64), block(64, 128), nn.AdaptiveAvgPool1d(1), nn.Flatten()
    )
    summary = sg.pretrain(series, labels=species, model=encoder, views=view)
    vectors = sg.embed(summary["run"], data=series, model=encoder).vectors
    print(summary["verdict"], summary["knn"], summary["untrained"]["knn"], vectors.shape)
