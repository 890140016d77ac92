"""Answers the explorer's old routes."""

from collections.abc import Awaitable, Callable
from typing import Any

from starlette.routing import compile_path

from stopgrad._compat.table import ROUTES
from stopgrad._compat.warning import deprecated


def old_routes(app: Any) -> Callable[..., Awaitable[None]]:
    """Return a middleware that hands requests for old routes to the new ones, without a redirect."""
    patterns = {old: compile_path(old)[0] for old in ROUTES}

    async def forward(scope: dict[str, Any], receive: Any, send: Any) -> None:
        for old, pattern in patterns.items():
            if found := pattern.match(scope.get("path", "")):
                deprecated(old, ROUTES[old], inside="stopgrad")
                scope = {**scope, "path": ROUTES[old].format(**found.groupdict())}
        await app(scope, receive, send)

    return forward
