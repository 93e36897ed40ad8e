"""Stores dataclasses as tuples with named fields."""

from __future__ import annotations

import dataclasses
import types
import unicodedata
from datetime import datetime
from functools import cache
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints
from weakref import WeakSet

from ._contract import TupletError

KINDS = {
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

_TAG_KEY = "$tag"

defined: WeakSet[type] = WeakSet()
"""The classes that a server has accepted. Another one could have its fields in the wrong order."""


class Where(tuple[Any, ...]):
    """A template for a dataclass: see `where`."""

    type: type


def where(cls: type, /, **conditions: Any) -> Where:
    """Returns a template for a dataclass. Its matches are instances of that class.

        await space.take(tuplet.where(Seat, state="free", price=tuplet.at_most(50)))

    Each condition is a value or a matcher. Other fields can have any value.
    """
    if not is_type(cls):
        raise TypeError(f"expected a dataclass such as Seat, got {cls!r}")
    last = max((position_of(cls, name) for name in conditions), default=0)
    template = Where(
        (tag_of(cls), *(conditions.get(name, Any) for name in _names(cls)[:last]), ...)
    )
    template.type = cls
    return template


def is_type(tag: object) -> bool:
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
    if name not in _names(cls):
        text = f"{cls.__name__} has no field {name}"
        raise TupletError("FIELD_MISMATCH", text, f"Use one of {', '.join(_names(cls))}.")
    return _names(cls).index(name) + 1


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
    cls: Any = type(given)
    if not is_type(cls):
        return given
    # The program may have assigned to a misspelt name.
    for name in getattr(given, "__dict__", ()):
        if not name.startswith("_") and not hasattr(cls, name):
            position_of(cls, name)
    return (tag_of(cls), *(getattr(given, name) for name in _names(cls)))


def as_instance(cls: type, fields: tuple[Any, ...]) -> Any:
    """An older tuple can have fewer fields, and a newer one more."""
    # No constructor runs, because a tuple that was taken would be lost if it raised an exception.
    instance: Any = object.__new__(cls)
    for position, name in enumerate(_names(cls), 1):
        object.__setattr__(instance, name, fields[position] if position < len(fields) else None)
    return instance


def instances_as_records(result: Any) -> Any:
    """Prepares the result of a step: each instance of a defined dataclass becomes a marked dict."""
    cls: Any = type(result)
    if cls in defined:
        fields = {name: getattr(result, name) for name in _names(cls)}
        return {_TAG_KEY: declared_tag(cls), **fields}
    if isinstance(result, dict):
        return {key: instances_as_records(each) for key, each in result.items()}
    if isinstance(result, (list, tuple)):
        return [instances_as_records(each) for each in result]
    return result


def records_as_instances(result: Any) -> Any:
    """Reverses `instances_as_records`. The class may have gained or lost fields since then."""
    if isinstance(result, list):
        return [records_as_instances(each) for each in result]
    if not isinstance(result, dict):
        return result
    tag = result.get(_TAG_KEY)
    classes = [cls for cls in defined if declared_tag(cls) == tag] if _TAG_KEY in result else []
    if not classes:
        return {key: records_as_instances(each) for key, each in result.items()}
    cls = min(classes, key=lambda each: len(result.keys() ^ _names(each)))
    return as_instance(cls, (tag, *map(result.get, _names(cls))))


def definitions_of(cls: type) -> list[dict[str, Any]]:
    """The fields of a dataclass for a Definition, with the names of their kinds."""
    hints = get_type_hints(cls)
    return [
        {"name": name, **_kind_of(f"{cls.__name__}.{name}", hints[name])} for name in _names(cls)
    ]


@cache
def _names(cls: type) -> list[str]:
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
    raise TypeError(
        f"cannot store {name} of type {hint}; use {known}, Any or a Literal of strings"
    )
