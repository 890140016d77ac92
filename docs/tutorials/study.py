"""Prepare the tiles of docs/tutorials/study.md, stand in for its pathologist, and picture its report.

    python docs/tutorials/study.py slides KATHER             # writes the folder slides
    python docs/tutorials/study.py answer KATHER labels.csv  # fills in the empty labels
    python docs/tutorials/study.py score KATHER classes.csv  # compares a table with the truth
    python docs/tutorials/study.py picture result.html       # writes docs/img/report.jpg; needs `.[browser]`

KATHER is the folder Kather_texture_2016_image_tiles_5000 (Kather et al. 2016, doi:10.5281/zenodo.53169).
"""

import csv
import random
import re
import shutil
import sys
from pathlib import Path

TILES, RARE = 900, {"mucosa": 9, "adipose": 5}
PICTURE = Path(__file__).parents[1] / "img" / "report.jpg"


def true_classes(kather: str) -> dict[Path, str]:
    """Return the class of each tile, which is the name of its folder."""
    return {tile: tile.parent.name[3:].lower() for tile in sorted(Path(kather).glob("*/*.tif"))}


def slides(kather: str) -> None:
    """Copy some tiles into a folder for each slide, with two classes made rare."""
    truth, draw = true_classes(kather), random.Random(0)
    chosen = draw.sample([tile for tile in truth if truth[tile] not in RARE], TILES - sum(RARE.values()))
    for name, count in RARE.items():
        chosen += draw.sample([tile for tile in truth if truth[tile] == name], count)
    for tile in chosen:
        (slide := Path("slides", re.findall(r"HE-\d+", tile.name)[0])).mkdir(parents=True, exist_ok=True)
        shutil.copyfile(tile, slide / tile.name)


def rows_with_truth(kather: str, table: str) -> list[tuple[dict[str, str], str]]:
    """Return the rows of a table, each with its true class."""
    truth = {tile.name: name for tile, name in true_classes(kather).items()}
    with open(table, encoding="utf-8-sig", newline="") as file:
        return [(row, truth[Path(row["id"]).name]) for row in csv.DictReader(file)]


def answer(kather: str, table: str) -> None:
    """Give each row of a table its true label."""
    rows = [row | {"label": name} for row, name in rows_with_truth(kather, table)]
    with open(table, "w", encoding="utf-8", newline="") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(rows)


def score(kather: str, table: str) -> None:
    """Print how many classes of a table are right, in all and in the rare classes."""
    rows = rows_with_truth(kather, table)
    print(f"{sum(row['class'] == name for row, name in rows)} of {len(rows)} right")
    for rare, count in RARE.items():
        print(f"{rare}: {sum(row['class'] == name == rare for row, name in rows)} of {count} found")


def picture(report: str) -> None:
    """Picture the head of a report, its table of classes, and its figure of shares."""
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--no-sandbox"])
        page = browser.new_page(viewport={"width": 1200, "height": 1600}, device_scale_factor=1.25)
        page.goto(Path(report).absolute().as_uri())
        page.add_style_tag(content="#classes, #accuracy, #methods { display: none; }")
        page.wait_for_selector(".plot svg")
        page.locator("body").screenshot(path=PICTURE, quality=80)
        browser.close()


if __name__ == "__main__":
    {one.__name__: one for one in (slides, answer, score, picture)}[sys.argv[1]](*sys.argv[2:])
