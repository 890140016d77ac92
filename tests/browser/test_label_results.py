"""The steps "Check" and "Results": the way to a stated accuracy, its figures, and the files."""

import os
import re
from pathlib import Path

import numpy as np
from playwright.sync_api import expect

import stopgrad as sg

from .label_user import (
    COUNT,
    FILE,
    KINDS,
    REDO,
    UNDO,
    answer,
    answers,
    asked_about,
    blur,
    check_accessibility,
    check_all,
    click,
    give,
    heading,
    idle,
    keys,
    kind,
    paint,
    press,
    rows,
    save,
    selected,
    shown,
    start,
    step,
    summary,
    table,
    tiles,
    type_name,
    until,
)

__all__ = ["start"]


def write_results(page):
    page.get_by_role("button", name="Write the results").click()
    expect(page.get_by_role("link", name="Download the report")).to_be_visible()


def test_the_next_step_leads_to_one_statement_about_the_table_that_the_page_writes(start):
    blur()
    labels, page = give(39), start()
    expect(page.locator(".next")).to_have_text("Now: label 1 more image")
    labels |= answer(page, 1)
    page.get_by_role("link", name="Next: check the table").click()
    expect(page.get_by_label("Wanted accuracy")).to_have_value("99")
    check_accessibility(page)
    for wanted, reply in (("101", "of 50 to 100 %"), ("1", "of 50 to 100 %"), ("90", "Are these all")):
        page.get_by_label("Wanted accuracy").fill(wanted)
        press(page, "Enter")
        expect(page.get_by_role("main")).to_contain_text(reply)
    expect(page.locator(".next")).to_have_text(re.compile(r"Now: check about \d+ images for 90 %"))
    ways = check_all(page)
    assert table() == labels | {image: kind(image) for image in ways}
    assert {row["id"]: row["asked"] for row in rows()} == dict.fromkeys(labels, "chosen") | ways
    assert {*ways.values()} == {"confirmed", "audit"}
    statement = heading(page).inner_text().removeprefix("The table is ")
    expect(summary(page).locator("p[title]")).to_have_text([f"This table: {statement}"])

    page.get_by_role("link", name="Next: write the results").click()
    page.get_by_label("Also copy the images").check()
    write_results(page)
    expect(page.locator(".figure")).to_have_text([f"This table: {statement}"])
    expect(page.locator(".next")).to_contain_text("All done")
    report = Path("classes.html").read_text("utf-8")
    assert statement[1:] in report
    assert "too few labels" not in page.get_by_role("main").inner_text() + report
    check_accessibility(page)
    right = np.mean([row["class"] == kind(row["id"]) for row in rows(Path("classes.csv"))])
    assert 100 * right >= float(statement.split()[2]) >= 90
    assert len(list(Path("classes-sorted").glob("*/*.png"))) == COUNT

    start.stop()  # a label becomes a class that the audit has not known
    save(rows(), **{"000.png": "fat"})
    page, stated = start("results"), sg.classify("run", labels=FILE, quiet=True)["this_table"]["text"]
    until(page, lambda: page.locator(".figure b").all_inner_texts()[:1] not in ([], ["being computed"]))
    expect(page.locator(".figure")).to_have_text([f"This table: {stated}"], timeout=100)
    write_results(page)
    assert list(Path("classes-sorted").glob("*/000.png")) == [Path("classes-sorted/fat/000.png")]
    for number in range(200, 220):
        paint(f"{number}.png", number)
    expect(page.get_by_label("Steps")).to_contain_text("outdated")
    expect(page.get_by_label("Accuracy")).not_to_contain_text(stated)


def test_checking_aims_at_rare_classes_and_says_the_cost_first(start):
    def rare(name):
        return "usual" if int(name[:3]) % 30 > 2 or kind(name) == "tumor" else kind(name)

    for number in range(COUNT):
        paint(f"{number:03}.png", number if rare(f"{number:03}") != "usual" else 3 * number)
    give(42, rare)
    page = start("check")
    cost, form = page.locator(".cost"), page.locator(".goal")
    page.get_by_label("Wanted accuracy").fill("95")
    expect(form).to_contain_text(re.compile(r"9\d % seem to be “usual”"))
    for name in ("usual", "mucosa", "stroma"):
        form.get_by_label(name).check()
    expect(cost).to_contain_text("Leave one out")
    form.get_by_label("usual").uncheck()
    page.get_by_label("Find at least").fill("70")
    expect(cost).to_contain_text("For this you look at")
    expect(form).not_to_contain_text("seem to be")
    check_accessibility(page)
    count = re.search(r"about (\d+) more images, of 150", cost.inner_text())[1]
    page.get_by_role("button", name="Start checking").click()
    expect(page.locator(".next")).to_have_text(f"Now: check about {count} images to find 70 %")
    check_all(page, rare)
    stated = sg.classify("run", labels=FILE, quiet=True)["this_table"]["text"]
    assert "% of mucosa or stroma found" in stated
    expect(heading(page)).to_have_text(f"The table has {stated}")

    page.get_by_role("button", name="Goal: find 70 %").click()
    for name in ("mucosa", "stroma"):
        page.get_by_role("dialog").get_by_label(name).uncheck()
    page.get_by_role("dialog").get_by_label("Wanted accuracy").fill("90")
    press(page, "Enter")
    check_all(page, rare)
    expect(summary(page)).to_contain_text("% are usual, and of the others at least")


def test_unsure_images_that_rule_out_the_goal_are_named_before_all_others_are_checked(start):
    give(42)
    save([*rows(), *({"id": f"{i:03}.png", "label": "", "asked": "skipped"} for i in range(42, 62))])
    page = start("check", accuracy=90)
    expect(page.get_by_text("counts as an error, so look at your 20 again")).to_be_visible()


def test_a_grid_of_likely_errors_keeps_its_corrections_and_its_selection(start):
    blur(60)
    labels, page = give(42), start("check", accuracy=90)
    name, grid = asked_about(page), list(tiles(page))
    key, other = next(pair for pair in keys(page).items() if pair[1] != name)
    for image, typed in zip(grid, (key, "f a t Enter Enter", "?", ""), strict=False):
        click(page, image)
        press(page, *typed.split())
    given = dict(zip(grid, (other, "fat", "unsure"), strict=False))
    step(page, "Results")
    step(page, "Check")
    page.reload()
    assert (list(tiles(page)), selected(page), answers(page)) == (grid, grid[3:4], given)
    press(page, "Escape")
    page.get_by_role("button", name=f"Confirm the other {len(grid) - 3} as “{name}”").dblclick()
    idle(page)
    corrected = labels | dict(zip(grid, (other, "fat"), strict=False))
    assert table() == (confirmed := corrected | dict.fromkeys(grid[3:], name))
    press(page, UNDO)
    assert (asked_about(page), list(tiles(page)), answers(page), table()) == (name, grid, given, corrected)
    press(page, REDO)
    assert table() == confirmed
    assert set(tiles(page)).isdisjoint(grid)


def test_the_shares_follow_the_labels_and_their_images_have_no_suggestion(start):
    labels, page = give(), start("shares")
    expect(page.locator(".shares tbody tr")).to_contain_text(
        re.compile(r"all15015([\d.]+ % \([\d.]+ to [\d.]+\)|\?){3}$")
    )
    page.get_by_role("checkbox", name="stroma").uncheck()
    expect(page.locator(".shares thead th")).to_have_text(
        ["whole folder", "images", "labels", "counted", *KINDS[:2]]
    )
    expect(page.locator(".shares tbody td").nth(2)).to_have_text("100")
    expect(start("shares").get_by_role("checkbox", name="stroma")).not_to_be_checked()  # in a second tab
    page.bring_to_front()
    page.get_by_role("link", name="Narrow the intervals").click()
    expect(page.get_by_text("Drawn at random from a sample")).to_be_visible()
    expect(page.get_by_role("button", name="Confirm")).to_have_count(0)
    answer(page, 1)
    press(page, UNDO)
    labels |= answer(page, 1)
    assert (table(), rows()[-1]["asked"]) == (labels, "directed")
    step(page, "Results")
    expect(page.locator(".shares tbody tr")).to_contain_text("all15016100")


def test_no_click_of_the_results_is_lost_while_another_is_saved(start):
    give(name=lambda name: "abcde"[int(name) % 5])
    page = start("results")
    expect(page.get_by_role("checkbox", name="b", exact=True)).to_be_visible()
    page.locator(".shares :is([value=a], [value=b]), [aria-label=Files] button.main").evaluate_all(
        "all => all.reverse().forEach((one) => one.click())"
    )
    expect(page.get_by_role("link", name="Download the report")).to_be_visible()
    assert {row["class"] for row in rows(Path("classes-shares.csv")) if row["share"]} == set("cde")


def test_the_shares_in_the_page_are_the_texts_of_the_terminal(start, stopgrad):
    give()
    start().close()
    sg.suggest("run", 0, FILE, random=22, quiet=True)
    save(rows(), **{row["id"]: kind(row["id"]) for row in rows()})
    page, printed = start("shares"), stopgrad("classify", "run", "--labels", FILE, "--counts", "n.csv").out
    texts = re.split(" {2,}", next(line for line in printed.splitlines() if line.startswith("folder  ")))[1:]
    assert all(re.fullmatch(r"\d+ % \(\d+ to \d+\)", text) for text in texts)
    expect(page.locator(".shares tbody td")).to_have_text(["150", "37", *texts])
    expect(page.get_by_label("Accuracy").locator("tbody td:nth-child(3)")).to_have_text(texts)
    for words in ("New images like these: ", "classifier finds among new images"):
        expect(page.get_by_label("Accuracy")).to_contain_text(words)


def test_no_share_is_beyond_the_edge_they_can_be_saved_and_the_report_has_the_pages_colours(start):
    def colours(names):
        script = "all => all.map((one) => [one.nextSibling.textContent.trim(), one.style.background])"
        return dict(names.evaluate_all(script))

    give(60, lambda name: f"{kind(name)} of grade {9 - int(name) % 4}")
    page = start()
    type_name(page, "a late class")  # it is first by its name, and last by its key
    expect(page.locator(".legend")).to_contain_text("a late class")
    painted = colours(page.locator(".classes .swatch"))
    assert colours(page.locator(".legend .swatch")) == painted
    step(page, "Results")
    expect(page.locator(".shares th .named")).to_have_count(13)
    edges = page.locator(".shares :is(th, td)").evaluate_all(
        "all => all.map((one) => one.getBoundingClientRect().right)"
    )
    assert max(edges) <= 1366
    write_results(page)
    with page.expect_download() as download:
        page.get_by_role("link", name="classes-shares.csv").click()
    assert {row["class"] for row in rows(Path(download.value.path()))} == set(painted)
    page.goto(Path("classes.html").absolute().as_uri())
    assert colours(page.locator("#result .swatch")) == painted


def test_sums_and_conditions_reach_the_report_and_the_results_are_known_after_a_restart(start):
    for file in list(Path("photos").iterdir()):
        os.renames(file, Path("photos", f"well{int(file.stem) // 25}{'ud'[int(file.stem) >= 75]}", file.name))
    names = [file.relative_to("photos") for file in sorted(Path("photos").glob("*/*"))[::5]]
    save([{"id": name.as_posix(), "label": kind(name.name), "asked": "chosen"} for name in names])
    page = start("results")
    page.get_by_text("Add up classes").click()
    page.get_by_label("Name of the sum").fill("tissue")
    for name in KINDS[1:]:
        page.get_by_label(f"Add {name}").check()
    page.get_by_role("button", name="Add the sum").click()
    expect(page.locator(".shares thead th").last).to_have_text("tissue (sum)")
    page.get_by_text("Compare conditions").click()
    page.get_by_label("well0u").click()
    for typed in ("control", "Control", "control"):  # without waiting for the replies
        page.keyboard.type(typed)
        page.keyboard.press("Tab")
    page.get_by_label("names contain").fill("d")
    page.get_by_label("the condition").fill("drug")
    page.get_by_role("button", name="Give it").click()
    expect(page.get_by_text("Compare conditions")).to_have_text("Compare conditions: control (3), drug (3)")
    check_accessibility(page)
    page.get_by_label("Also copy the images").check()
    write_results(page)
    assert "The samples show no difference from control" in Path("classes.html").read_text("utf-8")

    start.stop()
    page = start("results")
    expect(page.get_by_role("link", name="Download the report")).to_be_visible()
    expect(page.get_by_label("Also copy the images")).to_be_checked()
    expect(page.get_by_label("Files")).to_contain_text("150 images have a class, from 30 labels")
    page.get_by_text("Add up classes: tissue").click()
    page.get_by_role("button", name="Remove tissue").click()
    expect(page.get_by_label("Steps")).to_contain_text("outdated")


def test_each_spelling_of_doubt_is_offered_as_unsure(start):
    give()
    page = start()
    for typed in ("unclear", "tumor?", "tumor or stroma"):
        image = shown(page)
        page.keyboard.type(typed)
        expect(page.get_by_role("listbox").get_by_role("option").first).to_have_text("UnsureEnter")
        press(page, "Enter")
        assert (image, "", "skipped") in [(row["id"], row["label"], row["asked"]) for row in rows()]


def test_copies_are_set_aside_and_brought_back(start):
    for name, number in (("900.png", 0), ("901.png", 0), ("902.png", 100)):
        paint(name, number)
    labels, page = give(), start("duplicates")
    page.get_by_role("button", name="Keep one of each group, and set 3 aside").click()
    expect(page.get_by_text("No copies were found")).to_be_visible()
    expect(summary(page)).to_contain_text(f"{len(labels)} of {COUNT} labelled")
    page.get_by_role("button", name="Bring back the 3").click()
    expect(heading(page)).to_have_text("2 groups of copies")
