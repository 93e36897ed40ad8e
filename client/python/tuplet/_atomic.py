"""The statements of `Space.atomic`, their messages, and their result."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Literal, NamedTuple

from ._contract import TupletError, message, number
from ._values import Fields, Seconds, duration_of, plain_tuple, tuple_of, value_of

_ACTIONS = ("read", "count", "put", "update", "delete")
_FIELDS_MAX = 64


@dataclass(frozen=True)
class Computed:
    """A value that the server computes, for a field of a statement's tuple or for its `set`."""

    _source: str
    _plus: float | None = None
    _statement: Statement | None = None
    _field: int = 0

    TIMESTAMP: ClassVar[Computed]
    """The server's time in µs since 1970. Each one is higher than the one before."""
    NEGATIVE_TIMESTAMP: ClassVar[Computed]
    """The same with a minus sign, so that the newest tuple comes first in an index."""

    @staticmethod
    def add(delta: float) -> Computed:
        """The present value of the field, plus a number."""
        return Computed("same", delta)

    @staticmethod
    def copy(statement: Statement, field: int, plus: float | None = None) -> Computed:
        """A field of an earlier statement's first tuple, after its change. None without a tuple."""
        return Computed("copy", plus, statement, field)


Computed.TIMESTAMP = Computed("timestamp")
Computed.NEGATIVE_TIMESTAMP = Computed("negative_timestamp")


@dataclass(frozen=True, eq=False, kw_only=True)
class Statement:
    """One action of `Space.atomic`: `Statement(update=("stock", "fig"), set={2: 0})`.

    Args:
        put: a whole tuple, which replaces the one with its key. It expires after `lease`.
        read, update, delete: a tag and the values of its key. With `range`, and for `count`: a tag
            and values for the first fields of its index. Changes leave out claimed tuples there.
        range: a dict with `limit` (1 to 4,000), and optionally `skip`, `descending`, and `from`
            and `to` for the next field of the index. Only `count` needs no limit.
        set: for `update`, the new values by the positions of their fields.
        if_any: skips the statement unless each of these earlier ones has selected or put a tuple.
        if_none: skips the statement unless none of these earlier ones has.
        expect: the call has no effect unless the statement selects "any" tuple, "none", or first
            one with this revision. For `put`, this applies to the present tuple of the key.
        fields: how many fields of each tuple the result has. Default: all for `read`, else none.
    """

    read: Sequence[Any] | None = None
    count: Sequence[Any] | None = None
    put: Sequence[Any] | None = None
    update: Sequence[Any] | None = None
    delete: Sequence[Any] | None = None
    range: Mapping[str, Any] | None = None
    set: Mapping[int, Any] | None = None
    lease: Seconds | None = None
    if_any: Sequence[Statement] = ()
    if_none: Sequence[Statement] = ()
    expect: Literal["any", "none"] | int | None = None
    fields: int | None = None


class SelectedTuple(NamedTuple):
    """A tuple after its change. `lease` is the rest in seconds, or None if it never expires."""

    fields: Fields
    revision: int
    lease: float | None
    is_claimed: bool


class UnmetExpectation(Exception):
    """The `expect` of `statement` does not hold, so `atomic` has changed nothing.

    `tuples` has what the statement has selected instead, if it asks for `fields`.
    """

    statement: Statement
    tuples: list[SelectedTuple]


class Positions(dict[Statement, int]):
    """The statements of a call, with the numbers by which its messages name them."""

    def __init__(self, statements: Sequence[Statement]) -> None:
        super().__init__((statement, at) for at, statement in enumerate(statements))
        if len(self) < len(statements):
            raise ValueError("the list has the same statement twice; pass a copy of it")

    def __missing__(self, statement: Statement) -> int:
        raise ValueError("a statement is not in the list; use the same object, not a copy")


class AtomicResult:
    """What the statements have selected. Its methods take the objects that were passed to the call.

    Attributes:
        revision: that of all tuples that the call has put or updated.
        timestamp_us: the server's time in µs since 1970. No later `Computed.TIMESTAMP` is lower.
    """

    def __init__(self, positions: Positions, answer: Any) -> None:
        self.revision: int = answer.revision
        self.timestamp_us: int = answer.timestamp_us
        self._positions, self._counts = positions, list(answer.counts)
        self._tuples: list[list[SelectedTuple]] = [[] for _ in positions]
        is_complete = all(each.HasField("tuple") for each in answer.tuples)
        for each in answer.tuples if is_complete else ():
            lease = each.lease_ms / 1_000 or None
            selected = SelectedTuple(plain_tuple(each.tuple), each.revision, lease, each.claimed)
            self._tuples[each.statement].append(selected)
        if answer.unmet:
            statement = list(positions)[last := len(self._counts) - 1]
            text = f"nothing has changed, because statement {last} has expect={statement.expect!r}"
            error = UnmetExpectation(text)
            error.statement, error.tuples = statement, self._tuples[last]
            raise error
        if not is_complete:
            text = "the call has taken effect, but the server has since dropped its tuples"
            raise TupletError("OUTCOME_UNKNOWN", text)

    def count(self, statement: Statement) -> int:
        """How many tuples a statement has selected, counted or put. 0 if it was skipped."""
        return int(self._counts[self._positions[statement]])

    def tuples(self, statement: Statement) -> list[SelectedTuple]:
        """The tuples of a `read`, or of another statement with `fields`."""
        return self._tuples[self._positions[statement]]


def statement_of(statement: Statement, positions: Positions) -> Any:
    """Encodes a statement. The server checks which of its parts fit together."""

    def assignment(field: int, value: Any) -> dict[str, Any]:
        if not isinstance(value, Computed):
            return {"field": field, "value": value_of(value)}
        return dict(
            field=field,
            source=number("Source", value._source),
            value=None if value._plus is None else value_of(value._plus),
            statement=value._statement and positions[value._statement],
            copied_field=value._field,
        )

    actions = [name for name in _ACTIONS if getattr(statement, name) is not None]
    if len(actions) != 1:
        raise TypeError(f"a statement needs one of {', '.join(_ACTIONS)}, got {actions}")
    action, values, expect = actions[0], getattr(statement, actions[0]), statement.expect
    if not isinstance(values, (tuple, list)):
        raise TypeError(f'{action} must be a tuple such as ("order", 17), got {values!r}')
    if expect not in (None, "any", "none") and type(expect) is not int:
        raise ValueError(f'expect must be "any", "none" or a revision, got {expect!r}')
    bounds = {
        k: value_of(v) if k in ("from", "to") else v for k, v in (statement.range or {}).items()
    }
    default_fields = _FIELDS_MAX if action == "read" else 0
    return message("tuplet.v1.Statement")(
        action=number("Action", action),
        tuple=tuple_of([None if isinstance(each, Computed) else each for each in values]),
        computed=[assignment(at, v) for at, v in enumerate(values) if isinstance(v, Computed)],
        range=bounds if statement.range is not None or action == "count" else None,
        set=[assignment(*each) for each in sorted((statement.set or {}).items())],
        lease=duration_of(statement.lease),
        if_any=[positions[each] for each in statement.if_any],
        if_none=[positions[each] for each in statement.if_none],
        fields=default_fields if statement.fields is None else statement.fields,
        **({"any": True} if expect == "any" else {"revision": 0 if expect == "none" else expect}),
    )
