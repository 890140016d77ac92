"""The guide's picture of the map.

    python tests/browser/map_screenshot.py RUN

The run's images are in a subfolder for each class, which answers for the user. The guide shows the colorectal
tiles of Kather et al. 2016 (https://zenodo.org/records/53169).
"""

import re
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from playwright.sync_api import sync_playwright

import stopgrad as sg
from conftest import executable_path

OUT = Path(__file__).parents[2] / "docs" / "img" / "map.jpg"
LABELS = 80


def label(page, api):
    headers, count = {"x-table": page.request.get(f"{api}/state").json()["table"]}, 0
    while not page.request.get(f"{api}/state").json()["complete"]:
        page.wait_for_timeout(500)
    while count < LABELS:
        images = page.request.get(f"{api}/next").json()
        answers = [{**one, "label": re.sub(r"^\d+_", "", one["id"].split("/")[0]).lower()} for one in images]
        page.request.post(f"{api}/labels", data=answers, headers=headers)
        count += len(answers)


def main(run, labels):
    served = sg.label(run, {"layout": "flat"}, labels=labels, browser=False, block=False, quiet=True)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=executable_path(), args=["--no-sandbox"])
        page = browser.new_page(viewport={"width": 1320, "height": 900})
        page.set_default_timeout(300_000)
        label(page, f"{served.address}/api/label")
        page.goto(f"{served.address}/label/map")
        page.wait_for_selector("[aria-busy=false]")
        page.wait_for_timeout(15_000)  # the pictures
        page.locator("section.map").screenshot(path=OUT, quality=82)
    served.close()


if __name__ == "__main__":
    with TemporaryDirectory() as folder:
        main(sys.argv[1], Path(folder, "labels.csv"))
