"""Writes models so that the stored keys that they do not know survive (semantics 7.19)."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from ._contract import TupletError
from ._models import check_field, check_model, describe, dumped, entries, is_model, parsed_field

type _Path = tuple[str, ...]


@dataclass(frozen=True)
class _Record:
    """How a stored record differs from the model or the dict that was read from it."""

    type: type
    unknown: dict[str, Any]
    absent: set[str]
    inner: dict[str, _Record | _List]


@dataclass(frozen=True)
class _List:
    """A stored list, or a map whose keys a validator changes. No path leads through it."""

    stored: Any
    read: Any
    unknown_key: str | None


class _Marks(set[str]):
    """Replaces the `model_fields_set` of a model that was read.

    Copies and pickles keep that set. An attribute of the model could turn into an extra field.
    """

    owner: type | None = None
    origin: _Record | _List | None = None
    absent: frozenset[str] = frozenset()
    values: dict[str, Any] | None = None


def note_read(model: Any, cls: type, values: dict[str, Any]) -> None:
    """Lets a model remember what it lacks of the stored values."""
    if dumped(model) != values:
        for _, each in _records(model):
            if is_model(type(each)):
                marks = _Marks(each.model_fields_set)
                marks.owner, marks.absent = cls, frozenset(entries(each).keys() - marks)
                object.__setattr__(each, "__pydantic_fields_set__", marks)
        _note(model, values)
        model.model_fields_set.values = values


def values_read(model: Any) -> dict[str, Any] | None:
    """The stored values, if the model differs from them."""
    return getattr(getattr(model, "model_fields_set", None), "values", None)


def stored_model(model: Any, cls: type) -> dict[str, Any]:
    """The values to write. Raises FIELD_MISMATCH unless a read would return an equal model."""
    return dict(_checked_dump(model, cls, (), lambda values: check_model(cls, model, values)))


def stored_field(cls: type, name: str, value: Any) -> Any:
    """Like `stored_model` for one field, with only the validators in its annotation."""
    output = parsed_field(cls, name, value)
    return _checked_dump(output, cls, (name,), lambda each: check_field(cls, name, output, each))


def unchecked_model(model: Any, cls: type) -> dict[str, Any]:
    """Like `stored_model`, without validation."""
    return dict(_Dump(cls, lambda key: True, restores_lists=True).of(model, ()))


def unknown_key(value: Any, stored: Any) -> str | None:
    """A stored key that a model in the value ignores.

    A validator can sort and filter a list, so this counts the keys at each path.
    """
    outputs: defaultdict[_Path, list[Any]] = defaultdict(list)
    inputs: defaultdict[_Path, list[Any]] = defaultdict(list)
    for groups, source in ((outputs, value), (inputs, stored)):
        for path, record in _records(source):
            groups[path].append(record)
    for path, records in outputs.items():
        if any(map(_ignores_keys, records)):
            known = {key for each in records for key in entries(each)}
            kept = Counter(key for each in records for key in _given(each))
            filtered = max(0, len(inputs[path]) - len(records))
            for key, count in Counter(key for each in inputs[path] for key in each).items():
                if key not in known or count - kept[key] > filtered:
                    return ".".join((*path, key))
    return None


def _ignores_keys(record: Any) -> bool:
    return is_model(type(record)) and record.model_config.get("extra") in (None, "ignore")


def _given(record: Any) -> dict[str, Any]:
    """The entries without defaults, which several models can share."""
    names = getattr(record, "model_fields_set", None)
    return {key: each for key, each in entries(record).items() if names is None or key in names}


def _records(value: Any, path: _Path = ()) -> Iterator[tuple[_Path, Any]]:
    """All models and dicts in a value. The elements of a list share its path."""
    if isinstance(value, (list, tuple)):
        for each in value:
            yield from _records(each, path)
    elif isinstance(value, dict) or is_model(type(value)):
        yield path, value
        for key, each in _given(value).items():
            yield from _records(each, (*path, key))


def _note(value: Any, stored: Any) -> _Record | _List | None:
    """Returns the origin of a value. Its models get theirs too, for a new tuple or an update."""
    if isinstance(value, (list, tuple)) and isinstance(stored, list):
        return _note_list(value, stored, unknown_key(value, stored))
    if not isinstance(stored, dict) or not (isinstance(value, dict) or is_model(type(value))):
        return None
    known = entries(value)
    unknown = {key: each for key, each in stored.items() if key not in known}
    if unknown and isinstance(value, dict):
        return _note_list(value, stored, unknown_key([*known.values()], [*stored.values()]))
    inner = {key: its for key, each in known.items() if (its := _note(each, stored.get(key)))}
    absent = set() if isinstance(value, dict) else known.keys() - stored.keys()
    origin = _Record(type(value), unknown, absent, inner) if unknown or absent or inner else None
    if marks := _marks(value):
        marks[0].origin = origin
    return origin


def _note_list(value: Any, stored: Any, key: str | None) -> _List:
    origin = _List(stored, dumped(value), key)
    for _, each in _records(value) if key else ():
        for marks in _marks(each):
            marks.origin = origin
    return origin


def _marks(record: Any) -> list[_Marks]:
    """Empty unless the record is a model that was read."""
    marks = getattr(record, "model_fields_set", None)
    return [marks] if isinstance(marks, _Marks) else []


@dataclass(frozen=True)
class _Dump:
    """Like `dumped`, with those unknown keys that were read from an `owner` and that it `keeps`."""

    owner: type
    keeps: Callable[[str], bool]
    restores_lists: bool = False

    def of(self, value: Any, path: _Path, origin: _Record | _List | None = None) -> Any:
        if isinstance(value, (list, tuple)):
            own = [self._own(each) for _, each in _records(value)]
            return self._list(dumped(value), path, [origin, *own])
        if isinstance(value, dict) and isinstance(origin, _List):
            return self._list(dumped(value), path, [origin])
        if not (isinstance(value, dict) or is_model(type(value))):
            return dumped(value)
        # The keys of another member of a union go with it.
        record = next(
            (
                each
                for each in (origin, self._own(value))
                if isinstance(each, _Record) and each.type is type(value)
            ),
            _Record(type(value), {}, set(), {}),
        )
        absent = record.absent.union(*(marks.absent for marks in _marks(value)))
        return {key: each for key, each in record.unknown.items() if self.keeps(key)} | {
            key: self.of(each, (*path, key), record.inner.get(key))
            for key, each in entries(value).items()
            if each is not None or key not in absent
        }

    def _own(self, record: Any) -> _Record | _List | None:
        return next((marks.origin for marks in _marks(record) if marks.owner is self.owner), None)

    def _list(self, value: Any, path: _Path, origins: list[_Record | _List | None]) -> Any:
        for origin in (each for each in origins if isinstance(each, _List)):
            if _is_equal(value, origin.read):
                return origin.stored if self.restores_lists else value
            if key := origin.unknown_key:
                text = (
                    f"{describe(self.owner, path)} has changed, and its stored elements have the"
                    f" key {key}, which their class does not know and would lose"
                )
                fix = 'Add the key to the class of the elements, or give it extra="allow".'
                raise TupletError("FIELD_MISMATCH", text, fix)
        return value


def _is_equal(one: Any, other: Any) -> bool:
    """Unlike with `==`, 1 differs from True, and NaN is equal to itself."""
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(_is_equal, one, other))
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(_is_equal(x, other[k]) for k, x in one.items())
    return repr(one) == repr(other)


def _checked_dump(value: Any, owner: type, path: _Path, check: Callable[[Any], None]) -> Any:
    """Leaves out unknown keys that a validator has migrated. They would overwrite their successors.

    The check gets no restored list, because its missing keys can have random defaults.
    """
    keys: set[str] = set()

    def collect(key: str) -> bool:
        keys.add(key)
        return True

    def passes(key: str) -> bool:
        try:
            check(_Dump(owner, key.__eq__).of(value, path))
        except TupletError:
            return False
        return True

    whole = _Dump(owner, collect).of(value, path)
    try:
        check(whole)
    except TupletError:
        keys = set(filter(passes, keys))
        check(_Dump(owner, keys.__contains__).of(value, path))
    return _Dump(owner, keys.__contains__, restores_lists=True).of(value, path)
