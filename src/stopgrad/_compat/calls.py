"""Gives classes their old members, and lets functions take their old arguments."""

from collections.abc import Callable, Iterator, Mapping
from functools import cached_property, partial, reduce, wraps
from importlib import import_module
from types import ModuleType
from typing import Any

from stopgrad._compat.table import CALLS, MEMBERS, RESTORED, RESULTS, Call
from stopgrad._compat.warning import deprecated

Function = Callable[..., Any]

# While a command runs: the arguments that its old flags stand for, by the address of the function
FROM_FLAGS: dict[str, dict[str, str]] = {}


def find(address: str) -> Any:
    """Import ``module`` or ``module:name``, relative to `stopgrad`."""
    module, _, name = address.partition(":")
    found = import_module(f"stopgrad.{module}")
    return getattr(found, name) if name else found


def adapt(module: ModuleType, name: str) -> None:
    """Apply the rows of `MEMBERS`, `CALLS` and `RESULTS` to a module that has just been imported."""

    def rows(table: Mapping[str, Any]) -> Iterator[tuple[str, Any, str]]:
        for address in table:
            if address.startswith(f"{name}:"):
                *path, last = address.partition(":")[2].split(".")
                yield address, reduce(getattr, path, module), last

    for address, owner, member in rows(MEMBERS):
        _add_member(owner, member, MEMBERS[address])
    for table, wrapper in ((RESULTS, _with_old_result), (CALLS, _with_old_arguments)):
        for address, owner, member in rows(table):
            _wrap(owner, member, partial(wrapper, address))


def _wrap(owner: Any, name: str, wrapper: Callable[[Function], Function]) -> None:
    found = vars(owner)[name]
    if isinstance(found, cached_property):
        found.func = wrapper(found.func)
    elif isinstance(found, classmethod | staticmethod):
        setattr(owner, name, type(found)(wrapper(found.__func__)))
    else:
        setattr(owner, name, wrapper(found))


def _with_old_arguments(address: str, function: Function) -> Function:
    row = CALLS[address]
    name = function.__qualname__.partition(".__")[0]

    @wraps(function)
    def either(*args: Any, **kwargs: Any) -> Any:
        if _is_old(row, args, kwargs):
            old = [key for key in row.keywords.split() if key in kwargs] or row.keywords.split()
            named = ", ".join(f"{key}=..." for key in old)
            deprecated(f"{name}({named})" if old else f"this call of {name}", row.instead)
        elif address not in FROM_FLAGS:
            return function(*args, **kwargs)
        return find(RESTORED + row.adapter)(function, *args, **kwargs, **FROM_FLAGS.get(address, {}))

    either.old_call = row  # type: ignore[attr-defined]
    return either


def _is_old(row: Call, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    return not kwargs.keys().isdisjoint(row.keywords.split()) or row.also(args, kwargs)


def _with_old_result(address: str, function: Function) -> Function:
    @wraps(function)
    def both(*args: Any, **kwargs: Any) -> Any:
        return find(RESTORED + RESULTS[address])(function, *args, **kwargs)

    return both


def _add_member(owner: type, member: str, new: str) -> None:
    name, is_method, is_restored = member.removesuffix("()"), member.endswith("()"), ":" in new

    def old(*args: Any, **kwargs: Any) -> Any:
        deprecated(f"{owner.__name__}.{name}", "" if is_restored else f"{owner.__name__}.{new}")
        if is_restored:
            return find(RESTORED + new)(*args, **kwargs)
        if not is_method:
            return getattr(args[0], new)
        # skip overrides under the old name, which come here through super()
        bases = map(vars, type(args[0]).__mro__)
        return next(b[new] for b in bases if new in b and b[new] is not b.get(name))(*args, **kwargs)

    def init_subclass(cls: Any, /, **kwargs: Any) -> None:
        super(owner, cls).__init_subclass__(**kwargs)  # type: ignore[arg-type]
        if name in vars(cls) and new not in vars(cls):
            deprecated(f"{owner.__name__}.{name}", f"{owner.__name__}.{new}")
            setattr(cls, new, vars(cls)[name])

    setattr(owner, name, old if is_method else property(old))
    if is_method and not is_restored:
        owner.__init_subclass__ = classmethod(init_subclass)  # type: ignore[assignment]
