"""Workers claim tuples, call a function for each, and write its results."""

from __future__ import annotations

import asyncio
import inspect
import logging
import threading
from collections.abc import Awaitable, Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Union

from . import _traces
from ._claim import FULL, Claim, Failure, SyncClaim, failure_of
from ._contract import TupletError
from ._values import duration_of, shown, tuple_of

if TYPE_CHECKING:
    from ._space import Space

Results = Union[Iterable[Sequence[object]], None]
Handler = Union[Callable[[Claim], Awaitable[Results]], Callable[[SyncClaim], Results]]

log = logging.getLogger("tuplet")
# Most handlers end before this. The claims of the others are watched and extended.
_WATCH_AFTER_SECONDS = 0.1
# A worker whose event loop is blocked for longer loses its claims.
_STALL_SECONDS = 60
# If a worker stops before there is room for its results, the work is repeated after this pause.
_FULL_RETRY_SECONDS = 5


def _whole(results: Any) -> Any:
    """The code of a generator belongs to the handler, so it ends before the results are stored."""
    return list(results) if isinstance(results, Iterator) else results


# Futures treat some exceptions specially, such as StopIteration. So these functions return them.
def _ended(handler: Callable[[Any], Any], claim: Claim) -> tuple[Any, BaseException | None]:
    """Runs a plain handler. Returns its results, and its exception."""
    try:
        with claim._span_of():
            return _whole(handler(claim)), None
    except BaseException as error:
        return None, error


async def _awaited(handler: Callable[[Any], Any], claim: Claim) -> tuple[Any, BaseException | None]:
    """Runs an async handler. Returns its results, and its exception."""
    try:
        with claim._span_of():
            return _whole(await handler(claim)), None
    except BaseException as error:
        return None, error


class Worker:
    """A running worker: see `Space.worker`.

    `await worker` waits until it has stopped, and raises TupletError if it cannot continue. If this
    is cancelled, running async handlers are cancelled, and other workers get their tuples at once.
    """

    def __init__(
        self, space: Space, template: Any, handler: Handler, concurrency: int, timeout: float
    ) -> None:
        self._space = space
        self._template = template
        self._handler: Callable[[Any], Any] = handler
        self._is_async = any(map(inspect.iscoroutinefunction, (handler, type(handler).__call__)))
        self._timeout = timeout
        self._threads = ThreadPoolExecutor(concurrency, "tuplet-handler")
        self._stopping = False
        self._idle: set[Any] = set()
        self._task = asyncio.ensure_future(self._run(concurrency))
        space._client._workers.add(self._task)
        self._task.add_done_callback(space._client._workers.discard)

    def stop(self) -> Worker:
        """Claims no more tuples. Await the result to wait for the running handlers.

        You can also pass this method to `loop.add_signal_handler`.
        """
        self._stopping = True
        for task in self._idle:
            task.cancel()
        return self

    def __await__(self) -> Generator[Any, None, None]:
        return self._task.__await__()

    async def __aenter__(self) -> Worker:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    async def _run(self, concurrency: int) -> None:
        tasks = [asyncio.ensure_future(self._work()) for _ in range(concurrency)]
        try:
            await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            self._threads.shutdown(wait=False)

    async def _work(self) -> None:
        """Handles one tuple after the other."""
        task = asyncio.current_task()
        while not self._stopping:
            self._idle.add(task)
            try:
                timeout = duration_of(self._timeout)
                stored = await self._space._claim(self._template, None, timeout=timeout)
            except asyncio.CancelledError:
                if self._stopping:
                    return
                raise
            finally:
                self._idle.discard(task)
            await self._handle(stored)

    async def _handle(self, stored: Any) -> None:
        claim = (Claim if self._is_async else SyncClaim)(self._space, stored, lambda: self._stopping)
        loop = asyncio.get_running_loop()
        running: asyncio.Future[Any] = (
            asyncio.ensure_future(_awaited(self._handler, claim))
            if self._is_async
            else loop.run_in_executor(self._threads, _ended, self._handler, claim)
        )
        keeping = self._space._client._run(self._keep(claim, stored, running))
        try:
            await asyncio.wait([running])
            claim._has_ended = True
            if (lost := claim.lost) is None:
                await self._settle(stored, claim, running)
        except asyncio.CancelledError:
            if not running.done():
                claim.lost = TupletError("CANCELLED", "the worker was cancelled")
                running.cancel()
                await asyncio.wait([running])
                self._space._settle(stored, release={})
            raise
        except TupletError as error:
            lost = error
        finally:
            keeping.cancel()
        if lost and lost.reason == "TUPLE_STOPPED":
            self._space._settle(stored, fail={"reason": lost.message, "final": True})
        elif lost and lost.reason != "TUPLE_CANCELLED":
            log.warning("the work on %s has no effect: %s", shown(claim.id, claim.tuple), lost)

    async def _settle(self, stored: Any, claim: Claim, running: asyncio.Future[Any]) -> None:
        """Ends the claim with the results of the handler, or with its exception."""

        async def settle(**outcome: Any) -> None:
            # If the worker is cancelled, this continues in the client's thread.
            await asyncio.shield(asyncio.wrap_future(self._space._settle(stored, **outcome)))

        # Also if the handler has caught the exception: the step has neither failed nor run.
        if claim._postponed is not None:
            return await settle(release={"retry_in": duration_of(claim._postponed or None)})
        job = shown(claim.id, claim.tuple)
        error: BaseException | None
        results, error = running.result()
        if error is None:
            try:
                items = [{"tuple": tuple_of(each)} for each in results or ()]
                trace = _traces.carried(claim._attempt) if items and claim._attempt else None
                completion = {"results": items, "trace": trace}
                return await claim._when_room(lambda: settle(complete=completion))
            except Exception as rejected:
                if isinstance(rejected, TupletError) and rejected.reason in FULL:
                    log.warning("the work on %s is repeated: %s", job, rejected)
                    return await settle(release={"retry_in": duration_of(_FULL_RETRY_SECONDS)})
                if isinstance(rejected, TupletError) and rejected.code != "INVALID_ARGUMENT":
                    raise
                error = Failure(f"the results can never be stored: {rejected}", retry=False)
        # A Failure without a cause is expected, so its traceback does not help.
        cause = error if not isinstance(error, Failure) or error.__cause__ else None
        failure = failure_of(error)
        log.warning("a worker failed to process %s: %s", job, failure, exc_info=cause)
        retry_in, final = duration_of(failure.retry_in), not failure.retry
        failed = {"reason": str(failure), "retry_in": retry_in, "final": final}
        if self._is_async and isinstance(error, (KeyboardInterrupt, SystemExit)):
            # The program ends. `Client.close` waits until this is sent.
            self._space._settle(stored, fail=failed)
            raise error
        await settle(fail=failed)

    async def _keep(self, claim: Claim, stored: Any, running: asyncio.Future[Any]) -> None:
        """Watches and extends a claim until it has ended. Runs in the client's thread."""
        part, stalled = self._timeout / 3, 0.0
        version = {"tuple_id": stored.tuple_id, "revision": stored.revision}
        loop = running.get_loop()
        try:
            await asyncio.sleep(_WATCH_AFTER_SECONDS)
            while stalled < _STALL_SECONDS:
                turned = threading.Event()
                loop.call_soon_threadsafe(turned.set)
                # The answer comes after `part` if the claim still exists.
                await self._space._call("WatchClaim", wait=part, timeout=part, claim=version)
                await self._space._end(stored, part, extend=duration_of(self._timeout))
                stalled = 0 if turned.is_set() else stalled + part
            raise TupletError("CLAIM_LOST", "the event loop is blocked")
        except TupletError as error:
            claim.lost = error
            if self._is_async:
                loop.call_soon_threadsafe(running.cancel)
