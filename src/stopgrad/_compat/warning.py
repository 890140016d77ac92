"""The warning about an old name."""

import sys
import warnings


class StopgradDeprecationWarning(DeprecationWarning):
    """A program uses something that an earlier release offered, and that is no longer documented."""


def deprecated(what: str, instead: str = "", inside: str = "stopgrad._compat") -> None:
    """Warn at the nearest calling line that is not in the package ``inside``.

    By default, Python shows the warning only if this line is in the main script.
    """
    frame = sys._getframe(1)
    skipped = (f"{inside}.", "contextlib.", "importlib.", "_frozen_importlib")
    while frame.f_back and f"{frame.f_globals.get('__name__')}.".startswith(skipped):
        frame = frame.f_back
    warnings.warn_explicit(
        f"{what} is deprecated" + (f"; use {instead}" if instead else ""),
        StopgradDeprecationWarning,
        frame.f_code.co_filename,
        frame.f_lineno,
        frame.f_globals.get("__name__", "<string>"),
        frame.f_globals.setdefault("__warningregistry__", {}),
    )
