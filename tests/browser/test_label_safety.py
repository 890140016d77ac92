"""The page loses no label, and saves none that nobody saw. The runs have no network, so servers are cheap."""

import csv
import random
import re
import shutil
from pathlib import Path

import numpy as np
import pytest
from fastapi import APIRouter
from PIL import Image
from playwright.sync_api import expect

import stopgrad as sg

KINDS, COUNT, FILE = ("tumor", "mucosa", "stroma"), 150, Path("labels.csv")
UNDO, REDO, SKIP = "Control+z", "Control+y", "ArrowRight"
expect.set_options(timeout=60_000)


def paint(name, number):
    blots = np.random.default_rng(number).integers(0, 110, (4, 4, 3)) + 140 * np.eye(3)[number % 3]
    Image.fromarray(blots.astype(np.uint8)).resize((32, 32), Image.NEAREST).save(f"photos/{name}")


def kind(name):
    return KINDS[int(name[:3]) % 3]


def rows(file=FILE):
    return list(csv.DictReader(file.read_text("utf-8-sig").splitlines())) if file.exists() else []


def table(file=FILE):
    return {row["id"]: row["label"] for row in rows(file) if row["label"]}


def save(copy, columns=("id", "label", "asked"), **edits):
    """Save rows as a spreadsheet does, with new labels by id."""
    with FILE.open("w", encoding="utf-8-sig", newline="") as file:
        writer = csv.DictWriter(file, columns, extrasaction="ignore")
        writer.writeheader()
        writer.writerows(row | {"label": edits.get(row["id"], row["label"])} for row in copy)


def give(count=15, name=kind):
    """Write a table as if so many images had been labelled before. Return their labels."""
    save([{"id": f"{i:03}.png", "label": name(f"{i:03}"), "asked": "chosen"} for i in range(count)])
    return table()


@pytest.fixture
def start(browser, prepared, tmp_path, monkeypatch):
    """Return a function that serves the folder, and opens a view of it in a small window."""
    (tmp_path / "project" / "photos").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "project")
    for routes in ("_theory", "_runs"):  # they are slow to set up
        monkeypatch.setattr(f"stopgrad.explorer.app.{routes}", lambda *_: APIRouter())
    for number in range(COUNT):
        paint(f"{number:03}.png", number)
    servers, errors = [], []

    def start_(view="", height=650, **options):
        if not servers:
            run = prepared(Path("photos"), "run", workers=0)
            servers.append(sg.label(run, labels=FILE, browser=False, block=False, quiet=True, **options))
        page = context.new_page()
        page.set_viewport_size({"width": 1366, "height": height})
        page.on("pageerror", lambda error: errors.append(error))
        page.goto(f"{servers[0].address}/label/{view}")
        idle(page)
        return page

    with browser.new_context() as context:
        context.set_default_timeout(60_000)
        yield start_
    for server in servers:
        server.close()
    assert not errors


def idle(page):
    page.wait_for_selector("[aria-busy=false]")


def press(page, *keys):
    for key in keys:
        idle(page)
        page.keyboard.press(key)
    idle(page)


def visit(page, view):
    (link := page.get_by_role("link", name=view, exact=True)).click()
    expect(link).to_have_attribute("aria-current", "page")
    idle(page)


def shown(page):
    idle(page)
    return page.locator(".stage img").get_attribute("alt")


def type_name(page, name):
    image = shown(page)
    page.keyboard.type(name)
    press(page, "Enter")
    return {image: name}


def answer(page, count):
    """Label images by typing, and return their labels."""
    return {image: name for _ in range(count) for image, name in type_name(page, kind(shown(page))).items()}


def ticks(page):
    idle(page)
    boxes = page.locator(".tiles input")
    return dict(boxes.evaluate_all("boxes => boxes.map((box) => [box.value, box.checked])"))


def keys(page):
    """Return each class by its key."""
    script = "buttons => buttons.map((one) => [one.firstChild.textContent, one.lastChild.textContent])"
    return dict(page.locator(".classes button").evaluate_all(script))


def summary(page):
    return page.get_by_label("Summary")


def until(page, condition):
    for _ in range(1200):
        if condition():
            return
        page.wait_for_timeout(50)
    pytest.fail("the state was not reached")


def test_unsure_has_a_key_and_is_no_class_when_it_is_typed(start):
    labels, page = give(), start()
    unsure = [shown(page)]
    press(page, "?")
    unsure += type_name(page, "not sure")
    assert (table(), sorted(keys(page).values())) == (labels, sorted(KINDS))
    assert [(row["id"], row["asked"]) for row in rows()[15:]] == [(image, "skipped") for image in unsure]
    page = start("search?id=000.png", height=1000)
    unsure.append(next(iter(ticks(page))))
    page.locator(f".tiles input[value='{unsure[-1]}']").check()
    press(page, "?")
    result = sg.classify("run", labels=FILE, quiet=True).table
    assert set(result["id"][result["flag"] == "unsure"]) == set(unsure)


def test_a_spreadsheets_save_is_merged_and_only_a_row_that_both_changed_is_asked_about(start):
    labels, page = give(), start()
    copy = rows()
    labels |= answer(page, 3)
    save(copy, **{"001.png": "fat"})
    expect(summary(page)).to_contain_text("without your last 3 answers")
    until(page, lambda: table() == labels | {"001.png": "fat"})
    expect(summary(page)).not_to_contain_text("disagree")

    copy, page = rows(), start("review?name=tumor&id=003.png")
    page.keyboard.type("stroma\n")
    idle(page)
    save(copy, **{"003.png": "mucosa"})
    expect(page.locator(".question img")).to_have_attribute("alt", "003.png")
    expect(page.get_by_role("button", name="Table: “mucosa”")).to_be_visible()
    page.get_by_role("button", name="Page: “stroma”").click()
    expect(page.locator(".question")).to_have_count(0)
    assert table() == labels | {"001.png": "fat", "003.png": "stroma"}


def test_a_last_row_can_be_deleted_on_purpose(start):
    labels, page = give(), start()
    answer(page, 1)
    save(rows()[:-1])
    page.get_by_role("button", name="I meant to drop them").click()
    expect(summary(page)).to_contain_text("15 of 150 labelled")
    assert table() == labels


def test_enter_confirms_wherever_the_mouse_has_been_and_a_grid_returns_as_it_was(start):
    labels, page = give(), start("grid")
    page.locator(".tiles input").nth(2).uncheck()
    grid = ticks(page)
    assert (len(grid), sum(grid.values())) == (24, 23)
    visit(page, "Review")
    visit(page, "Many at once")
    assert ticks(page) == grid
    page.reload()
    assert ticks(page) == grid
    page.locator(".corner").first.click()
    press(page, "Escape", "Enter")
    confirmed = labels | {image: "tumor" for image, is_ticked in grid.items() if is_ticked}
    assert table() == confirmed
    second = ticks(page)
    assert grid.keys().isdisjoint(second)
    press(page, "Enter")
    page.get_by_role("button", name="Undo").click()
    assert (ticks(page), table()) == (second, confirmed)
    page.get_by_role("combobox").focus()
    press(page, "Enter")
    assert table() == confirmed | dict.fromkeys(second, "tumor")
    press(page, UNDO, UNDO)
    assert (ticks(page), table()) == (grid, labels)
    press(page, REDO)
    assert table() == confirmed

    page.get_by_role("button", name="Undo").focus()  # as by Tab; Enter is then this button's
    expect(page.locator("button.main kbd")).to_be_hidden()


def test_nothing_is_saved_before_it_was_on_the_screen(start):
    labels, page = give(), start("grid")
    grid, confirm = ticks(page), page.get_by_role("button", name="Confirm")
    expect(page.locator(".tiles img").last).to_be_in_viewport(ratio=1)
    # the second key comes at the very moment at which the next images appear
    again = """(selector) => new MutationObserver((_, observer) => {
        observer.disconnect();
        setTimeout(() => dispatchEvent(new KeyboardEvent("keydown", { key: "Enter" })));
    }).observe(document.querySelector(selector), { childList: true })"""
    page.evaluate(again, "section .tiles")
    confirm.dblclick()
    idle(page)
    labels |= dict.fromkeys(grid, "tumor")
    assert table() == labels
    visit(page, "One by one")
    page.evaluate(again, ".stage")
    labels |= type_name(page, "fat")
    assert table() == labels

    page = start("grid?name=mucosa", height=420)
    expect(page.locator("button.main").first).to_contain_text("Show the rest")
    press(page, "Enter")
    assert table() == labels
    expect(page.locator("button.main").first).to_contain_text("Confirm 24")
    press(page, "Enter")
    assert len(table()) == len(labels) + 24


def test_typing_a_name_is_never_a_shortcut(start):
    page, labels = start(), {}
    for name in ("tumor", "mucosa", "stroma", "urban 2", "normal", "edge", "7+", "1+"):
        labels |= type_name(page, name)
    assert table() == labels
    expect(page.locator(".classes kbd").first).to_be_hidden()
    press(page, "Escape")
    labels[shown(page)] = "mucosa"
    press(page, "2")
    assert table() == labels


def test_all_views_and_tabs_share_one_history_that_says_what_it_does(start):
    labels, page = give(), start("grid")
    press(page, "Enter")
    confirmed, other = table(), start()
    expect(other.get_by_role("button", name="Undo")).to_contain_text("“tumor” for 24 images")
    press(other, UNDO)
    expect(other.locator(".history")).to_contain_text("Took back: “tumor” for 24 images.")
    assert table() == labels
    page.reload()
    press(page, REDO)
    assert table() == confirmed


def test_keys_stay_with_their_classes(start):
    give(36, lambda name: f"c{int(name) % 12}")
    page = start()
    before = keys(page)
    for one in page.locator(".classes button").all():
        expect(one).to_be_in_viewport(ratio=1)
    visit(page, "Review")
    page.get_by_role("combobox", name="Class", exact=True).select_option(before["2"])
    idle(page)
    page.get_by_label("New name of the class").fill(before["5"])
    press(page, "Enter")
    visit(page, "One by one")
    assert {key: name for key, name in keys(page).items() if key.isdigit()} == {
        key: name for key, name in before.items() if key.isdigit() and key != "2"
    }
    press(page, UNDO)
    page.reload()
    idle(page)
    assert keys(page) == before

    save(rows(), **{image: "new" for image, name in table().items() if name == before["3"]})
    until(page, lambda: keys(page) == before | {"3": "new"})
    save(rows(), **{image: "" for image, name in table().items() if name == before["1"]})
    until(page, lambda: "1" not in keys(page))
    assert keys(page)["3"] == "new"


def test_review_renames_the_class_on_the_screen(start):
    labels, page = give(), start("review")
    held = []
    page.route("**/members*", lambda route: held.append(route))
    page.get_by_role("combobox", name="Class", exact=True).focus()
    page.keyboard.press("ArrowDown")
    page.keyboard.press("ArrowDown")
    until(page, lambda: len(held) == 2)
    for route in reversed(held):
        route.continue_()
    page.unroute("**/members*")
    expect(page.get_by_role("heading", level=1)).to_have_text("5 labelled as “stroma”")
    assert page.url.endswith("name=stroma")
    page.get_by_label("New name of the class").fill("fat")
    press(page, "Enter")
    assert table() == {image: name.replace("stroma", "fat") for image, name in labels.items()}
    assert page.url.endswith("name=fat")


def test_a_mended_table_and_a_deleted_column_need_nothing_more(start):
    page = start("?random=true")
    labels, copy = answer(page, 2), rows()
    FILE.write_text('id,label\n000.png,"a\n')
    expect(page.locator(".wrong").first).to_contain_text("quotation mark")
    save(copy, ("id", "label"))
    expect(page.locator(".wrong").first).to_be_empty()
    until(page, lambda: rows() == copy)
    labels |= answer(page, 1)
    assert (table(), {row["asked"] for row in rows()}) == (labels, {"random"})


def test_a_reply_that_is_cut_saves_once(start):
    labels, page = give(), start()
    page.route("**/labels?*", lambda route: (route.fetch(), route.abort()))
    image = shown(page)
    press(page, "1")
    expect(page.locator(".stage img")).not_to_have_attribute("alt", image)
    assert table() == labels | {image: "tumor"}
    press(page, UNDO)
    assert (shown(page), table()) == (image, labels)


def test_skipped_images_can_be_labelled_when_no_other_is_left(start):
    labels, page = give(COUNT - 1), start("?random=true")
    if page.locator(".stage img").count():
        press(page, SKIP)
    expect(page.get_by_text("Untick “Only random images”")).to_be_visible()
    page.get_by_label("Only random images").uncheck()
    idle(page)
    if page.locator(".stage img").count():
        press(page, SKIP)
    page.get_by_role("button", name="Show 1 skipped image").click()
    labels |= answer(page, 1)
    assert (table(), len(labels)) == (labels, COUNT)


def test_the_page_follows_the_folder(start, capfd):
    Path("photos/cut.png").write_bytes(b"no picture")
    labels, page = give(), start()
    assert "skipped cut.png" in capfd.readouterr().err
    expect(summary(page)).to_contain_text("cut.png:")
    paint("200.png", 200)
    save([*rows(), {"id": "200.png", "label": "stroma"}])
    expect(summary(page)).to_contain_text("16 of 151 labelled")
    expect(summary(page)).not_to_contain_text("without a file")

    Path("photos", gone := shown(page)).unlink()
    expect(page.locator(".stage img")).not_to_have_attribute("alt", gone)
    expect(summary(page)).to_contain_text("16 of 150 labelled")
    Path("photos", broken := shown(page)).write_bytes(b"")
    expect(summary(page)).to_contain_text(f"{broken}:")
    paint("000.png", 301)
    expect(summary(page)).to_contain_text("15 of 149 labelled")
    expect(summary(page)).to_contain_text("other images have these names now")
    assert table() == labels | {"200.png": "stroma"}


@pytest.mark.parametrize("is_inside", [True, False])
def test_a_renamed_project_is_followed_and_never_recreated(start, tmp_path, monkeypatch, is_inside):
    page = start()
    labels = answer(page, 2)
    if not is_inside:
        monkeypatch.chdir(tmp_path)
    (tmp_path / "project").rename(tmp_path / "renamed")
    expect(summary(page)).to_contain_text(str(tmp_path / "renamed" / FILE))
    expect(summary(page)).to_contain_text("2 of 150 labelled")
    page.reload()
    labels |= answer(page, 1)
    assert table(tmp_path / "renamed" / FILE) == labels
    assert not (tmp_path / "project").exists()


def test_duplicates_shows_whole_groups_with_scores_and_no_deleted_file(start):
    for number in range(30):
        shutil.copy("photos/000.png", f"photos/000-{number}.png")
    page = start("duplicates")
    expect(page.locator("figcaption", has_text="1.000 000")).to_have_count(31)
    Path("photos/000-7.png").unlink()
    expect(page.locator("figcaption", has_text="1.000 000")).to_have_count(30)


def test_a_search_shows_its_last_picture_and_keeps_it(start):
    page, held = start("search"), []
    page.route("**/api/label/example*", lambda route: held.append(route))
    for name in ("001.png", "002.png"):
        page.get_by_label("Picture").set_input_files(f"photos/{name}")
    expect(page.get_by_text("Searching …")).to_be_visible()
    until(page, lambda: len(held) == 2)
    for route in reversed(held):
        route.continue_()
    page.unroute("**/api/label/example*")
    for _ in range(2):
        expect(page.locator("figcaption").first).to_have_text("1.00 002.png")
        expect(page.locator(".example img")).to_have_attribute("alt", "002.png")
        visit(page, "Review")
        page.go_back()


def test_the_accuracy_and_the_recall_say_that_they_are_about_new_images(start):
    save([{"id": f"{i:03}.png", "label": kind(f"{i:03}"), "asked": "random"} for i in range(60)])
    page = start()
    for words in ("Accuracy on new images: ", "classifier finds among new images"):
        expect(summary(page)).to_contain_text(words)


def blur(count=30):
    """Make some images so alike that their classes have to be checked."""
    for number in range(COUNT - count, COUNT):
        blots = np.random.default_rng(number).integers(60, 140, (4, 4, 3), np.uint8)
        Image.fromarray(blots).resize((32, 32), Image.NEAREST).save(f"photos/{number:03}.png")


def asked_about(page):
    """Wait for the view "Check". Return the class of its grid, "" in the audit, and None when it is done."""
    heading = page.get_by_role("heading", level=1)
    expect(heading).to_have_text(re.compile("Are these|What is this|The table is"))
    idle(page)
    words = heading.inner_text()
    return None if words.startswith("The table") else "".join(re.findall("“(.*)”", words))


def mark(page, image):
    page.locator(f"input[value='{image}']").evaluate("box => box.click()")


def corrections(page):
    script = "all => all.map((one) => [one.parentNode.querySelector('input').value, one.textContent])"
    return dict(page.locator(".given").evaluate_all(script))


def test_checking_ends_with_a_statement_about_the_table_that_the_page_writes(start, monkeypatch):
    monkeypatch.setattr(
        "stopgrad.label_page.background.Background._in_process", lambda _, __, call, **___: call()
    )
    blur()
    labels, page, ways = give(42), start("check"), {}
    expect(page.get_by_label("Wanted accuracy")).to_have_value("99")
    for wanted, reply in (("101", "give 50 to 100 %"), ("90", "Are these all")):
        page.get_by_label("Wanted accuracy").fill(wanted)
        press(page, "Enter")
        expect(page.get_by_role("main")).to_contain_text(reply)
    expect(summary(page)).to_contain_text(
        re.compile(r"Left for 90 %: about \d+ likely errors and \d+ random")
    )
    expect(page.locator(".tiles img").last).to_be_in_viewport(ratio=1)
    while (name := asked_about(page)) is not None:
        key_of, images = {one: key for key, one in keys(page).items()}, list(ticks(page)) or [shown(page)]
        expect(page.locator(".classes .main")).to_have_count(0)
        for image in (image for image in images if kind(image) != name):
            if name:
                mark(page, image)
            press(page, key_of[kind(image)])
        if name:
            press(page, "Enter")
        ways |= dict.fromkeys(images, "confirmed" if name else "audit")
    assert table() == labels | {image: kind(image) for image in ways}
    assert {row["id"]: row["asked"] for row in rows()} == dict.fromkeys(labels, "chosen") | ways
    assert {*ways.values()} == {"confirmed", "audit"}

    statement = page.get_by_role("heading", level=1).inner_text().removeprefix("The table is ")
    page.reload()
    page.get_by_role("button", name="Write classes.csv").first.click()
    expect(summary(page)).to_contain_text(f"This table is {statement}.")
    expect(page.get_by_text(f"It is in {Path('classes.csv').absolute()}.")).to_be_in_viewport()
    right = np.mean([row["class"] == kind(row["id"]) for row in rows(Path("classes.csv"))])
    assert 100 * right >= float(statement.split()[2]) >= 90
    for number in range(200, 220):
        paint(f"{number}.png", number)
    expect(summary(page)).not_to_contain_text(statement)
    assert asked_about(page) is not None


def test_a_grid_of_likely_errors_keeps_its_corrections_and_saves_no_marked_image(start):
    blur(60)
    labels, page = give(42), start("check", accuracy=90)
    name, grid = asked_about(page), list(ticks(page))
    key, other = next(pair for pair in keys(page).items() if pair[1] != name)
    press(page, key)
    expect(page.locator(".wrong").first).to_have_text("First click the images that are wrong.")
    for image, typed in zip(grid, (key, "f a t Enter", SKIP, ""), strict=False):
        page.locator(f"img[alt='{image}']").click()
        press(page, *typed.split())
    given = dict(zip(grid, (other, "fat", "skipped"), strict=False))
    press(page, "Enter")
    visit(page, "Review")
    page.get_by_role("link", name="Go on checking").click()
    page.reload()
    assert (ticks(page), corrections(page)) == ({image: image == grid[3] for image in grid}, given)
    assert table() == labels
    mark(page, grid[3])
    page.get_by_role("button", name=f"Confirm {len(grid) - 3} and 3 others").dblclick()
    idle(page)
    confirmed = {image: one for image, one in (dict.fromkeys(grid, name) | given).items() if one != "skipped"}
    assert table() == labels | confirmed
    press(page, UNDO)
    assert (asked_about(page), list(ticks(page)), corrections(page), table()) == (name, grid, given, labels)
    press(page, REDO)
    assert table() == labels | confirmed
    assert set(ticks(page)).isdisjoint(grid)


def test_the_shares_follow_the_labels_and_their_images_have_no_suggestion(start):
    labels, page = give(), start("shares")
    expect(page.locator(".shares tbody tr")).to_contain_text(
        re.compile(r"all15015([\d.]+ % \([\d.]+ to [\d.]+\)|\?){3}$")
    )
    page.get_by_role("checkbox", name="stroma").uncheck()
    expect(page.locator(".shares thead th")).to_have_text(["whole folder", "images", "labels", *KINDS[:2]])
    expect(start("shares").get_by_role("checkbox", name="stroma")).not_to_be_checked()  # in a second tab
    page.bring_to_front()
    page.get_by_role("link", name="Label random images").click()
    expect(page.get_by_text("Drawn at random from a sample")).to_be_visible()
    expect(page.locator(".classes .main")).to_have_count(0)
    answer(page, 1)
    press(page, UNDO)
    labels |= answer(page, 1)
    assert (table(), rows()[-1]["asked"]) == (labels, "directed")
    visit(page, "Shares")
    expect(page.locator(".shares tbody tr")).to_contain_text("all15016")


def test_the_shares_in_the_page_are_the_texts_of_the_terminal(start, stopgrad):
    give()
    start().close()
    sg.suggest("run", 0, FILE, random=22, quiet=True)
    save(rows(), **{row["id"]: kind(row["id"]) for row in rows()})
    page, printed = start("shares"), stopgrad("classify", "run", "--labels", FILE, "--counts", "n.csv").out
    texts = re.split(" {2,}", next(line for line in printed.splitlines() if line.startswith("folder  ")))[1:]
    assert all(re.fullmatch(r"\d+ % \(\d+ to \d+\)", text) for text in texts)
    expect(page.locator(".shares tbody td")).to_have_text(["150", "37", *texts])
    expect(summary(page).locator("tbody td:nth-child(3)")).to_have_text(texts)


def test_a_begun_name_does_not_run_into_the_next_and_a_slow_save_shows_no_old_grid(start):
    labels, page = give(), start()
    labels[shown(page)] = "tumor"
    page.keyboard.type("tu")
    page.get_by_role("button", name="tumor", exact=True).click()
    labels |= type_name(page, "mucosa")
    assert table() == labels

    visit(page, "Many at once")
    grid, held = ticks(page), []
    page.route("**/labels?*", lambda route: held.append(route))
    page.keyboard.press("Enter")
    until(page, lambda: held)
    page.get_by_role("link", name="Many at once").click()
    page.wait_for_timeout(1000)
    held[0].continue_()
    until(page, lambda: ticks(page))
    assert grid.keys().isdisjoint(ticks(page))


class Person:
    """Acts at random, and notes in ``labels`` what the screens have shown as saved."""

    def __init__(self, page, seed):
        self.page, self.random, self.labels = page, random.Random(seed), table()
        self.done, self.undone, self.copy, self.touched = [], [], rows(), set()

    def gave(self, answers):
        self.done.append({image: (self.labels.get(image, ""), name) for image, name in answers.items()})
        self.undone.clear()
        self.apply(self.done[-1].items())

    def apply(self, changes):
        for image, (old, new) in changes:
            if self.labels.get(image, "") == old:
                self.labels[image] = new
                self.touched.add(image)

    def push(self, button, key):
        idle(self.page)
        self.random.choice([button.click, button.dblclick, lambda: self.page.keyboard.press(key)])()
        idle(self.page)

    def choose_a_class(self):
        visit(self.page, "One by one")
        image, (key, name) = shown(self.page), self.random.choice(list(keys(self.page).items()))
        self.push(self.page.locator(".classes").get_by_role("button", name=name), key)
        self.gave({image: name})

    def type_a_class(self):
        visit(self.page, "One by one")
        typed = type_name(self.page, self.random.choice([*KINDS, "unsure", "necrosis"]))
        self.gave({image: "" if name == "unsure" else name for image, name in typed.items()})

    def skip(self):
        visit(self.page, "One by one")
        image = shown(self.page)
        self.push(self.page.get_by_role("button", name="Unsure, skip", exact=True), SKIP)
        self.gave({image: ""})

    def confirm_a_grid(self):
        visit(self.page, "Many at once")
        self.page.get_by_role("combobox").select_option(name := self.random.choice(KINDS))
        if len(ticks(self.page)) > 1:
            ticked = self.tick_some()
            self.push(self.page.get_by_role("button", name="Confirm"), "Enter")
            self.gave(dict.fromkeys(ticked, name))

    def check(self):
        """Answer an image of the audit, or correct some of a grid and confirm it."""
        visit(page := self.page, "Check")
        name, (key, other) = asked_about(page), self.random.choice(list(keys(page).items()))
        if name:
            grid = list(ticks(page))
            for typed in (key, SKIP):
                mark(page, self.random.choice(grid))
                press(page, typed)
            if self.random.random() < 0.5:
                self.reload()
            answers = {image: one.replace("skipped", "") for image, one in corrections(page).items()}
            self.push(page.get_by_role("button", name="Confirm"), "Enter")
            self.gave(dict.fromkeys(grid, name) | answers)
        elif name is not None:
            image = shown(page)
            self.push(page.locator(".classes").get_by_role("button", name=other), key)
            self.gave({image: other})

    def tick_some(self):
        """Change some ticks of a grid, and return the images that are ticked then."""
        grid = list(ticks(self.page))
        for image in self.random.sample(grid, len(grid) * 3 // 4 if all(ticks(self.page).values()) else 2):
            mark(self.page, image)
        return [image for image, is_ticked in ticks(self.page).items() if is_ticked]

    def label_in_bulk(self):
        key, name = self.random.choice(list(keys(self.page).items()))
        if len(ticks(self.page)) > 1:
            ticked = self.tick_some()
            self.push(self.page.locator(".classes").get_by_role("button", name=name), key)
            self.gave(dict.fromkeys(ticked, name))

    def label_a_cluster(self):
        visit(self.page, "Map")
        self.page.get_by_text("Open a cluster").click()
        self.random.choice(self.page.locator("details .legend button").all()).click()
        expect(self.page.get_by_role("heading", level=1)).to_contain_text("Cluster")
        idle(self.page)
        self.label_in_bulk()

    def label_matches(self):
        visit(self.page, "Search")
        self.page.get_by_label("Pictures").set_input_files(f"photos/{self.random.randrange(COUNT):03}.png")
        expect(self.page.locator(".tiles img")).not_to_have_count(0)
        idle(self.page)
        self.label_in_bulk()

    def label_poor_images(self):
        visit(self.page, "Blank and blurred")
        self.label_in_bulk()

    def find_more(self):
        visit(self.page, "Find more")
        self.page.get_by_role("combobox").select_option(name := self.random.choice(KINDS))
        if len(ticks(self.page)) > 1:
            ticked = self.tick_some()
            self.push(self.page.get_by_role("button", name="Confirm"), "Enter")
            self.gave(dict.fromkeys(ticked, name))

    def narrow_the_shares(self):
        visit(self.page, "Shares")
        expect(self.page.get_by_text("Each share has a 95 % interval")).to_be_visible()
        self.page.get_by_role("link", name="Label random images").click()
        expect(self.page.get_by_text("Drawn at random from a sample")).to_be_visible()
        self.gave(type_name(self.page, self.random.choice(KINDS)))

    def rename(self):
        if others := sorted(set(self.labels.values()) - {*KINDS, ""}):
            old = self.random.choice(others)
            new = self.random.choice([name for name in ("stroma", "fat", "glass") if name != old])
            visit(self.page, "Review")
            self.page.get_by_role("combobox", name="Class", exact=True).select_option(old)
            idle(self.page)
            self.page.get_by_label("New name of the class").fill(new)
            press(self.page, "Enter")
            self.gave({image: new for image, name in self.labels.items() if name == old})

    def correct(self):
        visit(self.page, "Review")
        image = self.random.choice([image for image in ticks(self.page) if int(image[:3]) >= 6])
        self.page.locator(f"input[value='{image}']").check()
        self.page.keyboard.type("stroma\n")
        idle(self.page)
        self.gave({image: "stroma"})

    def undo(self):
        if self.done:
            self.push(self.page.get_by_role("button", name="Undo"), UNDO)
            self.undone.append(self.done.pop())
            self.apply((image, both[::-1]) for image, both in self.undone[-1].items())

    def redo(self):
        if self.undone:
            self.push(self.page.get_by_role("button", name="Redo"), REDO)
            self.done.append(self.undone.pop())
            self.apply(self.done[-1].items())

    def reload(self):
        self.page.reload()
        idle(self.page)

    def open_the_table(self):
        self.copy, self.touched = rows(), set()

    def save_the_table(self):
        """Correct one of the first rows in a copy that may be old, and sort it anew."""
        row = self.random.choice([row for row in self.copy if "005" < row["id"] < "030"])
        if row["id"] not in self.touched and row["label"] and not any(row["id"] in one for one in self.done):
            row["label"] = self.labels[row["id"]] = self.random.choice(KINDS)
        self.random.shuffle(self.copy)
        save(self.copy)
        until(self.page, self.is_right)
        self.reload()

    def is_right(self):
        return table() == {image: name for image, name in self.labels.items() if name}


@pytest.mark.parametrize("seed", range(2))
def test_a_random_walk_ends_with_the_labels_that_the_screens_showed(start, seed):
    blur(30 * seed)
    give(42)
    person = Person(start(height=900, accuracy=80 + 15 * seed), seed)
    steps = [person.choose_a_class, person.type_a_class, person.skip, person.confirm_a_grid, person.correct]
    steps += [person.label_a_cluster, person.label_matches, person.label_poor_images, person.find_more]
    steps += [person.narrow_the_shares, person.rename, person.reload, *[person.check, person.redo] * 2]
    steps += [person.open_the_table, person.save_the_table, *[person.undo] * 4]
    for step in person.random.sample(steps * 2, 2 * len(steps)):
        step()
        assert person.is_right(), step.__name__
    expect(summary(person.page)).to_contain_text(f"{len(table())} of {COUNT} labelled")
    expect(summary(person.page)).not_to_contain_text("disagree")
