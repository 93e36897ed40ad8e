"""The methods of a space, such as write, read, take, notify and worker."""

from __future__ import annotations

import logging
import time
import uuid
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from concurrent.futures import Future
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Literal, overload

from . import _traces
from ._contract import TupletError, message, number
from ._history import FinishedJob, finished_job, time_of
from ._notify import Event, events_of
from ._values import (
    Fields,
    Seconds,
    duration_of,
    plain_tuple,
    seconds_of,
    shown,
    template_of,
    tuple_of,
    value_of,
)
from ._worker import Handler, Worker

if TYPE_CHECKING:
    from ._client import Client

log = logging.getLogger("tuplet")
_NO_LIMIT = 0xFFFF_FFFF
# If a client dies before it has confirmed the receipt of a tuple, another one can take the tuple after
# this time. After a longer outage of all servers, the same client can get the tuple again.
_RECEIPT_SECONDS = 120
# The servers remember a request id for 5 minutes. A later retry could repeat a change.
_SETTLE_SECONDS = 240


class Space:
    """A tuple space. Use `Client.space` to create one.

    A tuple has 1 to 64 fields: None, bool, int (64 bits), float, str, bytes, datetime with a time
    zone, list or dict, together up to 1 MiB. The first field is its tag.

    A template has the same number of fields. A value matches an equal value, and a type matches
    every value of the type. `float` also matches ints. `typing.Any` matches everything, None only
    None. `...` at the end allows further fields.

    All times are in seconds, or timedeltas. If a call fails, it raises TupletError.
    """

    def __init__(self, client: Client, name: str) -> None:
        self.name = name
        self._client = client

    async def write(
        self,
        fields: Sequence[Any],
        *,
        lease: Seconds | None = None,
        delay: Seconds = 0,
        replaces: Sequence[Any] | None = None,
    ) -> None:
        """Writes a tuple. When this returns, the tuple is on disk on a majority of replicas.

        Args:
            lease: the tuple expires after this time. Default: never.
            delay: the tuple can be read and taken only after this time.
            replaces: a template that matches the new tuple. In the same step, the write removes the
                matches that do not run, and waits for one that does. With `delay`, this debounces a job.
        """
        item: dict[str, Any] = {"tuple": tuple_of(fields), "lease": duration_of(lease)}
        if replaces is not None:
            item["replaces"] = template_of(replaces)
        item["delay"] = duration_of(delay or None)
        if not self._is_traced():
            await self._write(**item)
            return
        with _traces.writing(self.name, next(iter(fields), None)) as trace:
            await self._write(trace=trace, **item)

    async def read(
        self, template: Sequence[Any], *, wait: Seconds | None = 0, states: Iterable[str] = ()
    ) -> Fields | None:
        """Returns a matching tuple without removing it, or None if there is none.

        Args:
            wait: how long to wait for a match. None: without a limit.
            states: which tuples to search: `ready`, `claimed`, `delayed`, `queued`, `dead` or
                `handed`. Default: `ready` and `claimed`.
        """
        request = {"template": template_of(template), "states": _states(states)}
        await self._client._taken()
        answer = await self._call("Read", wait=wait, **request)
        return plain_tuple(answer.found.tuple) if answer.HasField("found") else None

    @overload
    async def take(self, template: Sequence[Any]) -> Fields: ...
    @overload
    async def take(self, template: Sequence[Any], *, wait: Seconds | None) -> Fields | None: ...
    async def take(self, template: Sequence[Any], *, wait: Seconds | None = None) -> Fields | None:
        """Waits for a matching tuple, removes it and returns it. No other call gets the same tuple.

        If the call is cancelled, for example by `asyncio.timeout`, the tuple stays in the space.

        Args:
            wait: return None if there is no match within this time. Default: no limit.
        """
        began = time.monotonic()
        limits = {"timeout": duration_of(_RECEIPT_SECONDS), "crashes_max": _NO_LIMIT}
        found = await self._claim(template_of(template), wait, **limits)
        if found is None:
            return None
        if time.monotonic() - began > _RECEIPT_SECONDS / 2:
            # If this process was paused in the meantime, another one may have the tuple.
            try:
                await self._end(found, _RECEIPT_SECONDS, extend=duration_of(_RECEIPT_SECONDS))
            except TupletError as error:
                if error.reason != "CLAIM_LOST":
                    raise
                waited = time.monotonic() - began
                left = None if wait is None else max(0, seconds_of(wait) - waited)
                return await self.take(template, wait=left)
        fields = plain_tuple(found.tuple)

        def check(settled: Future[None]) -> None:
            if not settled.cancelled() and (error := settled.exception()):
                log.warning("another client may also take %s: %s", shown(found.tuple_id, fields), error)

        # This is sent now, but the program need not wait for the answer.
        settled = self._settle(found, complete={})
        self._client._taking.add(settled)
        settled.add_done_callback(self._client._taking.discard)
        settled.add_done_callback(check)
        return fields

    async def count(self, template: Sequence[Any] = (...,), *, states: Iterable[str] = ()) -> int:
        """Returns the number of matching tuples, by default in all `states` but "handed"."""
        request = {"template": template_of(template), "states": _states(states)}
        await self._client._taken()
        return int((await self._call("Count", **request)).count)

    async def history(
        self,
        template: Sequence[Any] = (...,),
        *,
        since: datetime | timedelta | None = None,
        until: datetime | timedelta | None = None,
        outcomes: Iterable[str] = (),
        containing: Any = ...,
        limit: int = 100,
    ) -> list[FinishedJob]:
        """Returns the newest matching jobs that have ended. The space must keep them (`--keep-done`).

            for job in await space.history(("order", 17, ...), since=timedelta(days=7)):
                print(job.ended_at, job.outcome, job.reason)

        Args:
            since: only jobs that ended at this time or later. A timedelta says how long ago.
            until: only jobs that ended before this time.
            outcomes: see `FinishedJob`. Default: all. If a Python program takes a tuple, it is
                `completed`.
            containing: only tuples with this value in any field, list or dict.
            limit: the maximum number of jobs. If the list is shorter, no others match.
        """
        if limit < 1:
            raise ValueError(f"limit must be at least 1, got {limit}")
        request = self._search(template, since, until, outcomes, containing)
        await self._client._taken()
        jobs: list[FinishedJob] = []
        while True:
            request.max = min(limit - len(jobs), 1000)
            page = await self._client._send(
                "/tuplet.v1.HistoryService/SearchHistory",
                request,
                message("tuplet.v1.SearchHistoryResponse"),
            )
            jobs += map(finished_job, page.jobs)
            if not page.cursor or len(jobs) >= limit:
                return jobs
            request.cursor = page.cursor

    async def remove_history(
        self,
        template: Sequence[Any],
        *,
        since: datetime | timedelta | None = None,
        until: datetime | timedelta | None = None,
        outcomes: Iterable[str] = (),
        containing: Any = ...,
    ) -> int:
        """Removes all jobs that `history` would find, and returns their number.

        The number can be too low after a lost connection. After an error, some jobs may be removed:
        call it again.
        """
        search = self._search(template, since, until, outcomes, containing)
        request = message("tuplet.v1.RemoveHistoryRequest")(search=search)
        await self._client._taken()
        count = 0
        while True:
            page = await self._client._send(
                "/tuplet.v1.HistoryService/RemoveHistory",
                request,
                message("tuplet.v1.RemoveHistoryResponse"),
            )
            count += int(page.count)
            if not page.cursor:
                return count
            request.search.cursor = page.cursor

    def _search(
        self,
        template: Sequence[Any],
        since: datetime | timedelta | None,
        until: datetime | timedelta | None,
        outcomes: Iterable[str],
        containing: Any,
    ) -> Any:
        return message("tuplet.v1.SearchHistoryRequest")(
            space={"name": self.name},
            template=template_of(template),
            since=time_of(since),
            until=time_of(until),
            outcomes=[number("JobOutcome", outcome) for outcome in outcomes],
            containing=[] if containing is ... else [value_of(containing)],
        )

    async def notify(
        self,
        template: Sequence[Any] = (...,),
        *,
        kinds: Iterable[str] = (),
        start: Literal["now", "all", "oldest"] = "now",
    ) -> AsyncIterator[Event]:
        """Returns what happens to matching tuples.

            async for event in await space.notify(("order", ...)):
                print(event.kind, event.tuple)

        After a lost connection, the events continue without gap or repetition.

        Args:
            kinds: `written`, `taken`, `returned`, `replaced`, `expired`, `cancelled`, `claimed`,
                `completed`, `failed`, `dead` or `ready`. Default: all. If a Python program takes a
                tuple, this is `claimed` and `completed`.
            start: `now` sends only new events, and `oldest` first those that the servers keep, usually
                of 10 minutes. `all` first sends the tuples that are in the space as `present`, then
                `synced`, and then events. After a long interruption it begins again with
                `restarted`: tuples that do not come again before `synced` are gone.
        """
        request = message("tuplet.v1.NotifyRequest")(
            space={"name": self.name},
            template=template_of(template),
            kinds=[number("EventKind", kind) for kind in kinds],
            **{start: {}},
        )
        events = events_of(self._client, request)
        await anext(events)  # The stream has begun.
        return events

    def worker(
        self,
        template: Sequence[Any],
        handler: Handler,
        *,
        concurrency: int = 1,
        claim_timeout: Seconds = 30,
    ) -> Worker:
        """Starts a worker: claims matching tuples, and calls the handler for each.

            async def square(claim):
                tag, n = claim.tuple
                return [("squared", n, n * n)]

            await space.worker(("square", int), square)

        The tuples that the handler returns, up to 10,000, are written when the claimed one is removed,
        all or nothing. If the handler raises an exception, the tuple is retried later: see Failure.
        If the process dies, another worker gets the tuple. Lost connections and restarts of servers
        only pause the worker.

        Args:
            handler: an async function, or a plain one, which runs in a thread. If the claim is lost,
                an async handler is cancelled, and a plain one can check `claim.lost`.
            concurrency: how many handlers can run at the same time.
            claim_timeout: after a crash, another worker gets the tuple within this time. While a
                handler runs, its claim is extended.
        """
        return Worker(self, template_of(template), handler, concurrency, seconds_of(claim_timeout))

    def _is_traced(self) -> bool:
        return self._client._traces and _traces.is_on()

    async def _write(self, **fields: Any) -> None:
        """Writes a tuple without a span."""
        await self._call("Write", operation=_new_id(), **fields)

    async def _claim(self, template: Any, wait: Seconds | None, **claim: Any) -> Any:
        """Claims a tuple. Returns None if there is no match in time."""

        def give_back(answer: Any) -> None:
            if answer.HasField("found"):
                self._settle(answer.found, release={})

        answer = await self._call(
            "Take", wait=wait, unwanted=give_back, template=template, claim=claim
        )
        return answer.found if answer.HasField("found") else None

    def _settle(self, claimed: Any, **outcome: Any) -> Future[None]:
        """Ends the claim of a StoredTuple, in the client's thread."""
        settled = self._client._run(self._end(claimed, _SETTLE_SECONDS, **outcome))
        self._client._settling.add(settled)
        settled.add_done_callback(self._client._settling.discard)
        return settled

    async def _end(self, claimed: Any, timeout: float, **outcome: Any) -> None:
        """Ends or extends the claim of a StoredTuple."""
        claim = {"tuple_id": claimed.tuple_id, "revision": claimed.revision}
        await self._call("Settle", timeout=timeout, operation=_new_id(), claim=claim, **outcome)

    async def _store_step(self, claimed: Any, step: dict[str, Any]) -> None:
        """Stores a step of the work on a claimed StoredTuple."""
        await self._end(claimed, _SETTLE_SECONDS, step=step)

    async def _replace(self, claimed: Any, fields: Sequence[Any]) -> None:
        """Replaces the content of a claimed StoredTuple."""
        claim = {"tuple_id": claimed.tuple_id, "revision": claimed.revision}
        try:
            await self._call("Replace", operation=_new_id(), claim=claim, tuple=tuple_of(fields))
        except TupletError as error:
            if error.reason in ("ROUTE_CHANGES", "GROUP_CHANGES"):
                fix = "Keep these fields, or return the new tuple as a result of the handler."
                raise TupletError(error.reason, error.message, fix) from None
            raise

    async def _call(
        self,
        method: str,
        *,
        wait: Seconds | None = 0,
        timeout: float | None = None,
        unwanted: Callable[[Any], None] | None = None,
        **fields: Any,
    ) -> Any:
        request = message(f"tuplet.v1.{method}Request")(space={"name": self.name}, **fields)
        return await self._client._send(
            f"/tuplet.v1.TupleSpaceService/{method}",
            request,
            message(f"tuplet.v1.{method}Response"),
            wait=None if wait is None else seconds_of(wait),
            timeout=timeout,
            unwanted=unwanted,
        )


def _new_id() -> dict[str, bytes]:
    """Identifies a change, so that a retry does not repeat it."""
    return {"request_id": uuid.uuid4().bytes}


def _states(states: Iterable[str]) -> list[int]:
    return [number("TupleState", state) for state in states]
