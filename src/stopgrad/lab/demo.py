"""`make demo`: pretrain on bundled real images, see what collapses, and compare on held-out images.

    python -m stopgrad.lab.demo [--out runs/demo]

The table has five rows: raw pixels, the untrained encoder, DirectPred, SimSiam without a predictor (which
collapses), and supervised training as the upper reference. All use the same test images, and all except raw
pixels the same small encoder.
On two cores, two processes train at a time, which takes about three minutes.
"""

import argparse
import math
import multiprocessing
import os
import shutil
import signal
import sys
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from stopgrad.shell import escape_unprintable

ARMS = ("directpred", "simsiam-np", "supervised")
COLUMNS = ("kNN", "linear probe", "20 labels", "std", "effective rank", "verdict")


def main() -> None:
    """Train the three arms, add the two controls, print the table and the report's path."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--out", type=Path, default=Path("runs/demo"), help="folder of the three runs")
    out: Path = parser.parse_args().out
    shutil.rmtree(out, ignore_errors=True)
    print("Pretraining on 4096 handwritten digits at random pose ...", file=sys.stderr)
    # one thread per run: at this size, a second run in parallel helps more than a second thread
    os.environ["OMP_NUM_THREADS"] = "1"
    with _processes(min(len(ARMS), os.cpu_count() or 1)) as pool:
        results = dict(zip(ARMS, pool.map(_train, ARMS, [out / arm for arm in ARMS]), strict=True))
    rows = {
        "raw pixels": raw_pixels(),
        "untrained encoder": results["directpred"]["untrained"],
        "DirectPred": results["directpred"],
        "SimSiam without predictor": results["simsiam-np"],
        "supervised": results["supervised"],
    }
    _print_table(rows)
    print(f"\nreport  {out / 'directpred' / 'report.html'}")


def raw_pixels() -> dict[str, Any]:
    """Return the same measures for the raw pixels, the weakest control."""
    import torch

    from stopgrad import diagnostics
    from stopgrad.config.schema import EvaluationSettings
    from stopgrad.data.sources import DataSettings, load_dataset
    from stopgrad.evaluation.probes import Probed, figures_of

    dataset, own = load_dataset(DataSettings()), EvaluationSettings()
    fit, val, test = (
        torch.stack([part[i] for i in range(len(part))]).flatten(1).float() / 255
        for part in (dataset.probe, dataset.val, dataset.test)
    )
    return {
        **figures_of([Probed.of((fit, val, test), dataset, own)], dataset, own, "cpu")[0],
        "std": float(diagnostics.embedding_std(test)),
        "effective_rank": float(diagnostics.effective_rank(test)),
    }


@contextmanager
def _processes(count: int) -> Iterator[ProcessPoolExecutor]:
    """Yield a pool of ``count`` processes. On an error they are killed, and waiting trainings do not start.

    From then on SIGTERM acts like Ctrl-C: both end the program without a traceback.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ProcessPoolExecutor(count) as pool:
        try:
            yield pool
        except BaseException as error:
            for child in multiprocessing.active_children():
                child.kill()
            if isinstance(error, KeyboardInterrupt):
                sys.exit(128 + signal.SIGINT)
            raise


def _train(method: str, out: Path) -> dict[str, Any]:
    from stopgrad import jobs

    show = method == ARMS[0]
    return jobs.pretrain("digits", method, out, quiet=not show)


def _print_table(rows: dict[str, dict[str, Any]]) -> None:
    from rich.box import SIMPLE
    from rich.console import Console
    from rich.table import Table

    table = Table("on 1024 held-out images", *COLUMNS, box=SIMPLE)
    for name, row in rows.items():
        figures = [f"{100 * row[key]:.1f} %" for key in ("knn", "linear_probe", "linear_probe_20")]
        measures = [f"{row.get('std', math.nan):.2f}", f"{row.get('effective_rank', math.nan):.1f}"]
        table.add_row(name, *figures, *measures, row.get("verdict", ""))
    Console(width=110).print(table)


if __name__ == "__main__":
    escape_unprintable()
    main()
