"""Protection of the explorer from other machines and other web sites.

The server listens only on the loopback address. A page of another site can still send requests to 127.0.0.1.
Such a request has the site's Origin header, or the site's Host name if that name points to 127.0.0.1 (DNS
rebinding). Both are refused. Only the methods GET and HEAD are allowed, and POST for the page "Label". The
explorer's pages may load nothing from other sites (Content-Security-Policy).
"""

from urllib.parse import urlsplit

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

LOOPBACK = frozenset({"127.0.0.1", "localhost", "::1"})
METHODS = frozenset({"GET", "HEAD"})
LONGEST = 8192  # bytes of a query at most
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data: blob:; "
    "connect-src 'self'; form-action 'none'; frame-ancestors 'none'; base-uri 'none'"
)
HEADERS = {
    "content-security-policy": POLICY,
    "x-content-type-options": "nosniff",
    "referrer-policy": "no-referrer",
    "cross-origin-resource-policy": "same-origin",
    "cache-control": "no-cache",
}


class Guard:
    """Middleware that accepts only requests from the explorer's own pages, and adds security headers."""

    def __init__(self, app: ASGIApp, writable: tuple[str, ...] = ()) -> None:
        """``writable`` are the beginnings of the paths that take POST."""
        self.app, self.writable = app, writable

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer or refuse one request."""
        if scope["type"] != "http":
            await self.app(scope, receive, send)
            return

        async def marked(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in HEADERS.items():
                    headers.setdefault(name, value)
            await send(message)

        refused = _refused(scope, self.writable)
        await (self.app if refused is None else refused)(scope, receive, marked)


def _refused(scope: Scope, writable: tuple[str, ...]) -> PlainTextResponse | None:
    headers = Headers(scope=scope)
    if _name(f"//{headers.get('host', '')}") not in LOOPBACK:
        return PlainTextResponse("The Host header names another machine.", 403)
    origin = headers.get("origin")
    if origin is not None and origin.partition("://")[2] != headers["host"]:
        return PlainTextResponse("The Origin header names another site.", 403)
    writes = scope["method"] == "POST" and scope["path"].startswith(writable)
    if scope["method"] not in METHODS and not writes:
        return PlainTextResponse("The explorer only reads.", 405, {"allow": "GET, HEAD"})
    if len(scope["query_string"]) > LONGEST:
        return PlainTextResponse(f"The query is longer than {LONGEST} bytes.", 414)
    if "\0" in scope["path"]:  # older versions of Starlette fail on it
        return PlainTextResponse("No such page.", 404)
    return None


def _name(address: str) -> str | None:
    try:
        return urlsplit(address).hostname
    except ValueError:  # not a valid address
        return None
