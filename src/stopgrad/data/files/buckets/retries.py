"""Repeat a request that has failed, and say in one line why it fails for good.

Messages name only the kind of a client's error. Its text may quote a header or an address with credentials.
"""

from collections.abc import Callable
from typing import TypeGuard, TypeVar

from stopgrad.errors import FileForbidden, FileGone, ReadFailure, UsageError

Result = TypeVar("Result")

ATTEMPTS, FIRST_PAUSE = 5, 0.6
"""Each pause is random, up to three times the limit of the one before. The first limit is in seconds."""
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
    import tenacity  # here, because local files do not need it

    what = f"cannot {verb} {url}"
    attempts = tenacity.Retrying(
        retry=tenacity.retry_if_exception(lambda error: _is_of_client(error) and _failure(what, error)[1]),
        stop=tenacity.stop_after_attempt(ATTEMPTS) | tenacity.stop_after_delay(PATIENCE),
        wait=tenacity.wait_random_exponential(FIRST_PAUSE, exp_base=3),
        reraise=True,
    )
    try:
        return attempts(request)
    except Exception as error:  # each client has exceptions of its own
        if not _is_of_client(error):
            raise
        failure = _failure(what, error)[0]
    raise failure  # not within the block, which would chain the client's error


def _is_of_client(error: BaseException) -> TypeGuard[Exception]:
    return isinstance(error, Exception) and not isinstance(error, UsageError | MemoryError)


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
