"""Forward and backward pass of timm's networks on a CPU, with and without `speed_up_depthwise`.

    python -m benchmarks.training.depthwise --write

Both sides take turns on the same 32 images of 64x64 pixels. `--write` writes benchmarks/results/depthwise.md.
"""

import copy
from statistics import median

import torch
from torch import Tensor, nn

from benchmarks.harness import in_turns, machine, markdown, options, save
from stopgrad.networks.depthwise import speed_up_depthwise
from stopgrad.networks.encoders import EncoderSettings, build_encoder
from stopgrad.runs.memory import freed_memory_kept

NETWORKS = ("tf_efficientnet_lite0", "mobilenetv3_large_100", "convnext_atto")
TURNS = 11


def step(network: nn.Module, images: Tensor) -> None:
    """One forward and backward pass."""
    network.zero_grad()
    network(images).square().mean().backward()


def row(name: str) -> list[str]:
    """How many times as fast a network becomes: the median and the range of the turns."""
    plain = build_encoder(EncoderSettings(name=f"timm/{name}"), 3, 64).to(memory_format=torch.channels_last)
    ours = copy.deepcopy(plain)
    speed_up_depthwise(ours)
    images = torch.randn(32, 3, 64, 64).to(memory_format=torch.channels_last)
    seconds = in_turns({"plain": lambda: step(plain, images), "ours": lambda: step(ours, images)}, 1 + TURNS)
    _, *ratios = (a / b for a, b in zip(seconds["plain"], seconds["ours"], strict=True))  # one warms up
    return [name, f"{median(ratios):.2f}", f"{min(ratios):.2f} to {max(ratios):.2f}"]


def main() -> None:
    parser = options(__doc__)
    given = parser.parse_args()
    with freed_memory_kept():
        table = markdown([["network", "times as fast", f"range of {TURNS} turns"], *map(row, NETWORKS)])
    page = (
        "# Depthwise convolutions on a CPU\n\n"
        "`python -m benchmarks.training.depthwise --write`: forward and backward "
        f"pass at 64 pixels, compared with plain timm.\n\n{table}\n{machine()}\n"
    )
    print(page)
    if given.write:
        save("depthwise", page)


if __name__ == "__main__":
    main()
