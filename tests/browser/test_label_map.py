"""The map, the searches and the other grids that label in bulk."""

from pathlib import Path

from PIL import Image
from playwright.sync_api import expect

from .test_label import check_accessibility
from .test_label_safety import UNDO, give, idle, kind, press, rows, start, table, ticks, until, visit

__all__ = ["start"]


def lasso(page, left, top, right, bottom):
    """Draw around a part of the map, which is given in shares of its sides."""
    box = page.locator("canvas").bounding_box()
    corners = [(left, top), (right, top), (right, bottom), (left, bottom)]
    points = [(box["x"] + x * box["width"], box["y"] + y * box["height"]) for x, y in corners]
    page.mouse.move(*points[0])
    page.mouse.down()
    for point in points[1:]:
        page.mouse.move(*point)
    page.mouse.up()
    expect(page.get_by_role("heading", level=1)).to_contain_text("Lasso")
    idle(page)


def tick(page, names):
    for name in names:
        page.locator(f".tiles input[value='{name}']").click()


def test_a_lasso_holds_what_it_encloses_and_saves_only_the_visible_grid(start):
    page = start("map", height=1000)
    shown = page.request.get(page.url.replace("/label/map", "/api/label/map")).json()
    check_accessibility(page)
    lasso(page, 0.005, 0.005, 0.5, 0.995)
    left = {name for name, x in zip(shown["ids"], shown["x"], strict=True) if x < 0.5}
    expect(page.get_by_role("heading", level=1)).to_have_text(f"Lasso: {len(left)} images")
    refused, *others = grid = ticks(page)
    assert (len(grid), all(grid.values()), left >= set(grid)) == (24, True, True)
    check_accessibility(page)
    tick(page, [refused])
    page.keyboard.type("fat\n")
    expect(page.get_by_text("25 to ")).to_be_visible()
    assert {row["id"]: (row["label"], row["asked"]) for row in rows()} == dict.fromkeys(
        others, ("fat", "confirmed")
    )

    press(page, UNDO)
    assert (table(), list(ticks(page))) == ({}, list(grid))
    press(page, "ArrowRight")
    second = ticks(page)
    page.keyboard.type("fat\n1")  # the next grid has not been seen yet
    idle(page)
    assert table() == dict.fromkeys(second, "fat")
    page.go_back()
    expect(page.locator(".legend").first).to_contain_text(f"fat {len(second)}")


def test_a_grid_that_does_not_fit_the_window_is_scrolled_through_first(start):
    labels, page = give(), start("map", height=420)
    page.get_by_role("button", name="mucosa 50").click()
    expect(page.get_by_text("Scroll to see")).to_be_visible()
    grid = ticks(page)
    assert {kind(name) for name in grid} == {"mucosa"}
    press(page, "2")
    assert table() == labels
    for _ in range(8):
        press(page, "2")
        if table() != labels:
            break
    assert table() == labels | dict.fromkeys(grid, "mucosa")


def test_a_click_opens_the_cluster_under_the_pointer_also_when_zoomed(start):
    page = start("map?dots=true", height=800)
    shown = page.request.get(page.url.replace("/label/map", "/api/label/map")).json()
    box, tip = page.locator("canvas").bounding_box(), page.locator(".tip")
    (_, y, name), margin = min(zip(shown["x"], shown["y"], shown["ids"], strict=True)), 25
    down = (y - min(shown["y"])) / (max(shown["y"]) - min(shown["y"]))
    page.mouse.move(box["x"] + margin, box["y"] + margin + down * (box["height"] - 2 * margin))
    expect(tip.locator("small")).to_have_text(name)
    cluster = tip.locator("b").inner_text()
    page.mouse.wheel(0, -100)
    page.mouse.down()
    page.mouse.up()
    expect(page.get_by_role("heading", level=1)).to_contain_text(f"{cluster.capitalize()}: ")
    assert {kind(one) for one in ticks(page)} == {kind(name)}
    page.reload()
    expect(page.locator("canvas")).to_be_visible()


def test_the_map_follows_the_folder(start):
    page = start("map")
    Path("photos/000.png").unlink()
    page.get_by_text("Open a cluster").click()
    sizes = page.locator("details small")
    until(page, lambda: sum(map(int, sizes.all_inner_texts())) == 149)


def test_matches_of_several_examples_are_labelled(start):
    labels, page = give(3), start("search", height=1100)
    page.get_by_label("Pictures").set_input_files(["photos/000.png", "photos/003.png"])
    expect(page.locator(".tiles img")).to_have_count(24)
    expect(page.locator(".tiles .labelled")).to_have_text(["tumor"])
    first, second, third, *_ = grid = ticks(page)
    assert (any(grid.values()), "000.png" in grid) == (False, False)
    press(page, "1")
    expect(page.get_by_text("First tick")).to_be_visible()
    tick(page, [first, second])
    press(page, "1")
    assert table() == labels | {first: "tumor", second: "tumor"}
    expect(page.locator(".tiles .labelled")).to_have_count(3)
    tick(page, [third])
    page.get_by_role("button", name="Add the ticked").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Similar to 3 examples")
    check_accessibility(page)
    grid = ticks(page)
    press(page, "ArrowRight")
    assert set(grid).isdisjoint(ticks(page))
    page.get_by_role("button", name="Remove the example 000.png").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Similar to 2 examples")


def test_find_more_saves_the_ticked_and_undo_brings_the_grid_back(start):
    labels, page = give(1), start(height=1000)
    page.get_by_role("link", name="Find more of “tumor”").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("More of “tumor”")
    chosen = list(ticks(page))[:5]
    tick(page, chosen)
    grid = ticks(page)
    check_accessibility(page)
    press(page, "Enter")
    assert table() == labels | dict.fromkeys(chosen, "tumor")
    assert set(grid).isdisjoint(ticks(page))
    expect(page.get_by_text("7 images refused")).to_be_visible()
    press(page, UNDO)
    assert (table(), ticks(page)) == (labels, grid)


def test_a_blank_image_is_found_and_labelled_first_of_all(start):
    Image.new("RGB", (32, 32), "white").save("photos/150.png")
    page = start("poor", height=1100)
    assert next(iter(ticks(page))) == "150.png"
    tick(page, ["150.png"])
    page.keyboard.type("glass\n")
    expect(page.locator(".tiles .labelled")).to_have_text(["glass"])
    assert table() == {"150.png": "glass"}


def test_an_enlarged_image_is_explained_unless_it_was_drawn_at_random(start):
    give()
    page, asked = start("?random=true"), []
    page.on("request", lambda request: asked.append(request.url))
    press(page, "+")
    expect(page.get_by_role("link", name="Similar images")).to_be_hidden()
    press(page, "Escape")
    visit(page, "Many at once")
    assert not any("explanation?" in url for url in asked)
    page.get_by_role("button", name="Enlarge").first.click()
    expect(page.locator("dialog")).to_contain_text("Likeliest class: tumor. Second best: ")
    expect(page.locator("dialog figcaption a")).to_contain_text(["tumor"] * 5)
    check_accessibility(page)


def test_a_bulk_label_of_the_random_sample_is_asked_again_and_kept_until_then(start):
    page = start("?random=true", height=1100)
    name = page.locator(".stage img").get_attribute("alt")
    page = start(f"search?id={name}", height=1100)
    tick(page, [name])
    page.keyboard.type("fat\n")
    expect(page.locator(".tiles .labelled")).to_have_text(["fat"])
    page = start("?random=true", height=1100)
    expect(page.locator(".stage img")).to_have_attribute("alt", name)
    expect(page.locator(".recent")).not_to_contain_text("fat")
    page.keyboard.type("muscle\n")
    expect(page.locator(".recent")).to_contain_text("muscle")
    assert [(row["id"], row["label"], row["asked"]) for row in rows()] == [(name, "muscle", "random")]
