"""Converts Python values, tuples and templates to messages, and back."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, ClassVar, Protocol, TypeAlias, TypedDict

from ._contract import message, number
from ._kinds import KINDS
from ._named import (
    T,
    Where,
    as_fields,
    as_found,
    as_listed,
    class_of,
    compared_path,
    is_type,
    tag_of,
)

Matcher = message("tuplet.v1.Matcher")
Tuple = message("tuplet.v1.Tuple")
Value = message("tuplet.v1.Value")

Seconds = float | timedelta
"""A time span: a number of seconds, or a timedelta."""


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]


class _Model(Protocol):
    @property
    def model_fields_set(self) -> set[str]: ...


Fields: TypeAlias = Sequence[Any] | _Dataclass | _Model
"""A tuple to write: a plain one, or an instance of a defined class."""

Template: TypeAlias = Where[T] | Sequence[Any]
"""The result of `where`, or a plain template."""

Tag: TypeAlias = type[T] | str | float | bytes | datetime | list[Any] | dict[str, Any] | None
"""A defined class, or the first field of a plain tuple."""

Field = int | str
"""The name of a field, or its position from 0. A path into a dict can follow: `"4.city"`."""


class Order(TypedDict, total=False):
    """See `Space.read`."""

    order_by: Field | None
    descending: bool


class Search(Order, total=False):
    states: Iterable[str]


class Timestamp(datetime):
    """A stored point in time: a datetime in UTC that also has nanoseconds."""

    nanosecond: int = 0
    """The part below a microsecond, 0 to 999. Comparisons ignore it."""


# A longer first field is data rather than a tag.
_TAG_MAX = 126
# A response holds this many tuples.
_FOUND_MAX = 1_000
_EPOCH = Timestamp(1970, 1, 1, tzinfo=UTC)
_SCALARS = {
    bool: "bool_value",
    int: "int_value",
    float: "float_value",
    str: "string_value",
    bytes: "bytes_value",
}
_STATES = ("ready", "handed", "claimed", "delayed", "waiting", "dead")


def value_of(value: object) -> Any:
    """Encodes a value. Raises TypeError or ValueError if it cannot be stored."""
    for kind in type(value).__mro__:
        if kind in _SCALARS:
            return Value(**{_SCALARS[kind]: value})
    if value is None:
        return Value(null_value=0)
    if isinstance(value, (list, tuple)):
        return Value(list_value={"values": map(value_of, value)})
    if is_type(type(value)):
        fix = "store its fields, or a dict from dataclasses.asdict or model_dump"
        raise TypeError(f"cannot store an instance of {type(value).__name__} as a value; {fix}")
    if isinstance(value, dict):
        entries = {key: value_of(each) for key, each in value.items()}
        return Value(record_value={"entries": entries})
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise ValueError("cannot store a naive datetime; use datetime.now(timezone.utc)")
        span = value - _EPOCH
        nanos = span.microseconds * 1_000 + getattr(value, "nanosecond", 0)
        seconds = span.days * 86_400 + span.seconds
        return Value(timestamp_value={"seconds": seconds, "nanos": nanos})
    raise TypeError(
        f"cannot store a {type(value).__name__}; "
        "use None, bool, int, float, str, bytes, datetime, list or dict"
    )


def plain(value: Any) -> Any:
    """Decodes a value."""
    kind = value.WhichOneof("kind")
    if kind == "null_value":
        return None
    if kind == "list_value":
        return [plain(each) for each in value.list_value.values]
    if kind == "record_value":
        return {key: plain(each) for key, each in value.record_value.entries.items()}
    if kind == "timestamp_value":
        at = value.timestamp_value
        time = _EPOCH + timedelta(seconds=at.seconds, microseconds=at.nanos // 1_000)
        time.nanosecond = at.nanos % 1_000
        return time
    return getattr(value, kind)


def tag_value(tag: object) -> Any:
    """Encodes a tag, or that of a defined class."""
    return value_of(tag_of(tag))


def is_tuple(fields: object) -> bool:
    return isinstance(fields, (tuple, list)) or is_type(type(fields))


def tuple_of(fields: Fields) -> Any:
    """Encodes a tuple."""
    fields = as_fields(fields)
    if not isinstance(fields, (tuple, list)):
        raise TypeError(
            f'expected a tuple such as ("order", 17), got a {type(fields).__name__}; '
            'results are a list of tuples, such as [("done", 17)]'
        )
    return Tuple(fields=map(value_of, fields))


def shown(tuple_id: int, fields: Fields) -> str:
    """Names a tuple in the log. Leaves out all fields but the tag, because they can be personal data."""
    first = first_of(fields)
    tag = first if isinstance(first, str) and len(first) <= _TAG_MAX else "no tag"
    return f"tuple {tuple_id} ({tag})"


def first_of(fields: object) -> Any:
    """The tag of a tuple or a template, or None if it is empty."""
    fields = fields.fields if isinstance(fields, Where) else fields
    return next(iter(fields), None) if isinstance(fields, Sequence) else tag_of(class_of(fields))


def plain_tuple(message: Any, source: Template[T] | Tag[T] = None) -> T:
    """Decodes a tuple. `source` is the template or the tag that has found it."""
    found: T = as_found(tuple(map(plain, message.fields)), source)
    return found


def listed_tuple(message: Any, source: Template[T] | Tag[T]) -> T:
    """Like `plain_tuple`, for one of several results: see `as_listed`."""
    found: T = as_listed(plain_tuple(message), source)
    return found


def template_of(template: Template) -> Any:
    """Encodes a template: values, types, `Any`, Matcher messages, and `...` at the end."""
    fields = template.fields if isinstance(template, Where) else template
    if not isinstance(fields, (tuple, list)):
        raise TypeError(
            f'expected a template such as ("order", int) or tuplet.where(Order), got {fields!r}'
        )
    rest = len(fields) > 0 and fields[-1] is ...
    matchers = [_matcher_of(field) for field in (fields[:-1] if rest else fields)]
    return message("tuplet.v1.Template")(
        alternatives=[{"matchers": matchers, "rest": rest, "pad": isinstance(template, Where)}]
    )


def _matcher_of(field: object) -> Any:
    if isinstance(field, Matcher):
        return field
    if field is Any:
        return Matcher(any={})
    if isinstance(field, type):
        if field not in KINDS:
            names = ", ".join(kind.__name__ for kind in KINDS)
            raise TypeError(f"a template cannot contain {field!r}; use Any, {names}")
        return Matcher(formal=number("Kind", KINDS[field]))
    if field is ...:
        raise TypeError("... must be the last field of a template; use Any for a single field")
    try:
        return Matcher(actual=value_of(field))
    except TypeError as error:
        raise TypeError(f"a template cannot contain {field!r}; use a tuplet.Matcher") from error


def at_least(value: object) -> Any:
    """In a template, matches this value and higher ones."""
    return Matcher(range={"lower": {"value": value_of(value)}})


def at_most(value: object) -> Any:
    """In a template, matches this value and lower ones."""
    return Matcher(range={"upper": {"value": value_of(value)}})


def contains(*elements: object) -> Any:
    """In a template, matches lists that have a matching element for each argument."""
    return Matcher(contains={"matchers": [_matcher_of(each) for each in elements]})


def claim_token_of(stored: Any) -> dict[str, int]:
    """The ClaimToken of a StoredTuple."""
    return {"tuple_id": stored.tuple_id, "revision": stored.revision}


def states_of(states: Iterable[str]) -> list[int]:
    """Encodes states."""
    chosen = list(states)
    if any(state not in _STATES for state in chosen):
        raise ValueError(f"states must be among {', '.join(_STATES)}, got {states!r}")
    return [number("TupleState", state) for state in chosen]


def order_of(template: object, field: Field | None, descending: bool) -> dict[str, Any] | None:
    """Encodes the order of a read or take. None: the oldest tuple comes first."""
    if field is None and descending:
        raise ValueError("descending needs order_by")
    if field is None:
        return None
    return {"field": compared_path(template, field), "descending": descending}


def search_of(
    template: Template, states: Iterable[str], order_by: Field | None, descending: bool
) -> dict[str, Any]:
    """Encodes what a read looks for."""
    order = order_of(template, order_by, descending)
    return {"template": template_of(template), "states": states_of(states), "order": order}


def max_of(limit: int | None) -> int:
    """Encodes the limit of a read. None: all matches, or an error if they do not fit a response."""
    if limit is None:
        return _FOUND_MAX + 1
    if not 1 <= limit <= _FOUND_MAX:
        raise ValueError(f"limit must be 1 to 1,000, got {limit}")
    return limit


def limit_of(count: int | None) -> int | None:
    """Encodes a limit for errors or crashes. 0: no limit. None: the default."""
    return 0xFFFF_FFFF if count == 0 else count


def seconds_of(span: Seconds) -> float:
    """A time span in seconds."""
    try:
        return span.total_seconds() if isinstance(span, timedelta) else float(span)
    except ValueError:
        raise ValueError(f"a time must be in seconds, or a timedelta, got {span!r}") from None


def duration_of(span: Seconds | None) -> dict[str, int] | None:
    """Encodes a time span. None: absent."""
    if span is None:
        return None
    micros = round(seconds_of(span) * 1_000_000)
    return {"seconds": micros // 1_000_000, "nanos": micros % 1_000_000 * 1_000}
