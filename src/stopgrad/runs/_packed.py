"""The files of a finished run in memory, so that an object can carry them without a folder."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

from stopgrad._utils.files import link_if_equal, whole_file
from stopgrad.stored.checkpoint import weights_file
from stopgrad.stored.exports import export_files
from stopgrad.stored.run import RunFolder


@dataclass(frozen=True)
class PackedRun:
    """The content of each file, by its path in the run. Equal files share their memory, also in a pickle."""

    files: dict[str, bytes] = field(repr=False)

    @classmethod
    def read(cls, folder: RunFolder) -> "PackedRun":
        """Read what `adapt` or `refit` has written, without the report and any cached features."""
        left_out = {folder.path, folder.report, folder.features, folder.exported}
        places = {
            *vars(folder).values(),
            weights_file(folder.checkpoint),
            *export_files(folder.exported),
        } - left_out
        files, known = {}, dict[bytes, bytes]()
        for place in sorted(places):
            for file in filter(Path.is_file, place.iterdir() if place.is_dir() else [place]):
                content = file.read_bytes()
                files[file.relative_to(folder.path).as_posix()] = known.setdefault(content, content)
        return cls(files)

    def write(self, folder: RunFolder) -> None:
        """Write all files, and wait until they are on the disk."""
        for name, content in self.files.items():
            with whole_file(folder.path / name) as temporary:
                temporary.write_bytes(content)
        link_if_equal(weights_file(folder.checkpoint), export_files(folder.exported)[0])

    @contextmanager
    def unpacked(self, checkpoint: bool) -> Iterator[RunFolder]:
        """Yield a temporary folder with the run, without its export, and perhaps without its checkpoint."""
        with TemporaryDirectory(prefix="stopgrad-") as place:
            folder = RunFolder(Path(place))
            left_out = [folder.exported] if checkpoint else [folder.exported, folder.checkpoint.parent]
            for name, content in self.files.items():
                if (file := folder.path / name).parent not in left_out:
                    file.parent.mkdir(parents=True, exist_ok=True)
                    file.write_bytes(content)
            yield folder
