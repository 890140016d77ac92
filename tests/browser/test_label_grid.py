"""The one grid: selecting, the keys and the names of classes are the same, whatever fills it."""

import re
import shutil

import pytest
from playwright.sync_api import expect

import stopgrad as sg

from .label_user import (
    ALL,
    FILE,
    KINDS,
    NEXT,
    REDO,
    UNDO,
    answer,
    answers,
    blur,
    check_accessibility,
    class_choice,
    click,
    give,
    heading,
    idle,
    keys,
    kind,
    press,
    refusal,
    rename,
    rows,
    save,
    selected,
    shown,
    start,
    table,
    tiles,
    type_name,
    until,
    visit,
)

__all__ = ["start"]


def test_old_addresses_lead_to_their_step_and_their_images(start):
    give(42)
    page = start()
    home = page.url.rstrip("/")
    for path, name, source in (
        ("/grid?name=mucosa", "Label", "Many at once"), ("/map", "Label", "Map"),
        ("/search", "Label", "Search"), ("/more", "Label", "Find more"),
        ("/poor", "Label", "Blank and blurred"), ("/duplicates", "Label", "Duplicates"),
        ("?random=true", "Label", "Random"), ("?skipped=true", "Label", "Unsure"),
        ("/check", "Check", "Likely errors and audit"), ("/review?name=stroma", "Check", "Your labels"),
        ("/review?predicted=true", "Check", "Predictions"), ("?directed=true", "Check", "Uncertain samples"),
    ):  # fmt: skip
        page.evaluate(
            "to => { history.pushState(null, '', to); dispatchEvent(new Event('popstate')); }", home + path
        )
        expect(page.locator("[aria-current=step] b")).to_have_text(name)
        expect(page.locator(".sources [aria-current]")).to_have_text(source)
        expect(page.get_by_label("Map", exact=True)).to_be_in_viewport()
    page.goto(f"{home}/shares")
    expect(page.get_by_role("heading", name="Shares of the classes")).to_be_in_viewport()
    expect(page.locator("[aria-current=step] b")).to_have_text("Results")
    expect(page.get_by_role("link", name=re.compile("Theory|Ledger"))).to_have_count(0)


def test_a_key_gives_the_selected_images_its_class_in_every_grid(start):
    blur(60)
    shutil.copy("photos/100.png", "photos/100 copy.png")
    labels, page = give(42), start("search?id=050.png", accuracy=90)
    for source in (
        "",
        "Many at once",
        "Find more",
        "Blank and blurred",
        "Duplicates",
        "Likely errors",
        "Your labels",
        "Predictions",
        "Latest",
    ):
        if source:
            visit(page, source)
        expect(page.locator(".tile input")).not_to_have_count(0)
        assert not selected(page), source
        press(page, "3")
        expect(refusal(page)).to_contain_text("First select")
        key, name = ("3", "stroma") if source == "Latest" else ("2", "mucosa")
        click(page, image := next(one for one in tiles(page) if labels.get(one) != name))
        press(page, key)
        labels[image] = name
        assert (table(), selected(page), answers(page)[image]) == (labels, [], name), source


def test_a_digit_and_enter_create_no_class(start):
    labels, page = give(), start("review")
    first, second, *_ = tiles(page)
    click(page, first)
    page.keyboard.type("3\n")
    click(page, second)
    page.get_by_label("Name of a class").click()
    page.keyboard.type("2\n")
    idle(page)
    assert table() == labels | {first: "stroma", second: "mucosa"}


def test_typing_completes_a_name_and_creating_a_class_is_a_visible_act(start):
    labels, page = give(), start()
    labels[shown(page)] = "mucosa"
    page.keyboard.type("Mu")
    expect(page.get_by_label("Classes that fit").get_by_role("option")).to_have_text(
        [re.compile("^mucosa"), "Create the class “Mu”"]
    )
    check_accessibility(page)
    press(page, "Enter", "x", "y", "Escape")
    image = shown(page)
    page.keyboard.type("fat\n")
    expect(page.get_by_role("option", name="Create the class “fat”")).to_have_attribute(
        "aria-selected", "true"
    )
    assert table() == labels
    press(page, "Enter")
    expect(page.locator(".saved")).to_contain_text("New class “fat”, with the key 4.")
    labels |= {image: "fat", shown(page): "tum"}
    page.keyboard.type("tum")
    press(page, "ArrowDown", "Enter")
    labels[shown(page)] = "tumor"
    page.keyboard.type("st")
    page.locator(".classes").get_by_role(
        "button", name="tumor"
    ).click()  # the begun name must not run into the next
    labels |= type_name(page, "tum")
    assert table() == labels


def test_a_near_spelling_offers_the_class_and_space_after_tab_takes_no_answer_back(start):
    labels, page = give(), start("poor")
    first, second = [one for one in tiles(page) if one not in labels][:2]
    click(page, first)
    page.keyboard.type("tumour\n")
    expect(page.get_by_text("Did you mean “tumor”?")).to_be_visible()
    press(page, "ArrowDown", "Enter")
    click(page, second)
    for key in ("2", "Tab", "Space"):
        page.keyboard.press(key)
    expect(page.get_by_label("Name of a class")).to_have_value("", timeout=100)
    until(page, lambda: table().items() >= {first: "tumor", second: keys(page)["2"]}.items())


@pytest.mark.parametrize("path", ["", "poor"])
def test_a_name_that_begins_with_a_key_is_one_label(start, path):
    labels, page = give(), start(path)
    for name, delay in (("3 lobes", 0), ("2+", 150), ("1a", 100), ("urban 2", 0)):
        image = next(one for one in tiles(page) if one not in labels) if path else shown(page)
        click(page, *[image] * bool(path))
        page.keyboard.type(f"{name}\n\n", delay=delay)
        labels[image] = name
        until(page, lambda: table() == labels)
        idle(page)
    assert list(keys(page).values()) == [*KINDS, "3 lobes", "2+", "1a", "urban 2"]


def test_a_class_that_is_a_digit_has_that_key(start):
    give(name=lambda name: "320"[int(name) % 3])
    assert keys(start()) == {"3": "3", "2": "2", "0": "0"}


def test_unsure_has_a_key_and_is_no_class_when_it_is_typed(start):
    labels, page = give(), start()
    unsure = [shown(page)]
    press(page, "?")
    unsure += type_name(page, "not sure")
    assert (table(), sorted(keys(page).values())) == (labels, sorted(KINDS))
    assert [(row["id"], row["asked"]) for row in rows()[15:]] == [(image, "skipped") for image in unsure]
    visit(page, "Many at once")
    click(page, image := next(iter(tiles(page))))
    press(page, "?")
    assert answers(page) == {image: "unsure"}
    result = sg.classify("run", labels=FILE, quiet=True).table
    assert set(result["id"][result["flag"] == "unsure"]) == {*unsure, image}
    visit(page, "Unsure 3")
    again = shown(page)
    press(page, "?")
    labels |= answer(page, 2)
    assert shown(page) == again not in labels
    assert table() == labels


def test_the_selection_survives_undo_paging_back_and_a_reload(start):
    labels, page = give(), start("poor")
    press(page, ALL)
    click(page, *selected(page)[:2])
    grid = tiles(page)
    chosen = selected(page)
    assert set(chosen).isdisjoint(labels)
    press(page, "1")
    assert table() == labels | dict.fromkeys(chosen, "tumor")
    press(page, UNDO)
    assert (table(), tiles(page)) == (labels, grid)

    press(page, NEXT)
    expect(page.get_by_role("button", name=f"0 selected, {len(chosen)} on other pages")).to_be_visible()
    first, second, third = [image for image in tiles(page) if image not in labels][:3]
    click(page, first)
    click(page, third, modifiers=["Shift"])
    press(page, "2")
    assert table() == labels | dict.fromkeys([first, second, third], "mucosa")
    press(page, "ArrowLeft")
    assert tiles(page) == grid
    page.get_by_role("button", name="Enlarge").first.click()
    page.get_by_role("link", name="Similar images").click()
    expect(heading(page)).to_contain_text("Similar to")
    assert not selected(page)
    page.go_back()
    expect(heading(page)).to_contain_text("blankest")
    assert tiles(page) == grid
    page.reload()
    assert tiles(page) == grid
    visit(page, "One by one")
    press(page, UNDO)
    assert (table(), selected(page)) == (labels, [first, second, third])
    press(page, "Escape", "ArrowLeft")
    assert not selected(page)


def test_enter_confirms_the_others_wherever_the_mouse_has_been_and_a_grid_returns_as_it_was(start):
    labels, page = give(), start("grid")
    wrong, other, *rest = grid = list(tiles(page))
    click(page, wrong)
    press(page, "2")
    click(page, other)
    press(page, "Delete")
    visit(page, "Your labels")
    visit(page, "Many at once")
    page.reload()
    given = {wrong: "mucosa", other: "not tumor"}
    assert (list(tiles(page)), answers(page)) == (grid, given)
    check_accessibility(page)
    page.locator(".corner").first.click()
    press(page, "Escape", "Enter")
    confirmed = labels | dict.fromkeys(rest, "tumor") | {wrong: "mucosa"}
    second = list(tiles(page))
    assert (table(), set(grid) & set(second)) == (confirmed, set())
    click(page, *second[:2])
    press(page, "Enter")  # must not confirm just those that were selected for being wrong
    expect(refusal(page)).to_contain_text("First give the selected images their class")
    press(page, "Escape")
    class_choice(page).focus()
    press(page, "Enter")
    assert table() == confirmed | dict.fromkeys(second, "tumor")
    page.get_by_role("button", name="Undo").click()
    assert (list(tiles(page)), table()) == (second, confirmed)
    press(page, UNDO)
    assert (list(tiles(page)), answers(page)) == (grid, given)
    press(page, REDO)
    assert (table(), set(grid) & set(tiles(page))) == (confirmed, set())


def test_tiles_fill_the_window_can_be_larger_and_are_not_saved_unseen(start):
    labels, page = give(), start("grid")
    picture, area = page.locator(".tile img"), page.locator(".area")
    for size in ({"width": 1920, "height": 1080}, {"width": 1366, "height": 650}):
        page.set_viewport_size(size)
        until(
            page,
            lambda: (
                0.7
                < 24
                * picture.first.bounding_box()["width"] ** 2
                / area.evaluate("one => one.clientWidth * one.clientHeight")
                < 1
            ),
        )
        expect(picture.last).to_be_in_viewport(ratio=1)
    side = picture.first.bounding_box()["width"]
    press(page, "+", "+")
    assert picture.first.bounding_box()["width"] > 1.9 * side
    class_choice(page).select_option("mucosa")
    grid = tiles(page)
    press(page, "Enter")
    expect(refusal(page)).to_contain_text("look at these images too")
    assert table() == labels
    until(page, lambda: press(page, "Enter") or table() != labels)
    assert table() == labels | dict.fromkeys(grid, "mucosa")


def test_a_key_that_comes_with_the_next_images_saves_nothing_and_says_so(start):
    labels, page = give(), start("grid")
    grid = tiles(page)
    again = """(key) => new MutationObserver((_, observer) => {
        observer.disconnect();
        setTimeout(() => dispatchEvent(new KeyboardEvent("keydown", { key })));
    }).observe(document.querySelector(".tiles"), { childList: true })"""
    page.evaluate(again, "Enter")
    page.get_by_role("button", name="Confirm all 24").dblclick()
    expect(refusal(page)).to_contain_text("too soon")
    visit(page, "One by one")
    page.evaluate(again, "1")
    labels |= dict.fromkeys(grid, "tumor") | type_name(page, "fat")
    expect(refusal(page)).to_contain_text("too soon")
    assert table() == labels


def test_keys_and_colours_stay_with_their_classes(start):
    def colours():
        script = "all => all.map((one) => [one.textContent, one.firstChild.style.background])"
        return dict(page.locator(".classes .named").evaluate_all(script))

    give(36, lambda name: f"c{int(name) % 12}")
    page = start("review")
    before, painted = keys(page), colours()
    assert len(set(painted.values())) == 12
    for one in page.locator(".classes button").all():
        expect(one).to_be_in_viewport(ratio=1)
    class_choice(page).select_option(before["2"])
    idle(page)
    rename(page, before["5"])
    assert keys(page) == {key: name for key, name in before.items() if key != "2"}
    assert colours().items() < painted.items()
    press(page, UNDO)
    page.reload()
    idle(page)
    assert (keys(page), colours()) == (before, painted)

    save(rows(), **{image: "new" for image, name in table().items() if name == before["3"]})
    until(page, lambda: keys(page) == before | {"3": "new"})
    save(rows(), **{image: "" for image, name in table().items() if name == before["1"]})
    until(page, lambda: "1" not in keys(page))
    assert (keys(page)["3"], colours()["new"]) == ("new", painted[before["3"]])


def test_your_labels_are_paged_without_a_gap_and_the_class_on_the_screen_is_renamed(start):
    labels, page, held = give(90), start("review"), []
    page.route("**/members*", lambda route: held.append(route))
    class_choice(page).focus()
    for count in (1, 2):
        page.keyboard.press("ArrowDown")
        until(page, lambda count=count: len(held) == count)
    for route in reversed(held):
        route.continue_()
    page.unroute("**/members*")
    expect(heading(page)).to_have_text("30 labelled as “stroma”")
    first = list(tiles(page))
    click(page, *first[:3])
    press(page, "Delete", NEXT)
    assert sorted([*first, *tiles(page)]) == [image for image in labels if kind(image) == "stroma"]
    rename(page, "fat")
    assert table() == {
        image: name.replace("stroma", "fat") for image, name in labels.items() if image not in first[:3]
    }
    assert page.url.endswith("name=fat")


def test_a_zoom_after_a_digit_keeps_the_label(start):
    labels, page = give(), start()
    labels[shown(page)] = keys(page)["1"]
    page.keyboard.type("1+")
    expect(page.locator("dialog.enlarged")).to_be_visible()
    expect(page.get_by_label("Name of a class")).to_have_value("")
    assert table() == labels


def test_a_page_without_its_server_says_so_and_goes_on_with_it(start):
    _, page = give(), start()
    image = shown(page)
    # a refusal goes after some seconds, which a busy machine may need for the next steps
    page.evaluate("() => { const now = performance.now(); performance.now = () => now; }")
    page.route("**/api/**", lambda route: route.abort())
    page.keyboard.press("1")
    expect(heading(page)).to_have_text("The images have not come")
    expect(page.locator(".alarm")).to_contain_text("The server does not answer")
    page.unroute("**/api/**")
    expect(heading(page)).to_have_text("What is this?")
    expect(page.locator(".refusal")).to_contain_text("may not have been saved")
    assert shown(page) == image
