"""The batch of each image, such as its lab or plate, as ``data.batch`` names it."""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import replace

from stopgrad._utils.paths import printable
from stopgrad.data.files.stores import Store
from stopgrad.data.labels.folders.folder_layout import Folder, Layout, Tree, guessed_layout
from stopgrad.data.settings import DataSettings
from stopgrad.data.tiles.grid import file_of
from stopgrad.data.usual_names import composed, counted
from stopgrad.errors import UsageError


def layout_beside_batches(tree: Tree, level: int | None) -> Layout:
    """Guess a layout as if all folders of the batches' ``level`` had one name, so they are no classes."""
    if level is None:
        return guessed_layout(tree)
    alias = {one: (*one[: level - 1], "*", *one[level:]) if len(one) >= level else one for one in tree}
    merged = defaultdict[Folder, list[str]](list)
    for folder, names in tree.items():
        merged[alias[folder]] += names
    layout = guessed_layout(dict(merged))

    def restored(values: Mapping[Folder, str]) -> dict[Folder, str]:
        return {folder: values[alias[folder]] for folder in tree if alias[folder] in values}

    return replace(
        layout, split=restored(layout.split), label=restored(layout.label), group=restored(layout.group)
    )


def batches_in_paths(store: Store, rows: Iterable[int], settings: DataSettings) -> dict[int, str]:
    """Return the batches by row that a level of subfolders or a regular expression gives."""
    if (level := settings.batch_level) is not None:
        pattern = re.compile(f"^(?:[^/]+/){{{level - 1}}}([^/]+)/")
    elif settings.batch and "(" in settings.batch:
        pattern = re.compile(settings.batch)
    else:
        return {}
    matches = ((row, pattern.search(composed(file_of(store.name(row))))) for row in rows)
    return {row: printable("/".join(match.groups(""))) for row, match in matches if match}


def no_batches(settings: DataSettings) -> UsageError:
    """Return the error for settings that name batches, of which none was found."""
    if (level := settings.batch_level) is not None:
        why = f"no image lies {counted(level, 'folder')} deep"
    elif settings.batch_column:
        why = "neither the table of labels nor metadata.csv has values in such a column"
    else:
        why = "matches no path"
    return UsageError(
        f"--batch {settings.batch or level}: {why}; name the labs or plates by a column, or by a level of "
        "subfolders, 1 for the top"
    )
