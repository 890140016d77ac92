"""Pictures of the explorer for the documentation: `make screenshots`.

python tests/browser/screenshots.py RUNS_FOLDER
"""

import sys
from pathlib import Path

from playwright.sync_api import sync_playwright

from conftest import executable_path, served

OUT = Path(__file__).parents[2] / "docs" / "img"
SHOTS = {"mode": "/dynamics/mode?eta=0.1", "run": "/runs/{run}"}


def main(folder: Path) -> None:
    """Take every picture of `SHOTS`; the run that is shown is the folder's first."""
    OUT.mkdir(exist_ok=True)
    run = min(path.parent.name for path in folder.glob("*/metrics.jsonl"))
    with served(folder) as address, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=executable_path(), args=["--no-sandbox"])
        for name, path in SHOTS.items():
            page = browser.new_page(viewport={"width": 1280, "height": 900}, color_scheme="light")
            page.goto(address + path.format(run=run))
            page.wait_for_selector(".plot .main-svg", timeout=120_000)
            page.wait_for_load_state("networkidle" if "{run}" not in path else "load")
            page.wait_for_function("() => !document.body.textContent.includes('Being computed')")
            page.wait_for_timeout(1000)
            page.screenshot(path=OUT / f"{name}.png")
            page.close()
        browser.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
