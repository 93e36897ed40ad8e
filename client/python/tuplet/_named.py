"""Stores dataclasses as tuples with named fields."""

from __future__ import annotations

import dataclasses
import types
import unicodedata
from datetime import datetime
from functools import cache
from typing import Any, Generic, Literal, TypeGuard, Union, get_args, get_origin, get_type_hints
from weakref import WeakSet

from typing_extensions import TypeVar

from ._contract import TupletError

T = TypeVar("T", default=Any)
"""The class of a tuple. Any for a plain one."""
T_co = TypeVar("T_co", default=Any, covariant=True)

KINDS: dict[Any, str] = {
    bool: "bool",
    int: "int",
    float: "number",
    str: "string",
    bytes: "bytes",
    datetime: "timestamp",
    list: "list",
    dict: "record",
}
"""The kind of each type, in templates and in definitions."""

defined: WeakSet[type] = WeakSet()
"""The classes that a server has accepted. Another one could have its fields in the wrong order."""


class Where(Generic[T_co]):
    """A template whose matches are instances of a class: see `where`.

    It is not a sequence, because mypy would then take it for a plain template, and infer Any.
    """

    def __init__(self, cls: type[T_co], fields: tuple[Any, ...]) -> None:
        self.type, self.fields = cls, fields

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Where) and (self.type, self.fields) == (other.type, other.fields)

    def __repr__(self) -> str:
        return repr(self.fields)


def where(cls: type[T], /, **conditions: Any) -> Where[T]:
    """Returns a template for a dataclass. Its matches are instances of that class.

        await space.take(tuplet.where(Seat, state="free", price=tuplet.at_most(50)))

    Each condition is a value or a matcher. Other fields can have any value.
    """
    if not is_type(cls):
        raise TypeError(f"expected a dataclass such as Seat, got {cls!r}")
    fields = {position_of(cls, name): each for name, each in conditions.items()}
    leading = (fields.get(position, Any) for position in range(1, max(fields, default=0) + 1))
    return Where(cls, (tag_of(cls), *leading, ...))


def is_type(tag: object) -> TypeGuard[type]:
    return isinstance(tag, type) and dataclasses.is_dataclass(tag)


def type_of(source: object) -> Any:
    """The dataclass of a template or a tag, or None."""
    return source.type if isinstance(source, Where) else source if is_type(source) else None


def tag_of(tag: Any) -> Any:
    """The tag of a dataclass that was defined. Other tags stay as they are."""
    if is_type(tag) and tag not in defined:
        text = f"the dataclass {tag.__name__} has no definition"
        raise TupletError("REQUEST_INVALID", text, f"First call space.define({tag.__name__}).")
    return declared_tag(tag) if is_type(tag) else tag


def declared_tag(cls: type) -> Any:
    """The tag of `OrderLine` is its `__tag__`, or else `orderLine`."""
    return vars(cls).get("__tag__", cls.__name__[0].lower() + cls.__name__[1:])


def position_of(cls: type, name: str) -> int:
    if name not in names_of(cls):
        text = f"{cls.__name__} has no field {name}"
        raise TupletError("FIELD_MISMATCH", text, f"Use one of {', '.join(names_of(cls))}.")
    return names_of(cls).index(name) + 1


def path_of(template: object, field: int | str) -> str:
    """Replaces the name at the start of a field by its position."""
    first, dot, inner = str(field).partition(".")
    if not first.isidentifier():
        return str(field)
    if not isinstance(template, Where):
        text = f"the name {first} needs a template with named fields"
        raise TupletError("FIELD_MISMATCH", text, "Use tuplet.where, or pass a position.")
    return f"{position_of(template.type, normalized(first))}{dot}{inner}"


def normalized(field: int | str) -> str:
    """Spells the name at the start of a field as Python spells identifiers: in the form NFKC."""
    first, dot, inner = str(field).partition(".")
    return f"{unicodedata.normalize('NFKC', first)}{dot}{inner}"


def as_fields(given: Any) -> Any:
    """The tag and the fields of an instance of a dataclass. Anything else stays as it is."""
    cls = class_of(given)
    if not is_type(cls):
        return given
    # The program may have assigned to a misspelt name.
    for name in getattr(given, "__dict__", ()):
        if not name.startswith("_") and not hasattr(cls, name):
            position_of(cls, name)
    return (tag_of(cls), *fields_by_name(given).values(), *newer_fields(given))


def as_found(fields: Any, source: object) -> Any:
    """A plain tuple in the form of the template or the tag that has found it."""
    cls = type_of(source)
    return fields if cls is None else as_instance(cls, fields)


def as_instance(cls: type, fields: tuple[Any, ...]) -> Any:
    """An older tuple can have fewer fields, and a newer one more."""
    newer = fields[len(names_of(cls)) + 1 :]
    has_newer = any(each is not None for each in newer)
    # No constructor runs, because a tuple that was taken would be lost if it raised an exception.
    instance: Any = object.__new__(_carrying(cls, newer) if has_newer else cls)
    for position, name in enumerate(names_of(cls), 1):
        object.__setattr__(instance, name, fields[position] if position < len(fields) else None)
    return instance


def class_of(value: Any) -> Any:
    """The type of a value. For an instance with newer fields, that is the program's dataclass."""
    return getattr(type(value), "_tuplet_class", type(value))


def fields_by_name(instance: Any) -> dict[str, Any]:
    return {name: getattr(instance, name) for name in names_of(class_of(instance))}


def newer_fields(instance: Any) -> tuple[Any, ...]:
    """The values of the fields that a newer program has added (semantics 7.17)."""
    return getattr(type(instance), "_tuplet_newer", ())


def _carrying(cls: type, newer: tuple[Any, ...]) -> type:
    """A subclass that holds newer fields, because `dataclasses.replace` passes on only the class."""

    def own(value: Any) -> Any:
        is_carrier = class_of(value) is cls and newer_fields(value)
        return as_instance(cls, (None, *fields_by_name(value).values())) if is_carrier else value

    members: dict[str, Any] = {
        "_tuplet_class": cls,
        "_tuplet_newer": newer,
        "__slots__": (),
        "__module__": cls.__module__,
        "__qualname__": cls.__qualname__,
        "__hash__": cls.__hash__,
        "__reduce__": lambda x: (as_instance, (cls, (None, *fields_by_name(x).values(), *newer))),
    }
    # A dataclass compares only instances of exactly the same class.
    for name in ("__eq__", "__lt__", "__le__", "__gt__", "__ge__"):
        if (compare := getattr(cls, name)) is not getattr(object, name):
            members[name] = lambda x, other, compare=compare: compare(own(x), own(other))
    return type(cls.__name__, (cls,), members)


def definitions_of(cls: type) -> list[dict[str, Any]]:
    """The fields of a dataclass for a Definition, with the names of their kinds."""
    hints = get_type_hints(cls)
    return [
        {"name": name, **_kind_of(f"{cls.__name__}.{name}", hints[name])} for name in names_of(cls)
    ]


@cache
def names_of(cls: Any) -> list[str]:
    return [field.name for field in dataclasses.fields(cls)]


def _kind_of(name: str, hint: Any) -> dict[str, Any]:
    origin, arguments = get_origin(hint) or hint, get_args(hint)
    if origin in (Union, types.UnionType) and len(arguments) == 2 and type(None) in arguments:
        [inner] = (each for each in arguments if each is not type(None))
        return {**_kind_of(name, inner), "nullable": True}
    if origin is Literal and all(isinstance(each, str) for each in arguments):
        return {"kind": "string", "values": list(arguments)}
    if origin is Any or origin in KINDS:
        return {"kind": KINDS.get(origin, "unspecified")}
    known = ", ".join(each.__name__ for each in KINDS)
    raise TypeError(f"cannot store {name} of type {hint}; use {known}, Any or a Literal of strings")
