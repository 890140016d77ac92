"""The table of the results, and the pages that it is written to."""

from collections.abc import Sequence
from typing import Any

from benchmarks.harness import INSTALL_STABLE, save, spread

NAME_OF_STABLE = "stable-pretraining"


def table(results: Sequence[dict[str, Any]]) -> str:
    blocks = []
    for result in results:
        lines = [
            f"## {result['case']}: {result['title']}",
            "",
            f"Turns of {result['block']} steps; {result['workers']} DataLoader workers for a peer; threads",
            f"for an operation: {', '.join(f'{side} {n}' for side, n in result['threads'].items())}.",
            *(() if NAME_OF_STABLE in result["peers"] else ("", f"{INSTALL_STABLE}.")),
            "",
            "| | images/s, median (min..max) | turns | kNN after "
            f"{result['steps']} steps (untrained {result['knn_untrained']:.3f}) |",
            "|---|---|---|---|",
        ]
        for name, rates in result["rates"].items():
            knn = f"{result['knn'][name]:.3f}" if name in result["knn"] else ""
            lines.append(f"| {name} | {spread(rates, ',.1f')} | {len(rates)} | {knn} |")
        lines += ["", "| | stopgrad / the best peer, median of turns (min..max) |", "|---|---|"]
        for label, ours, peer in result["pairs"]:
            ratios = result["ratios"][label]
            what = "default" if label == "default" else "equal precision"
            lines.append(f"| {what}: {ours} / {peer} | {spread(ratios)} |")
        blocks.append("\n".join(lines))
    return "\n\n".join(blocks)


def write(result: dict[str, Any], machine: str, command: str) -> None:
    """One page and one JSON file a case, with the command that made it."""
    how = f"Written by `{command}`, whose docstring says how it is measured"
    page = f"# A BYOL training epoch\n\n{how}. {machine}.\n\n{table([result])}\n"
    save(f"train_step_{result['case']}", page, {"command": command, "machine": machine, **result})
