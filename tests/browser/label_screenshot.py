"""The README's picture of `stopgrad label`, on drawn cells: `make screenshots`."""

import json
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
from PIL import Image
from playwright.sync_api import sync_playwright

from conftest import executable_path

OUT = Path(__file__).parents[2] / "docs" / "img" / "label.png"
KINDS = {
    "round": (1, 0.05),
    "dividing": (2, 0.5),
    "lobed": (4, 0.3),
    "spiky": (13, 0.17),
    "granular": (2, 0.1),
}
SIDE, IMAGES, SHOWN = 224, 400, 3


def cell(kind, random):
    def noise(grain):
        coarse = Image.fromarray(random.normal(size=(grain, grain)).astype(np.float32))
        return np.asarray(coarse.resize((SIDE, SIDE)))

    (lobes, depth), (y, x) = KINDS[kind], np.mgrid[-1 : 1 : SIDE * 1j, -1 : 1 : SIDE * 1j]
    edge = random.uniform(0.45, 0.6) * (1 + depth * np.cos(lobes * np.arctan2(y, x) + random.uniform(0, 7)))
    radius = np.hypot(x, y) / edge + 0.04 * noise(7)
    body, nucleus = (np.clip(20 * (end - radius), 0, 1) for end in (1, 0.5))
    stain = body * (0.5 + (0.2 if kind == "granular" else 0.04) * noise(50)) + nucleus * (
        0.8 + 0.1 * noise(24)
    )
    colours = np.array([248, 236, 228]) * np.exp(-stain.clip(0)[..., None] * [0.65, 1.2, 0.35])
    return Image.fromarray(colours.astype(np.uint8))


def answer(page):
    page.wait_for_selector("[aria-busy=false]")
    page.keyboard.type(page.locator(".alone img").get_attribute("alt").split("-")[0] + "\n")
    page.wait_for_selector("[aria-busy=false]")


def label(page):
    """Answer a hundred images: most through the API, and the last ones in the page."""
    api = page.url.replace("/label", "/api/label")
    headers = {"x-table": page.request.get(f"{api}/summary").json()["table"]}
    while page.request.get(f"{api}/progress").json()["busy"]:
        page.wait_for_timeout(500)
    for _ in range(20):
        answers = [
            {**one, "label": one["id"].split("-")[0]} for one in page.request.get(f"{api}/next").json()
        ]
        page.request.post(f"{api}/labels", data=answers, headers=headers)
    page.reload()
    for _ in range(SHOWN):
        answer(page)
    while not page.get_by_role("button", name="Confirm").count():
        answer(page)
    page.locator(".legend").get_by_text("round").wait_for()
    page.wait_for_timeout(5000)


def main(folder):
    (folder / "photos").mkdir()
    random, stopgrad = np.random.default_rng(0), [sys.executable, "-m", "stopgrad"]
    for number, kind in enumerate(random.choice(list(KINDS), IMAGES, p=[0.35, 0.1, 0.2, 0.15, 0.2])):
        cell(kind, random).save(folder / "photos" / f"{kind}-{number}.jpg", quality=95)
    serve = "label photos --weights patches --labels labels.csv --port 0 --no-browser --json"
    with subprocess.Popen([*stopgrad, *serve.split()], cwd=folder, stdout=subprocess.PIPE) as server:
        try:
            with sync_playwright() as playwright:
                browser = playwright.chromium.launch(executable_path=executable_path(), args=["--no-sandbox"])
                page = browser.new_page(viewport={"width": 1280, "height": 700})
                page.set_default_timeout(300_000)
                page.goto(json.loads(server.stdout.readline())["address"])
                label(page)
                page.screenshot(path=OUT)
        finally:
            server.terminate()


if __name__ == "__main__":
    with TemporaryDirectory() as name:
        main(Path(name))
