"""The picture of the tab "Check": `python tests/browser/check_screenshot.py RUN`.

RUN is adapted to tiles of Kather et al. 2016 with `--set data.layout=flat`. Their subfolders answer.
"""

import sys
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory

from playwright.sync_api import sync_playwright

import stopgrad as sg
from conftest import executable_path

OUT = Path(__file__).parents[2] / "docs" / "img" / "check.png"
LABELS, GRIDS = 110, 2


def kind(name):
    return Path(name).parent.name[3:].lower()


def label(page, api):
    headers, count = {"x-table": page.request.get(f"{api}/state").json()["table"]}, 0
    while count < LABELS:
        answers = [{**one, "label": kind(one["id"])} for one in page.request.get(f"{api}/next").json()]
        page.request.post(f"{api}/labels", data=answers, headers=headers)
        count += len(answers)


def correct(page):
    """Give the wrong images of a grid their classes."""
    page.wait_for_selector("[aria-busy=false] .tiles input")
    shown = page.get_by_role("heading", level=1).inner_text()
    for box in page.locator(".tiles input").all():
        if (name := kind(box.get_attribute("value"))) not in shown:
            box.check()
            page.locator(".classes").get_by_role("button", name=name).click()


def main(run):
    server = sg.label(run, labels="labels.csv", accuracy=99, port=0, browser=False, block=False)
    with server, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=executable_path(), args=["--no-sandbox"])
        page = browser.new_page(viewport={"width": 1280, "height": 790})
        page.set_default_timeout(300_000)
        label(page, f"{server.address}/api/label")
        page.goto(f"{server.address}/label/check")
        for _ in range(GRIDS):
            correct(page)
            page.keyboard.press("Enter")
        correct(page)
        page.get_by_role("progressbar").wait_for(state="hidden")
        page.screenshot(path=OUT, clip={"x": 0, "y": 80, "width": 1280, "height": 590})


if __name__ == "__main__":
    run = Path(sys.argv[1]).absolute()
    with TemporaryDirectory() as folder, chdir(folder):
        main(run)
