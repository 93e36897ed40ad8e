"""The methods of a space, such as write, read, take, notify and worker."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, TypeVar, Unpack, overload

from ._awaiting import must_await
from ._borrowed_tags import check_borrowed
from ._claim import Claim
from ._connection import Connection
from ._contract import message, new_id, number
from ._grid import Grid, delete_of
from ._jobs import Jobs, Schedules
from ._named import T, Where
from ._notify import Readers, Subscription
from ._scopes import check_scope
from ._session import Sessions
from ._stored_steps import StepChanges, checked_changes
from ._threads import Result
from ._transaction import Transaction, transact
from ._values import (
    Field,
    Fields,
    Order,
    Search,
    Seconds,
    Template,
    duration_of,
    limit_of,
    max_of,
    order_of,
    plain,
    plain_tuple,
    search_of,
    seconds_of,
    template_of,
    tuple_of,
)
from ._wait_queues import WaitQueues, wait_queues_of
from ._worker import AsyncHandler, BatchHandler, PlainHandler, Worker, WorkerOptions

R = TypeVar("R")


class ClaimOptions(Order, total=False):
    """See `Space.claim`."""

    claim_timeout: Seconds | None
    max_errors: int | None
    max_crashes: int | None
    step_changes: StepChanges | None


@must_await
class Space(Grid):
    """A tuple space. Use `Client.space` to create one.

    A tuple has 1 to 64 fields: None, bool, int (64 bits), float, str, bytes, datetime with a time
    zone, list or dict, up to 1 MiB in total. The first field is its tag.

    A template has the same number of fields. A value matches an equal value, and a type matches
    every value of the type. `float` also matches ints. `typing.Any` matches everything, None only
    None. `...` at the end allows additional fields.

    An instance of a dataclass or a Pydantic model is also a tuple: see `define` and `tuplet.where`.

    All times are in seconds, or timedeltas. If a call fails, it raises TupletError.
    """

    def __init__(
        self, client: Connection, name: str, sessions: Sessions, workers: set[Worker]
    ) -> None:
        super().__init__(client, name, sessions)
        self._workers = workers
        self.jobs = Jobs(self)
        self.schedules = Schedules(self)
        self.readers = Readers(self)

    async def write(
        self,
        fields: Fields,
        *,
        lease: Seconds | None = None,
        delay: Seconds = 0,
        timeout: Seconds | None = None,
    ) -> None:
        """Writes a tuple. When this returns, the tuple is on disk on a majority of replicas.

        Raises KEY_EXISTS if another tuple has the same unique key: see `put`.

        Args:
            lease: the tuple expires after this time. Default: never.
            delay: the tuple can be taken only after this time.
            timeout: limits this call. Default: the client's timeout.
        """
        await self._write([fields], lease, delay, timeout)

    async def write_many(
        self, tuples: Sequence[Fields], *, lease: Seconds | None = None, delay: Seconds = 0
    ) -> None:
        """Writes 1 to 1,000 tuples, all or none."""
        await self._write(tuples, lease, delay)

    @overload
    async def read(self, template: Template[T], **search: Unpack[Search]) -> T: ...
    @overload
    async def read(
        self, template: Template[T], *, wait: Seconds | None, **search: Unpack[Search]
    ) -> T | None: ...
    async def read(
        self,
        template: Template[T],
        *,
        wait: Seconds | None = None,
        states: Iterable[str] = (),
        order_by: Field | None = None,
        descending: bool = False,
    ) -> T | None:
        """Waits for a matching tuple, and returns it without removing it.

        Args:
            wait: return None if there is no match within this time. Default: no limit.
            states: which tuples to search: `ready`, `claimed`, `delayed`, `waiting`, `dead` or
                `handed`. Default: all but `handed`.
            order_by: the field to sort by: `2`, or `"3.team"` inside a dict. Ties go to the oldest
                tuple. Default: the oldest, but `read` can return any match unless the template
                fixes the tag and its key.
            descending: begins with the highest value.
        """
        search = search_of(template, states, order_by, descending)
        found = (await self._call("Read", wait=wait, **search)).found
        return plain_tuple(found[0].tuple, template) if found else None

    async def read_if_exists(
        self,
        template: Template[T],
        *,
        id: int | None = None,
        states: Iterable[str] = (),
        order_by: Field | None = None,
        descending: bool = False,
    ) -> T | None:
        """Like `read`, but returns None if nothing matches now.

        Args:
            id: only the tuple with this id, if it matches.
        """
        # To the server, 0 means any tuple.
        if id is not None and id < 1:
            raise ValueError(f"id must be at least 1, got {id}")
        search = search_of(template, states, order_by, descending)
        found = (await self._call("Read", tuple_id=id, **search)).found
        return plain_tuple(found[0].tuple, template) if found else None

    @overload
    async def take(self, template: Template[T], **order: Unpack[Order]) -> T: ...
    @overload
    async def take(
        self, template: Template[T], *, wait: Seconds | None, **order: Unpack[Order]
    ) -> T | None: ...
    async def take(
        self,
        template: Template[T],
        *,
        wait: Seconds | None = None,
        order_by: Field | None = None,
        descending: bool = False,
    ) -> T | None:
        """Waits for a matching tuple, removes it and returns it. No other call gets the same tuple.

        If the call is cancelled, for example by `asyncio.timeout`, the tuple stays in the space.
        It also stays if its class rejects it: the call then raises FIELD_MISMATCH. A task of this
        call that `asyncio.wait` has left behind takes nothing until it is awaited again.

        Args:
            wait: return None if there is no match within this time. Default: no limit.
            order_by, descending: see `read`. They override the priorities and fairness of a tag.
        """
        order = order_of(template, order_by, descending)
        found = await self._take(
            template, wait, lambda x: plain_tuple(x.tuple, template), order=order
        )
        return found[0] if found else None

    async def take_if_exists(
        self, template: Template[T], *, order_by: Field | None = None, descending: bool = False
    ) -> T | None:
        """Like `take`, but returns None if nothing matches now."""
        return await self.take(template, wait=0, order_by=order_by, descending=descending)

    @overload
    async def claim(self, template: Template[T], **options: Unpack[ClaimOptions]) -> Claim[T]: ...
    @overload
    async def claim(
        self, template: Template[T], *, wait: Seconds | None, **options: Unpack[ClaimOptions]
    ) -> Claim[T] | None: ...
    async def claim(
        self,
        template: Template[T],
        *,
        wait: Seconds | None = None,
        claim_timeout: Seconds | None = None,
        max_errors: int | None = None,
        max_crashes: int | None = None,
        step_changes: StepChanges | None = None,
        order_by: Field | None = None,
        descending: bool = False,
    ) -> Claim[T] | None:
        """Like `take`, but the tuple is put back unless you complete it. Options: see `worker`."""
        options = _claim_options(claim_timeout, max_errors, max_crashes)
        order = order_of(template, order_by, descending)
        return next(
            iter(await self._claim(template, wait, options, step_changes, order=order)), None
        )

    async def claim_many(
        self,
        template: Template[T],
        *,
        min: int = 0,
        limit: int = 1_000,
        wait: Seconds | None = None,
        claim_timeout: Seconds | None = None,
        max_errors: int | None = None,
        max_crashes: int | None = None,
        step_changes: StepChanges | None = None,
        order_by: Field | None = None,
        descending: bool = False,
    ) -> list[Claim[T]]:
        """Like `claim`, for up to `limit` matches. Each claim ends separately.

        It waits only with `min` or `wait`. With `min`, it claims at least that many, or none.
        """
        if not 0 <= min <= limit:
            raise ValueError(f"min must be 0 to {limit}, got {min}")
        options = _claim_options(claim_timeout, max_errors, max_crashes)
        order = order_of(template, order_by, descending)
        wait = 0 if wait is None and not min else wait
        return await self._claim(
            template, wait, options, step_changes, order=order, min=min, limit=max_of(limit)
        )

    @overload
    async def transact(
        self, function: Callable[[Transaction], Awaitable[R]], *, wait: Seconds | None = None
    ) -> R: ...
    @overload
    async def transact(
        self, function: Callable[[Transaction], Result[R]], *, wait: Seconds | None = None
    ) -> R: ...
    async def transact(
        self, function: Callable[[Transaction], Any], *, wait: Seconds | None = None
    ) -> Any:
        """Reads and changes several tuples atomically. Returns the function's result.

            async def train(tx):
                _, gpu = await tx.take(("free gpu", str))
                tx.write(("training", gpu))

            await space.transact(train)

        If another client changes what the function has read, it runs again. So it must have no
        side effects outside `tx`. If it raises an exception, nothing changes. Raises CONFLICT if it
        still conflicts after the client's `timeout`.

        Args:
            wait: how long it can wait for tuples and in `tx.retry`. It then raises TUPLE_MISSING.
                Default: no limit.
        """
        check_scope(self)
        return await transact(self, function, wait)

    async def cancel(
        self,
        template: Template | int,
        *,
        reason: str = "",
        states: Iterable[str] | None = None,
    ) -> int:
        """Cancels all matching jobs, or the one with this id. Returns how many were not yet ending.

        They can write no more results, and their handlers are interrupted. Each job stays until a
        worker has run `on_dead` for it. If the worker has none, a job with steps is dead, and any
        other one is removed. To remove tuples at once, use `delete`.

        The call is not atomic: after an error, call it again. To change something else in the same
        commit, use `tx.cancel`.
        """
        return await self.jobs._end("cancel", template, reason, states)

    async def delete(
        self,
        target: Any = ...,
        key: Any = ...,
        *,
        id: int | None = None,
        reason: str = "",
        states: Iterable[str] | None = None,
    ) -> int:
        """Removes tuples for good, and returns their number. To let a job clean up, use `cancel`.

            await space.delete(User, 42)  # by its tag and unique key
            await space.delete(("resize", ...), states=["dead"])  # all matches
            await space.delete(id=claim.tuple_id)

        With a key, it waits for a claimed tuple like `put`. Otherwise it also ends claims, and
        works like `cancel`.
        """
        if key is not ... and id is None and not reason and states is None:
            return int((await self._change(delete_of(target, key))).deleted)
        if key is ... and id is None and isinstance(target, (tuple, list, Where)):
            return await self.jobs._end("delete", target, reason, states)
        if key is ... and id is not None and target is ...:
            return await self.jobs._end("delete", id, reason, states)
        raise TypeError("pass only a tag and a key, or else a template or id=…")

    async def notify(
        self,
        template: Template[T] = (...,),
        *,
        kinds: Iterable[str] = (),
        start: str = "now",
    ) -> Subscription[T]:
        """Streams the events of matching tuples.

            async for event in await space.notify(("order", ...)):
                print(event.kind, event.tuple)

        After a lost connection, the events continue without gaps or duplicates.

        Args:
            kinds: `written`, `taken`, `returned`, `replaced`, `expired`, `cancelled`, `deleted`,
                `claimed`, `completed`, `failed`, `dead` or `ready`. Default: all.
            start: `now` sends only new events. `oldest` first replays the retained ones, usually
                the last 10 minutes. `all` first sends the existing tuples as `present`, then
                `synced`, and then events. After a long interruption it starts over with
                `restarted`: tuples that are not resent before `synced` are gone. The `position` of
                an earlier subscription with the same template and kinds continues after it.
        """
        check_scope(self)
        request = message("tuplet.v1.NotifyRequest")(
            space=self.name,
            template=template_of(template),
            kinds=[number("EventKind", kind) for kind in kinds],
        )
        events = Subscription(self._client, request, template, start)
        await anext(events._events)  # The stream has begun.
        return events

    @overload
    def worker(
        self,
        template: Template[T],
        handler: PlainHandler[T],
        *,
        batch: None = None,
        **options: Unpack[WorkerOptions[T]],
    ) -> Worker: ...
    @overload
    def worker(
        self,
        template: Template[T],
        handler: AsyncHandler[T],
        *,
        batch: None = None,
        **options: Unpack[WorkerOptions[T]],
    ) -> Worker: ...
    @overload
    def worker(
        self,
        template: Template[T],
        handler: BatchHandler[T],
        *,
        batch: int,
        **options: Unpack[WorkerOptions[T]],
    ) -> Worker: ...
    def worker(
        self,
        template: Template,
        handler: Callable[[Any], Any],
        *,
        concurrency: int = 1,
        claim_timeout: Seconds | None = None,
        max_errors: int | None = None,
        max_crashes: int | None = None,
        step_changes: StepChanges | None = None,
        deadline: Seconds | None = None,
        on_dead: Callable[[Any], Any] | None = None,
        on_failure: Callable[[BaseException, Claim], object] | None = None,
        batch: int | None = None,
        batch_wait: Seconds | None = None,
        offline_timeout: Seconds = 60,
    ) -> Worker:
        """Starts a worker: claims matching tuples, and calls the handler for each.

            async def square(claim):
                tag, n = claim.tuple
                return [("squared", n, n * n)]

            await space.worker(("square", int), square)

        One atomic commit removes the claimed tuple and writes what the handler returns, up to
        10,000 tuples. If the handler raises an exception, the tuple is retried later: see
        Failure. If the process dies, another worker gets the tuple. Lost connections and server
        restarts only pause the worker.

        Args:
            handler: an async function, or a plain one, which runs in a thread. If the claim is lost,
                an async handler is cancelled, and a plain one can check `claim.lost`.
            concurrency: how many handlers can run at the same time.
            claim_timeout: a handler that takes longer loses its job, which counts as a crash.
            max_errors, max_crashes: a job is dead after this many, by default 10 and 30. 0: never.
            step_changes: the steps that you have renamed, added or removed, for the jobs of the old
                handler: `{"renamed": {"charge": "pay"}, "added": ["check"], "removed": ["fax *"]}`.
            deadline: a job ends early if it is not done this long after it was written.
            on_dead: runs instead of the handler for a job that ends early, and can undo its
                `claim.steps`. Give it to all workers of these jobs.
            on_failure: gets the exception and the claim of each failure. Default: logs a warning.
            batch: the handler gets a Batch of up to this many jobs. It returns None, or for each job
                its results or an exception. If it raises, the jobs are retried in smaller batches.
            batch_wait: how long the first job of a batch waits for more jobs.
            offline_timeout: handlers are interrupted if no node was reachable for this long.
        """
        self._client._check_open()
        for function in (handler, on_dead or handler):
            if not callable(function):
                raise TypeError(f"a handler must be a function, got {function!r}")
        options = _claim_options(claim_timeout, max_errors, max_crashes)
        options.update(can_end=on_dead is not None, deadline=duration_of(deadline), batch=batch)
        start = message("tuplet.v1.WorkStart")(
            space=self.name,
            template=template_of(template),
            concurrency=concurrency,
            claim_options=options,
            batch_wait=duration_of(batch_wait),
            lease=duration_of(self._client._lease),
            program_id=self._client._program_id,
        )
        offline = seconds_of(offline_timeout)
        changes = checked_changes(step_changes)
        return Worker(
            self, self._workers, start, template, offline, handler, on_dead, on_failure, changes
        )

    async def _write(
        self,
        tuples: Sequence[Fields],
        lease: Seconds | None,
        delay: Seconds,
        timeout: Seconds | None = None,
    ) -> None:
        times = {"lease": duration_of(lease), "delay": duration_of(delay or None)}
        items = [{"tuple": tuple_of(each), **times} for each in tuples]
        with self._writing(next(iter(tuples), ())) as trace:
            await self._call("Write", operation=new_id(), items=items, trace=trace, timeout=timeout)

    async def _take(
        self, template: Template, wait: Seconds | None, decode: Callable[[Any], R], **options: Any
    ) -> list[R]:
        """Takes or claims StoredTuples, and decodes them. Returns none if there is no match in time."""
        check_scope(self)
        request = {"space": self.name, "template": template_of(template), **options}
        check_borrowed(self.name, "Take", request)
        return await self._sessions.take(wait, decode, **request)

    async def _claim(
        self,
        template: Template[T],
        wait: Seconds | None,
        options: Any,
        step_changes: StepChanges | None,
        **request: Any,
    ) -> list[Claim[T]]:
        changes = checked_changes(step_changes)
        encoded = message("tuplet.v1.ClaimOptions")(**options)
        found = await self._take(template, wait, lambda x: x, claim_options=options, **request)
        claims = [Claim(self, each, encoded, template, changes) for each in found]
        if error := next((each._mismatch for each in claims if each._mismatch), None):
            await asyncio.gather(
                *(
                    x.fail(str(x._mismatch), retry=False) if x._mismatch else x.release()
                    for x in claims
                )
            )
            raise error
        return claims

    async def _change(self, change: dict[str, Any]) -> Any:
        check_scope(self)
        return await self._commit({"changes": [change]})

    async def _change_in_turn(
        self, template: Template, change: dict[str, Any], wait: Seconds | None
    ) -> Any:
        """Makes a change in a transaction, which can wait and read. Returns an increment's sum."""
        check_scope(self)
        answer: Any = None

        def add(tx: Transaction) -> Transaction:
            tx._add(change, template)
            return tx

        async def commit(_result: Transaction, transaction: dict[str, Any]) -> None:
            nonlocal answer
            answer = await self._commit(transaction)

        tx = await transact(self, add, wait, commit)
        return plain(answer.sum) if answer.HasField("sum") else tx._sum

    async def wait_queues(
        self, template: Template | None = None, *, job: int | None = None, limit: int = 20
    ) -> WaitQueues:
        """Shows the things that jobs and transactions wait for, with their supply and waiters.

        Args:
            template: leaves out the queues that contradict it.
            job: the id of a job. The answer then has only its queue, and its place there.
            limit: the maximum number of queues, up to 100.
        """
        if limit < 1 or (job is not None and job < 1):
            raise ValueError(f"limit and job must be at least 1, got {limit} and {job}")
        encoded = None if template is None else template_of(template)
        answer = await self._call("ListWaitQueues", template=encoded, job_id=job, limit=limit)
        return wait_queues_of(answer)


def _claim_options(timeout: Seconds | None, errors: int | None, crashes: int | None) -> Any:
    limits = {"errors_max": limit_of(errors), "crashes_max": limit_of(crashes)}
    return {"timeout": duration_of(timeout), **limits}
