"""From a folder to classes.csv, as the README says, in a real browser."""

import csv
import json
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from axe_playwright_python.sync_playwright import Axe
from PIL import Image
from playwright.sync_api import expect

KINDS = ("red", "=1+1", "<img src=x>")
WITH_A_WRONG_GUESS = """
from stopgrad import cli
from stopgrad.label_page import background
background.has_wrong_guess = lambda _: True  # so that "Improve the encoder" makes a run
cli.main()
"""
STOPGRAD = [sys.executable, "-c", WITH_A_WRONG_GUESS]
LONG = 600_000  # ms for the work in the background
expect.set_options(timeout=60_000)


@pytest.fixture
def server(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "photos").mkdir()
    y, x = np.mgrid[:40, :40]
    for i in range(135):
        blots = Image.fromarray(np.random.default_rng(i).integers(30, 130, (12, 12), np.uint8))
        grey = np.asarray(blots.resize((40, 40))) + 12 * np.sin((x, y, x + y)[i % 3] * 1.6 + i)
        Image.fromarray((grey[..., None] + 90 * np.eye(3)[i % 3]).astype(np.uint8)).save(f"photos/{i:03}.png")
    shutil.copy("photos/000.png", "photos/000 & #copy.png")
    label = "label photos --weights patches --labels labels.csv --port 0 --no-browser --json"
    with subprocess.Popen([*STOPGRAD, *label.split()], stdout=subprocess.PIPE, text=True) as process:
        yield process
        process.kill()


@pytest.fixture
def address(server):
    return json.loads(server.stdout.readline())["address"]


def kind(name):
    return KINDS[int(name[:3]) % 3]


def column(path, name):
    with open(path, encoding="utf-8", newline="") as file:
        return {row["id"]: row[name].removeprefix("'") for row in csv.DictReader(file)}


def idle(page):
    page.wait_for_selector("[aria-busy=false]")


def press(page, key):
    page.keyboard.press(key)
    idle(page)


def shown(page):
    idle(page)
    return page.locator(".stage img").get_attribute("alt")


def answer(page, names):
    """Label the image by keyboard alone."""
    if (name := kind(shown(page))) in names:
        press(page, str(names.index(name) + 1))
        return
    names.append(name)
    page.keyboard.type(name)
    press(page, "Enter")


def check_accessibility(page):
    for scheme in ("dark", "light"):
        page.emulate_media(color_scheme=scheme)
        found = Axe().run(page).response["violations"]
        assert not [(one["id"], one["nodes"][0]["html"]) for one in found]


def submit(page, field, text):
    idle(page)
    page.get_by_label(field).fill(text)
    press(page, "Enter")
    return column("labels.csv", "label")


def review(page):
    """Correct a label, rename a class and merge it, and take all that back."""
    before = column("labels.csv", "label")
    page.get_by_role("link", name="red", exact=True).click()
    expect(page.locator(".review img")).to_have_count(list(before.values()).count("red"))
    (box := page.locator(".review input").first).check()
    corrected = before | {box.get_attribute("value"): KINDS[1]}
    check_accessibility(page)
    assert submit(page, "Class of the ticked images", KINDS[1]) == corrected
    for new in ("pink", KINDS[2]):
        expected = {name: new if label == "red" else label for name, label in corrected.items()}
        assert submit(page, "New name of the class", new) == expected
    expect(page.locator("#classes option")).to_have_count(2)
    for _ in range(3):
        press(page, "Control+z")
    assert column("labels.csv", "label") == before


def write_classes(page):
    Path("classes.csv").mkdir()
    page.get_by_role("button", name="Write classes.csv").click()
    expect(page.get_by_label("Summary")).to_contain_text("Writing classes.csv failed", timeout=LONG)
    Path("classes.csv").rmdir()
    page.get_by_role("button", name="Try again").click()
    expect(page.get_by_label("Summary")).to_contain_text("136 images are in", timeout=LONG)


def improve(page):
    """Cancel it once, and then let it finish after an image has been deleted."""
    summary = page.get_by_label("Summary")
    page.get_by_role("button", name="Improve the encoder").click()
    expect(page.get_by_text("Usually less than a minute")).to_be_visible()
    check_accessibility(page)
    page.get_by_role("button", name="Start").click()
    page.get_by_role("button", name="Cancel").click()
    expect(summary).to_contain_text("Cancelled.", timeout=LONG)
    assert len(list(Path("runs").iterdir())) == 1
    expect(summary).to_contain_text("136 images are in")

    Path("photos/000 & #copy.png").unlink()
    page.get_by_role("button", name="Improve the encoder").click()
    page.get_by_role("button", name="Start").click()
    expect(summary).to_contain_text("-refit1.", timeout=LONG)
    for when in ("before", "after"):
        expect(summary.get_by_role("row", name=when)).to_contain_text("20 of 20")
    expect(summary).to_contain_text("changed since classes.csv was written")
    expect(summary).not_to_contain_text("136 images are in")


def test_from_a_folder_to_classes(open_page, server):
    page, names = open_page("/"), []
    for _ in range(12):
        answer(page, names)
    name = shown(page)
    expect(page.locator(".classes .main")).to_contain_text(kind(name))
    check_accessibility(page)
    for key, saved in (("Enter", kind(name)), ("ArrowRight", "")):
        press(page, key)
        assert column("labels.csv", "label")[name] == saved
        press(page, "Control+z")
        assert shown(page) == name not in column("labels.csv", "label")

    expect(page.get_by_label("Summary")).to_contain_text("too few labels")
    page.get_by_label("Only random images").check()
    for _ in range(20):
        idle(page)
        assert not page.locator(".classes .main").count()
        answer(page, names)
    expect(page.get_by_label("Summary")).to_contain_text("on new images: 83 to 100 %", timeout=LONG)
    expect(page.get_by_role("progressbar")).to_be_hidden(timeout=LONG)

    press(page, "+")
    check_accessibility(page)
    expect(page.get_by_role("link", name="Similar images")).to_be_hidden()  # they would hint at its class
    press(page, "Escape")
    page.locator(".recent figure button").first.click()
    page.get_by_role("link", name="Similar images").click()
    expect(page.locator(".tiles img")).to_have_count(24)
    page.get_by_label("Picture").set_input_files("photos/007.png")
    expect(page.locator("figcaption").first).to_contain_text("1.00 007.png")
    check_accessibility(page)
    page.get_by_role("link", name="Duplicates").click()
    expect(page.locator("figcaption")).to_contain_text(["1.000 000 & #copy.png", "1.000 000.png"])
    check_accessibility(page)

    page.get_by_role("link", name="Many at once").click()
    (box := page.locator(".tiles input").first).uncheck()
    refused = box.get_attribute("value")
    check_accessibility(page)
    idle(page)
    press(page, "Enter")
    expect(page.get_by_label("Summary")).to_contain_text("55 of 136 labelled")
    review(page)
    write_classes(page)
    improve(page)
    server.kill()

    labels = column("labels.csv", "label")
    assert refused not in labels
    for table, count in ((labels, 55), (column("classes.csv", "class"), 136)):
        assert list(table.values()) == [kind(name) for name in table]
        assert len(table) == count
