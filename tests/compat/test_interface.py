"""Nothing that a release made public disappears. `interface.py` writes the snapshots."""

import ast
import inspect
import re
import runpy
from pathlib import Path
from pkgutil import resolve_name
from types import SimpleNamespace

import pytest

from stopgrad._compat import calls, imports, table
from stopgrad.version import VERSION

HERE = Path(__file__).parent
interface = SimpleNamespace(**runpy.run_path(HERE / "interface.py"))
MEND = "Bring these back, or add rows to src/stopgrad/_compat/table.py:\n"

pytestmark = pytest.mark.filterwarnings("ignore::stopgrad._compat.warning.StopgradDeprecationWarning")


def promised(kind):
    found = sorted(interface.promised(kind))
    assert found
    return found


def accepts(signature, old):
    """Whether every call with the ``old`` parameters fits a signature, and each value reaches its name."""
    old = ast.parse(f"def f{old}: pass").body[0].args
    ordered = [each.arg for each in old.posonlyargs + old.args]
    named = {each.arg: each.arg for each in old.kwonlyargs}
    needed = {name: name for name, default in zip(named, old.kw_defaults, strict=True) if default is None}
    try:
        signature.bind(*ordered[: len(ordered) - len(old.defaults)], **needed)
        signature.bind(*old.posonlyargs, **{each.arg: None for each in old.args}, **named)
        bound = signature.bind(*ordered, **named).arguments
    except TypeError:
        return False
    kinds = {each.kind for each in signature.parameters.values()}
    if old.kwarg and inspect.Parameter.VAR_KEYWORD not in kinds:
        return False
    return all(name == value for name, value in bound.items() if isinstance(value, str))


def adapter_signature(adapter, skipped, today=None):
    """What an adapter takes. Its ``*args`` and ``**kwargs`` only take what today's function does."""
    own = list(inspect.signature(calls.find(table.RESTORED + adapter)).parameters.values())[skipped:]
    if today is None:
        return inspect.Signature(own)
    found = {}
    for each in own:
        passed = {
            each.VAR_POSITIONAL: (each.POSITIONAL_OR_KEYWORD,),
            each.VAR_KEYWORD: (each.KEYWORD_ONLY, each.VAR_KEYWORD),
        }.get(each.kind)
        for one in [p for p in today.parameters.values() if p.kind in passed] if passed else [each]:
            found.setdefault(one.name, one)
    return inspect.Signature(list(found.values()))


def signatures(thing):
    yield (today := inspect.signature(thing))
    is_bound = inspect.isclass(thing) or inspect.ismethod(thing)
    for function in (thing.__init__, thing.__new__) if inspect.isclass(thing) else (thing,):
        if hasattr(function, "old_call"):
            yield adapter_signature(function.old_call.adapter, 1 + is_bound, today)


def is_kept(item):
    name, bracket, rest = item.partition("(")
    module, _, inside = name.partition(":")
    top, _, member = inside.partition(".")
    try:
        thing = resolve_name(f"{module}:{top}")
    except (ImportError, AttributeError):
        return False
    if member and not (hasattr(thing, member) or member in interface.members(thing)):
        return False
    if not bracket:
        return True
    thing = getattr(thing, member, None) if member else thing
    if not callable(thing):
        return name.removeprefix("stopgrad.") in table.RESULTS
    return any(accepts(signature, bracket + rest) for signature in signatures(thing))


def test_modules_names_members_and_arguments_are_kept():
    lost = [item for item in promised("python") if not is_kept(item)]
    assert not lost, MEND + "\n".join(lost)


@pytest.mark.parametrize("kind", ["command", "route", "setting", "value"])
def test_commands_routes_settings_and_values_are_kept(kind):
    today = set(interface.KINDS[kind]())
    today |= {f"stopgrad {flag}" for flag in table.FLAGS}
    today |= {old for old, new in table.ROUTES.items() if new in today}
    today |= {
        f"{key}{sign}{old}" for key, values in table.SETTINGS.items() for old in values for sign in " ="
    }
    lost = [item for item in promised(kind) if not today & {item, re.sub(r"=\d+$", "=N", item)}]
    assert not lost, MEND + "\n".join(lost)


@pytest.mark.parametrize(
    "item",
    [
        "stopgrad.nowhere",
        "stopgrad.diagnostics:nothing",
        "stopgrad.diagnostics.spectrum:nothing",
        "stopgrad:Monitor.nothing",
        "stopgrad:Monitor.due(self)",
        "stopgrad:Monitor(budget=..., every=...)",
        "stopgrad:Monitor.step(self, z1, z2, *, scalars=..., nothing=...)",
        "stopgrad:probe(run=...)",
        "stopgrad:probe(run, **more)",
    ],
)
def test_a_loss_is_noticed(item):
    assert not is_kept(item)


def test_this_version_has_a_snapshot():
    assert (HERE / "snapshots" / f"{VERSION}.txt").is_file()


@pytest.mark.slow
def test_the_keys_of_json_are_kept():
    lost = sorted(set(promised("json")) - runpy.run_path(HERE / "outputs.py")["outputs"]())
    assert not lost, MEND + "\n".join(lost)


def test_every_row_of_the_table_leads_somewhere():
    for module, homes in table.NAMES.items():
        for home in homes:
            calls.find(home)
        for name, address in imports.listed(module).items():
            assert name == "()" or calls.find(f"{module}:{name}") is calls.find(address)
    for address in (*table.MEMBERS, *table.CALLS, *table.RESULTS):
        resolve_name(f"stopgrad.{address.removesuffix('()')}")
    for code in (
        *table.MEMBERS.values(),
        *table.RESULTS.values(),
        *(row.adapter for row in table.CALLS.values()),
    ):
        assert ":" not in code or callable(calls.find(table.RESTORED + code))


def test_the_reference_lists_its_names_one_by_one():
    """A whole module would publish its helpers and constants too."""
    pages = "\n".join(page.read_text("utf-8") for page in interface.ROOT.glob("docs/**/*.md"))
    shown = {name: listed for name, listed in interface.reference(pages) if ":" not in name}
    assert "stopgrad.jobs" in shown
    for module, listed in shown.items():
        assert listed, f"::: {module} needs a list of members"
        assert set(listed) <= set(vars(resolve_name(f"{module}:")))
