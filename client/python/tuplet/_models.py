"""Converts Pydantic models to stored values and back, and validates them.

Pydantic is no dependency: a program with a model has already imported it.
"""

from __future__ import annotations

import sys
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from functools import cache
from typing import Annotated, Any, get_args
from uuid import UUID

from ._contract import TupletError

STORED_AS_STRING = (UUID, Decimal, date)
"""The types that a model stores as strings."""

_UNKNOWN = "_tuplet_unknown"
_SCALARS = (type(None), bool, int, float, str, bytes, datetime)
# Stored values have the names of the fields, and even a strict model must accept a UUID as a string.
_AS_STORED: dict[str, Any] = {"by_name": True, "by_alias": False, "strict": False}


def is_model(cls: object) -> bool:
    return isinstance(cls, type) and hasattr(cls, "model_validate")


def hints_of(cls: Any) -> dict[str, Any]:
    """The annotation of each field. Raises TypeError if no instance of the model can be stored."""
    version = sys.modules["pydantic"].VERSION
    if tuple(map(int, version.split(".")[:2])) < (2, 11):
        raise TypeError(f"models need Pydantic 2.11 or newer, got {version}")
    if cls.__pydantic_root_model__:
        raise TypeError(f"cannot store the RootModel {cls.__name__}; use a model with fields")
    cls.model_rebuild()  # An annotation can name a class that came later.
    return {name: field.annotation for name, field in cls.model_fields.items()}


def dumped(value: Any, owner: type | None = None) -> Any:
    """A copy of a value in its stored form, with the unknown keys that were read from an `owner`.

    `model_dump` would apply serializers and leave out excluded fields, contrary to the definition.
    """
    if isinstance(value, Enum):
        return dumped(value.value)
    if isinstance(value, _SCALARS):
        return value
    if isinstance(value, (list, tuple)):
        return [dumped(each, owner) for each in value]
    if isinstance(value, dict):
        return {dumped(key): dumped(each, owner) for key, each in value.items()}
    if is_model(type(value)):
        names = type(value).model_fields
        fields = {name: each for name, each in vars(value).items() if name in names}
        unknown = vars(value).get(_UNKNOWN, {}).get(owner, {})
        return dumped({**unknown, **fields, **(value.model_extra or {})}, owner)
    return str(value) if isinstance(value, STORED_AS_STRING) else value


def validated(cls: Any, values: dict[str, Any]) -> Any:
    """The instance for stored values. Raises FIELD_MISMATCH."""
    try:
        model = cls.model_validate(values, **_AS_STORED)
    except Exception as error:
        raise _mismatch(cls, error) from None
    _keep_unknown(model, values, cls)
    return model


def _keep_unknown(value: Any, stored: Any, owner: type) -> None:
    """Lets each nested model carry the stored keys that it lacks. A newer program may have added them."""
    if isinstance(value, (list, tuple)) and isinstance(stored, list):
        for each, source in zip(value, stored):
            _keep_unknown(each, source, owner)
    elif isinstance(stored, dict) and (isinstance(value, dict) or is_model(type(value))):
        known = dict(value)
        for key in known.keys() & stored.keys():
            _keep_unknown(known[key], stored[key], owner)
        unknown = {key: each for key, each in stored.items() if key not in known}
        if unknown and not isinstance(value, dict):
            vars(value)[_UNKNOWN] = {owner: unknown}  # `model_copy` keeps it, and `==` ignores it.


def stored_model(model: Any) -> dict[str, Any]:
    """The values to write. Raises FIELD_MISMATCH unless a read would return an equal model."""
    cls = type(model)
    values: dict[str, Any] = dumped(model, cls)
    # A model can change, or skip its validation. A validator can change its argument.
    again = validated(cls, dumped(values))
    _check_storable(cls, values)
    for name in cls.model_fields:
        if name not in values or not _is_same(getattr(model, name), getattr(again, name)):
            text = f"{_describe(cls, (name,))} would be read back as another value or class"
            fix = "Move transformations out of the model, and give each union a discriminator."
            raise TupletError("FIELD_MISMATCH", text, fix)
    return values


def _is_same(given: Any, again: Any) -> bool:
    if is_model(type(given)):
        return type(given) is type(again) and _is_same(dict(given), dict(again))
    if type(given) in STORED_AS_STRING and type(given) is not type(again):
        return False
    if isinstance(given, (list, tuple)) and isinstance(again, (list, tuple)):
        return len(given) == len(again) and all(map(_is_same, given, again))
    if isinstance(given, dict) and isinstance(again, dict):
        return _is_same(list(given.items()), list(again.items()))
    # NaN is not equal to itself.
    return bool(dumped(given) == dumped(again) or (given != given and again != again))


def is_decimal(cls: Any, name: str) -> bool:
    """Whether a field of a class can be a Decimal."""

    def has_decimal(hint: Any) -> bool:
        return hint is Decimal or any(map(has_decimal, get_args(hint)))

    return is_model(cls) and name in cls.model_fields and has_decimal(hints_of(cls)[name])


def stored_field(cls: Any, name: str, value: Any) -> Any:
    """Like `stored_model` for one field. The validators of the model need all, so they do not run."""
    try:
        value = dumped(_adapter(cls, name).validate_python(dumped(value), **_AS_STORED))
    except Exception as error:
        raise _mismatch(cls, error, name) from None
    _check_storable(cls, {name: value})
    return value


@cache
def _adapter(cls: Any, name: str) -> Any:
    hint: Any = cls.model_fields[name].annotation
    for constraint in cls.model_fields[name].metadata:
        hint = Annotated[hint, constraint]
    return sys.modules["pydantic"].TypeAdapter(hint)


def _mismatch(cls: type, error: Any, *outer: str) -> TupletError:
    """Leaves out the values, which Pydantic's own text shows, because they can be personal data."""
    if isinstance(error, sys.modules["pydantic"].ValidationError):
        problems = [((*outer, *each["loc"]), each["msg"]) for each in error.errors()]
    else:
        problems = [(outer, f"a validator raised {error!r}")]
    text = "; ".join(f"{_describe(cls, path)} is invalid: {why}" for path, why in problems)
    return TupletError("FIELD_MISMATCH", text, "Correct the value, or the class.")


def _check_storable(cls: type, value: Any, *path: object) -> None:
    if isinstance(value, (dict, list)):
        for key, each in value.items() if isinstance(value, dict) else enumerate(value):
            _check_storable(cls, each, *path, key)
    elif isinstance(value, datetime) and value.utcoffset() is None:
        text = f"{_describe(cls, path)} is a naive datetime"
        raise TupletError("FIELD_MISMATCH", text, "Give it a time zone.")
    elif not isinstance(value, _SCALARS):
        text = f"{_describe(cls, path)} is a {type(value).__name__}"
        raise TupletError("FIELD_MISMATCH", text, "Use a type that a field can hold.")


def _describe(cls: type, path: tuple[object, ...]) -> str:
    return f"field {'.'.join(map(str, path))} of {cls.__name__}" if path else cls.__name__
