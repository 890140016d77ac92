"""The flags and the lines that `reproduce` and `sweep` share, since both run trials."""

from collections.abc import Mapping
from typing import Annotated, Any

import typer

Executor = Annotated[str, typer.Option(help="What runs the trials: processes or ray.")]
StartWithin = Annotated[
    str | None,
    typer.Option(
        metavar="TIME",
        help="Start no trial after this time, such as 90s, 20m or 2h. Running trials are finished.",
    ),
]
RepeatOlder = Annotated[
    bool,
    typer.Option(
        "--repeat-older",
        help="Also run the stored trials that another version of the code, Python or PyTorch made.",
    ),
]


def print_missing(plan: Mapping[str, Any]) -> None:
    """Print the trials of a `timing.plan_of` that are to run, with their steps."""
    steps = plan.get("steps", {})
    for name in plan["to_run"]:
        print(f"to run  {name}" + (f"  {steps[name]:,} steps" if name in steps else ""))
    in_all = f", with {sum(steps.values()):,} training steps" if steps else ""
    _print_counts(plan, f"{len(plan['to_run'])} to run{in_all}")


def print_times(plan: Mapping[str, Any]) -> None:
    """Print the times of a `timing.plan_of`, if it has any."""
    from stopgrad._utils.progress import clock

    if seconds := plan.get("seconds"):
        for name, own in seconds.items():
            print(f"takes  {name}  {clock(own)}")
        print(
            f"The {len(seconds)} timed trials take about {plan['total_seconds'] / 3600:,.2f} hours with "
            f"--jobs {plan['jobs']}, if each has its own GPU, or two free cores."
        )


def print_end(result: Mapping[str, Any]) -> None:
    """Print the trials that have ``failed``, and the `Finished.counts`."""
    for name, error in result["failed"].items():
        print(f"failed  {name}: {error}")
    _print_counts(result, f"{result['ran']} run now")


def _print_counts(counts: Mapping[str, Any], rest: str) -> None:
    print(f"{counts['trials']} trials, {counts['reused']} in the store before, {rest}", flush=True)
    if counts.get("not_started"):
        print(f"{counts['not_started']} did not start within --start-within; repeat the command.")
    if counts["older"]:
        print(f"Another version made {counts['older']} of them; --repeat-older runs these again.")
