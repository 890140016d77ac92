"""The images of a folder whose objects are to be read."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from stopgrad.data.files.caches.file_checks import Ints
from stopgrad.data.files.stores import Files
from stopgrad.data.labels.tables.match_files import FileNames, names_of_images
from stopgrad.data.objects.outlines import Geometry, Outlines
from stopgrad.data.settings import DataSettings
from stopgrad.data.tiles._ground import Ground, Points, outline
from stopgrad.errors import UsageError

Classes = Mapping[tuple[int, str], tuple[str, float | None]]
"""The class and the confidence of each object, by its scene and the user's id."""


@dataclass(frozen=True, eq=False)
class Scenes:
    """The ``grounds`` of the scenes and their ``sides``, height and width, both by the row in ``files``.

    ``unknown`` collects the names that `rows` has not found.
    """

    files: Files
    grounds: dict[int, Ground]
    sides: Ints
    settings: DataSettings
    unknown: list[str] = field(default_factory=list)

    @cached_property
    def names(self) -> FileNames:
        """The search for the scenes that a file names."""
        return FileNames(self.files.root, *names_of_images(self.files, list(self.grounds), self.settings))

    def rows(self, names: Sequence[str], lines: Sequence[int]) -> list[int]:
        """Do `FileNames.rows`."""
        rows = self.names.rows([name.strip() for name in names], lines)
        self.unknown.extend(name for name, row in zip(names, rows, strict=True) if row < 0 and name)
        return rows

    def outline(self, scene: int) -> Points:
        """Return the four corners of a scene, in its pixels."""
        return outline(*self.sides[scene])

    def outlines(self, scene: int, objects: Iterable[tuple[object, Geometry]]) -> Outlines:
        """Do `Outlines.of` for a scene."""
        return Outlines.of(objects, *self.sides[scene].tolist())

    def check_size(self, scene: int, height: float, width: float) -> None:
        """Raise `UsageError` if the objects were found in a picture of another size."""
        own_height, own_width = self.sides[scene].tolist()
        if (height, width) != (own_height, own_width):
            is_turned = (width, height) == (own_height, own_width)
            raise UsageError(
                f"is for {width:.0f}x{height:.0f} pixels, but {self.files.name(scene)} has "
                f"{own_width}x{own_height}"
                + (", once it is turned as its EXIF tag says" * is_turned)
                + "; find the objects in the image as it is"
            )
