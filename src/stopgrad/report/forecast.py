"""Whether the theory can forecast a collapse of a run, and how often it was right for such methods."""

from html import escape

from stopgrad.diagnostics.theory_record import HEAD, LEGEND, on_photographs, record_of
from stopgrad.report.page import section
from stopgrad.report.sections import note, table
from stopgrad.stored.run import Run

TITLE = "Can the theory forecast a collapse?"
UNTESTED = "Not for this run: it was tested only with other methods."
MEASURED = "The verdict of this report does not depend on a forecast. It is measured on the run's vectors."


def forecast(run: Run) -> str:
    """Return the section with the record that applies to the run's settings."""
    record = record_of(run.settings)
    if record is None:
        body = f"<p>{UNTESTED} {escape(on_photographs())}</p>{note(MEASURED)}"
    else:
        counts = table(HEAD, record.rows(), numbers=range(1, len(HEAD)))
        body = f"<p>{escape(record.of_deep_networks())}</p>{counts}{note(f'{LEGEND} {MEASURED}')}"
    return section("forecast", TITLE, body)
