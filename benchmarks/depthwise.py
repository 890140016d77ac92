"""Forward and backward pass of timm's networks on a CPU, with and without `speed_up_depthwise`.

    python benchmarks/depthwise.py --write

Both sides take turns on the same 32 images of 64x64 pixels. `--write` writes benchmarks/results/depthwise.md.
"""

import argparse
import copy
import time
from pathlib import Path
from statistics import median

import torch
from torch import Tensor, nn

from byol_epoch.table import header
from speedrun import markdown
from stopgrad.files import write_text
from stopgrad.networks.depthwise import speed_up_depthwise
from stopgrad.networks.encoders import EncoderSettings, build_encoder
from stopgrad.training.memory import freed_memory_kept

NETWORKS = ("tf_efficientnet_lite0", "mobilenetv3_large_100", "convnext_atto")
TURNS = 11


def seconds(network: nn.Module, images: Tensor) -> float:
    """Time of one forward and backward pass."""
    network.zero_grad()
    began = time.perf_counter()
    network(images).square().mean().backward()
    return time.perf_counter() - began


def row(name: str) -> list[str]:
    """How many times as fast a network becomes: the median and the range of the turns."""
    plain = build_encoder(EncoderSettings(name=f"timm/{name}"), 3, 64).to(memory_format=torch.channels_last)
    ours = copy.deepcopy(plain)
    speed_up_depthwise(ours)
    images = torch.randn(32, 3, 64, 64).to(memory_format=torch.channels_last)
    _, *ratios = (seconds(plain, images) / seconds(ours, images) for _ in range(1 + TURNS))  # one warms up
    return [name, f"{median(ratios):.2f}", f"{min(ratios):.2f} to {max(ratios):.2f}"]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--write", action="store_true", help="write the page")
    given = parser.parse_args()
    with freed_memory_kept():
        table = markdown([["network", "times as fast", f"range of {TURNS} turns"], *map(row, NETWORKS)])
    page = (
        "# Depthwise convolutions on a CPU\n\n`python benchmarks/depthwise.py --write`: forward and backward "
        f"pass at 64 pixels, compared with plain timm.\n\n{table}\n{header()}\n"
    )
    print(page)
    if given.write:
        write_text(Path(__file__).parent / "results/depthwise.md", page)


if __name__ == "__main__":
    main()
