"""Repeat a request that has failed, and say in one line why it fails for good.

Messages name only the kind of a client's error. Its text may quote a header or an address with credentials.
"""

import random
import time
from collections.abc import Callable
from typing import TypeVar

from stopgrad.errors import FileForbidden, FileGone, ReadFailure, UsageError

Result = TypeVar("Result")

PAUSES = (0.2, 1.0, 3.0, 8.0)
"""Mean seconds before each further attempt."""
PATIENCE = 30.0
"""No attempt begins later than so many seconds after the first."""
_OF_CREDENTIALS = ("Credential", "Token", "Profile", "Authentication", "SSO", "RefreshError")
_DENIED = {
    *("AccessDenied", "InvalidObjectState"),  # S3
    "Forbidden",  # Google Cloud
    *("AuthorizationPermissionMismatch", "BlobArchived", "BlobBeingRehydrated"),  # Azure
}


def retried(verb: str, url: str, request: Callable[[], Result]) -> Result:
    """Return the result of a request. ``verb`` says what it does with ``url``.

    Raises:
        FileGone: if there is no such object.
        FileForbidden: if the credentials are valid, but the object is denied or archived.
        ReadFailure: for any other failure.
    """
    pauses, end = list(PAUSES), time.monotonic() + PATIENCE
    while True:
        try:
            return request()
        except (UsageError, MemoryError):
            raise
        except Exception as error:  # each client has exceptions of its own
            failure, may_pass = _failure(f"cannot {verb} {url}", error)
        if not (may_pass and pauses and time.monotonic() < end):
            raise failure
        time.sleep(pauses.pop(0) * random.SystemRandom().uniform(0.5, 1.5))


def _failure(what: str, error: Exception) -> tuple[ReadFailure, bool]:
    """Return our error for that of a client, and whether another attempt may succeed."""
    kind = _kind(error)
    if kind in ("NoSuchBucket", "InvalidBucketName", "ParamValidationError", "ContainerNotFound"):
        return ReadFailure(f"{what}: no such bucket; check its name and the endpoint"), False
    if isinstance(error, FileNotFoundError):
        return FileGone(f"{what}: no such object"), False
    if kind in _DENIED:
        return FileForbidden(f"{what}: {kind}; check your permissions, and that it is not archived"), False
    refused = isinstance(error, PermissionError) or _status(error) in (401, 403)
    if refused or any(word in kind for word in _OF_CREDENTIALS):
        return ReadFailure(f"{what}: no access ({kind}); sign in as for the provider's own client"), False
    return ReadFailure(f"{what}: {kind}; check the network and the server, and try again"), True


def _kind(error: Exception) -> str:
    """Return the provider's code for an error, or else the name of its class."""
    if type(error) is OSError and str(error).startswith("Forbidden:"):  # gcsfs keeps no status for this one
        return "Forbidden"
    response = getattr(error.__cause__, "response", None)
    if isinstance(response, dict):
        code = response.get("Error", {}).get("Code")
    else:
        code = getattr(error, "error_code", None)
        code = getattr(code, "value", code)  # Azure has an enumeration for some of its codes
    return code if isinstance(code, str) and code.isalnum() else type(error).__name__


def _status(error: Exception) -> object:
    """Return the HTTP status of an error of Azure or gcsfs, if it has one."""
    return vars(error).get("status_code") or vars(error).get("code")
