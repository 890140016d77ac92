"""The exports of Label Studio, CVAT, FiftyOne, EcoTaxa and Roboflow give what a person has said."""

import csv
import json

import pytest
from torch.utils.data import Subset
from torchvision.datasets import ImageFolder

from stopgrad.data.sources import DataSettings, load_all
from stopgrad.data.sources.objects import as_data
from stopgrad.errors import UsageError
from stopgrad.labels.tables.sheet import Sheet

from .trees import at, read, write

NAMES = [f"img{i}.png" for i in range(6)]


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    write(folder := tmp_path_factory.mktemp("images"), *NAMES)
    return folder


@pytest.fixture
def labels(root, tmp_path):
    """Return the labels that an export gives, with - for none, and the notes."""

    def of(content, **settings):
        (file := tmp_path / "export").write_text(
            content if isinstance(content, str) else json.dumps(content), "utf-8"
        )
        found, _, notes = read(root, labels=file, **settings)
        return " ".join(label or "-" for label in found.values()), notes

    return of


def answer(value, kind="choices", question="kind", **more):
    value = value if kind == "number" else [value]
    return {"result": [{"id": "r", "from_name": question, "type": kind, "value": {kind: value}}], **more}


def tasks(*annotations, **data):
    return [
        {"id": i, "data": {"image": f"/data/upload/1/0a1b2c3d-{name}", **data}, "annotations": own}
        for i, (name, own) in enumerate(zip(NAMES, annotations, strict=False))
    ]


@pytest.mark.parametrize("question", ["kind", "label"])
def test_label_studio_answers_replace_imported_labels_and_predictions(labels, question):
    export = tasks([answer("a", question=question)], [answer("b", question=question)], [], label="old")
    export[2]["predictions"] = [answer("a")]
    found, notes = labels(export)
    assert found == "a b - - - -"
    assert "predictions for 1 image" in notes


def test_label_studio_annotators_vote(labels):
    a, b = answer("a"), answer("b")
    truth, skipped = answer("b", ground_truth=True), answer("a", was_cancelled=True)
    found, notes = labels(tasks([a, a], [b, a, a], [a, b], [a, a, truth], [skipped, b]))
    assert found == "a a - b b -"
    assert "1 image on which no majority agrees" in notes


def test_label_studio_numbers_are_averaged(root, tmp_path):
    export = tasks(*([answer(i + 0.5, "number"), answer(i + 1, "number")] for i in range(6)))
    (file := tmp_path / "export.json").write_text(json.dumps(export), "utf-8")
    assert load_all(at(root, labels=file)).partition.measurements.tolist() == [i + 0.75 for i in range(6)]


def test_label_studio_taxonomies_give_their_leaves(labels):
    paths = [["pet", "cat"], ["pet", "other"], ["wild", "other"], ["wild"]]
    export = tasks(*([answer(path, "taxonomy")] for path in [*paths, paths[0]]))
    box = {"id": "r", "from_name": "box", "type": "rectangle", "value": {"x": 1, "y": 1}}
    export[4]["annotations"][0]["result"].append(box)  # this answer is about the box
    assert labels(export)[0] == "cat pet/other wild/other wild - -"


def test_label_studio_with_two_questions_needs_a_choice(labels):
    export = tasks(*([answer(one), answer(one.upper(), question="size")] for one in "ab"), label="old")
    with pytest.raises(UsageError, match=r"data\.label=NAME: kind, size"):
        labels(export)
    assert labels(export, label="size")[0] == "A B - - - -"


@pytest.mark.parametrize("question", ["species", "Label", "class_name"])
def test_of_two_questions_that_with_a_usual_heading_has_the_labels(labels, question):
    export = tasks(*([answer("good", question="choice"), answer(one, question=question)] for one in "ab"))
    assert labels(export)[0] == "a b - - - -"


def test_the_columns_of_pandas_are_not_taken_for_fiftyones_labels(labels):
    with pytest.raises(UsageError, match="an entry for each column"):
        labels({"file": {"0": NAMES[1], "1": NAMES[0]}, "labels": {"0": "a", "1": "b"}})


@pytest.mark.parametrize("form", ["csv", "json-min"])
def test_label_studio_flat_forms(labels, form, tmp_path):
    votes = [(0, "a"), (1, "b"), (1, "b"), (1, "a"), (2, "a"), (2, "b")]
    rows = [
        {
            "annotation_id": n,
            "annotator": n,
            "id": i,
            "image": NAMES[i],
            "label": "old",
            "kind": [{"taxonomy": [["x", one]]}],
        }
        for n, (i, one) in enumerate(votes)
    ]
    if form == "csv":
        with (file := tmp_path / "flat.csv").open("w", encoding="utf-8", newline="") as opened:
            csv.writer(opened).writerows(
                [rows[0], *({**row, "kind": json.dumps(row["kind"])}.values() for row in rows)]
            )
        assert Sheet.read(file) is None  # the labelling page must not take its ids for images
        rows = file.read_text("utf-8")
    assert labels(rows)[0] == "a b - - - -"


def test_label_studio_csv_shows_its_answers_by_a_task_without_any(labels):
    rows = [
        "annotation_id,annotator,id,image,kind,label",
        "1,1,1,img0.png,a,x",
        "2,1,2,img1.png,b,x",
        ",,3,img2.png,,y",
    ]
    assert labels("\n".join(rows))[0] == "a b - - - -"


def cvat(*contents):
    images = (
        f'<image id="0" name="{name}">{own}</image>' for name, own in zip(NAMES, contents, strict=False)
    )
    return f'<?xml version="1.0" encoding="utf-8"?>\n<annotations>{"".join(images)}</annotations>'


def test_cvat_tags_that_a_person_has_set(labels):
    tags = [
        f'<tag label="{one}" source="{source}"/>'
        for one, source in zip("abcd", ["manual", "semi-auto", "auto", "file"], strict=True)
    ]
    found, notes = labels(cvat(*tags, tags[0] + tags[2], '<box label="e" xtl="1"/>'))
    assert found == "a b - d a -"
    assert "predicted for 1 image" in notes


def test_cvat_class_in_the_attribute_of_one_tag(labels):
    tag = '<tag label="grade"><attribute name="level">{}</attribute></tag>'
    assert labels(cvat(*map(tag.format, ["low", "high", "__undefined__"])))[0] == "low high - - - -"


PREDICTED = {"label": "b", "confidence": 0.9}


@pytest.mark.parametrize(
    "export",
    [
        {"classes": ["b", "a"], "labels": {"img0": 1, "img1": [0], "img2": None}},
        {"classes": None, "labels": {"img0": {"label": "a"}, "img1": "b", "img2": PREDICTED}},
        {"labels": {"img0": {"label": "a", "confidence": 1.0}, "img1": {"label": "b", "confidence": 1.0}}},
        {"img0.png": "a", "img1.png": "b", "img2.png": None},
        {
            "samples": [
                {"filepath": f"data/{name}", "tags": [], "model": {"_cls": "Classification", **PREDICTED},
                 "kind": label and {"_cls": "Classification", "label": label, "confidence": None}}
                for name, label in zip(NAMES, ["a", "b", None], strict=False)
            ]
        },
    ],
)  # fmt: skip
def test_fiftyone(labels, export):
    assert labels(export)[0] == labels(json.dumps(export, indent=4))[0] == "a b - - - -"


def ecotaxa(*rows, image="img_file_name"):
    header = [
        image,
        "object_annotation_status",
        "object_annotation_category",
        "object_annotation_category_id",
    ]
    return "\n".join(
        "\t".join(f'"{cell}"' for cell in row) for row in [header, ["[t]"] * 4, *((*row, 7) for row in rows)]
    )


@pytest.mark.parametrize(("image", "suffix"), [("img_file_name", ".png"), ("object_id", "")])
def test_only_validated_categories_of_ecotaxa(labels, image, suffix):
    states = ["validated", "validated", "predicted", "dubious", ""]
    export = ecotaxa(
        *((f"img{i}{suffix}", state, "ab"[i % 2]) for i, state in enumerate(states)), image=image
    )
    found, notes = labels(export)
    assert found == "a b - - - -"
    assert "predicted categories for 1 image" in notes
    assert "without a file" not in notes
    assert labels(export, label="object_annotation_category_id")[0] == "7 7 - - - -"


def test_the_table_in_each_sample_of_ecotaxa_is_found(tmp_path):
    for sample, state in (("one", "validated"), ("two", "predicted")):
        write(tmp_path, f"{sample}/0.png", f"{sample}/1.png")
        table = ecotaxa(("0.png", state, "a"), ("1.png", state, "b"))
        (tmp_path / sample / f"ecotaxa_{sample}.tsv").write_text(table, "utf-8")
    assert list(read(tmp_path)[0].values()) == ["a", "b", None, None]


@pytest.mark.parametrize(
    ("export", "says"),
    [
        (cvat('<box label="e"/>'), "has no tags"),
        (cvat('<tag label="e" source="auto"/>'), "predictions are no labels"),
        (cvat("<tag>"), "no valid XML"),
        ('<?xml version="1.0"?><!DOCTYPE a [<!ENTITY b "c">]><annotations/>', "entities"),
        ({"labels": {"img0": PREDICTED}}, "predictions are no labels"),
        ({"classes": ["a"], "labels": {"img0": 1}}, "none of its classes"),
        ({"labels": {"img0": [{"label": "a", "bounding_box": [0, 0, 1, 1]}]}}, "has detections"),
        ({"images": [], "annotations": [], "categories": []}, "COCO"),
        (tasks([{"result": [{"value": 1}]}]), "damaged"),
        ([{**tasks([])[0], "predictions": [answer("a")]}], "predictions are no labels"),
        (ecotaxa(("img0.png", "predicted", "a")), "predictions are no labels"),
    ],
)
def test_an_export_without_labels_is_refused(labels, export, says):
    with pytest.raises(UsageError, match=says):
        labels(export)


def test_roboflow_tables_are_found_and_copies_are_one_group(tmp_path):
    marks, wanted = ["1, 0, 0", "0, 1, 0", "0, 0, 1"], {}
    for split, copies in (("train", 3), ("valid", 1), ("test", 1)):
        names = {f"p{i}_jpg.rf.{copy:032x}.jpg": i for i in range(3) for copy in range(copies)}
        write(tmp_path, *(f"{split}/{name}" for name in names))
        lines = ["filename, label, test, Unlabeled", *(f"{name}, {marks[i]}" for name, i in names.items())]
        (tmp_path / split / "_classes.csv").write_text("\n".join(lines), "utf-8")
        wanted |= {f"{split}/{name}": ["label", "test", None][i] for name, i in names.items()}
    found, splits, _ = read(tmp_path)
    assert found == wanted
    assert [splits[name] for name in wanted if wanted[name]] == ["train"] * 6 + ["val"] * 2 + ["test"] * 2
    assert load_all(at(tmp_path)).found.group.tolist() == [-1] * 3 + [0, 0, 0, 1, 1, 1, 2, 2, 2] + [-1] * 3
    listed = load_all(DataSettings(**as_data({"name": sorted(tmp_path.glob("train/*.jpg"))})))
    assert listed.found.group.tolist() == [0, 0, 0, 1, 1, 1, 2, 2, 2]
    joined = load_all(DataSettings(**as_data({"name": Subset(ImageFolder(tmp_path), range(2, 9))})))
    assert joined.found.group.tolist() == [-1, 0, 0, 0, 1, 1, 1]
    earlier = load_all(at(tmp_path, rules=4))  # a stored run keeps its labels and splits
    assert (earlier.classes, earlier.found.group) == (None, None)
