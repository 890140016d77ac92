"""A run's result in Python: a summary, which Jupyter shows like the start of the report."""

from html import escape
from pathlib import Path
from typing import Any
from urllib.parse import quote

from stopgrad.report.answer import accuracies, answer
from stopgrad.report.sections import published
from stopgrad.run import Run


class Summary(dict[str, Any]):
    """Contents of a run's `summary.json`."""

    def _repr_html_(self) -> str | None:
        if not self:  # not the first process of a distributed run
            return None
        run = Run(Path(self["run"]))
        said = answer(run)
        figures = "".join(
            f"<tr><td>{escape(name)}</td><td>{100 * value:.1f} %</td>"
            f'<td><progress value="{value:.4f}"></progress></td></tr>'
            for name, value in accuracies(run)
        )
        report, folder = run.folder.report, escape(str(run.path))
        link = f'<a href="{quote(str(report))}" target="_blank">Report</a> of {folder}'
        return (
            f"<p><b>{escape(said.verdict)}</b><br>{escape(said.headline)} {escape(said.learned)}</p>"
            f"{published(run)}"
            f"{f'<table>{figures}</table>' if figures else ''}<p>{link if report.exists() else folder}</p>"
        )


class PlanSummary(dict[str, Any]):
    """What a run is going to do and how long it takes."""

    def _repr_html_(self) -> str:
        return "<br>".join(map(escape, self["says"]))
