"""Finds the kinds of named fields in the annotations of their class."""

import dataclasses
import sys
import types
from annotationlib import Format, ForwardRef
from collections.abc import Callable
from datetime import datetime
from enum import Enum
from functools import cache
from typing import (
    Annotated,
    Any,
    Literal,
    NewType,
    TypeAliasType,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

from ._contract import TupletError
from ._models import STORED_AS_STRING, dumped, hints_of, is_model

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

_DATACLASS_TYPES = f"{', '.join(each.__name__ for each in KINDS)}, Any, a Literal of strings"
_MODEL_TYPES = f"{_DATACLASS_TYPES}, tuple, UUID, Decimal, date, an Enum, a model"


@cache
def definitions_of(cls: Any) -> list[dict[str, Any]]:
    """The fields of a class for a Definition. Raises TypeError if one cannot be stored."""
    if is_model(cls):
        hints = hints_of(cls).items()
        return [{"name": x, **_model_kind(f"{cls.__name__}.{x}", hint, {cls})} for x, hint in hints]
    if hasattr(cls, "__pydantic_validator__"):
        raise TypeError(f"cannot validate the Pydantic dataclass {cls.__name__}; use a BaseModel")
    names = [field.name for field in dataclasses.fields(cls)]
    # The type of a ClassVar may only exist for type checkers.
    hinted = get_type_hints(cls, format=Format.FORWARDREF)
    for name in names:
        _check_names(cls, name, hinted[name])
    return [{"name": x, **_kind(f"{cls.__name__}.{x}", hinted[x], _DATACLASS_TYPES)} for x in names]


def check_condition(cls: type, position: int, condition: object) -> None:
    """Raises FIELD_MISMATCH if a value or a type can never match. The server checks matchers."""
    field = definitions_of(cls)[position - 1]
    bases = (condition if isinstance(condition, type) else type(condition)).__mro__
    kind = "null" if condition is None else next((KINDS[x] for x in bases if x in KINDS), None)
    if kind is None or field["kind"] == "unspecified" or (kind == "null" and "nullable" in field):
        return
    values = field.get("values")
    has_kind = kind == field["kind"] or {kind, field["kind"]} == {"int", "number"}
    if not has_kind or (values and condition is not str and condition not in values):
        wanted = " or ".join(map(repr, values)) if values else field["kind"]
        text = f"field {field['name']} of {cls.__name__} must be {wanted}, got {condition!r}"
        raise TupletError("FIELD_MISMATCH", text, "Correct the template.")


def _check_names(cls: type, field: str, hint: Any) -> None:
    """Raises TypeError if a name is undefined. A recursive alias can refer to a defined one."""
    if isinstance(hint, ForwardRef):
        name = hint.__forward_arg__
        if not any(hasattr(sys.modules.get(base.__module__), name) for base in cls.__mro__):
            raise TypeError(f"cannot store {cls.__name__}.{field}: {name} is not defined")
    for each in get_args(hint):
        _check_names(cls, field, each)


def _resolve(owner: Any, hint: Callable[[], Any]) -> Any:
    """Evaluates a type of an alias or a NewType, with its quoted names. Raises TypeError if the
    owner's module lacks one."""
    names = dict(getattr(sys.modules.get(owner.__module__), "__dict__", {}))
    names.update({x.__name__: x for x in (owner, *getattr(owner, "__type_params__", ()))})
    try:
        holder = types.SimpleNamespace(__annotations__={"hint": hint()})
        return get_type_hints(holder, names, include_extras=True)["hint"]
    except NameError as error:
        raise TypeError(f"cannot store a field of type {owner}: {error} in its module") from None


def _value_of(alias: TypeAliasType) -> Any:
    return _resolve(alias, lambda: alias.__value__)


def _default_of(alias: TypeAliasType, parameter: Any) -> Any:
    return _resolve(alias, lambda: parameter.__default__) if parameter.has_default() else Any


def _without_alias(hint: Any) -> Any:
    """What a `type` statement stands for. An alias with variadic parameters stays as it is."""
    alias = get_origin(hint) or hint
    if not isinstance(alias, TypeAliasType):
        return hint
    if not all(isinstance(each, TypeVar) for each in alias.__type_params__):
        return hint
    given = dict(zip(alias.__type_params__, get_args(hint), strict=False))
    given.update({x: _default_of(alias, x) for x in alias.__type_params__[len(given) :]})
    value = _value_of(alias)
    if isinstance(value, TypeVar):
        value = given[value]
    elif given and (parameters := getattr(value, "__parameters__", ())):
        value = value[tuple(given[each] for each in parameters)]
    return _without_alias(value)


def _kind(name: str, hint: Any, known: str) -> dict[str, Any]:
    hint = _without_alias(hint)
    origin, arguments = get_origin(hint) or hint, get_args(hint)
    if origin in (Union, types.UnionType) and len(arguments) == 2 and type(None) in arguments:
        [inner] = (each for each in arguments if each is not type(None))
        return {**_kind(name, inner, known), "nullable": True}
    if origin is Literal and all(isinstance(each, str) for each in arguments):
        return _strings(list(arguments))
    if origin is Any or (origin in KINDS and not any(map(_loses_class, arguments))):
        return {"kind": KINDS.get(origin, "unspecified")}
    raise TypeError(f"cannot store {name} of type {hint}; use one of {known}")


def _loses_class(hint: Any, seen: tuple[Any, ...] = ()) -> bool:
    """Whether a value inside a dataclass's list or dict would be read back as a plain one."""
    origin, inner = get_origin(hint) or hint, get_args(hint)
    if isinstance(origin, TypeAliasType) and origin not in seen:
        defaults = [_default_of(origin, each) for each in origin.__type_params__[len(inner) :]]
        inner, seen = (*inner, *defaults, _value_of(origin)), (*seen, origin)
    elif isinstance(origin, NewType) and origin not in seen:
        inner, seen = (_resolve(origin, lambda: origin.__supertype__),), (*seen, origin)
    is_class = dataclasses.is_dataclass(origin) or is_model(origin) or origin in (tuple, set)
    return is_class or any(_loses_class(each, seen) for each in inner)


def _strings(values: list[str]) -> dict[str, Any]:
    """The server checks up to 256 values of up to 64 bytes."""
    is_short = len(values) <= 256 and all(len(each.encode()) <= 64 for each in values)
    return {"kind": "string", "values": values} if is_short else {"kind": "string"}


def _model_kind(name: str, hint: Any, seen: set[Any]) -> dict[str, Any]:
    """Also checks nested annotations. `seen` has the models and aliases so far, which can recur."""
    origin, arguments = get_origin(hint) or hint, get_args(hint)
    if isinstance(origin, TypeAliasType):
        if hint in seen:
            return {"kind": "unspecified"}
        return _model_kind(name, _without_alias(hint), seen | {hint})
    if origin is Annotated:
        return _model_kind(name, arguments[0], seen)
    if origin in (Union, types.UnionType):
        members = [_model_kind(name, each, seen) for each in arguments if each is not type(None)]
        nullable = {"nullable": True} if type(None) in arguments else {}
        return {**(members[0] if len(members) == 1 else {"kind": "unspecified"}), **nullable}
    if origin is Literal or (isinstance(origin, type) and issubclass(origin, Enum)):
        values = dumped(list(arguments or hint))
        if all(isinstance(each, str) for each in values):
            return _strings(values)
        return {"kind": "int" if all(type(each) is int for each in values) else "unspecified"}
    if is_model(origin):
        if origin not in seen:
            seen.add(origin)
            for inner, its_hint in hints_of(origin).items():
                _model_kind(f"{name}.{inner}", its_hint, seen)
        return {"kind": "record"}
    if origin in (list, tuple, dict):
        inner_kinds = [_model_kind(name, each, seen) for each in arguments if each is not ...]
        if origin is dict and arguments and inner_kinds[0]["kind"] not in ("string", "unspecified"):
            raise TypeError(f"cannot store {name} of type {hint}; use strings as keys")
        return {"kind": "record" if origin is dict else "list"}
    if origin is sys.modules["pydantic"].AwareDatetime:
        return {"kind": "timestamp"}
    return {"kind": "string"} if origin in STORED_AS_STRING else _kind(name, hint, _MODEL_TYPES)
