"""The sheet of images and views, which a run draws before it trains."""

import base64

from stopgrad.report.page import section
from stopgrad.stored.run import Run

TITLE = "What the encoder sees"
SAYS = "First row: training images as they were read. Second and third row: two random views of each."
BANDS = " The bands are mixed into false colours. The other rows show the bands of the first image."


def sheet(run: Run) -> tuple[str, ...]:
    """Return the section with the sheet, or nothing for a run without one."""
    if not run.folder.sheet.is_file():
        return ()
    bands = (run.settings.get("data") or {}).get("channels") not in (None, 1, 3)
    content = base64.b64encode(run.folder.sheet.read_bytes()).decode("ascii")
    image = f'<img class="sheet" src="data:image/png;base64,{content}" alt="Images and their views">'
    return (section("sheet", TITLE, f"<p>{SAYS}{BANDS if bands else ''}</p>{image}"),)
