"""The page writes a report and class folders, and the report works offline."""

import csv
from pathlib import Path

from playwright.sync_api import expect

from .test_label import KINDS, LONG, address, answer, check_accessibility, server  # noqa: F401


def test_the_page_writes_a_report_and_class_folders(open_page, browser):
    page, names = open_page("/"), []
    while len(names) < len(KINDS):
        answer(page, names)
    summary = page.get_by_label("Summary")
    page.get_by_role("button", name="Copy into class folders").click()
    page.wait_for_selector("[aria-busy=false]")
    page.get_by_role("button", name="Write a report").click()
    expect(summary).to_contain_text("The report is", timeout=LONG)
    expect(summary).to_contain_text("The class folders are in")
    with open("classes.csv", encoding="utf-8", newline="") as file:
        red = {row["id"] for row in csv.DictReader(file) if row["class"] == "red"}
    assert {file.name for file in Path("classes-sorted/red").iterdir()} == red

    with page.expect_download() as download:
        page.get_by_role("link", name="Download the report").click()
    assert download.value.path().read_bytes() == Path("classes.html").read_bytes()
    report, wrong = browser.new_page(offline=True), []
    report.on("console", lambda message: wrong.append(message.text))
    report.on("pageerror", lambda error: wrong.append(str(error)))
    report.goto(Path("classes.html").absolute().as_uri())
    assert {one.rsplit(" ", 2)[0] for one in report.locator(".contact h3").all_inner_texts()} == set(KINDS)
    assert report.evaluate("[...document.images].every((one) => one.naturalWidth === 40)")
    assert not wrong
    check_accessibility(report)
    report.close()
