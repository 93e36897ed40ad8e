"""Stands in for a stored tuple that its class rejects, so that it fails no listing."""

import sys
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from ._contract import TupletError
from ._models import entries, validated

# The fields that have passed during the current validation.
_accepted: ContextVar[dict[str, Any]] = ContextVar("accepted")


@dataclass(frozen=True)
class Rejected:
    """Takes the place of a field's value. Reading the field raises the error."""

    message: str
    value: Any = field(repr=False)
    stored: Any = field(repr=False)

    def error(self) -> TupletError:
        error = TupletError("FIELD_MISMATCH", self.message, "Correct the value, or the class.")
        error.tuple = self.stored
        return error


def guarded_attribute(instance: Any, name: str) -> Any:
    """The `__getattribute__` of an instance with rejected fields."""
    value = object.__getattribute__(instance, name)
    if isinstance(value, Rejected):
        raise value.error()
    return value


def accepted_fields(cls: type, values: dict[str, Any]) -> dict[str, Any]:
    """The outputs of those fields of a model that pass their own validators."""
    accepted: dict[str, Any] = {}
    with _accepted.set(accepted), suppress(TupletError):
        validated(_guarded_class(cls), values)
    return accepted


def guarded_model(cls: Any, values: dict[str, Any], state: dict[str, Any] | None = None) -> Any:
    """An instance of a subclass, without validation. Some values are Rejected."""
    model: Any = object.__new__(_guarded_class(cls))
    extra: Any = {} if cls.model_config.get("extra") == "allow" else None
    fresh = {"__dict__": values, "__pydantic_fields_set__": {*values}, "__pydantic_extra__": extra}
    model.__setstate__(state or {**fresh, "__pydantic_private__": None})
    if not state:
        with suppress(Exception):  # This sets private attributes, and may use a rejected field.
            model.model_post_init(None)
    return model


@cache
def _guarded_class(cls: Any) -> Any:
    def note(value: Any, validate: Callable[[Any], Any], info: Any) -> Any:
        output = _accepted.get({})[info.field_name] = validate(value)
        return output

    def checked(method: Callable[..., Any]) -> Callable[..., Any]:
        def call(model: Any, **options: Any) -> Any:
            for name in cls.model_fields:
                getattr(model, name)
            return method(model, **options)

        return call

    members = {
        "__module__": cls.__module__,
        "__qualname__": cls.__qualname__,
        "__getattribute__": guarded_attribute,
        "__eq__": lambda x, other: isinstance(other, cls) and entries(x) == entries(other),
        "__hash__": cls.__hash__,
        "__reduce__": lambda x: (guarded_model, (cls, {}, x.__getstate__())),
        "_tuplet_note": sys.modules["pydantic"].field_validator("*", mode="wrap")(note),
        **{x: checked(getattr(cls, x)) for x in ("model_dump", "model_dump_json", "__iter__")},
    }
    guarded: Any = type(cls.__name__, (cls,), members)
    guarded._tuplet_class = cls  # Among the members, it would be a private attribute.
    return guarded
