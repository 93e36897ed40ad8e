"""Stores the results of steps so that they come back as they were.

A datetime, a tuple and a dataclass would come back as a Timestamp, a list and a dict. So each is
wrapped in a dict that names its type, with the keys of the TypeScript SDK where that has the type.
"""

from datetime import UTC, datetime, timedelta, timezone
from enum import Enum
from typing import Any, TypeVar
from weakref import WeakSet
from zoneinfo import ZoneInfo

from ._contract import TupletError
from ._failure import SLEPT
from ._named import (
    class_of,
    declared_tag,
    defined,
    instance_of,
    is_type,
    names_of,
    rejected_in,
    step_values,
)
from ._values import Timestamp, plain, value_of

C = TypeVar("C", bound=type)

_DATE, _ZONE = "tuplet/date", "tuplet/zone"
_NAMED, _NAMES, _CLASS = "tuplet/tuple", "tuplet/names", "tuplet/class"
_TUPLE, _BIGINT, _BUFFER = "tuplet/python-tuple", "tuplet/bigint", "tuplet/buffer"
# Marks an instance that already had a bad field when its step returned it.
_REJECTED = "tuplet/rejected"
_MARKS = {_DATE, _NAMED, _TUPLE, _BIGINT, _BUFFER}

_registered: WeakSet[type] = WeakSet()


def step_result(cls: C) -> C:
    """A decorator that lets steps return a dataclass or a model. A defined one needs none."""
    if not is_type(cls):
        raise TypeError(f"expected a dataclass or a model, got {cls!r}; put this above @dataclass")
    _registered.add(cls)
    return cls


def encode_result(result: Any) -> Any:
    """The message for what a step has returned, or None. Raises TypeError if it cannot come back."""
    return None if result is None or result is SLEPT else value_of(_wrapped(result))


def decode_result(value: Any, needs_classes: bool = True) -> Any:
    """Without `needs_classes`, an instance becomes a dict if its class is unknown or rejects it."""
    return None if value is None else _restored(plain(value), needs_classes)


def _wrapped(value: Any) -> Any:
    cls = class_of(value)
    if is_type(cls):
        if cls not in defined and cls not in _registered:
            raise TypeError(
                f"a retry could not restore the {cls.__name__} that a step has returned;"
                " decorate it with @tuplet.step_result"
            )
        values = [declared_tag(cls), *step_values(value)]
        rejected = {_REJECTED: True} if rejected_in(value) else {}
        return {_NAMED: _wrapped(values), _NAMES: names_of(cls), _CLASS: _path(cls), **rejected}
    if isinstance(value, Enum) or (isinstance(value, tuple) and hasattr(value, "_fields")):
        fix = "its value" if isinstance(value, Enum) else "a dataclass, a dict or a plain tuple"
        raise TypeError(f"a retry could not restore the {cls.__name__} of a step; return {fix}")
    if isinstance(value, datetime) and not isinstance(value, Timestamp):
        if (offset := value.utcoffset()) is None:
            return {_DATE: value.replace(tzinfo=UTC), _ZONE: None}
        return {_DATE: value, _ZONE: getattr(value.tzinfo, "key", None) or offset.total_seconds()}
    if isinstance(value, dict):
        if marks := _MARKS & value.keys():
            raise TypeError(f"the key {marks.pop()!r} is reserved in the result of a step")
        return {key: _wrapped(each) for key, each in value.items()}
    if isinstance(value, tuple):
        return {_TUPLE: _wrapped(list(value))}
    return [_wrapped(each) for each in value] if isinstance(value, list) else value


def _restored(value: Any, needs_classes: bool) -> Any:
    if isinstance(value, list):
        return [_restored(each, needs_classes) for each in value]
    if not isinstance(value, dict):
        return value
    value = {key: _restored(each, needs_classes) for key, each in value.items()}
    if _DATE in value:
        return _datetime(value[_DATE], value.get(_ZONE, 0))
    if _NAMED in value:
        return _instance(value, needs_classes)
    if _TUPLE in value:
        return tuple(value[_TUPLE])
    return value.get(_BIGINT, value.get(_BUFFER, value))


def _datetime(at: Timestamp, zone: str | float | None) -> datetime:
    """`zone` is a name, an offset in seconds, or None for a naive datetime."""
    time = datetime.combine(at.date(), at.timetz())
    if zone is None:
        return time.replace(tzinfo=None)
    return time.astimezone(
        ZoneInfo(zone) if isinstance(zone, str) else timezone(timedelta(seconds=zone))
    )


def _instance(record: dict[str, Any], needs_class: bool) -> Any:
    """Stored data only chooses among the program's classes. They may have gained or lost fields."""
    (tag, *values), names = record[_NAMED], record[_NAMES]
    fields = dict(zip(names, values))
    classes = [cls for cls in (*defined, *_registered) if declared_tag(cls) == tag]
    if not classes and needs_class:
        text = f"a step has returned {record.get(_CLASS, tag)}, which this program does not know"
        fix = "Pass the class to space.define, or decorate it with @tuplet.step_result."
        raise TupletError("STEP_CHANGED", text, fix)
    if not classes:
        return fields
    cls = min(
        classes, key=lambda x: (_path(x) != record.get(_CLASS), len({*names} ^ {*names_of(x)}))
    )
    newer = values[len(names) :] if names == names_of(cls) else []
    known = {name: fields[name] for name in names_of(cls) if name in fields}
    try:
        return instance_of(cls, known, tuple(newer), (tag, *values), _REJECTED in record)
    except TupletError:
        if needs_class:
            raise
        return fields


def _path(cls: type) -> str:
    return f"{cls.__module__}.{cls.__qualname__}"
