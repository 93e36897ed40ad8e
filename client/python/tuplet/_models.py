"""Converts Pydantic models to stored values and back, and validates them.

Pydantic is no dependency: a program with a model has already imported it.
"""

import sys
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from functools import cache
from typing import Annotated, Any, get_args, get_origin
from uuid import UUID

from ._contract import TupletError
from ._list_sources import LOST_KEY, ListProbe, Path, sources_of

STORED_AS_STRING = (UUID, Decimal, date)
"""The types that a model stores as strings."""

_UNKNOWN = "_tuplet_unknown"
_ABSENT = "_tuplet_absent"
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


def dumped(
    value: Any, owner: type | None = None, keeps: Callable[[str], bool] = lambda key: True
) -> Any:
    """A copy of a value in its stored form, with the unknown keys that were read from an `owner`.

    `model_dump` would apply serializers and leave out excluded fields, contrary to the definition.
    """
    if isinstance(value, Enum):
        return dumped(value.value)
    if isinstance(value, datetime) and value.utcoffset():
        return value.astimezone(UTC)
    if isinstance(value, _SCALARS):
        return value
    if isinstance(value, (list, tuple)):
        return [dumped(each, owner, keeps) for each in value]
    if isinstance(value, dict):
        return {dumped(key): dumped(each, owner, keeps) for key, each in value.items()}
    if is_model(type(value)):
        unknown = vars(value).get(_UNKNOWN, {}).get(owner, {})
        kept = {key: each for key, each in unknown.items() if keeps(key)}
        # For a schema in another language, a missing key and null can differ.
        absent = vars(value).get(_ABSENT, ())
        known = {k: x for k, x in _entries(value).items() if x is not None or k not in absent}
        return dumped({**kept, **known}, owner, keeps)
    return str(value) if isinstance(value, STORED_AS_STRING) else value


def _entries(model: Any) -> dict[str, Any]:
    """Unlike `dict(model)`, this leaves out cached properties."""
    fields = {name: x for name, x in vars(model).items() if name in type(model).model_fields}
    return {**fields, **(model.model_extra or {})}


def validated(cls: Any, values: dict[str, Any]) -> Any:
    """The instance for stored values. Raises FIELD_MISMATCH."""
    try:
        model = cls.model_validate(values, **_AS_STORED)
    except Exception as error:
        raise _mismatch(cls, error) from None
    probe = ListProbe(values, lambda other: dumped(cls.model_validate(other, **_AS_STORED)))
    _keep_unknown(model, values, cls, probe, ())
    return model


def remember(model: Any, name: str, value: Any) -> None:
    """Sets a hidden attribute, unless the next assignment would turn it into an extra field."""
    config = model.model_config
    if not (config.get("extra") == "allow" and config.get("validate_assignment")):
        vars(model)[name] = value


def _keep_unknown(value: Any, stored: Any, owner: type, probe: ListProbe, path: Path) -> None:
    """Lets each nested model carry the stored keys that it lacks. A newer program may have added them."""
    if isinstance(value, (list, tuple)) and isinstance(stored, list):
        if not all(isinstance(each, _SCALARS) for each in value):
            sources = sources_of(stored, dumped(value), probe, path)
            for at, (each, source) in enumerate(zip(value, sources)):
                _keep_unknown(each, source, owner, probe, (*path, at))
    elif isinstance(stored, dict) and (isinstance(value, dict) or is_model(type(value))):
        known = value if isinstance(value, dict) else _entries(value)
        for key in known.keys() & stored.keys():
            _keep_unknown(known[key], stored[key], owner, probe, (*path, key))
        if not isinstance(value, dict):
            # `model_copy` keeps these attributes, and `==` ignores them.
            if unknown := {key: each for key, each in stored.items() if key not in known}:
                vars(value)[_UNKNOWN] = {owner: unknown}
            if absent := [key for key in known if key not in stored and known[key] is None]:
                remember(value, _ABSENT, absent)


def stored_model(model: Any) -> dict[str, Any]:
    """The values to write. Raises FIELD_MISMATCH unless a read would return an equal model."""
    cls = type(model)

    def check(values: dict[str, Any]) -> None:
        # A model can change, or skip its validation. A validator can change its argument.
        again = validated(cls, dumped(values))
        _check_storable(cls, values)
        for name in cls.model_fields:
            if name not in values or not _is_same(getattr(model, name), getattr(again, name)):
                raise _changed(cls, name)

    return dict(_checked_dump(model, cls, check))


def stored_field(cls: Any, name: str, value: Any) -> Any:
    """Like `stored_model` for one field. The validators of the model need all, so they do not run."""

    def parsed(given: Any) -> Any:
        try:
            return _adapter(cls, name).validate_python(given, **_AS_STORED)
        except Exception as error:
            raise _mismatch(cls, error, name) from None

    def check(stored: Any) -> None:
        again = parsed(dumped(stored))
        _check_storable(cls, {name: stored})
        if not _is_same(output, again):
            raise _changed(cls, name)

    output = parsed(value)
    return _checked_dump(output, cls, check)


def _checked_dump(value: Any, owner: type, check: Callable[[Any], None]) -> Any:
    """Leaves out unknown keys that a validator has migrated. They would overwrite their successors."""
    keys: set[str] = set()

    def collect(key: str) -> bool:
        keys.add(key)
        return True

    def passes(stored: Any) -> bool:
        try:
            check(stored)
        except TupletError:
            return False
        return True

    whole = dumped(value, owner, collect)
    if LOST_KEY in keys:
        text = f"{owner.__name__} would lose stored keys that it does not know"
        fix = "A validator both changes and rearranges a list. Sort and filter outside the model."
        raise TupletError("FIELD_MISMATCH", text, fix)
    if keys and passes(whole):
        return whole
    harmless = {key for key in keys if passes(dumped(value, owner, key.__eq__))}
    rest = dumped(value, owner, harmless.__contains__) if keys else whole
    check(rest)
    return rest


def _changed(cls: type, name: str) -> TupletError:
    text = f"{_describe(cls, (name,))} would be read back as another value or class"
    fix = "Move transformations out of the model, and give each union a discriminator."
    return TupletError("FIELD_MISMATCH", text, fix)


def _is_same(given: Any, again: Any) -> bool:
    if is_model(type(given)):
        return type(given) is type(again) and _is_same(_entries(given), _entries(again))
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
