"""The server of `stopgrad label`, and the file that it writes."""

import io
from pathlib import Path

import numpy as np
import pytest
import tifffile
from PIL import Image
from starlette.testclient import TestClient

import stopgrad as sg
from stopgrad.collection.labelling import Labelling
from stopgrad.explorer.app import create_app
from stopgrad.explorer.labelling import LabelPage
from stopgrad.run import Run

from .conftest import KINDS, adapt, kind, rows_of

FILE = Path("labels.csv")


def open_page(run, labels=FILE):
    app = create_app([Path(run)], Path("store"), LabelPage(Labelling.open(run, None, labels, "cpu")).router())
    client = TestClient(app, base_url="http://127.0.0.1:8474/api/label")
    client.headers["x-table"] = client.get("summary").json()["table"]
    return client


@pytest.fixture
def page(run):
    return open_page(run)


def save(page, name, label, asked="chosen", before="", **request):
    return page.post(
        "labels", json=[{"id": name, "label": label, "asked": asked, "before": before}], **request
    )


def answer(page, rounds, **query):
    for _ in range(rounds):
        offers = page.get("next", params=query).json()
        page.post("labels", json=[{**one, "label": kind(one["id"])} for one in offers]).raise_for_status()


def test_suggestions_are_right_and_never_saved(page, run, photos):
    answer(page, 4)
    assert all(one["suggestion"] == kind(one["id"]) for one in page.get("next").json())
    first, *others = page.post("grid", json={"name": "red"}).json()
    assert {kind(name) for name in others} == {"red"}
    assert first not in page.post("grid", json={"name": "red", "refused": [first]}).json()
    assert len(rows_of(FILE)) == 16
    sg.embed(run, "v.npz", photos, labels=FILE)
    assert set(np.load("v.npz")["classes"]) == set(KINDS)


def test_a_second_tab_neither_overwrites_nor_undoes_a_label(page, run):
    other = open_page(run)
    save(page, "000.png", "cat")
    assert (
        save(other, "000.png", "dog").status_code == save(other, "000.png", "", "", "dog").status_code == 409
    )
    assert save(other, "001.png", " CAT").json()[0]["label"] == "cat"
    save(page, "000.png", "", "", "cat")
    assert FILE.read_text() == "id,label,asked\n001.png,cat,chosen\n"
    assert page.get("summary").json()["lost"] == 0


def test_edits_stay_and_labels_under_an_old_copy_come_back(page):
    save(page, "000.png", "cat")
    save(page, "001.png", "dog")
    FILE.write_bytes("Label;ID;remark\r\nMöwe;000.png;=A1\r\nfox;gone.png;\r\n".encode("cp1252"))
    save(page, "002.png", "owl")
    assert page.get("summary").json()["lost"] == 2
    assert "Möwe" in FILE.read_text("utf-8-sig")
    page.post("lost", params={"restore": True})
    assert FILE.read_text("utf-8-sig").splitlines() == [
        "Label;ID;remark;asked", "cat;000.png;=A1;chosen", "fox;gone.png;", "owl;002.png;;chosen",
        "dog;001.png;;chosen",
    ]  # fmt: skip
    FILE.unlink()
    page.post("lost", params={"restore": False})
    assert page.get("summary").json()["lost"] == 0


@pytest.mark.parametrize("lines", ['000.png,"cat\n001.png,dog', "000.png,a\n000.png,b", "000.png,a,b"])
def test_a_broken_file_is_left_alone(lines, page):
    FILE.write_text(text := f"id,label\n{lines}\n")
    assert "labels.csv: line" in save(page, "005.png", "cat").json()["detail"]
    assert FILE.read_text() == text


def test_names_read_back_unchanged_or_are_refused(page, run):
    for name in ("NA", "?", "1.0", " ", "a\0b"):
        assert save(page, "000.png", name).status_code == 422
    names = ["@SUM(A1)", "'=1", "+", "007", "0.5", "a;b", "猫", '="x"']
    for i, name in enumerate(names):
        save(page, f"00{i}.png", name).raise_for_status()
    assert not [row for row in rows_of(FILE) if row["label"][0] in "=+-@"]
    assert [one["name"] for one in sg.classify(run, "c.csv", labels=FILE)["classes"]] == names


def test_a_table_of_another_form_is_only_read(run):
    FILE.write_text(text := "file,species\n000.png,cat\n")
    save(open_page(run), "001.png", "dog")
    assert FILE.read_text() == text
    assert sg.classify(run, "c.csv", labels=FILE)["labels"] == 2


def test_the_pages_table_is_the_default_but_takes_no_measurements(page, run):
    FILE.write_text("id,label\n" + "".join(f"{i:03}.png,{i}.25\n" for i in range(25)))
    assert "holds measurements" in save(page, "100.png", "3.3").json()["detail"]
    FILE.unlink()
    answer(page, 1)
    assert sg.classify(run, "c.csv")["labels"] == 4


def test_other_sites_cannot_write_and_other_files_are_not_given_out(page, photos, tmp_path):
    for headers in (
        {"origin": "http://other.example"},
        {"origin": "null"},
        {"host": "other.example"},
        {"x-table": ""},
    ):
        assert save(page, "000.png", "cat", headers=headers).status_code == 403
    Image.new("L", (8, 8)).save(private := tmp_path / "private.png")
    for name in (str(private), f"../{tmp_path.name}/private.png", "private.png", str(photos / "000.png")):
        assert (
            page.get("image", params={"id": name}).status_code == save(page, name, "cat").status_code == 404
        )
    assert not FILE.exists()


def test_every_band_of_a_tiff_is_visible_and_searched_by(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("tiles").mkdir()
    tiles = np.random.default_rng(0).integers(0, 4000, (24, 6, 32, 32), np.uint16)
    for i, tile in enumerate(tiles):
        tifffile.imwrite(f"tiles/{i}.tif", tile, photometric="minisblack", planarconfig="separate")
    page = open_page(adapt("tiles", "run"))
    whole, last = (Image.open(io.BytesIO(page.get(f"image?id=3.tif&band={band}").content)) for band in (0, 6))
    assert whole.mode == "RGB"
    assert np.corrcoef(np.ravel(last), tiles[3, 5].ravel())[0, 1] > 0.99
    assert page.post("search", content=Path("tiles/3.tif").read_bytes()).json()[0] == {
        "id": "3.tif",
        "similarity": 1,
    }
    assert page.post("search", content=b"no picture").status_code == 422


def test_the_button_solves_a_head_that_never_sees_the_random_sample(page, run):
    answer(page, 5)
    answer(page, 5, only_random=True)
    assert page.post("refit").json() is None
    summary, chosen = page.get("summary").json(), {row["id"] for row in rows_of(FILE)[:20]}
    assert (summary["run"], summary["accuracy"]["images"]) == (f"{run}-refit1", 20)
    assert Run(Path(summary["run"])).labelled_ids == chosen
    assert sg.classify(summary["run"], "c.csv", labels=FILE)["accuracy"] == summary["accuracy"]
    FILE.write_bytes(FILE.read_bytes().replace(b"chosen", b"random"))
    assert "the encoder has learned their labels: 20" in page.get("summary").json()["verdict"]
