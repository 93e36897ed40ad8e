"""The methods of a space that define tags, use their keys, and query many tuples."""

import asyncio
import math
import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Generic, NamedTuple

from ._awaiting import must_await
from ._checked_changes import needs_read
from ._contract import TupletError, error_in, log, names, number
from ._kinds import definitions_of
from ._named import (
    T,
    accepted,
    as_key,
    as_update,
    compared_path,
    declared_tag,
    defined,
    is_type,
    names_of,
    normalized,
    path_of,
    type_of,
)
from ._scopes import current_handler
from ._space_calls import SpaceCalls
from ._values import (
    Field,
    Fields,
    Seconds,
    Tag,
    Template,
    duration_of,
    listed_tuple,
    max_of,
    plain,
    search_of,
    states_of,
    tag_value,
    template_of,
    tuple_of,
    value_of,
)

_UNITS_MS = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
# The servers accept durations of up to 100 years.
_PERIOD_MS_MAX = 3_155_760_000_000


class Page(NamedTuple, Generic[T]):
    """A page of matches. `cursor` fetches the next page, or is None on the last one."""

    tuples: list[T]
    cursor: str | None


@must_await
class Queries(ABC):
    """The reads that a space and a transaction have in common."""

    async def get(self, tag: Tag[T], key: Any) -> T | None:
        """Returns the tuple with a key, even if it is not ready, or else None.

        For a key of several fields, pass a list of their values.
        """
        return accepted((await self.get_many(tag, [key]))[0])

    async def get_many(self, tag: Tag[T], keys: Sequence[Any]) -> list[T | None]:
        """Like `get`, but reads up to 1,000 keys atomically. Returns a tuple or None for each."""
        if isinstance(keys, (str, bytes)):
            raise TypeError(f"expected a list of keys, got {keys!r}")
        if not keys:
            return []
        encoded = [value_of(as_key(tag, key)) for key in keys]
        answer = await self._call("Get", tag=tag_value(tag), keys=encoded)
        tuples: list[T | None] = [self._decode(each, tag) for each in answer.found]
        for position in answer.missing:
            tuples.insert(position, None)
        return tuples

    async def read_many(
        self,
        template: Template[T],
        *,
        limit: int | None = None,
        states: Iterable[str] = (),
        order_by: Field | None = None,
        descending: bool = False,
    ) -> list[T]:
        """Returns all matching tuples, or the first `limit` of them.

        Fails with REQUEST_TOO_LARGE beyond 1,000 tuples or 3.25 MiB: use `read_page` for those.
        """
        search = search_of(template, states, order_by, descending)
        answer = await self._call("Read", limit=max_of(limit), **search)
        return [self._decode(each, template) for each in answer.found]

    async def count(self, template: Template = (...,), *, states: Iterable[str] = ()) -> int:
        """Returns the number of matching tuples, by default in all `states` but "handed"."""
        request = {"template": template_of(template), "states": states_of(states)}
        return int((await self._call("Count", **request)).count)

    async def sum(self, template: Template, field: Field, *, states: Iterable[str] = ()) -> Any:
        """Adds up the numbers in a field of the tuples that `count` would count, on the server."""
        return await self._aggregate("sum", template, field, states)

    async def min(self, template: Template, field: Field, *, states: Iterable[str] = ()) -> Any:
        """Like `sum`, for the lowest value of any type. Returns None if no match has one."""
        return await self._aggregate("min", template, field, states)

    async def max(self, template: Template, field: Field, *, states: Iterable[str] = ()) -> Any:
        """Like `min`, for the highest value."""
        return await self._aggregate("max", template, field, states)

    async def _aggregate(
        self, kind: str, template: Template, field: Field, states: Iterable[str]
    ) -> Any:
        request = {"template": template_of(template), "states": states_of(states)}
        request.update(kind=number("AggregateKind", kind), field=compared_path(template, field))
        answer = await self._call("Aggregate", **request)
        return plain(answer.value) if answer.HasField("value") else None

    def _decode(self, stored: Any, source: Template[T] | Tag[T]) -> T:
        return listed_tuple(stored.tuple, source)

    @abstractmethod
    async def _call(self, method: str, **request: Any) -> Any: ...


@must_await
class Grid(SpaceCalls, Queries):
    """The part of `Space` that makes it a data grid."""

    async def define(
        self,
        tag: Any,
        *,
        key: Field | Sequence[Field] = (),
        unique: bool = False,
        ordered: bool = False,
        fair: bool = False,
        weights: Mapping[str | int, int] | None = None,
        priority: Field = "",
        concurrency: Mapping[str, int] | None = None,
        rate: Mapping[str, str] | None = None,
        split: bool = True,
        overtake: bool = True,
        version: int = 1,
    ) -> None:
        """Gives a tag named fields, a key, an order or limits. Call it at each start.

        Raises DEFINITION_INVALID if existing tuples contradict the definition.

        Args:
            tag: a dataclass or a Pydantic model, whose fields the server then checks. Or a tag, or a
                list of tags that share one order and one limit. Their space must not be `spread`.
            key: the field or fields that group the tuples: `"id"`, `[1, 2]` or `"1.tenant"`.
            unique: at most one tuple has each key. `put`, `get` and `delete` need this.
            ordered: the jobs of a key run one at a time, the oldest first.
            fair: the next job comes from the key with the fewest running jobs.
            weights: with `fair`, the keys that get a larger share: `{"acme": 3}`.
            priority: the field with a job's priority. Higher numbers run first.
            concurrency: how many jobs can run at the same time: `{"total": 50, "per_key": 2}`.
            rate: how many jobs can start within any period: `{"total": "100/s", "per_key": "5/m"}`.
            split: False keeps the tag in one partition. By default, a busy or large tag splits.
            overtake: False lets no waiter pass an earlier one that asks for more than there is, so
                large requests cannot starve. It implies `split=False`.
            version: only a higher version replaces a definition. With the same version, the call
                raises DEFINITION_DIFFERS. With a lower one, it changes nothing, and logs a warning.
        """
        for name, limits in {"concurrency": concurrency, "rate": rate}.items():
            if limits and not (isinstance(limits, Mapping) and set(limits) <= {"total", "per_key"}):
                raise TypeError(f"{name} must be a dict with total or per_key, got {limits!r}")
        # To the server, 0 means no limit.
        if concurrency and 0 in concurrency.values():
            raise ValueError(f"concurrency must be at least 1, got {concurrency}")
        if isinstance(tag, (list, tuple)) and any(map(is_type, tag)):
            raise TypeError("tags that share a definition cannot have named fields; pass strings")
        fields = definitions_of(tag) if is_type(tag) else []
        definition = dict(
            tags=map(value_of, [declared_tag(tag)] if is_type(tag) else _listed(tag)),
            fields=[{**each, "kind": f"KIND_{each['kind'].upper()}"} for each in fields],
            key_fields=map(normalized, _listed(key)),
            unique=unique,
            ordered=ordered,
            fair=fair,
            weights=[{"key": str(name), "weight": n} for name, n in (weights or {}).items()],
            priority_field=normalized(priority),
            concurrency=concurrency,
            rate={name: _rate_of(f"rate.{name}", text) for name, text in (rate or {}).items()},
            forbids_split=not split,
            forbids_overtaking=not overtake,
            version=version,
        )
        answer = await self._call("Define", definition=definition)
        if is_type(tag):
            by_position = {str(at): name for at, name in enumerate(names_of(tag), 1)}
            paths = [normalized(each).partition(".") for each in _listed(key)]
            defined[tag] = [
                by_position.get(first, first) + dot + rest for first, dot, rest in paths
            ]
        if answer.HasField("newer"):
            text = "space %s keeps its newer definition %s; to replace it, pass version %d"
            log.warning(text, self.name, _plain_definition(answer.newer), answer.newer.version + 1)

    async def definitions(self) -> list[dict[str, Any]]:
        """Returns the `tags`, the `version` and the options that are set for each definition."""
        answer = await self._call("ListDefinitions")
        return [_plain_definition(each) for each in answer.definitions]

    async def put(
        self,
        fields: Fields,
        *,
        lease: Seconds | None = None,
        delay: Seconds | None = None,
        max_delay: Seconds | None = None,
    ) -> None:
        """Writes a tuple in place of the one with the same key, if any.

        The old one's lease, delay and failures continue. To change only some fields, use `update`.
        Raises JOB_HAS_STEPS if its job has begun a step, and TUPLE_BUSY if it stays claimed for 5 s.

        Args:
            lease: the tuple expires after this time, or never with `math.inf`. Default: its old
                lease, unless you pass `delay`.
            delay: debounces a job: it starts over after this time, which can be 0. The call then
                does not wait. A run that has begun finishes first, with the old tuple. If a
                handler puts its own job after a cancel, the next run is cancelled too.
            max_delay: the job starts at most this long after the first put that it has not seen.
        """
        change, handler = put_of(fields, lease, delay, max_delay), current_handler.get()

        async def put() -> None:
            answer = await self._change(change)
            if handler and delay is not None:
                await handler.keep_cancel(answer.written.tuple_id)

        if not handler or delay is None:
            await put()
        # A cancel also interrupts the handler, which must not stop `keep_cancel`.
        elif error := await asyncio.shield(error_in(put())):
            raise error

    async def update(
        self, template: Template, values: Mapping[Any, Any] | None = None, /, **named: Any
    ) -> bool:
        """Atomically sets fields of the one match. Returns False if no tuple matches.

            await space.update(tuplet.where(Order, id=17, state="open"), note="confirmed")
            await space.update(("seat", 7, "free"), {2: "sold"})  # by position

        All other fields stay, and so do the state, delay and failures of a job. Waits for a claimed
        tuple like `put`. Raises ROUTE_CHANGES if the key would change, and UPDATE_AMBIGUOUS if
        several tuples match.

        Raises FIELD_MISMATCH if the class of the template would reject the result. If only the
        whole tuple can tell, the call is a transaction that reads it first.

        Three keywords are options. If the class has a field with such a name, they are options only
        if you pass `values`.

        Args:
            lease: the tuple expires after this time, or never with `math.inf`.
            keep_lease: its lease continues. A record with a lease needs this or `lease`, or the
                call raises UPDATE_AMBIGUOUS.
            keep_steps: the steps of the job do not depend on these fields. Without it, a job that
                has begun a step raises JOB_HAS_STEPS.
        """
        change = update_of(template, *split_options(template, values, named))
        try:
            if needs_read(template, change):
                await self._change_in_turn(template, change, None)
            else:
                await self._change(change)
        except TupletError as error:
            if error.reason != "CONDITION_FAILED":
                raise
            return False
        return True

    async def increment(
        self,
        template: Template,
        field: Field,
        delta: float = 1,
        *,
        wait: bool | Seconds = False,
    ) -> Any:
        """Adds `delta` to a field of a match. Returns the sum, or None if no tuple matches.

        The class of the template checks the result, as in `update`.

        Args:
            wait: True to wait until a tuple matches and earlier waiters are served, or how long to
                wait for that. If you cancel the call while it waits, it changes nothing.
        """
        change = increment_of(template, field, delta, wait is not False)
        try:
            if wait is False and not needs_read(template, change):
                return plain((await self._change(change)).sum)
            limit = None if isinstance(wait, bool) else wait
            return await self._change_in_turn(template, change, limit)
        except TupletError as error:
            if error.reason not in ("CONDITION_FAILED", "TUPLE_MISSING"):
                raise
            return None

    async def read_page(
        self,
        template: Template[T],
        *,
        limit: int = 1_000,
        cursor: str | None = None,
        states: Iterable[str] = (),
        order_by: Field | None = None,
        descending: bool = False,
    ) -> Page[T]:
        """Returns up to `limit` matches, as many as fit into 3.25 MiB, and a cursor.

        Until the cursor is None, pass it with the same query for the next page. It never expires.
        """
        search = search_of(template, states, order_by, descending)
        answer = await self._call("Read", limit=max_of(limit), page_token=cursor or "", **search)
        tuples = [listed_tuple(each.tuple, template) for each in answer.found]
        return Page(tuples, answer.next_page_token or None)

    @abstractmethod
    async def _change(self, change: dict[str, Any]) -> Any: ...

    @abstractmethod
    async def _change_in_turn(
        self, template: Template, change: dict[str, Any], wait: Seconds | None
    ) -> Any: ...


def put_of(
    fields: Fields, lease: Seconds | None, delay: Seconds | None, max_delay: Seconds | None
) -> dict[str, Any]:
    """Encodes a put as a Change."""
    delays = {"delay": duration_of(delay), "delay_max": duration_of(max_delay)}
    return {"put": {"tuple": tuple_of(fields), **_expiry_of(lease), **delays}}


def delete_of(tag: Any, key: Any) -> dict[str, Any]:
    """Encodes a delete as a Change."""
    return {"delete": {"tag": tag_value(tag), "key": value_of(as_key(tag, key))}}


def increment_of(template: Template, field: Field, delta: float, wait: bool) -> dict[str, Any]:
    """Encodes an increment as a Change."""
    target = {"template": template_of(template), "field_index": _position_of(template, field)}
    return {"increment": {**target, "delta": value_of(delta), "will_wait": wait}}


def split_options(
    template: Template, values: Mapping[Any, Any] | None, named: dict[str, Any]
) -> tuple[dict[Any, Any], dict[str, Any]]:
    """The values and the options among the arguments of an update."""
    fields = names_of(cls) if values is None and (cls := type_of(template)) else ()
    options = {"lease", "keep_lease", "keep_steps"}.difference(fields)
    others = {name: each for name, each in named.items() if name not in options}
    return {**(values or {}), **others}, {name: named[name] for name in options & named.keys()}


def update_of(
    template: Template, values: Mapping[Any, Any], options: dict[str, Any]
) -> dict[str, Any]:
    """Encodes an update as a Change."""
    expiry = _expiry_of(options.get("lease"))
    if options.get("keep_lease"):
        if options.get("lease") is not None:
            raise ValueError("pass either lease or keep_lease")
        expiry = {"keep_lease": True}
    if not values:
        raise ValueError("an update needs at least one field")
    by_position = {_position_of(template, field): value for field, value in values.items()}
    fields = [
        {"field_index": position, "value": value_of(as_update(template, position, value))}
        for position, value in by_position.items()
    ]
    kept = {"keep_steps": options.get("keep_steps"), **expiry}
    return {"update": {"template": template_of(template), "fields": fields, **kept}}


def _expiry_of(lease: Seconds | None) -> dict[str, Any]:
    return {"remove_lease": True} if lease == math.inf else {"lease": duration_of(lease)}


def _position_of(template: Template, field: Field) -> int:
    position = path_of(template, field)
    if not position.isdigit():
        raise ValueError(f"field must be the name or position of a whole field, got {field!r}")
    return int(position)


def _listed(values: Any) -> Sequence[Any]:
    return values if isinstance(values, (list, tuple)) else [values]


def _rate_of(name: str, text: str | None) -> dict[str, Any] | None:
    """Encodes a rate such as `5/s` or `100/10m`, like `parseRate` in proto/src/time.ts."""
    if text is None:
        return None
    if isinstance(text, str) and (parts := re.fullmatch("([1-9][0-9]{0,8})/(.{1,20})", text)):
        period = f"1{parts[2]}" if parts[2][0].isalpha() else parts[2]
        if span := re.fullmatch(r"([0-9]+(?:\.[0-9]+)?)(ms|s|m|h|d)", period):
            # Unlike `round`, this rounds a half up, as all SDKs do.
            ms = math.floor(float(span[1]) * _UNITS_MS[span[2]] + 0.5)
            if 1 <= ms <= _PERIOD_MS_MAX:
                duration = {"seconds": ms // 1_000, "nanos": ms % 1_000 * 1_000_000}
                return {"count": int(parts[1]), "period": duration}
    raise ValueError(
        f"{name} must be a number of jobs and a period in ms, s, m, h or d,"
        f" such as '5/s' or '100/10m', got {text!r}"
    )


def _plain_rate(rate: Any) -> str:
    """Decodes a rate, with the largest unit that divides its period."""
    ms = rate.period.ToMilliseconds()
    unit, unit_ms = next(each for each in reversed(_UNITS_MS.items()) if ms % each[1] == 0)
    return f"{rate.count}/{'' if ms == unit_ms else ms // unit_ms}{unit}"


def _plain_definition(definition: Any) -> dict[str, Any]:
    """Decodes a definition into the form in which `define` takes its options."""
    key = [_plain_field(each) for each in definition.key_fields]
    options = {
        "tags": [plain(tag) for tag in definition.tags],
        "fields": [_plain_named(each) for each in definition.fields],
        "key": key[0] if len(key) == 1 else key,
        "unique": definition.unique,
        "ordered": definition.ordered,
        "fair": definition.fair,
        "weights": {each.key: each.weight for each in definition.weights},
        "priority": _plain_field(definition.priority_field),
        "concurrency": {field.name: n for field, n in definition.concurrency.ListFields()},
        "rate": {field.name: _plain_rate(rate) for field, rate in definition.rate.ListFields()},
    }
    chosen = {name: value for name, value in options.items() if value}
    if definition.forbids_overtaking:
        chosen["overtake"] = False
    elif definition.forbids_split:
        chosen["split"] = False
    return {**chosen, "version": definition.version}


def _plain_named(field: Any) -> dict[str, Any]:
    kind = names("Kind")[field.kind] if field.kind else "any"
    options = {"nullable": field.nullable, "values": list(field.values)}
    return {"name": field.name, "kind": kind, **{name: its for name, its in options.items() if its}}


def _plain_field(text: str) -> Field:
    return int(text) if text.isdigit() else text
