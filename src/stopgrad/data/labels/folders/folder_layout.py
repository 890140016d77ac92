"""Read splits, classes and groups from the names of folders. No file is opened here.

A folder is the tuple of the names on its path. Every guess that could be wrong leaves a note, which names the
folder and the setting that decides.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import product

from stopgrad.data.labels.interpreter import labels_of, named_classes
from stopgrad.data.usual_names import (
    GROUPS,
    IMAGES,
    LABELLED,
    MASKS,
    SPLITS,
    UNLABELLED,
    core,
    counted,
    some,
    spelling,
    splits_among,
    words,
)
from stopgrad.errors import UsageError

Folder = tuple[str, ...]
Tree = Mapping[Folder, Collection[str]]
"""The names of the images that lie directly in each folder."""

FEWEST_GROUPS = 4
"""Subfolders of the classes are taken for groups if they have at least this many different names."""
_MASK_ENDING = re.compile(r"[ _.-](masks?|gt|seg|segmentation|labels?)([_-]?\d+)?$", re.IGNORECASE)
_OUTPUT_ENDING = re.compile(r"_(cp_masks|cp_outlines|cp_output|outlines|flows|dP)(_cp_masks)?$")
"""What Cellpose writes beside an image."""
_PICTURES = {"raw", "rgb", "input", "inputs", "original", "originals", "photos", "frames", "leftbit"}


@dataclass
class Layout:
    """The split, the class and the group of those folders that have one.

    ``notes`` are about the splits. ``class_notes`` matter only if the labels come from the folders.
    If the classes are numbered like patients, ``as_groups`` is the layout in which they are groups.
    ``question`` is a doubt that the user must settle.
    """

    split: dict[Folder, str] = field(default_factory=dict)
    label: dict[Folder, str] = field(default_factory=dict)
    group: dict[Folder, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    class_notes: list[str] = field(default_factory=list)
    as_groups: "Layout | None" = None
    question: str | None = None


def stated_layout(tree: Tree, pattern: str) -> Layout:
    """Read folders as ``data.layout`` says; `UsageError` if they do not fit it."""
    layout, children = Layout(), _children(tree)
    for depth, level in enumerate(pattern.split("/")):
        names = {folder: folder[depth] for folder in tree if len(folder) > depth}
        if not names and level not in ("flat", "any"):
            raise UsageError(f"data.layout={pattern}: no image lies {counted(depth + 1, 'folder')} deep")
        if level == "class":
            layout.label = names
        elif level == "group":
            layout.group = names
        elif level == "split":
            known = {parent: splits_among(own) for parent, own in children.items() if len(parent) == depth}
            for folder, name in names.items():
                if name in known[folder[:depth]]:
                    layout.split[folder] = known[folder[:depth]][name]
                elif core(name) not in UNLABELLED:
                    raise UsageError(
                        f"data.layout={pattern}: {_shown([folder[: depth + 1]])} is not called train, val or "
                        "test; rename it, or leave it out with data.exclude"
                    )
    layout.label = _classes(layout.label, layout.split)
    return layout


def guessed_layout(tree: Tree) -> Layout:
    """Read folders by their names: splits at any depth, and as classes the first level that branches."""
    layout, tops = Layout(), _split_folders(tree)
    depths: dict[Folder, int] = {}  # where the name of the split is
    for folder in tree:
        if top := next((top for top in _path(folder) if top in tops), None):
            layout.split[folder], depths[folder] = tops[top], len(top) - 1
    named = [folder for folder in tree if all(named_classes(folder).values())]
    inside, outside = ([folder for folder in named if (folder in depths) == want] for want in (True, False))
    if "train" not in layout.split.values():  # the images outside are the training images
        inside, outside = named, []
    places = _class_places({folder: range(depths.get(folder, -1) + 1, len(folder)) for folder in inside})
    places = _without_wrappers(places, depths)
    apart = _differ_by_split(places, layout.split)
    bare = not places or (bool(depths) and places.keys().isdisjoint(depths))
    if bare or apart or _images(tree, outside) > _images(tree, inside):
        above = _class_places({folder: range(depths.get(folder, len(folder))) for folder in named})
        if len({folder[at] for folder, at in above.items() if folder in depths}) > 1 or (
            above and all(depths.values()) and _images(tree, outside) > _images(tree, inside)
        ):
            places, apart, outside = above, False, []
    names = {folder: folder[at] for folder, at in places.items()}
    if apart:
        layout.group, first = names, next(iter(places))
        layout.class_notes.append(
            f"the splits share no subfolder, so those like {_shown([first])} are groups; if they are "
            f"classes, {_setting({depths.get(first): 'split', places[first]: 'class'})}"
        )
    elif places:
        layout.label = _classes(names, layout.split)
        _read_subfolders(tree, layout, places, depths)
        _note_doubts(tree, layout, inside if outside else named)
        _note_numbered(layout, places, depths)
    elif len({core(one[depths[one]]) for one in inside if layout.split.get(one) == "train"} - {""}) > 1:
        layout.label = {one: name for one in inside if (name := core(one[depths[one]]))}  # train_cat
    else:
        _ask_beside_images(layout, inside)
    if outside:
        classes = set(layout.label.values())
        layout.label |= {one: one[1] for one in outside if len(one) > 1 and one[1] in classes}
        layout.notes.append(
            f"{counted(_images(tree, outside))} outside the folders of the splits, added to train: "
            f"{some(_files(tree, outside))}; data.exclude leaves files out, data.layout names the levels"
        )
    return layout


def mask_folders(tree: Tree) -> list[Folder]:
    """Return the folders of segmentation masks. A class may be called "mask" too, so the siblings decide."""
    children, found = _children(tree), []
    for parent, names in children.items():
        plain = any(_of_images(name) and not core(name) for name in names)
        endings = ("masks", "groundtruth") if plain else ("groundtruth",)
        masks = [name for name in names if core(name) in MASKS or core(name).endswith(endings)]
        others = [name for name in names if name not in masks]
        pictures = [name for name in others if not _PICTURES.isdisjoint((core(name), *words(name)[-1:]))]
        for name in masks:
            own, word = (*parent, name), core(name).removesuffix("s")
            if any(word in core(other) and core(other) not in LABELLED | UNLABELLED for other in others):
                continue  # mask and no_mask
            if (
                any(words(other) and not core(other) for other in others)
                or (others and all(core(other) in _PICTURES for other in others))
                or any(_named_alike(tree, children, own, (*parent, other)) for other in pictures)
                or (len(others) == 1 and _of_images(others[0]))
                or (parent in tree and not others)
                or (own in children and set(children[own]) <= set(others))
                or (len(others) == 1 and _named_alike(tree, children, own, (*parent, others[0])))
            ):
                found.append(own)
    return found


def twin_folders(tree: Tree) -> Iterator[tuple[Folder, Folder]]:
    """Yield each folder that repeats the file names of a folder such as images/ beside it, with that one.

    >>> list(twin_folders({("images",): ["a.jpg"], ("inst",): ["a.npy"], ("more",): ["b.jpg"]}))
    [(('inst',), ('images',))]
    """
    children = _children(tree)
    for parent, names in children.items():
        plain = [name for name in names if _of_images(name) and not core(name)]
        others = [name for name in names if core(name) and core(name) not in LABELLED | UNLABELLED]
        for name, images in product(others, plain):
            if _named_alike(tree, children, own := (*parent, name), (*parent, images)):
                yield own, (*parent, images)


def mask_files(names: Iterable[str], outputs: bool = True) -> set[str]:
    """Return the files of one folder that are the mask of another, or one of the ``outputs`` of Cellpose.

    >>> mask_files(["a.jpg", "a_mask.png", "face_mask.jpg"])
    {'a_mask.png'}
    """
    stems = {name: _stem(name) for name in names}
    masks = {name: stem[: end.start()] for name, stem in stems.items() if (end := _MASK_ENDING.search(stem))}
    if outputs:
        masks |= {
            name: stem[: end.start()] for name, stem in stems.items() if (end := _OUTPUT_ENDING.search(stem))
        }
    if not masks:
        return set()
    images = {re.sub(r"[_-](image|img|sat|rgb|raw)$", "", stem) for stem in stems.values()}
    images.update(stems.values())
    return {name for name, stem in masks.items() if stem in images}


def is_called_mask(name: str) -> bool:
    """Whether a file's name ends as that of a mask, or of another output of Cellpose."""
    return bool(_MASK_ENDING.search(stem := _stem(name)) or _OUTPUT_ENDING.search(stem))


def image_names(mask: str, example: str) -> list[str]:
    """Return the names that the image of a mask may have, in a folder that holds the file ``example``.

    >>> image_names("a_nuclei.png", "b.jpg")
    ['a_nuclei.png', 'a_nuclei.jpg', 'a.jpg']
    """
    stem, suffix = _stem(mask), example.removeprefix(_stem(example))
    return [mask, stem + suffix, re.sub(r"([-_. ][^\W\d_]+)+$", "", stem) + suffix]


def is_of_pictures(name: str) -> bool:
    """Whether a folder has a name such as images or raw, which no class has."""
    return (_of_images(name) and not core(name)) or core(name) in ("raw", "rgb", "input", "inputs")


def _stem(name: str) -> str:
    return name.removesuffix(".gz").rpartition(".")[0]


def _of_images(name: str) -> bool:
    return not IMAGES.isdisjoint(words(name))


def _named_alike(tree: Tree, children: Mapping[Folder, list[str]], masks: Folder, images: Folder) -> bool:
    """Whether nearly all files below ``masks`` have the name of a file below ``images``."""

    def stems(folder: Folder) -> set[str]:
        own = {_MASK_ENDING.sub("", _stem(name)) for name in tree.get(folder, ())}
        return own.union(*(stems((*folder, name)) for name in children.get(folder, ())))

    return len((own := stems(masks)) & stems(images)) >= 0.9 * len(own)


def _path(folder: Folder) -> list[Folder]:
    return [folder[: depth + 1] for depth in range(len(folder))]


def _children(tree: Tree) -> dict[Folder, list[str]]:
    found: dict[Folder, list[str]] = defaultdict(list)
    for folder in dict.fromkeys(step for leaf in tree for step in _path(leaf)):
        found[folder[:-1]].append(folder[-1])
    return dict(found)


def _split_folders(tree: Tree) -> dict[Folder, str]:
    """Return the folders that are splits. One name alone may be a class: train beside bus."""
    sure: dict[Folder, str] = {}
    possible: dict[Folder, str] = {}
    children, ends = _children(tree), Counter(folder[-1] for folder in tree if folder)
    for parent, names in children.items():
        if not (splits := splits_among(names)):
            continue
        inner = {name for split in splits for name in children.get((*parent, split), ())}
        alike = {name for name in names if len(inner.intersection(children.get((*parent, name), ()))) > 1}
        worded = splits_among({*splits, *alike}, any_words=True)
        if alike <= worded.keys() and len(set(worded.values())) > 1:
            splits = worded  # test_hard/cat beside train/cat
        others = [name for name in names if name not in splits and core(name) not in UNLABELLED]
        kinds = set(splits.values())
        plain = all(inner.issuperset(children.get((*parent, name), ())) for name in others)
        alone = (
            kinds == {"train"}
            and len(splits) == 1
            and not (len(inner) > 1 and inner == splits_among(inner).keys())
            and (not others or (len(inner) > 1 and len(others) <= 2 and plain))
        )
        # every folder of images has one subfolder, such as test/, with fewer of them
        paired = len(names) == 1 and not inner and 2 * ends[names[0]] == len(tree)
        set_aside = paired and len(tree.get(parent, ())) >= len(tree[*parent, *names])
        is_sure = len(kinds) > 1 or alone or set_aside or not inner.isdisjoint(others)
        (sure if is_sure else possible).update({(*parent, name): split for name, split in splits.items()})
    levels = {(len(folder), folder[-1]) for folder in sure}
    return sure | {folder: split for folder, split in possible.items() if (len(folder), folder[-1]) in levels}


def _class_places(depths: Mapping[Folder, range]) -> dict[Folder, int]:
    """Return the depth of each folder's class: of the first of its ``depths`` at which the names differ."""
    left = {folder: own for folder, own in depths.items() if own}
    while left:
        names = {folder[own[0]] for folder, own in left.items()}
        empty = {name for name in names if core(name) in LABELLED or (not core(name) and _of_images(name))}
        beside = {folder[: own[0]] for folder, own in left.items() if folder[own[0]] not in empty}
        few = len(names - empty) < 2
        again = _holds_the_others(left, names)
        passed = {
            folder
            for folder, own in left.items()
            if (folder[own[0]] in empty and (few or len(own) > 1 or folder[: own[0]] not in beside))
            or _repeats_split(folder, own)
            or folder[own[0]] == again
        }
        deeper = {folder: own for folder in passed if len(own := left[folder]) > 1}
        parents = {folder[: own[0]] for folder, own in deeper.items()}
        rest = {
            folder: own
            for folder, own in left.items()
            if folder not in passed and folder[: own[0]] in parents
        }
        if len({one[own[1]] for one, own in deeper.items()}) > len(
            {one[own[0]] for one, own in rest.items()}
        ):
            left = {
                folder: own for folder, own in left.items() if folder not in rest
            }  # docs beside images/cat
        if not passed and len(names) > 1:
            return {folder: own[0] for folder, own in left.items()}
        moved = {folder: own[1:] if not passed or folder in passed else own for folder, own in left.items()}
        left = {folder: own for folder, own in moved.items() if own}
    return {}


def _holds_the_others(depths: Mapping[Folder, range], names: set[str]) -> str | None:
    """Return the name that has all other ``names`` below it, as pets/cat and pets/dog beside cat and dog."""
    inner = defaultdict(set)
    for folder, own in depths.items():
        if len(own) > 1 and folder[own[1]] in names:
            inner[folder[own[0]]].add(folder[own[1]])
    if len(inner) != 1 or len(names) < 3:
        return None
    name, below = inner.popitem()
    return name if below == names - {name} else None


def _without_wrappers(places: Mapping[Folder, int], depths: Mapping[Folder, int]) -> dict[Folder, int]:
    """Forget a class that only repeats the name of its split and is alone there, as in test/test."""
    inside, uses = (
        Counter(one[:at] for one, at in places.items()),
        Counter(one[at] for one, at in places.items()),
    )
    return {
        one: at
        for one, at in places.items()
        if not (one in depths and one[at] == one[depths[one]] and inside[one[:at]] == uses[one[at]] == 1)
    }


def _repeats_split(folder: Folder, depths: range) -> bool:
    """Whether an archive was unpacked into a folder of its own name, as in train/train/cat."""
    at = depths[0]
    repeated = at > 0 and len(depths) > 1 and folder[at] == folder[at - 1]
    return repeated and not SPLITS.keys().isdisjoint(words(folder[at]))


def _differ_by_split(places: Mapping[Folder, int], split: Mapping[Folder, str]) -> bool:
    """Whether held-out images lie in other subfolders than training images, as those of patients do."""
    names: dict[bool, set[str]] = {True: set(), False: set()}
    for folder, at in places.items():
        names[split.get(folder, "train") == "train"].add(spelling(folder[at]))
    return bool(names[True]) and len(names[False]) > 1 and names[True].isdisjoint(names[False])


def _classes(names: Mapping[Folder, str], split: Mapping[Folder, str]) -> dict[Folder, str]:
    """Return the class that each name means. test/Cat has that of train/cat, unless train has both."""
    meant, _ = labels_of(names.values(), classes=names.values())
    names = {folder: meant[name] for folder, name in names.items() if name in meant}
    known: dict[str, set[str]] = defaultdict(set)
    for folder, name in names.items():
        if split.get(folder, "train") == "train":
            known[spelling(name)].add(name)
    only = {key: min(spellings) for key, spellings in known.items() if len(spellings) == 1}
    return {folder: only.get(spelling(name), name) for folder, name in names.items()}


def _read_subfolders(
    tree: Tree, layout: Layout, places: Mapping[Folder, int], depths: Mapping[Folder, int]
) -> None:
    """Take the subfolders of the classes for groups, such as clips or patients, if there are enough."""
    below = _class_places(
        {folder: range(max(at, depths.get(folder, 0)) + 1, len(folder)) for folder, at in places.items()}
    )
    if not below:
        return
    sizes: Counter[str] = Counter()
    for folder, at in below.items():
        sizes[folder[at]] += len(tree[folder])
    in_class = Counter(label for label, _ in {(layout.label[one], one[at]) for one, at in below.items()})
    first, images = next(iter(below)), _images(tree, places)
    many = len(sizes) >= FEWEST_GROUPS and sum(in_class.values()) >= 2 * len(in_class) + 2
    if many and 3 * max(sizes.values()) <= images:
        # a name may occur in several classes, as a patient does
        layout.group = _groups({one: one[at] for one, at in below.items()}, layout.split)
    what = "are groups, each kept in one split" if layout.group else "only divide their class"
    layout.class_notes.append(
        f"subfolders like {_shown([first[: below[first] + 1]])} {what} (see data.group); if they are the "
        f"classes, {_setting({depths.get(first): 'split', below[first]: 'class'})}"
    )


def _groups(names: Mapping[Folder, str], split: Mapping[Folder, str]) -> dict[Folder, str]:
    """Return a group for each name. It begins with the name's split, or the first of its splits."""
    splits = defaultdict(set)
    for folder, name in names.items():
        splits[name].add(split.get(folder, ""))
    order = ("", "train", "test", "val").index
    return {one: f"{min(splits[name], key=order)}/{name}".lstrip("/") for one, name in names.items()}


def _note_doubts(tree: Tree, layout: Layout, folders: Iterable[Folder]) -> None:
    classes = sorted(set(layout.label.values()))
    if odd := [
        *splits_among(classes),
        *(name for name in classes if core(name) in MASKS or name.lower() in IMAGES),
    ]:
        layout.class_notes.append(
            f"read as a class, in spite of its name: {some(odd)}; data.layout names the levels, "
            "data.exclude leaves folders out"
        )
    if loose := [
        one for one in folders if one not in layout.label and layout.split.get(one) in (None, "train")
    ]:
        layout.class_notes.append(
            f"{counted(_images(tree, loose))} outside the folders of the classes, used for training only: "
            f"{some(_files(tree, loose))}; if the folders are no classes, add --set data.layout=flat"
        )


def _note_numbered(layout: Layout, places: Mapping[Folder, int], depths: Mapping[Folder, int]) -> None:
    """Note classes such as plate1 and plate2, and give those such as patient1 their layout as groups."""
    kinds, first = {core(name) for name in layout.label.values()}, next(iter(places))
    kind = kinds.pop().removesuffix("id") if len(kinds) == 1 else None
    shown, split = _shown([first[: places[first] + 1]]), {depths.get(first): "split"}
    if kind in (*GROUPS, "p", "plate", "study", "series"):
        layout.class_notes.append(
            f"folders like {shown} are read as classes; if each must stay in one split, "
            f"{_setting(split | {places[first]: 'group'})}"
        )
    if kind in GROUPS and len(set(layout.label.values())) >= FEWEST_GROUPS:
        note = (
            f"folders like {shown} are groups, each kept in one split; if they are the classes, "
            f"{_setting(split | {places[first]: 'class'})}"
        )
        below = []
        if len(first) > places[first] + 1:
            setting = _setting(split | {places[first]: "group", len(first) - 1: "class"})
            below = [f"if folders like {_shown([first])} are classes, {setting}"]
        groups = _groups(layout.label, layout.split)
        layout.as_groups = Layout(layout.split, {}, groups, class_notes=[note, *below])


def _ask_beside_images(layout: Layout, folders: Collection[Folder]) -> None:
    """Ask about the folders beside images/, which may hold masks under an unusual name."""
    parents = {one[:-1] for one in folders if one and one[-1].lower() in IMAGES}
    if odd := [one for one in folders if one and one[:-1] in parents and core(one[-1])]:
        layout.question = (
            f"{_shown(odd)} may hold masks; give them to --objects, or leave them out with --set "
            "data.exclude=FOLDER; if they are images, add --set data.layout=flat, or name the levels there"
        )


def _setting(levels: Mapping[int | None, str]) -> str:
    depth = max(at for at in levels if at is not None)
    return "add --set data.layout=" + "/".join(levels.get(at, "any") for at in range(depth + 1))


def _images(tree: Tree, folders: Iterable[Folder]) -> int:
    return sum(len(tree[folder]) for folder in folders)


def _files(tree: Tree, folders: Iterable[Folder]) -> Iterable[str]:
    return ("/".join((*folder, name)) for folder in folders for name in tree[folder])


def _shown(folders: Iterable[Folder]) -> str:
    return some("/".join(folder) + "/" for folder in folders)
