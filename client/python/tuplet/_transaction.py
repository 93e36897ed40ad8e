"""Runs the function of a transaction until it commits (semantics 15)."""

import asyncio
import math
import random
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Any, NoReturn, Protocol

from ._awaiting import all_awaited, must_await
from ._checked_changes import needs_read, result_of
from ._contract import TupletError
from ._failure import Discarded
from ._grid import Queries, delete_of, increment_of, put_of, split_options, update_of
from ._lost_edits import LostEdits
from ._lost_takes import despite_cancel
from ._named import T, accepted, names_of, type_of
from ._scopes import current_handler, current_transaction
from ._space_calls import SpaceCalls
from ._threads import block_in, blocking, resolved
from ._values import (
    Field,
    Fields,
    Seconds,
    Tag,
    Template,
    duration_of,
    first_of,
    listed_tuple,
    max_of,
    order_of,
    search_of,
    seconds_of,
    template_of,
    tuple_of,
)

# The random part of an id decides between transactions that begin in the same millisecond.
_IDS_PER_MS = 1_024
# In seconds. The contract has no infinite duration.
_TIME_LEFT_MAX = 86_400
# The most tuples that one answer can have.
_ANSWER_MAX = 1_000
# Maximum number of tuples in one `take_many`, and of changes in a commit.
_TAKEN_MAX = 10_000
# A read repeats at most this many changes and checks. With more, the run flushes them first.
_REPEATED_MAX = 32
# A run can have more checks than one request, so they are confirmed in groups of this many.
_CHECKS_AT_ONCE = 100


class Completable(Protocol):
    """A `tuplet.Claim` or a `tuplet.sync.Claim`."""

    _claim_token: dict[str, int]

    def _completed_elsewhere(self) -> None: ...


@must_await
class Transaction(Queries):
    """One run of a transaction function: see `Space.transact`.

    Its methods are those of a space, without `states`. Reads need `await`, and see the earlier
    changes of the run. Changes need none: they take effect at the commit.
    """

    def __init__(self, space: SpaceCalls, header: dict[str, Any]) -> None:
        self._space = space
        self._header = header
        self._loop = asyncio.get_running_loop()
        self._read_checks: list[bytes] = []
        self._changes: list[dict[str, Any]] = []
        # The later changes with their conditions. A class may have to check them first.
        self._unchecked: deque[tuple[dict[str, Any], Any]] = deque()
        # By the id of each checked tuple: why its class rejects its latest state.
        self._mismatches: dict[int, TupletError | None] = {}
        # The result of the last checked increment.
        self._sum: Any = None
        # The check of the last flush, and how many changes and checks the servers keep.
        self._flushed = b"", 0, 0
        # By the position of a change that can fail: its template or tuple.
        self._conditions: dict[int, Template | Fields] = {}
        self._claims: list[Completable] = []
        # By its `id`: each tuple that was read or taken, and its StoredTuple.
        self._found: dict[int, tuple[object, Any]] = {}
        self._cancelled: set[int] = set()
        self._edits = LostEdits()
        # One read runs after the other, so that two takes do not find the same tuple.
        self._reading = asyncio.Lock()
        self._is_running = True
        # Stays set, so the run is discarded even if its function catches a BaseException.
        self._discarded: Discarded | None = None

    async def read(
        self, template: Template[T], *, order_by: Field | None = None, descending: bool = False
    ) -> T:
        """Returns a match. If there is none, or earlier waiters get it, waits in a wait queue.

        That discards this run. The function runs again when its turn comes, or when something
        that it has read changes. In a worker, the job waits without its worker,
        and its handler later runs from the start.
        """
        search = search_of(template, (), order_by, descending)
        answer = await self._call("Read", limit=1, will_wait=True, **search)
        if not answer.found:
            self._discard(_missing(template, answer.place))
        return accepted(self._decode(answer.found[0], template))

    async def read_if_exists(
        self, template: Template[T], *, order_by: Field | None = None, descending: bool = False
    ) -> T | None:
        """Like `read`, but returns None instead of waiting."""
        found = await self.read_many(template, limit=1, order_by=order_by, descending=descending)
        return accepted(found[0]) if found else None

    async def take(
        self, template: Template[T], *, order_by: Field | None = None, descending: bool = False
    ) -> T:
        """Returns a match, and removes it at the commit. If there is none, waits like `read`."""
        return (await self._take(template, 1, 1, order_of(template, order_by, descending)))[0]

    async def take_if_exists(
        self, template: Template[T], *, order_by: Field | None = None, descending: bool = False
    ) -> T | None:
        """Like `take`, but returns None instead of waiting."""
        found = await self._take(template, 0, 1, order_of(template, order_by, descending))
        return found[0] if found else None

    async def take_many(
        self,
        template: Template[T],
        *,
        min: int = 0,
        limit: int | None = None,
        order_by: Field | None = None,
        descending: bool = False,
    ) -> list[T]:
        """Takes all matches, or up to `limit`. Waits like `read` until it gets `min` at once."""
        most = _ANSWER_MAX if limit is None else limit
        if not 0 <= min <= most:
            raise ValueError(f"min must be 0 to {most}, got {min}")
        order = order_of(template, order_by, descending)
        return await self._take(template, min, limit, order, is_listed=True)

    async def retry(self) -> NoReturn:
        """Discards this run, and reruns the function when something that it read changes.

        A job waits without its worker, as in `read`. But there is no wait queue: a change wakes
        all such transactions, so prefer `read`, `take` or `increment` if many compete.
        """
        self._check()
        if not self._checks:
            text = "the transaction has read nothing, so it would wait forever"
            raise TupletError("REQUEST_INVALID", text, "Read first.")
        self._discard(TupletError("TUPLE_MISSING", "nothing has changed that the transaction read"))

    async def cancel(self, template: Any, *, reason: str = "") -> int:
        """Cancels up to 1,000 matching jobs at the commit, and returns their number.

        Jobs that are already ending do not count, so of several transactions only one gets a job.
        Instead of a template, you can pass a tuple that this run has read. See `Space.cancel`.
        """
        self._check()
        if known := self._stored(template):
            jobs = [known]
        else:
            request = {"template": template_of(template), "limit": max_of(None)}
            jobs = (await self._call("Read", **request)).found
        ids = {one.tuple_id for one in jobs if one.job.replaced or not one.job.HasField("ending")}
        for each in sorted(ids):
            self._add({"cancel": {"tuple_id": each, "reason": reason[:500]}})
        ids -= self._cancelled
        self._cancelled |= ids
        return len(ids)

    def write(self, fields: Fields, *, lease: Seconds | None = None, delay: Seconds = 0) -> None:
        """Adds a tuple. If another one has its unique key, the transaction raises KEY_EXISTS."""
        times = {"lease": duration_of(lease), "delay": duration_of(delay or None)}
        self._add({"write": {"tuple": tuple_of(fields), **times}}, fields)
        self._edits.on_written(fields)

    def write_many(
        self, tuples: Iterable[Fields], *, lease: Seconds | None = None, delay: Seconds = 0
    ) -> None:
        """Calls `write` for each tuple."""
        for fields in tuples:
            self.write(fields, lease=lease, delay=delay)

    def put(
        self,
        fields: Fields,
        *,
        lease: Seconds | None = None,
        delay: Seconds | None = None,
        max_delay: Seconds | None = None,
    ) -> None:
        """See `Space.put`."""
        self._add(put_of(fields, lease, delay, max_delay))
        self._edits.on_written(fields)

    def update(
        self, template: Template, values: Mapping[Any, Any] | None = None, /, **named: Any
    ) -> None:
        """See `Space.update`. If no tuple matches at the commit, raises CONDITION_FAILED there."""
        values, options = split_options(template, values, named)
        self._add(update_of(template, values, options), template)
        self._edits.on_updated(first_of(template), values)

    def delete(self, tag: Any, key: Any) -> None:
        """Removes the tuple with this key, and lets no job clean up: see `Space.delete`."""
        self._add(delete_of(tag, key))

    def increment(
        self, template: Template, field: Field, delta: float = 1, *, wait: bool = False
    ) -> None:
        """Adds `delta` to a field of a match. It reads nothing, unless its class must check the result.

            tx.increment(tuplet.where(Stock, item=item, left=tuplet.at_least(1)), "left", -1)

        If no tuple matches at the commit, the transaction raises CONDITION_FAILED. With
        `wait=True`, it waits for its turn instead, like `read`.
        """
        if not isinstance(wait, bool):
            raise TypeError(f"wait must be True or False, got {wait!r}; pass a time to `transact`")
        self._add(increment_of(template, field, delta, wait), template)

    def complete(self, claim: Completable) -> None:
        """Completes a claim of this space on commit. Removes its tuple, unless `tx` changes it."""
        self._add({"complete": claim._claim_token})
        self._claims.append(claim)

    def _add(self, change: dict[str, Any], condition: Template | Fields | None = None) -> None:
        self._check()
        self._unchecked.append((change, condition))

    async def _check_changes(self) -> None:
        """Needs the lock. Each check reads its tuple as the earlier changes leave it."""
        while self._unchecked:
            change, condition = self._unchecked[0]
            if needs_read(condition, change):
                await self._check_change(change, condition)
            if condition is not None:
                self._conditions[len(self._changes)] = condition
            self._changes.append(self._unchecked.popleft()[0])

    async def _check_change(self, change: dict[str, Any], template: Template) -> None:
        increment, cls = change.get("increment", {}), type_of(template)
        will_wait = increment.get("will_wait", False)
        # A read of one tuple need not return the oldest, which the change chooses.
        amount = {"limit": 1, "will_wait": True} if will_wait else {"limit": 2}
        answer = await self._read("Read", template=template_of(template), **amount)
        if will_wait and not answer.found:
            self._discard(_missing(template, answer.place))
        for stored in answer.found[:1]:
            # Only a debounced put can change a claimed job, and it wins unless the run has read it.
            if answer.check and (run := current_handler.get()) and run.has_job(stored.tuple_id):
                self._read_checks.pop()
            key = stored.tuple_id or -len(self._changes)
            try:
                values = result_of(cls, change, stored)
            except TupletError as error:
                self._mismatches[key] = error
            else:
                self._mismatches[key] = None
                names = dict(enumerate(names_of(cls), 1))
                self._sum = values.get(names.get(increment.get("field_index", 0), ""))

    def _decode(self, stored: Any, source: Template[T] | Tag[T]) -> T:
        fields = self._note(stored, source)
        self._edits.on_read(fields)
        return fields

    def _note(self, stored: Any, source: Template[T] | Tag[T]) -> T:
        fields = listed_tuple(stored.tuple, source)
        self._found[id(fields)] = fields, stored
        return fields

    def _stored(self, value: object) -> Any:
        """The StoredTuple of an object that this run has returned, or else None."""
        return self._found.get(id(value), (None, None))[1]

    async def _take(
        self,
        template: Template[T],
        least: int,
        limit: int | None,
        order: Any,
        is_listed: bool = False,
    ) -> list[T]:
        request = {"template": template_of(template), "order": order, "for_take": True}
        taken: list[T] = []
        while True:  # An answer can end early, because of its size or a preferred alternative.
            left = _ANSWER_MAX if limit is None else limit - len(taken)
            lacking = max(0, least - len(taken))
            amount = {"limit": max_of(left), "min": lacking, "will_wait": lacking > 0}
            answer = await self._call("Read", **amount, **request)
            found = [self._note(each, template) for each in answer.found]
            # First, so that a function that catches FIELD_MISMATCH removes nothing.
            taken += found if is_listed else map(accepted, found)
            if answer.found:
                self._add({"take": answer.check})
            elif lacking:
                self._discard(_missing(template, answer.place))
            if len(taken) > _TAKEN_MAX:
                text = f"more than {_TAKEN_MAX} tuples match"
                raise TupletError("REQUEST_TOO_LARGE", text, "Pass a limit.")
            if len(taken) >= least and (limit is not None or not answer.found):
                return taken

    async def _call(self, method: str, **request: Any) -> Any:
        async with self._reading:
            self._check()
            await self._check_changes()
            return await self._read(method, **request)

    async def _read(self, method: str, **request: Any) -> Any:
        _, changes, checks = self._flushed
        counts = len(self._changes), len(self._read_checks)
        if sum(counts) - changes - checks > _REPEATED_MAX:
            self._flushed = (await self._send("Flush")).check, *counts
        answer = await self._send(method, **request)
        if answer.check:
            self._read_checks.append(answer.check)
        return answer

    async def _send(self, method: str, **request: Any) -> Any:
        flushed, changes, checks = self._flushed
        new = {"changes": self._changes[changes:], "checks": self._read_checks[checks:]}
        transaction = {**self._header, **new, "flushed": flushed}
        try:
            answer = await self._space._send(method, transaction=transaction, **request)
        except TupletError as error:
            self._check()
            if error.reason == "CONFLICT":
                self._discard(error)
            raise
        self._check()
        return answer

    @property
    def _checks(self) -> list[bytes]:
        """What its commit must pass."""
        flushed = self._flushed[0]
        return [*self._read_checks, flushed] if flushed else self._read_checks

    def _check(self) -> None:
        if self._discarded:
            raise self._discarded
        if not self._is_running:
            text = "the transaction has ended"
            raise TupletError("REQUEST_INVALID", text, "Use `tx` only in its function.")

    def _discard(self, why: TupletError) -> NoReturn:
        self._discarded = Discarded(why)
        raise self._discarded

    async def _run(self, function: Callable[[Transaction], Any]) -> tuple[Any, Exception | None]:
        """Returns the result of the function, or its exception."""
        before = current_transaction.set(self)
        try:
            async with all_awaited():
                result = await resolved(function(self))
            if self._reading.locked():
                text = "the function has returned while a read of `tx` was running"
                raise TupletError("REQUEST_INVALID", text, "Await each read.")
            self._edits.check()
            async with self._reading:
                await self._check_changes()
            return result, next(filter(None, self._mismatches.values()), None)
        except BaseException as error:
            was_discarded = self._discarded is not None
            # `gather` leaves its other tasks running.
            self._discarded = self._discarded or Discarded(None)
            if isinstance(error, Exception):
                return None, error
            # A TaskGroup raises Discarded inside a group.
            is_exit = isinstance(error, (asyncio.CancelledError, KeyboardInterrupt, SystemExit))
            if is_exit or not was_discarded:
                raise
            return None, None
        finally:
            self._is_running = False
            current_transaction.reset(before)

    async def _commit(
        self, send: Callable[[Any], Awaitable[Any]], first_change: int
    ) -> TupletError | None:
        """Returns the error TUPLE_MISSING if an increment must wait."""
        try:
            await send({**self._header, "checks": self._checks, "changes": self._changes})
        except TupletError as error:
            if error._change is not None:
                error.condition = self._conditions.get(error._change - first_change)
            if error.reason == "MUST_WAIT":
                return _missing(error.condition, error._place)
            raise
        for claim in self._claims:
            claim._completed_elsewhere()
        return None


def _missing(template: Template | None, place: bytes) -> TupletError:
    """Why a run waits. It is raised if the wait times out."""
    text = (
        f"too few tuples are available for {template!r}: they are missing, reserved or not ready, "
        "or the order or a limit of their definition holds them back"
    )
    missing = TupletError("TUPLE_MISSING", text)
    missing.condition, missing._place = template, place
    return missing


async def transact(
    space: SpaceCalls,
    function: Callable[[Transaction], Any],
    wait: Seconds | None = None,
    commit: Callable[[Any, Any], Awaitable[None]] | None = None,
    leave: Callable[[dict[str, Any]], Awaitable[None]] | None = None,
    place: bytes = b"",
) -> Any:
    """Returns the result of the last run.

    Args:
        commit: gets the result and the transaction of a claim. It adds one change in front.
        leave: gets the Wait message of a job that must wait, and ends its handler.
        place: the place in a wait queue that the transaction starts with.
    """
    if not callable(function):
        raise TypeError(f"a transaction must be a function, got {function!r}")
    number = int(time.time() * 1_000) * _IDS_PER_MS + random.randrange(_IDS_PER_MS)
    header: dict[str, Any] = {"id": number}
    began, conflicts = time.monotonic(), 0
    until = math.inf if wait is None else began + seconds_of(wait)
    conflict, longest = None, 0.0
    while True:
        longest_run = duration_of(longest if conflicts else None)
        header.update(conflicts=conflicts, place=place, longest_run=longest_run)
        tx, started = Transaction(space, {**header}), time.monotonic()
        result, failure = await tx._run(function)
        longest = max(longest, time.monotonic() - started)
        why, reads = tx._discarded and tx._discarded.why, {**tx._header, "checks": tx._checks}
        could_wait = False
        try:
            if not why and failure is not None:
                await _confirm(space, reads)  # Inconsistent reads can have caused the exception.
            elif not why and commit:
                sent = time.monotonic()
                try:
                    why = await tx._commit(partial(commit, result), 1)
                finally:
                    began += time.monotonic() - sent  # A worker waits for room in its commit.
            elif not why:
                tx._header["time_left"] = duration_of(min(space._client._timeout, _TIME_LEFT_MAX))
                ending = tx._commit(space._commit, 0)
                has_taken = any("take" in each for each in tx._changes)
                why = await (despite_cancel(ending) if has_taken else ending)
            if not why:
                break
            if why.reason == "TUPLE_MISSING":
                place, could_wait = why._place or place, time.monotonic() < until
                # An older place is not sent: the run no longer waits for that.
                turn = {"checks": tx._checks, "place": why._place}
                if leave:
                    await leave(turn)
                left = None if until == math.inf else max(0, until - time.monotonic())
                await space._commit({**reads, **turn}, await_conflict=True, wait=left)
            else:
                # This ends the run's reads. The error names the record that has changed.
                await _confirm(space, {**reads, "place": b""})
            raise why
        except TupletError as error:
            if error.reason != "CONFLICT":
                if not why and failure is None:
                    raise  # The commit may have happened.
                failure = error
                break
            conflict, conflicts = error, conflicts + 1
            if could_wait:
                began, conflicts = time.monotonic(), 0
            elif time.monotonic() - began > space._client._timeout:
                raise _keeps_conflicting(conflicts, error) from None
    is_late = isinstance(failure, TupletError) and failure.reason == "DEADLINE"
    if is_late and conflict and conflicts:
        raise _keeps_conflicting(conflicts, conflict) from failure
    if failure is not None:
        raise failure
    return result


async def _confirm(space: SpaceCalls, reads: dict[str, Any]) -> None:
    """Raises CONFLICT unless all reads of a run were valid at one instant."""
    checks = reads["checks"]
    while len(checks) > _CHECKS_AT_ONCE:
        await space._commit({**reads, "place": b"", "checks": checks[:_CHECKS_AT_ONCE]})
        checks = checks[_CHECKS_AT_ONCE:]
    await space._commit({**reads, "checks": checks})


def _keeps_conflicting(conflicts: int, last: TupletError) -> TupletError:
    text = f"the transaction has timed out after {conflicts} conflicts: {last.message}"
    fix = "Read less, make the function faster, or use tx.increment for a busy record."
    return TupletError("CONFLICT", text, fix)


class SyncTransaction:
    """One run of a transaction function: see `tuplet.Transaction`."""

    def __init__(self, tx: Transaction) -> None:
        self._inner = tx
        self._block = partial(block_in, tx._loop)
        self.write, self.write_many, self.put = tx.write, tx.write_many, tx.put
        self.delete, self.increment, self.complete = tx.delete, tx.increment, tx.complete
        self.update = tx.update

    get = blocking(Transaction.get)
    get_many = blocking(Transaction.get_many)
    read = blocking(Transaction.read)
    read_if_exists = blocking(Transaction.read_if_exists)
    read_many = blocking(Transaction.read_many)
    count = blocking(Transaction.count)
    sum = blocking(Transaction.sum)
    min = blocking(Transaction.min)
    max = blocking(Transaction.max)
    take = blocking(Transaction.take)
    take_if_exists = blocking(Transaction.take_if_exists)
    take_many = blocking(Transaction.take_many)
    cancel = blocking(Transaction.cancel)
    retry = blocking(Transaction.retry)


def with_sync(function: Any) -> Any:
    """Lets a function get a SyncTransaction. Returns any other argument as it is."""
    return (lambda tx: function(SyncTransaction(tx))) if callable(function) else function
