"""A user's own terms, which are added to a method's loss."""

from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any, ClassVar

from pydantic import BeforeValidator
from torch import Tensor, nn

from stopgrad._utils.own import Own, asked_for, is_code
from stopgrad.errors import UsageError
from stopgrad.methods.own import NODES, OwnCode, joint


class Term(Own):
    """Your own function or module from a step's vectors to a number. Its options are settings.

    It names what it needs: h, z, p or t for a tensor (B, D) of each view, or z1, z2 and so on for one view.
    Unless it has an option ``weight`` itself, it gets one that multiplies its value.
    """

    role: ClassVar[str] = "terms"
    built_with: ClassVar[tuple[str, ...]] = ("dim",)
    called_with: ClassVar[tuple[str, ...]] = (*NODES, *(f"{node}{view}" for node in NODES for view in (1, 2)))

    @classmethod
    def _options_of(cls, code: Callable[..., Any], name: str) -> tuple[dict[str, Any], bool]:
        defaults, takes_any = super()._options_of(code, name)
        return defaults if _has_weight(code) else {"weight": 1.0, **defaults}, takes_any

    def _arguments_for(self, code: Callable[..., Any]) -> dict[str, Any]:
        return {name: value for name, value in self.options.items() if name != "weight" or _has_weight(code)}

    def build(self, dim: int) -> "TermModule":
        """Return the module for projections of width ``dim``."""
        return TermModule(OwnCode(self, dim=dim), 1.0 if _has_weight(self.passed) else self.options["weight"])


def _has_weight(code: Callable[..., Any]) -> bool:
    return bool(asked_for(code, {"weight": None}))


class TermModule(nn.Module):
    """Computes a term on the joint batch of all processes."""

    def __init__(self, own: OwnCode, weight: float) -> None:
        super().__init__()
        if not own.asked:
            raise UsageError(
                f"terms: {own.settings.code} must name its arguments {', '.join(Term.called_with)}"
            )
        self.own, self.weight = own, weight

    def forward(self, nodes: Mapping[str, Sequence[Tensor | None]]) -> Tensor:
        # every process must gather them in the same order
        asked = {name: joint(self._node(name, nodes[name[0]])) for name in sorted(self.own.asked)}
        return self.weight * self.own.loss(**asked)

    def _node(self, name: str, views: Sequence[Tensor | None]) -> Tensor | list[Tensor]:
        """Return a node of one view, or of all views that its network sees."""
        if not name[1:]:
            return [view for view in views if view is not None]
        if len(views) < int(name[1]) or (view := views[int(name[1]) - 1]) is None:
            raise UsageError(
                f"terms: {self.own.settings.code} asks for {name}, but its network sees no view {name[1]}"
            )
        return view


def by_name(terms: Any) -> Any:
    """Turn a term, a list of terms, or terms by name into their settings by name; none become None."""
    terms = [terms] if is_code(terms) else terms
    if isinstance(terms, list | tuple):
        if not all(map(is_code, terms)):
            raise ValueError("each term is a function or a module")
        own = [Term.of(term) for term in terms]
        terms = {term["code"]: term for term in own}
        if len(terms) < len(own):
            raise ValueError("two terms have the same name; give them as a dictionary with other names")
    if not isinstance(terms, Mapping):
        return terms
    for name, term in terms.items():
        if not str(name).isidentifier():
            raise ValueError(f"the name of a term is a word such as spread, got {name!r}")
        if isinstance(term, Mapping) and "sha256" not in term:
            known = [other for other, one in terms.items() if not isinstance(one, Mapping) or "sha256" in one]
            raise ValueError(f"the method has no term {name}; it has {', '.join(known) or 'none'}")
    kept = {
        name: Term.of(term) if is_code(term) else term for name, term in terms.items() if term is not None
    }
    return kept or None


Terms = Annotated[dict[str, Term] | None, BeforeValidator(by_name)]
