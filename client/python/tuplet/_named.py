"""Stores dataclasses and Pydantic models as tuples with named fields."""

import copy
import dataclasses
import inspect
import unicodedata
from annotationlib import Format
from decimal import MAX_PREC, Context, Decimal
from functools import cache
from typing import Any, Generic, TypeGuard, TypeVar
from weakref import WeakKeyDictionary

from ._contract import TupletError, message
from ._kinds import check_condition
from ._models import compared_value, dumped, is_decimal, is_model, validated
from ._rejected import Rejected, accepted_fields, guarded_attribute, guarded_model
from ._write_back import note_read, stored_field, stored_model, unchecked_model, values_read

T = TypeVar("T", default=Any)
"""The class of a tuple. Any for a plain one."""
T_co = TypeVar("T_co", default=Any, covariant=True)

# By default, a Decimal has up to 28 digits.
_ZEROS_MAX = 40

defined: WeakKeyDictionary[type, list[str]] = WeakKeyDictionary()
"""The classes that a server has accepted, with the paths of their key fields, in order.

Another class could have its fields in the wrong order.
"""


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
    """Returns a template for a defined class. Its matches are instances of that class.

        await space.take(tuplet.where(Seat, state="free", price=tuplet.at_most(50)))

    Each condition is a value or a matcher. Other fields can have any value. A type checker cannot
    see a wrong name or kind here, so this function raises FIELD_MISMATCH.
    """
    if not is_type(cls):
        raise TypeError(f"expected a dataclass or a Pydantic model, got {cls!r}")
    fields = {position_of(cls, name): _condition(cls, name, x) for name, x in conditions.items()}
    for position, condition in fields.items():
        check_condition(cls, position, condition)
    for name, each in conditions.items():
        # A key stays one value, because it decides about the partition.
        if isinstance(each, Decimal) and is_model(cls) and name not in defined.get(cls, ()):
            fields[position_of(cls, name)] = _equal_to(each)
    leading = (fields.get(position, Any) for position in range(1, max(fields, default=0) + 1))
    return Where(cls, (tag_of(cls), *leading, ...))


def _equal_to(number: Decimal) -> Any:
    """Matches the strings of a number with any trailing zeros: 20 is equal to 20.00."""
    sign, digits, exponent = number.normalize(Context(MAX_PREC)).as_tuple()
    texts = {str(number)}
    if isinstance(exponent, int):  # It is finite.
        texts |= {str(Decimal((sign, digits + (0,) * n, exponent - n))) for n in range(_ZEROS_MAX)}
    values = [{"string_value": text} for text in sorted(texts)]
    return message("tuplet.v1.Matcher")(any_of={"values": values})


def is_type(tag: object) -> TypeGuard[type]:
    return isinstance(tag, type) and (dataclasses.is_dataclass(tag) or is_model(tag))


def type_of(source: object) -> Any:
    """The class of a template or a tag, or None."""
    return source.type if isinstance(source, Where) else source if is_type(source) else None


def tag_of(tag: Any) -> Any:
    """The tag of a class that was defined. Other tags stay as they are."""
    if is_type(tag) and tag not in defined:
        text = f"the class {tag.__name__} has no definition"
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


def compared_path(template: object, field: int | str) -> str:
    """Like `path_of`, for a field that the server sorts or adds up."""
    cls, path = type_of(template), path_of(template, field)
    position, *inner = path.split(".")
    names = names_of(cls)[int(position) - 1 :] if cls and position.isdecimal() else []
    if names and is_decimal(cls, [names[0], *inner]):
        text = f"the server cannot sort or add up {field}, because a Decimal is stored as a string"
        raise TupletError("FIELD_MISMATCH", text, "Use an int, such as cents.")
    return path


def normalized(field: int | str) -> str:
    """Spells the name at the start of a field as Python spells identifiers: in the form NFKC."""
    first, dot, inner = str(field).partition(".")
    return f"{unicodedata.normalize('NFKC', first)}{dot}{inner}"


def as_key(tag: object, value: Any) -> Any:
    """A key in the form in which the class stores it."""
    names = defined.get(tag, ()) if is_type(tag) else ()
    if len(names) == 1:
        return _compared(tag, names[0], value)
    if isinstance(value, (list, tuple)) and len(value) == len(names):
        return [_compared(tag, name, each) for name, each in zip(names, value, strict=True)]
    return dumped(value) if is_model(tag) else value


def _condition(cls: Any, name: str, value: Any) -> Any:
    """With a fallback or a clamp, the stored value would match other tuples than the program means."""
    stored = _compared(cls, name, value)
    if type(value) in (str, int, float) and _folded(stored) != _folded(value):
        text = f"{name} of {cls.__name__} cannot be {value!r}, which it stores as {stored!r}"
        raise TupletError("FIELD_MISMATCH", text, "Pass the stored value.")
    return stored


def _folded(value: Any) -> Any:
    return "".join(value.split()).casefold() if isinstance(value, str) else value


def _compared(cls: Any, name: str, value: Any) -> Any:
    if not is_model(cls):
        return value
    return compared_value(cls, name, value) if name in names_of(cls) else dumped(value)


def as_update(template: object, position: int, value: Any) -> Any:
    """The value to store in one field of a match."""
    cls = type_of(template)
    if is_model(cls) and 1 <= position <= len(names_of(cls)):
        return stored_field(cls, names_of(cls)[position - 1], value)
    return value


def as_fields(given: Any) -> Any:
    """The tag and the fields of an instance of a defined class. Anything else stays as it is."""
    cls = class_of(given)
    if not is_type(cls):
        return given
    # The program may have assigned to a misspelt name.
    extra = getattr(given, "__pydantic_extra__", None) or ()
    for name in (*getattr(given, "__dict__", ()), *extra):
        if not name.startswith("_") and not hasattr(cls, name):
            position_of(cls, name)
    return (tag_of(cls), *stored_values(given))


def step_values(instance: Any) -> list[Any]:
    """Like `stored_values`, but a model that cannot be written stays as it was read.

    A step may have taken it.
    """
    cls = class_of(instance)
    if rejected_in(instance):
        read = unchecked_model(instance, cls) if is_model(cls) else fields_by_name(instance)
        values = (each.value if isinstance(each, Rejected) else each for each in read.values())
        return [*values, *newer_fields(instance)]
    try:
        return stored_values(instance)
    except TupletError:
        stored = values_read(instance)
        if stored is None or validated(cls, stored) != instance:
            raise
        return [*(stored.get(name) for name in names_of(cls)), *newer_fields(instance)]


def stored_values(instance: Any) -> list[Any]:
    """The fields after the tag. Raises FIELD_MISMATCH if the class would reject them in a read."""
    cls = class_of(accepted(instance))
    if is_model(cls):
        values = stored_model(instance, cls)
    else:
        _check_post_init(cls, values := fields_by_name(instance))
    return [*(values.get(name) for name in names_of(cls)), *newer_fields(instance)]


def as_found(fields: Any, source: object) -> Any:
    """A plain tuple in the form of the template or the tag that has found it."""
    cls = type_of(source)
    return fields if cls is None else as_instance(cls, fields)


def as_listed(fields: Any, source: object) -> Any:
    """Like `as_found`, but if the class rejects the tuple, only the use of a bad field raises."""
    cls = type_of(source)
    return fields if cls is None else as_instance(cls, fields, is_listed=True)


def as_instance(cls: type, fields: tuple[Any, ...], is_listed: bool = False) -> Any:
    """An older tuple can have fewer fields, and a newer one more."""
    names = names_of(cls)
    values = {**dict.fromkeys(names), **dict(zip(names, fields[1:]))}
    return instance_of(cls, values, fields[len(names) + 1 :], fields, is_listed)


def instance_of(
    cls: type, values: dict[str, Any], newer: tuple[Any, ...], stored: Any, is_listed: bool
) -> Any:
    """If the class rejects the values, raises FIELD_MISMATCH with `stored` as its `tuple`."""
    newer = newer if any(each is not None for each in newer) else ()
    try:
        if not is_model(cls):
            _check_post_init(cls, values)
            return _dataclass(cls, values, newer)
        model = validated(cls, values)
    except TupletError as error:
        error.tuple = stored
        if not is_listed:
            raise
        if not is_model(cls):
            return _dataclass(cls, _with_rejected(cls, values, values, error), newer)
        model = guarded_model(cls, _with_rejected(cls, values, accepted_fields(cls, values), error))
    note_read(model, cls, values)
    # `model_copy` keeps this attribute, and `==` ignores it.
    if newer:
        vars(model)["_tuplet_newer"] = newer
    return model


def _with_rejected(
    cls: type, values: dict[str, Any], passed: dict[str, Any], error: TupletError
) -> dict[str, Any]:
    """If only a check of the whole tuple has failed, any field but its key can be the bad one."""
    names = set(names_of(cls))
    keys = {path.partition(".")[0] for path in defined.get(cls, ())}
    bad = names - passed.keys() or names - keys or names
    return {
        name: Rejected(error.message, values.get(name), error.tuple)
        if name in bad
        else passed[name]
        for name in names_of(cls)
    }


def rejected_in(found: Any) -> Rejected | None:
    """A bad field of a result of `as_listed`."""
    values = fields_by_name(found).values() if class_of(found) is not type(found) else ()
    return next((each for each in values if isinstance(each, Rejected)), None)


def accepted(found: T) -> T:
    """Raises FIELD_MISMATCH if a result of `as_listed` has a bad field."""
    if rejected := rejected_in(found):
        raise rejected.error()
    return found


def _dataclass(cls: type, values: dict[str, Any], newer: tuple[Any, ...] = ()) -> Any:
    """No constructor runs, because it could change the stored values."""
    is_plain = not newer and not any(isinstance(each, Rejected) for each in values.values())
    instance: Any = object.__new__(cls if is_plain else _carrying(cls, newer))
    for name in names_of(cls):
        object.__setattr__(instance, name, values.get(name))
    return instance


def _check_post_init(cls: type, values: dict[str, Any]) -> None:
    """Runs `__post_init__` on a copy, unless it needs an InitVar, which is not stored."""
    post_init = getattr(cls, "__post_init__", None)
    if post_init is None:
        return
    if len(inspect.signature(post_init, annotation_format=Format.FORWARDREF).parameters) == 1:
        try:
            post_init(_dataclass(cls, copy.deepcopy(values)))
        except Exception as error:
            text = f"{cls.__name__}.__post_init__ raised {error!r}"
            raise TupletError("FIELD_MISMATCH", text, "Correct the value, or the class.") from error


def class_of(value: Any) -> Any:
    """The type of a value. For an instance with newer or bad fields, that is the program's class."""
    return getattr(type(value), "_tuplet_class", type(value))


def fields_by_name(instance: Any) -> dict[str, Any]:
    return {x: object.__getattribute__(instance, x) for x in names_of(class_of(instance))}


def newer_fields(instance: Any) -> tuple[Any, ...]:
    """The values of the fields that a newer program has added (semantics 7.17)."""
    return getattr(instance, "_tuplet_newer", ())


def _carrying(cls: type, newer: tuple[Any, ...]) -> type:
    """A subclass that holds newer fields, because `dataclasses.replace` passes on only the class.

    It also guards the bad fields.
    """

    def own(value: Any) -> Any:
        if class_of(value) is not cls:
            return value
        instance: Any = object.__new__(cls)
        for name, each in fields_by_name(value).items():
            object.__setattr__(instance, name, each)
        return instance

    members: dict[str, Any] = {
        "_tuplet_class": cls,
        "_tuplet_newer": newer,
        "__slots__": (),
        "__module__": cls.__module__,
        "__qualname__": cls.__qualname__,
        "__hash__": cls.__hash__,
        "__getattribute__": guarded_attribute,
        "__repr__": lambda x: repr(own(x)),
        "__reduce__": lambda x: (_dataclass, (cls, fields_by_name(x), newer)),
    }
    # A dataclass compares only instances of exactly the same class.
    for name in ("__eq__", "__lt__", "__le__", "__gt__", "__ge__"):
        if (compare := getattr(cls, name)) is not getattr(object, name):
            members[name] = lambda x, other, compare=compare: compare(own(x), own(other))
    return type(cls.__name__, (cls,), members)


@cache
def names_of(cls: Any) -> list[str]:
    return list(cls.model_fields) if is_model(cls) else [x.name for x in dataclasses.fields(cls)]
