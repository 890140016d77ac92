"""The base of every settings object: immutable, and strict about names and types."""

from typing import Any, Self

from pydantic import BaseModel, ConfigDict


class Frozen(BaseModel):
    """Settings that cannot be changed after creation.

    Unknown fields and numbers that are not finite are errors. The docstring below a field explains it in
    plain words for users: `stopgrad settings` shows it.
    """

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False, use_attribute_docstrings=True)

    def __setstate__(self, state: dict[Any, Any]) -> None:
        """Give settings that an earlier version pickled the defaults of newer fields."""
        values = vars(type(self).model_construct(**state["__dict__"]))
        super().__setstate__({**state, "__dict__": values})

    def but(self, **changes: Any) -> Self:
        """Return a copy with some fields changed; all fields are validated again.

        Raises:
            pydantic.ValidationError: for an unknown field or a value outside its range.
        """
        return type(self).model_validate({**dict(self), **changes})


def named(value: Any) -> Any:
    """Turn a bare name into settings of that kind: ``"cosine"`` becomes ``{"kind": "cosine"}``."""
    return {"kind": value} if isinstance(value, str) else value
