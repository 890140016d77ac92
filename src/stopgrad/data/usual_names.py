"""What the usual names of folders and splits mean, and short lists of names for messages."""

import re
import unicodedata
from collections.abc import Iterable
from functools import lru_cache

SPLITS = {
    **dict.fromkeys(("train", "training", "trainval", "trainset", "trainingset", "trn"), "train"),
    **dict.fromkeys(("val", "valid", "validate", "validation", "valset", "validationset", "dev"), "val"),
    **dict.fromkeys(("test", "tests", "testing", "testset", "tst", "holdout"), "test"),
    **dict.fromkeys(("eval", "evaluation"), "eval"),
}
IMAGES = frozenset({"image", "images", "img", "imgs", "jpegimages", "data", "dataset"})
LABELLED = frozenset({"labeled", "labelled", "sorted", "annotated"})
UNLABELLED = frozenset({"unlabeled", "unlabelled", "unsorted", "unannotated", "unsup", "nolabel", "nolabels"})
MASKS = frozenset(
    {
        "mask", "masks", "label", "labels", "ann", "annot", "annotation", "annotations", "gt", "gtfine",
        "gtcoarse", "groundtruth", "segmentation", "segmentations", "segmentationclass", "segmentationobject",
        "segmentationmasks", "segmentationmaps", "binarymasks", "trimaps", "seg", "segs",
    }
)  # fmt: skip
LABELS = (
    "label", "labels", "labelname", "class", "classes", "classname", "classlabel", "category", "target",
    "classid", "labelid", "categoryid", "diagnosis", "dx", "species", "breed",
)  # fmt: skip
GROUPS = ("patient", "subject", "case", "slide", "lesion", "video", "clip")
_KINDS_OF_SPLIT = LABELLED | UNLABELLED | {"public", "private"}
_NNUNET = {"r": "train", "s": "test"}  # imagesTr, imagesTs
_FILLERS = IMAGES | {"set", "dir", "folder", "files", "split"}


@lru_cache(maxsize=1024)
def words(name: str) -> tuple[str, ...]:
    """Return the words of a name in lower case, without numbers.

    >>> words("TrainImages_2017"), words("traindata")
    (('train', 'images'), ('train', 'data'))
    """
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", unicodedata.normalize("NFKC", name)).lower()
    spaced = re.sub(r"\b(train|training|val|validation|test|testing)(?=data|images|annot)", r"\1 ", spaced)
    spaced = re.sub(r"^(images|labels) t([rs])$", lambda m: f"{m[1]} {_NNUNET[m[2]]}", spaced)
    return tuple(re.findall(r"[^\W\d_]+", spaced))


def core(name: str) -> str:
    """Return what a name says besides a split and words such as "images".

    >>> core("train_ground_truth"), core("Test Set")
    ('groundtruth', '')
    """
    return "".join(word for word in words(name) if word not in SPLITS and word not in _FILLERS)


def names_prediction(name: str) -> bool:
    """Whether a heading says that a model has filled its column.

    >>> names_prediction("y_pred"), names_prediction("PredictedClass"), names_prediction("predator")
    (True, True, False)
    """
    return not {"pred", "preds", "predicted", "prediction", "predictions"}.isdisjoint(words(name))


def composed(name: str) -> str:
    """Return a name with é as one character. macOS may store it as two."""
    return unicodedata.normalize("NFC", name)


def spelling(name: str) -> str:
    """Return what the usual spellings of a folder's name share.

    >>> spelling("No_Tumor "), spelling("007")
    ('no tumor', '7')
    """
    return re.sub(r"^0+(?=\d+$)", "", " ".join(composed(name).casefold().replace("_", " ").split()))


def splits_among(names: Iterable[str], any_words: bool = False) -> dict[str, str]:
    """Return the split of each of some sibling names that has one.

    A name with other words counts only if a sibling has the same words and another split, or with
    ``any_words``.

    >>> splits_among(["seg_train", "seg_test", "bullet_train", "Val2017"])
    {'seg_train': 'train', 'seg_test': 'test', 'Val2017': 'val'}
    """
    named = {name: SPLITS[own[0]] for name in names if (own := [w for w in words(name) if w in SPLITS])}
    evaluation = "test" if "val" in named.values() and "test" not in named.values() else "val"
    kinds: dict[str, set[str]] = {}
    for name, split in named.items():
        kinds.setdefault(core(name), set()).add(split)
    return {
        name: evaluation if split == "eval" else split
        for name, split in named.items()
        if any_words or not (rest := core(name)) or rest in _KINDS_OF_SPLIT or len(kinds[rest]) > 1
    }


def some(names: Iterable[str], most: int = 3) -> str:
    """Return the first few names, on one line.

    >>> some("abcde")
    'a, b, c and 2 more'
    """
    every = list(names)
    shown = ", ".join(name[:120] for name in every[:most])
    shown = "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in shown)
    return shown + (f" and {len(every) - most:,} more" if len(every) > most else "")


def counted(count: int, noun: str = "image") -> str:
    """Return a number with its noun, such as "1 image" or "1,200 rows"."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
