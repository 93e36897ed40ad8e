"""Keeps updates and increments from storing a tuple that its class would reject.

A change is an encoded Change. If only the whole tuple can tell, its transaction reads that first.
"""

from typing import Any

from ._contract import TupletError
from ._models import (
    bounds_of,
    check_same,
    dumped,
    has_validators,
    is_model,
    parsed_field,
    validated,
)
from ._named import as_instance, names_of, type_of
from ._values import plain, plain_tuple, value_of
from ._write_back import unknown_key


def needs_read(template: object, change: dict[str, Any]) -> bool:
    """Whether the class can reject the result of a change, depending on the stored tuple."""
    cls = type_of(template)
    if cls is None or not change.keys() & {"update", "increment"}:
        return False
    if not is_model(cls):
        return hasattr(cls, "__post_init__")
    return any(
        has_validators(cls, name) or ("increment" in change and not _stays_valid(cls, name, field))
        for name, field in _fields_of(cls, change).items()
    )


def result_of(cls: type, change: dict[str, Any], stored: Any) -> dict[str, Any]:
    """The new values by name. An update gets the outputs of the validators, as a put would.

    Raises FIELD_MISMATCH if the class rejects the changed tuple, or would read other values.
    """
    tag, *old = plain_tuple(stored.tuple)
    values = dict.fromkeys(names_of(cls)) | dict(zip(names_of(cls), old, strict=False))
    fields = _fields_of(cls, change)
    for name, field in fields.items():
        if "update" in change:
            values[name] = plain(field["value"])
        elif isinstance(values[name], (int, float)):  # The server rejects any other one.
            values[name] += plain(field["delta"])
    if not is_model(cls):
        try:
            as_instance(cls, (tag, *values.values()))
        except TupletError as error:
            error.tuple = None  # It is not stored.
            raise
        return values
    model = validated(cls, values)
    for name, field in fields.items():
        output = getattr(model, name)
        if "increment" in change:
            check_same(cls, name, values[name], output)
        elif not unknown_key(output, values[name]):
            values[name] = dumped(output)
            field["value"] = value_of(values[name])
    again = validated(cls, values)
    for name in fields:
        check_same(cls, name, getattr(model, name), getattr(again, name))
    return values


def _fields_of(cls: type, change: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """The Increment, or each FieldValue of an update, by name."""
    fields = change["update"]["fields"] if "update" in change else [change["increment"]]
    names = dict(enumerate(names_of(cls), 1))
    return {names[each["field_index"]]: each for each in fields if each["field_index"] in names}


def _stays_valid(cls: type, name: str, increment: dict[str, Any]) -> bool:
    """Whether an increment moves away from the bounds of its field, or its template protects them."""
    if (bounds := bounds_of(cls, name)) is None:
        return False
    delta = plain(increment["delta"])
    if not isinstance(delta, (int, float)):
        return True  # The server rejects it.
    side = "lower" if delta < 0 else "upper"
    if side not in bounds:
        return True
    matchers = increment["template"].alternatives[0].matchers[increment["field_index"] :]
    if not matchers or not matchers[0].range.HasField(side):
        return False
    try:
        parsed_field(cls, name, plain(getattr(matchers[0].range, side).value) + delta)
    except TupletError, TypeError:
        return False
    return True
