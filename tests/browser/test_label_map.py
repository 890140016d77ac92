"""The map, the searches and the other grids that label in bulk."""

from pathlib import Path

from PIL import Image
from playwright.sync_api import expect

from .label_user import (
    ALL,
    NEXT,
    UNDO,
    answers,
    check_accessibility,
    click,
    give,
    heading,
    idle,
    kind,
    name_it,
    press,
    rows,
    selected,
    shown,
    start,
    table,
    tiles,
    until,
    visit,
)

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
    expect(heading(page)).to_contain_text("Lasso")
    idle(page)


def map_of(page):
    expect(page.locator(".legend button").first).to_be_visible()
    return page.request.get(page.url.replace("/label/map", "/api/label/map")).json()


def test_a_lasso_holds_what_it_encloses_and_saves_only_the_visible_grid(start):
    page = start("map")
    shown = map_of(page)
    lasso(page, 0.005, 0.005, 0.5, 0.995)
    left = {name for name, x in zip(shown["ids"], shown["x"], strict=True) if x < 0.5}
    expect(heading(page)).to_have_text(f"Lasso: {len(left)} images")
    odd, *others = grid = tiles(page)
    assert (len(grid), left >= set(grid)) == (24, True)
    press(page, ALL)
    click(page, odd)
    check_accessibility(page)
    name_it(page, "fat")
    assert {row["id"]: (row["label"], row["asked"]) for row in rows()} == dict.fromkeys(
        others, ("fat", "confirmed")
    )
    click(page, odd)
    name_it(page, "glass")
    expect(page.get_by_text("25 to ")).to_be_visible()
    expect(page.locator(".legend")).to_contain_text("glass")
    page.reload()
    press(page, UNDO, UNDO)
    assert (table(), list(tiles(page)), selected(page)) == ({}, list(grid), others)


def test_a_click_opens_the_cluster_under_the_pointer_also_when_zoomed(start):
    page = start("map?dots=true", height=800)
    shown = map_of(page)
    box, tip = page.locator("canvas").bounding_box(), page.locator(".tip")
    (_, y, name), margin = min(zip(shown["x"], shown["y"], shown["ids"], strict=True)), 22
    down = (y - min(shown["y"])) / (max(shown["y"]) - min(shown["y"]))
    page.mouse.move(box["x"] + margin, box["y"] + margin + down * (box["height"] - 2 * margin))
    expect(tip.locator("small")).to_have_text(name)
    cluster = tip.locator("b").inner_text()
    page.mouse.wheel(0, -100)
    page.mouse.down()
    page.mouse.up()
    expect(heading(page)).to_contain_text(f"{cluster}: ")
    assert {kind(one) for one in tiles(page)} == {kind(name)}


def test_the_map_follows_the_folder(start):
    page = start("map")
    Path("photos/000.png").unlink()
    sizes = page.locator(".legend small")
    until(page, lambda: sum(map(int, sizes.all_inner_texts())) == 149)


def test_the_map_is_not_laid_out_anew_under_a_lasso(start):
    page = start("map")
    sizes, box = page.locator(".legend small"), page.locator("canvas").bounding_box()
    until(page, lambda: sum(map(int, sizes.all_inner_texts())) == 150)
    page.mouse.move(box["x"] + 5, box["y"] + 5)
    page.mouse.down()
    page.mouse.move(box["x"] + 60, box["y"] + 60, steps=3)
    with page.expect_response("**/api/label/map?*"):
        Path("photos/000.png").unlink()
    page.wait_for_timeout(500)
    assert sum(map(int, sizes.all_inner_texts())) == 150
    page.mouse.up()
    until(page, lambda: sum(map(int, sizes.all_inner_texts())) == 149)


def test_find_more_begins_with_the_rarest_class_and_stays_with_it(start):
    give(5)
    page = start("more")
    expect(heading(page)).to_have_text("More of “stroma”")
    press(page, ALL, "Enter")
    page.reload()
    expect(heading(page)).to_have_text("More of “stroma”")


def test_matches_of_several_examples_are_labelled(start):
    Image.open("photos/003.png").save("003.tif")
    labels, page = give(3), start("search")
    page.locator("[type=file]").set_input_files(["photos/000.png", "003.tif"])
    expect(page.locator(".tile")).to_have_count(24)
    expect(page.locator(".examples small")).to_have_text("003.tif")  # no broken picture
    assert answers(page) == {"000.png": "tumor"}
    first, second, third, *_ = (image for image in tiles(page) if image not in labels)
    click(page, first, second)
    press(page, "1")
    assert table() == labels | {first: "tumor", second: "tumor"}
    click(page, third)
    page.get_by_role("button", name="Add the selected").click()
    expect(heading(page)).to_have_text("Similar to 3 examples")
    check_accessibility(page)
    grid = tiles(page)
    press(page, NEXT)
    assert set(grid).isdisjoint(tiles(page))
    page.get_by_role("button", name="Remove the example 000.png").click()
    expect(heading(page)).to_have_text("Similar to 2 examples")


def test_find_more_saves_only_the_selected_and_undo_brings_the_grid_back(start):
    labels, page = give(1), start("more")
    expect(heading(page)).to_have_text("More of “tumor”")
    press(page, "Enter")
    chosen = list(tiles(page))[:5]
    click(page, *chosen)
    grid = tiles(page)
    press(page, "Enter")
    assert table() == labels | dict.fromkeys(chosen, "tumor")
    assert set(grid).isdisjoint(tiles(page))
    press(page, NEXT)
    expect(page.get_by_text("19 images passed over")).to_be_visible()
    press(page, UNDO, UNDO)
    assert (table(), tiles(page)) == (labels, grid)


def test_a_blank_image_is_found_and_labelled_first_of_all(start):
    Image.new("RGB", (32, 32), "white").save("photos/150.png")
    page = start("poor")
    assert next(iter(tiles(page))) == "150.png"
    click(page, "150.png")
    name_it(page, "glass")
    assert answers(page) == table() == {"150.png": "glass"}


def test_an_image_is_explained_and_ringed_on_the_map_unless_it_was_drawn_at_random(start):
    def rings():
        """Return the number of pixels in the colour of the text."""
        return page.locator("canvas").evaluate("""(one) => one.getContext("2d")
            .getImageData(0, 0, one.width, one.height).data
            .filter((_, at, all) => at % 4 == 3 && all[at] == 255 && Math.max(...all.slice(at - 3, at)) < 70)
            .length""")

    give()
    page, asked = start(), []
    until(page, rings)
    page.on("request", lambda request: asked.append(request.url))
    visit(page, "Random")
    press(page, "+")
    expect(page.get_by_role("link", name="Similar images")).to_be_hidden()
    press(page, "Escape")
    assert not rings()
    visit(page, "Many at once")
    assert not any("explanation?" in url for url in asked)
    page.get_by_role("button", name="Enlarge").first.click()
    expect(page.locator("dialog")).to_contain_text("Likeliest class: tumor. Second best: ")
    expect(page.locator("dialog figcaption a")).to_contain_text(["tumor"] * 5)
    check_accessibility(page)


def test_a_bulk_label_of_the_random_sample_is_asked_again_and_kept_until_then(start):
    name = shown(start("?random=true"))
    page = start(f"search?id={name}")
    click(page, name)
    name_it(page, "fat")
    visit(page, "Random")
    assert (shown(page), answers(page), table()) == (name, {}, {name: "fat"})
    name_it(page, "muscle")
    assert [(row["id"], row["label"], row["asked"]) for row in rows()] == [(name, "muscle", "random")]
