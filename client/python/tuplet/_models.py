"""Converts Pydantic models to stored values and back, and validates them.

Pydantic is no dependency: a program with a model has already imported it.
"""

import sys
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from functools import cache
from typing import Any, get_args, get_origin
from uuid import UUID

from ._contract import TupletError

STORED_AS_STRING = (UUID, Decimal, date)
"""The types that a model stores as strings."""

_SIDES = {"Ge": "lower", "Gt": "lower", "Le": "upper", "Lt": "upper"}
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


def dumped(value: Any) -> Any:
    """A copy of a value in its stored form.

    `model_dump` would apply serializers and leave out excluded fields, contrary to the definition.
    """
    if isinstance(value, Enum):
        return dumped(value.value)
    if isinstance(value, datetime) and value.utcoffset():
        return value.astimezone(UTC)
    if isinstance(value, _SCALARS):
        return value
    if isinstance(value, (list, tuple)):
        return [dumped(each) for each in value]
    if isinstance(value, dict):
        return {dumped(key): dumped(each) for key, each in value.items()}
    if is_model(type(value)):
        # For a schema in another language, a missing key and null can differ.
        absent = getattr(value.model_fields_set, "absent", ())
        return dumped({k: x for k, x in entries(value).items() if x is not None or k not in absent})
    return str(value) if isinstance(value, STORED_AS_STRING) else value


def entries(record: Any) -> dict[str, Any]:
    """The values of a dict or a model by their stored keys, without cached properties."""
    if isinstance(record, dict):
        return {dumped(key): each for key, each in record.items()}
    fields = {name: x for name, x in vars(record).items() if name in type(record).model_fields}
    return {**fields, **(record.model_extra or {})}


def validated(cls: Any, values: dict[str, Any]) -> Any:
    """The instance for stored values, which it does not share. Raises FIELD_MISMATCH."""
    try:
        return cls.model_validate(dumped(values), **_AS_STORED)
    except Exception as error:
        raise _mismatch(cls, error) from None


def parsed_field(cls: Any, name: str, value: Any) -> Any:
    """Like `validated`, with only the annotation of one field, unless that may need the others."""
    model = _field_model(cls, name)
    try:
        if _uses_other_fields(model):
            return value
        return getattr(model.model_validate({name: value}, **_AS_STORED), name)
    except Exception as error:
        raise _mismatch(cls, error, name) from None


def compared_value(cls: Any, name: str, value: Any) -> Any:
    """What a write would store for a key or a condition. A value that is rejected stays as it is."""
    if type(value) not in (str, int, float):
        return dumped(value)
    output = value
    with suppress(TupletError):
        output = parsed_field(cls, name, value)
    if has_validators(cls, name):
        # A validator that needs the other fields can fail, also after this one was assigned.
        model = cls.model_construct()
        vars(model).pop(name, None)
        with suppress(Exception):
            cls.__pydantic_validator__.validate_assignment(model, name, value)
        output = vars(model).get(name, output)
    output = dumped(output)
    # A value of another kind is a mistake, which must not be hidden.
    return output if type(output) is type(value) else value


def has_validators(cls: Any, name: str) -> bool:
    """Whether code outside the annotation of a field can reject or change its value."""
    found = cls.__pydantic_decorators__
    return bool(
        found.model_validators
        or found.root_validators
        or found.validators
        or cls.__pydantic_post_init__
        or cls.__pydantic_custom_init__
        or any({name, "*"} & {*each.info.fields} for each in found.field_validators.values())
        or _uses_other_fields(cls)
    )


def bounds_of(cls: Any, name: str) -> set[str] | None:
    """Whether a number has a `lower` or an `upper` bound. None if it has any other constraint."""
    field = cls.model_fields[name]
    sides = {_SIDES.get(type(each).__name__, "") for each in field.metadata}
    is_number = field.annotation in (int, float, int | None, float | None, int | float, Any)
    return sides if is_number and "" not in sides else None


def check_model(cls: Any, model: Any, values: dict[str, Any]) -> None:
    """Raises FIELD_MISMATCH unless a read of the values would return an equal model."""
    # A model can change, or skip its validation.
    again = validated(cls, values)
    _check_storable(cls, values)
    for name in cls.model_fields:
        check_same(cls, name, getattr(model, name, ...), getattr(again, name))


def check_field(cls: type, name: str, output: Any, stored: Any) -> None:
    """Like `check_model`, for the result of `parsed_field`."""
    again = parsed_field(cls, name, dumped(stored))
    _check_storable(cls, {name: stored})
    if not _uses_other_fields(_field_model(cls, name)):
        check_same(cls, name, output, again)


def check_same(cls: type, name: str, given: Any, again: Any) -> None:
    if not _is_same(given, again):
        text = f"{describe(cls, (name,))} would be read back as another value or class"
        fix = "Move transformations out of the model, and give each union a discriminator."
        raise TupletError("FIELD_MISMATCH", text, fix)


def _is_same(given: Any, again: Any) -> bool:
    if is_model(type(given)):
        return type(given) is type(again) and _is_same(entries(given), entries(again))
    if type(given) in STORED_AS_STRING and type(given) is not type(again):
        return False
    if isinstance(given, (list, tuple)) and isinstance(again, (list, tuple)):
        return len(given) == len(again) and all(map(_is_same, given, again))
    if isinstance(given, dict) and isinstance(again, dict):
        return _is_same(list(given.items()), list(again.items()))
    # NaN is not equal to itself.
    return bool(dumped(given) == dumped(again) or (given != given and again != again))


def is_decimal(hint: Any, path: Sequence[str]) -> bool:
    """Whether the value at a path of names and positions can be a Decimal."""
    if is_model(hint):
        return bool(path) and is_decimal(hints_of(hint).get(path[0]), path[1:])
    rest = path[1:] if get_origin(hint) in (list, tuple, dict) else path
    return hint is Decimal or any(is_decimal(each, rest) for each in get_args(hint))


@cache
def _field_model(cls: Any, name: str) -> Any:
    field = cls.model_fields[name]
    fields = {name: (field.annotation, field)}
    return sys.modules["pydantic"].create_model(cls.__name__, __config__=cls.model_config, **fields)


@cache
def _uses_other_fields(cls: Any) -> bool:
    """A validator with the argument `info` gets the earlier fields."""
    return "'with-info'" in str(cls.__pydantic_core_schema__)


def _mismatch(cls: type, error: Any, *outer: str) -> TupletError:
    """Leaves out the values, which Pydantic's own text shows, because they can be personal data."""
    if isinstance(error, sys.modules["pydantic"].ValidationError):
        problems = [(each["loc"], each["msg"]) for each in error.errors()]
    else:
        problems = [(outer, f"a validator raised {error!r}")]
    text = "; ".join(f"{describe(cls, path)} is invalid: {why}" for path, why in problems)
    return TupletError("FIELD_MISMATCH", text, "Correct the value, or the class.")


def _check_storable(cls: type, value: Any, *path: object) -> None:
    if isinstance(value, (dict, list)):
        for key, each in value.items() if isinstance(value, dict) else enumerate(value):
            _check_storable(cls, each, *path, key)
    elif isinstance(value, datetime) and value.utcoffset() is None:
        text = f"{describe(cls, path)} is a naive datetime"
        raise TupletError("FIELD_MISMATCH", text, "Give it a time zone.")
    elif not isinstance(value, _SCALARS):
        text = f"{describe(cls, path)} is a {type(value).__name__}"
        raise TupletError("FIELD_MISMATCH", text, "Use a type that a field can hold.")


def describe(cls: type, path: tuple[object, ...]) -> str:
    return f"field {'.'.join(map(str, path))} of {cls.__name__}" if path else cls.__name__
