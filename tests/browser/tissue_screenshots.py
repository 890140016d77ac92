"""The manual's pictures of the map, of checking and of the results.

    python tests/browser/tissue_screenshots.py RUN KATHER

RUN is that of docs/tutorials/study.md, and KATHER the tiles of Kather et al. 2016
(https://zenodo.org/records/53169), whose folders answer for the user. The results are written into the
working directory, where `study.py picture classes.html` finds the report.
"""

import sys
from pathlib import Path

from playwright.sync_api import sync_playwright

import stopgrad as sg
from conftest import executable_path

OUT = Path(__file__).parents[2] / "docs" / "img"
LABELS = 120
ELSEWHERE = """(folder) => document.querySelectorAll("p").forEach((one) => {
    if (one.textContent.includes(folder)) one.textContent = one.textContent.replaceAll(folder, "/study");
})"""


class Pathologist:
    def __init__(self, page, address, kather):
        self.page, self.home, self.api = page, f"{address}/label", f"{address}/api/label"
        self.truth = {tile.name: tile.parent.name[3:].lower() for tile in Path(kather).glob("*/*.tif")}
        self.headers = {"x-table": self.get("state")["table"]}

    def get(self, route):
        return self.page.request.get(f"{self.api}/{route}").json()

    def post(self, route, content):
        return self.page.request.post(f"{self.api}/{route}", data=content, headers=self.headers).json()

    def answer(self, images):
        self.post("labels", [{**one, "label": self.truth[Path(one["id"]).name]} for one in images])
        return len(images)

    def idle(self):
        self.page.wait_for_selector("[aria-busy=false]")

    def picture(self, name):
        self.page.get_by_role("progressbar").wait_for(state="hidden")
        self.page.mouse.move(0, 0)
        self.page.wait_for_timeout(5000)  # the map follows
        self.page.evaluate(ELSEWHERE, str(Path.cwd()))
        self.page.screenshot(path=OUT / name, quality=66)

    def label(self):
        count = 0
        while not self.get("state")["complete"]:
            self.page.wait_for_timeout(500)
        while count < LABELS:
            count += self.answer(self.get("next"))
        self.page.goto(f"{self.home}/map")
        self.page.locator(".legend").get_by_role("button", name="lympho").click()
        self.idle()
        self.page.keyboard.press("Control+a")
        for tile in self.page.locator(".tile img").all():
            if self.truth[Path(tile.get_attribute("alt")).name] != "lympho":
                tile.click()
        self.picture("map.jpg")

    def check(self):
        page = self.page
        page.goto(f"{self.home}/check")
        page.get_by_role("button", name="Start checking").click()
        page.wait_for_selector("[aria-busy=false] .tile input")
        asked = page.get_by_role("heading", level=1).inner_text()
        kinds = [
            (one, self.truth[Path(one.get_attribute("alt")).name]) for one in page.locator(".tile img").all()
        ]
        for tile, name in [(tile, name) for tile, name in kinds if name not in asked]:
            tile.click()
            page.locator(".classes").get_by_role("button", name=name).click()
            self.idle()
        self.picture("check.jpg")
        page.goto("about:blank")
        while (found := self.post("check", {}))["stage"] != "done":
            self.answer(found["images"])
            while self.get("progress")["task"]:
                page.wait_for_timeout(300)

    def write(self):
        self.post("leave_out", {"without": ["empty"]})
        self.page.set_viewport_size({"width": 1366, "height": 1230})
        self.page.goto(f"{self.home}/results")
        self.page.get_by_role("button", name="Write the results").click()
        self.page.get_by_role("link", name="Download the report").wait_for()
        self.page.get_by_text("Each share has a 95 % interval").wait_for()
        self.picture("results.jpg")


def main(run, kather):
    server = sg.label(run, labels="labels.csv", browser=False, block=False)
    with server, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=executable_path(), args=["--no-sandbox"])
        page = browser.new_page(viewport={"width": 1366, "height": 768})
        page.set_default_timeout(600_000)
        user = Pathologist(page, server.address, kather)
        user.label()
        user.check()
        user.write()


if __name__ == "__main__":
    main(*sys.argv[1:])
