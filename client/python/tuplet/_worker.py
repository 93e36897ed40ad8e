"""Workers run a handler for each job that their node sends, and report how it has ended."""

import asyncio
import contextvars
import inspect
import random
import sys
import threading
from collections.abc import AsyncIterator, Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from typing import Any, Generic, TypeAlias, TypedDict

from ._awaiting import all_awaited
from ._claim import Batch, Claim, SyncBatch, SyncClaim, finished, whole
from ._contract import CONTINUING, FULL, TupletError, log, warn_once
from ._failure import (
    POSTPONE_SECONDS,
    SLEPT,
    Failure,
    Postponed,
    Suspended,
    cause_of,
    failure_of,
    warn_of_suspension,
)
from ._handler_loop import Activity, current_activity, observe
from ._named import T
from ._scopes import current_handler, current_step
from ._space_calls import SpaceCalls
from ._stored_steps import StepChanges
from ._stream import WorkStream, key_of
from ._threads import guarded, resolved, wait_all
from ._values import Seconds, Template, duration_of, is_tuple, shown

# A handler loses its slot this long after its claim. A worker that ends waits as long for it.
_HANG_SECONDS = 5
# In a handler: its worker.
_current: contextvars.ContextVar[Worker | None] = contextvars.ContextVar("worker", default=None)

PlainHandler: TypeAlias = Callable[[SyncClaim[T]], object]
AsyncHandler: TypeAlias = Callable[[Claim[T]], object]
BatchHandler: TypeAlias = Callable[[SyncBatch[T]], object] | Callable[[Batch[T]], object]


class WorkerOptions(TypedDict, Generic[T], total=False):
    """See `Space.worker`."""

    concurrency: int
    claim_timeout: Seconds | None
    max_errors: int | None
    max_crashes: int | None
    deadline: Seconds | None
    on_dead: PlainHandler[T] | AsyncHandler[T] | None
    on_failure: Callable[[BaseException, Claim[T]], object] | None
    batch_wait: Seconds | None
    offline_timeout: Seconds
    step_changes: StepChanges | None


class Worker:
    """A running worker: see `Space.worker`.

    `await worker` waits until it exits, and raises TupletError if it cannot continue. If the await
    is cancelled, running handlers are interrupted, and other workers get their jobs at once.
    """

    def __init__(
        self,
        space: SpaceCalls,
        running: set[Worker],
        start: Any,
        template: Template,
        offline: float,
        handler: Any,
        on_dead: Any,
        on_failure: Any,
        step_changes: StepChanges,
    ) -> None:
        self._space = space
        # The workers of its client.
        self._running = running
        self._options, self._template = start.claim_options, template
        self._step_changes = step_changes
        self._handler, self._on_dead, self._on_failure = handler, on_dead, on_failure or _warn
        self._loop = asyncio.get_running_loop()
        observe(self._loop)
        # The node limits the handlers. A thread starts only if none is idle.
        self._threads = ThreadPoolExecutor(sys.maxsize, "tuplet-handler")
        self._claims: dict[tuple[int, int], Claim] = {}
        self._tasks: set[asyncio.Future[Any]] = set()
        self._stream = WorkStream(space._client, self, start, offline)
        self._task = self._loop.create_task(self._run())
        running.add(self)

    def close(self) -> Worker:
        """Stops claiming jobs. Await the result to wait for the running ones, except in a handler.

        After the last handler, it waits about one session lease for a node to store the results.
        You can also pass this method to `loop.add_signal_handler`.
        """
        self._stream.drain()
        return self

    def __await__(self) -> Generator[Any]:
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
            while self._claims and stream.is_draining and self in self._running:
                await asyncio.wait(self._tasks, timeout=1)
        finally:
            self._abort()
            await asyncio.wait([stream.ended, *self._tasks], timeout=_HANG_SECONDS)
            self._threads.shutdown(wait=False)

    def _abort(self) -> None:
        self._running.discard(self)
        self._stream.close()
        self._interrupt(TupletError("CLIENT_CLOSED", "the worker has ended"))

    def _interrupt(self, why: TupletError, key: tuple[int, int] | None = None) -> None:
        """Interrupts the work on one job, or on all."""
        for claim in [self._claims.get(key)] if key else self._claims.values():
            if claim and claim._can_store:
                claim._lose(why)
                claim._run.interrupt()

    def _start(self, jobs: list[Any]) -> None:
        """Runs the handler for a job or a batch, and `on_dead` for each job that is ending."""
        claims = [
            Claim(
                self._space, stored, self._options, self._template, self._step_changes, self._stream
            )
            for stored in jobs
        ]
        self._claims.update((key_of(claim._stored), claim) for claim in claims)
        alone = [each for each in claims if each.ending or each._mismatch]
        usual = [each for each in claims if not (each.ending or each._mismatch)]
        # They run at the same time, because all their timeouts have begun.
        for group in filter(None, [usual, *([each] for each in alone)]):
            self._spawn(_Run(self, group).work())

    def _in_thread(self, call: Any) -> asyncio.Future[Any]:
        try:
            return self._loop.run_in_executor(self._threads, *call)
        except RuntimeError as error:
            if threading.main_thread().is_alive():
                raise
            # Python starts no more work in a pool after the main thread has returned.
            log.error("the worker stops, because it cannot run its handler: %s", error)
            self.close()
            raise Postponed("the handler has not begun", unstarted=True) from error

    def _spawn(self, work: Any) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _end(self, claim: Claim, outcome: Any, is_shared: bool = False) -> None:
        """Reports the results or the exception of a job. `is_shared`: its whole batch has raised it."""
        # Also if the handler has caught this exception: the step has neither failed nor run.
        outcome = claim._postponed or outcome
        error = outcome if isinstance(outcome, BaseException) else None
        reason = error.reason if isinstance(error, TupletError) else ""
        if claim._is_suspended:
            if reason:
                warn_once(
                    f"a call has failed with {reason} while its job began to wait, so a finally"
                    " block may not have given back what it has borrowed"
                )
            elif not isinstance(error, (Suspended, asyncio.CancelledError)):
                warn_of_suspension("has returned" if error is None else "has raised another error")
        elif claim._has_ended:
            if error is not None and not isinstance(error, Suspended) and not claim.lost:
                self._report(error, claim)
            elif isinstance(outcome, list) and outcome and all(map(is_tuple, outcome)):
                text = "the handler has ended the claim, so its results are ignored"
                self._report(Failure(text), claim)
        elif claim.lost and not isinstance(error, Postponed):
            if claim.lost.reason == "CLAIM_LOST" and error is None:
                self._report(claim.lost, claim)
            claim._end(release={})
        elif outcome is SLEPT:
            text = (
                "the handler has returned the result of claim.sleep, which would complete the job;"
                " to run the job again later, use claim.snooze; to complete it after the sleep,"
                " return nothing"
            )
            # Unlike a Failure of the handler, this is logged also if the worker has `on_dead`.
            self._report(TupletError("REQUEST_INVALID", text), claim)
            claim._end(fail=Failure(text, retry=False)._fields())
        elif error is None:
            try:
                results: Any = () if outcome is None else outcome
                reply = claim._complete(results)
                reply.add_done_callback(lambda _: self._completed(claim, reply.result()))
            except Exception as rejected:
                self._end(claim, rejected)
        elif isinstance(error, Postponed):
            claim._end(release=error.release)
        elif reason == "TUPLE_BUSY" and error is claim._rejection:
            # A call of the space is different: it may wait for a tuple of this job, in each retry.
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
            # This worker's `on_dead` would not know the job's steps either.
            fields = failure._fields() | {"skips_end": reason == "STEP_CHANGED"}
            claim._end(is_shared and not is_pause, fail=fields)

    def _completed(self, claim: Claim, error: TupletError | None) -> None:
        if error is None or error.reason in ("JOB_CANCELLED", "TUPLE_DELETED", *CONTINUING):
            return
        # If the end was repeated, its first sending has probably completed the job.
        if error.definite or error.reason != "CLAIM_LOST":
            self._report(error, claim)

    def _report(self, error: BaseException, claim: Claim) -> None:
        async def call() -> None:
            _current.set(self)
            await resolved(self._on_failure(error, claim))

        # Such a Failure is how a handler passes its job to `on_dead`.
        is_final = isinstance(error, Failure) and not error.retry and not claim.ending
        if not (is_final and self._on_dead and self._on_failure is _warn):
            self._spawn(call())


class _Run:
    """One call of a handler."""

    def __init__(self, worker: Worker, claims: list[Claim]) -> None:
        self.claims = claims
        self._worker = worker
        # The handler's task, while it can be cancelled. A thread cannot be.
        self._task: asyncio.Task[Any] | None = None
        self._has_ended = False
        self._activity = Activity()
        # The spaces and tags that it has changed outside steps.
        self.borrowed: set[tuple[str, bytes]] = set()
        for claim in claims:
            claim._run = self

    async def work(self) -> None:
        try:
            if self._worker._stream.is_draining or any(each.lost for each in self.claims):
                raise Postponed("the handler has not begun", unstarted=True)
            async with all_awaited():
                outcomes: Any = await self._call()
        except BaseException as error:
            outcomes = cause_of(error)
        was_async, self._task = self._task is not None, None
        for claim in self.claims:
            if claim._postponed or claim.lost:
                await claim._steps.finish()
        if any(each.lost for each in self.claims):
            # Cancelling the handler has not stopped its threads, so its jobs still count.
            await wait_all(self._activity.threads.copy())
        self._end(outcomes)
        if was_async and isinstance(outcomes, (KeyboardInterrupt, SystemExit)):
            self._worker._loop.call_soon(_raise, outcomes)  # This ends the program.

    def interrupt(self, _: object = None) -> None:
        """Cancels the handler if none of its jobs continues. After a cancel, its steps finish first."""
        if not any(each._can_store for each in self.claims):
            self._worker._loop.call_later(_HANG_SECONDS, self._abandon)
        if steps := [one for each in self.claims if each._can_store for one in each._steps.running]:
            steps[0].remove_done_callback(self.interrupt)  # Each job of a batch can be cancelled.
            steps[0].add_done_callback(self.interrupt)
        elif self._task and all(each.lost or each._has_ended for each in self.claims):
            self._task.cancel()

    def check_can_wait(self) -> None:
        if self._task:
            self._activity.check_can_wait(self._task)

    def check_not_suspended(self) -> None:
        """Tasks that outlive the handler may serve other jobs, so they can call the space again."""
        if not self._has_ended:
            self.claims[0]._check_not_suspended()

    def has_job(self, tuple_id: int) -> bool:
        return any(each.tuple_id == tuple_id for each in self.claims)

    async def keep_cancel(self, tuple_id: int) -> None:
        """A debounced put has started this job over. If it is an own one, a cancel still holds."""
        for claim in self.claims:
            if claim.tuple_id == tuple_id and not claim.ending:
                await claim._keep_cancel()

    def before_end(self, claim: Claim) -> None:
        """A handler that ends its last claim itself keeps its slot."""
        if not self._has_ended and all(each is claim or each._has_ended for each in self.claims):
            self._worker._stream.busy.add(self)

    def after_rejected_end(self, claim: Claim, error: TupletError) -> None:
        """The claim continues. If its handler has already ended, the error decides about the job."""
        self._worker._stream.free(self)
        if self._has_ended:
            self._worker._end(claim, error)

    async def _call(self) -> list[Any]:
        """Calls the handler, and returns the results or the exception of each job."""
        worker, claims, first = self._worker, self.claims, self.claims[0]
        if first._mismatch:
            raise first._mismatch
        _current.set(worker)
        current_handler.set(self)
        current_step.set(())
        current_activity.set(self._activity)
        handler = worker._on_dead if first.ending else worker._handler
        is_batch = worker._options.batch and not first.ending
        with first._span() if len(claims) == 1 else nullcontext():
            if inspect.iscoroutinefunction(handler):
                results: Any = handler(Batch(claims) if is_batch else first)
            else:
                job = SyncBatch(map(SyncClaim, claims)) if is_batch else SyncClaim(first)
                call: Any = contextvars.copy_context().run, guarded, lambda: whole(handler(job))
                results = await worker._in_thread(call)
            if inspect.isawaitable(results) or isinstance(results, AsyncIterator):
                self._task = asyncio.current_task()
                if any(each.lost for each in claims):
                    self.interrupt()
            results = await finished(results)
            if not is_batch or results is None:
                return [results] * len(claims)
            if not isinstance(results, (list, tuple)) or len(results) != len(claims):
                raise TypeError(f"return a list with an outcome for each of the {len(claims)} jobs")
            if any(map(inspect.isawaitable, results)):
                self._task = asyncio.current_task()
                return await asyncio.gather(*map(finished, results), return_exceptions=True)
            return list(results)

    def _abandon(self) -> None:
        if not self._has_ended:
            error = TupletError("CLAIM_LOST", "the claim has ended, but its handler still runs")
            self._worker._report(error, self.claims[0])
            self._end(error)

    def _end(self, outcomes: Any) -> None:
        """Reports the end of each job, and frees the slot."""
        if self._has_ended:
            return
        self._has_ended, has_raised = True, isinstance(outcomes, BaseException)
        self._worker._stream.free(self)
        for at, claim in enumerate(self.claims):
            del self._worker._claims[key_of(claim._stored)]
            outcome = outcomes if has_raised else outcomes[at]
            self._worker._end(claim, outcome, has_raised and len(self.claims) > 1)


def _raise(error: BaseException) -> None:
    raise error


def _warn(error: BaseException, claim: Claim) -> None:
    # A Failure without a cause is expected, so its traceback does not help.
    cause = error if not isinstance(error, Failure) or error.__cause__ else None
    job = shown(claim.tuple_id, claim.tuple)
    log.warning("a worker failed to process %s: %s", job, failure_of(error), exc_info=cause)
