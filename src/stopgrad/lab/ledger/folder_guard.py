"""The claims read folders by older rules than `stopgrad pretrain`. This finds where that goes wrong."""

from pathlib import Path

from stopgrad._utils.progress import warn
from stopgrad.data.sources import DataSettings, Survey, load_all
from stopgrad.data.sources.finding.folder import LEFT_AS_MASKS
from stopgrad.data.sources.labels.usual_names import counted, some
from stopgrad.errors import UsageError


def check_reading(folder: Path, claims: Survey, rules: int) -> None:
    """Compare what the claims have found by their ``rules`` with what the subfolders mean today.

    Raises:
        UsageError: if the claims would have other classes, or train on masks.
    """
    settings = DataSettings(name="folder", dir=folder, labels="none")
    try:
        today = load_all(settings)
    except UsageError:  # there is nothing to compare with
        return
    advice = (
        f"give them only folders of classes, alone or in train/ and test/ (--set data.rules={rules} goes on)"
    )
    if strangers := set(claims.classes or ()) - set(today.classes or ()):
        names = some(sorted(strangers))
        raise UsageError(f"--data-dir {folder}: the claims would take {names} for classes; {advice}")
    if masks := sum(skipped.count or 1 for skipped in today.skipped if skipped.reason == LEFT_AS_MASKS):
        raise UsageError(f"--data-dir {folder}: the claims would train on {counted(masks, 'mask')}; {advice}")
    if today.partition.groups or set(today.partition.given) - set(claims.read["given"]):
        warn(
            f"--data-dir {folder}: the claims draw their own splits, which can raise all accuracies; "
            f"--set data.rules={settings.rules} keeps the folder's splits and groups"
        )
