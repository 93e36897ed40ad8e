"""Workers run a handler for each job that their node sends, and report how it has ended."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import random
from collections.abc import AsyncIterator, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from typing import TYPE_CHECKING, Any

from ._claim import Batch, Claim, SyncBatch, SyncClaim
from ._contract import FULL, TupletError, log
from ._failure import POSTPONE_SECONDS, Failure, Postponed, Suspended, cause_of, failure_of
from ._stream import WorkStream, key_of
from ._threads import guarded, resolved
from ._values import duration_of, shown

if TYPE_CHECKING:
    from ._space import Space

# A handler loses its slot this long after its claim. A worker that ends waits as long for it.
_HANG_SECONDS = 5
# In a handler: its worker.
_current: contextvars.ContextVar[Worker | None] = contextvars.ContextVar("worker", default=None)


class Worker:
    """A running worker: see `Space.worker`.

    `await worker` waits until it has ended, and raises TupletError if it cannot continue. If this
    is cancelled, running handlers are interrupted, and other workers get their jobs at once.
    """

    def __init__(
        self, space: Space, start: Any, offline: float, handler: Any, on_dead: Any, on_failure: Any
    ) -> None:
        self._space = space
        self._options = start
        self._handler, self._on_dead, self._on_failure = handler, on_dead, on_failure or _warn
        self._loop = asyncio.get_running_loop()
        self._slots = asyncio.Semaphore(start.concurrency)
        self._threads = ThreadPoolExecutor(start.concurrency, "tuplet-handler")
        self._claims: dict[tuple[int, int], Claim] = {}
        self._tasks: set[asyncio.Future[Any]] = set()
        self._stream = WorkStream(space._client, self, start, offline)
        self._task = self._loop.create_task(self._run())
        space._client._workers.add(self)

    def close(self) -> Worker:
        """Claims no more jobs. Await the result to wait for the running ones, except in a handler.

        You can also pass this method to `loop.add_signal_handler`.
        """
        self._stream.drain()
        return self

    def __await__(self) -> Generator[Any, None, None]:
        if _current.get() is not self:
            yield from self._task.__await__()

    async def __aenter__(self) -> Worker:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _run(self) -> None:
        stream, idle_seconds = self._stream, 0
        try:
            # Without a node, the last results cannot be stored. After a lease, the worker gives up.
            while not stream.ended.done() and idle_seconds <= self._space._client._lease:
                await asyncio.wait([stream.ended], timeout=1)
                idle_seconds = idle_seconds + 1 if stream.is_draining and not self._claims else 0
            if stream.ended.done() and (error := stream.ended.result()):
                raise error
            # Handlers that have ended their claims themselves can still run.
            while self._claims and stream.is_draining and self in self._space._client._workers:
                await asyncio.wait(self._tasks, timeout=1)
        finally:
            self._abort()
            await asyncio.wait([stream.ended, *self._tasks], timeout=_HANG_SECONDS)
            self._threads.shutdown(wait=False)

    def _abort(self) -> None:
        self._space._client._workers.discard(self)
        self._stream.close()
        self._interrupt(TupletError("CLIENT_CLOSED", "the worker has ended"))

    def _interrupt(self, why: TupletError, key: tuple[int, int] | None = None) -> None:
        """Interrupts the work on one job, or on all."""
        for claim in [self._claims.get(key)] if key else self._claims.values():
            if claim and not claim._has_ended and claim._can_store:
                claim.lost = why
                claim._on_lost()

    def _start(self, jobs: list[Any]) -> None:
        claims = [Claim(self._space, stored, self) for stored in jobs]
        self._claims.update((key_of(claim._stored), claim) for claim in claims)
        self._spawn(self._work(claims))

    def _spawn(self, work: Any) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _work(self, claims: list[Claim]) -> None:
        """Runs the handler for a job or a batch, and `on_dead` for each job that is ending."""
        try:
            async with self._slots:
                for claim in claims:
                    if claim.lost or self._stream.is_draining:
                        claim._end(release={"unstarted": True})
                wanted = [each for each in claims if not each._has_ended]
                usual = [each for each in wanted if not each.ending]
                groups = [usual, *([each] for each in wanted if each.ending)]
                # They run at the same time, because all their timeouts have begun.
                runs = [self._handle(group) for group in groups if group]
                await (runs[0] if len(runs) == 1 else asyncio.gather(*runs))
        finally:
            for claim in claims:
                del self._claims[key_of(claim._stored)]

    async def _handle(self, claims: list[Claim]) -> None:
        """Calls a handler, and reports the end of each job."""
        ended: asyncio.Future[Any] = self._loop.create_future()
        # The handler's task, while it can be cancelled. A thread cannot be.
        cancellable: list[Any] = []

        async def call() -> None:
            try:
                outcomes: Any = await self._call(claims, cancellable)
            except BaseException as error:
                outcomes = cause_of(error)
            if not ended.done():
                ended.set_result(outcomes)

        def abandon() -> None:
            if not ended.done():
                error = TupletError("CLAIM_LOST", "the claim has ended, but its handler still runs")
                self._report(error, claims[0])
                ended.set_result(error)
                self._threads = ThreadPoolExecutor(self._options.concurrency, "tuplet-handler")

        def on_lost() -> None:
            if cancellable and all(each.lost or each._has_ended for each in claims):
                cancellable[0].cancel()
            if not any(each._can_store for each in claims):
                self._loop.call_later(_HANG_SECONDS, abandon)

        for claim in claims:
            claim._on_lost, claim._is_alone = on_lost, len(claims) == 1
        self._spawn(call())
        outcomes = await ended
        has_raised = isinstance(outcomes, BaseException)
        for at, claim in enumerate(claims):
            if claim._postponed or claim.lost:
                await claim._steps.finish()
            self._end(claim, outcomes if has_raised else outcomes[at], has_raised)
        if cancellable and isinstance(outcomes, (KeyboardInterrupt, SystemExit)):
            self._loop.call_soon(_raise, outcomes)  # This ends the program.

    async def _call(self, claims: list[Claim], cancellable: list[Any]) -> list[Any]:
        """Calls a handler, and returns the results or the exception of each job."""
        _current.set(self)
        first = claims[0]
        handler = self._on_dead if first.ending else self._handler
        is_batch = self._options.claim.batch and not first.ending
        with first._span() if len(claims) == 1 else nullcontext():
            if inspect.iscoroutinefunction(handler):
                results: Any = handler(Batch(claims) if is_batch else first)
            else:
                job = SyncBatch(map(SyncClaim, claims)) if is_batch else SyncClaim(first)
                call: Any = contextvars.copy_context().run, guarded, lambda: _whole(handler(job))
                results = await self._loop.run_in_executor(self._threads, *call)
            if inspect.isawaitable(results) or isinstance(results, AsyncIterator):
                cancellable.append(asyncio.current_task())
                if any(each.lost for each in claims):
                    first._on_lost()
            results = await _finished(results)
            if not is_batch or results is None:
                return [results] * len(claims)
            if not isinstance(results, (list, tuple)) or len(results) != len(claims):
                raise TypeError(f"return a list with an outcome for each of the {len(claims)} jobs")
            if any(map(inspect.isawaitable, results)):
                cancellable.append(asyncio.current_task())
                return await asyncio.gather(*map(_finished, results), return_exceptions=True)
            return list(results)

    def _end(self, claim: Claim, outcome: Any, is_shared: bool = False) -> None:
        """Reports the results or the exception of a job. `is_shared`: its whole batch has raised it."""
        # Also if the handler has caught this exception: the step has neither failed nor run.
        outcome = claim._postponed or outcome
        error = outcome if isinstance(outcome, BaseException) else None
        reason = error.reason if isinstance(error, TupletError) else ""
        if claim._has_ended:
            if error and not isinstance(error, Suspended) and not claim.lost:
                self._report(error, claim)
        elif claim.lost:
            if claim.lost.reason == "CLAIM_LOST" and error is None:
                self._report(claim.lost, claim)
            claim._end(release={})
        elif error is None:
            try:
                reply = claim._complete(() if outcome is None else outcome)
                reply.add_done_callback(lambda _: self._completed(claim, reply.result()))
            except Exception as rejected:
                self._end(claim, rejected)
        elif isinstance(error, Postponed):
            claim._end(release=error.release)
        elif reason == "TUPLE_BUSY":
            # The pause is random, so that two jobs do not wait for each other again.
            claim._end(release={"retry_in": duration_of(random.random())})
        elif reason in FULL and error is claim._rejection:
            claim._end(release={"retry_in": duration_of(POSTPONE_SECONDS)})
        else:
            self._report(error, claim)
            failure = failure_of(error)
            is_invalid = not isinstance(error, TupletError) or error.code == "INVALID_ARGUMENT"
            if error is claim._rejection and is_invalid:
                failure = Failure(f"the results can never be stored: {failure}", retry=False)
            is_pause = failure.retry and failure.retry_in is not None
            claim._end(is_shared and not claim._is_alone and not is_pause, fail=failure._fields())

    def _completed(self, claim: Claim, error: TupletError | None) -> None:
        if error is None or error.reason in ("TUPLE_STOPPED", "TUPLE_CANCELLED"):
            return
        # If the end was repeated, its first sending has probably completed the job.
        if error.definite or error.reason != "CLAIM_LOST":
            self._report(error, claim)

    def _report(self, error: BaseException, claim: Claim) -> None:
        async def call() -> None:
            _current.set(self)
            await resolved(self._on_failure(error, claim))

        self._spawn(call())


def _raise(error: BaseException) -> None:
    raise error


def _whole(results: Any) -> Any:
    """The code of a generator belongs to the handler, so it ends before the results are stored."""
    return list(results) if isinstance(results, Iterator) else results


async def _finished(results: Any) -> Any:
    if isinstance(results := await resolved(results), AsyncIterator):
        return [each async for each in results]
    return _whole(results)


def _warn(error: BaseException, claim: Claim) -> None:
    # A Failure without a cause is expected, so its traceback does not help.
    cause = error if not isinstance(error, Failure) or error.__cause__ else None
    job = shown(claim.id, claim.tuple)
    log.warning("a worker failed to process %s: %s", job, failure_of(error), exc_info=cause)
