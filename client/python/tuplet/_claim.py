"""What a program can do with a claimed tuple: run steps, wait, change other tuples, and end it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from datetime import datetime
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, overload

from . import _traces
from ._awaiting import check_awaited, check_begun, must_await
from ._contract import FULL, TupletError, log, names
from ._failure import Failure, Postponed, Suspended
from ._joined import BUSY_SECONDS, Joined
from ._steps import Step, Steps, check_stored, run_step
from ._threads import block, blocking, resolved
from ._values import (
    Fields,
    Seconds,
    duration_of,
    plain_tuple,
    template_of,
    tuple_of,
    value_of,
    version_of,
)

if TYPE_CHECKING:
    from ._space import Space
    from ._worker import Worker

T = TypeVar("T")

_LOST = {"CLAIM_LOST", "TUPLE_CANCELLED", "TUPLE_STOPPED"}
_FULL_PAUSE_SECONDS = 1
_RESULTS_MAX = 10_000
# The servers remember a request id for 5 minutes. A later retry could repeat a change.
_SETTLE_SECONDS = 240


class Ending(NamedTuple):
    """Why a job ends early. The cause is `stopped`, `failed` or `late`."""

    cause: str
    reason: str


@must_await
class Claim:
    """A claimed tuple. It stays in the space until the claim is completed.

    Plain handlers get a `tuplet.sync.Claim`, whose methods are called without `await`.

    Attributes:
        tuple: the tuple.
        id: its id, which operators see.
        token: a fencing token: each claim of the tuple has a higher one than the claim before. So
            other systems can reject a worker that has lost its claim.
        failures: how many earlier claims have failed: `errors` and `crashes`.
        reasons: why, the last 5, oldest first.
        ending: in `on_dead`, why the job ends early.
        lost: set if the claim has ended too early, so that its results will be rejected. If its
            tuple was cancelled, `lost.reason` is TUPLE_CANCELLED, and `lost.message` says why.
            If its job was stopped, the reason is TUPLE_STOPPED.
    """

    def __init__(
        self, space: Space, stored: Any, options: Any, worker: Worker | None = None
    ) -> None:
        self.tuple: tuple[Any, ...] = plain_tuple(stored.tuple)
        self.id: int = stored.tuple_id
        self.token: int = stored.revision
        self.failures: int = stored.failures
        self.crashes: int = (job := stored.job).crashes
        self.errors = self.failures - self.crashes
        self.reasons: list[str] = list(job.reasons)
        self.ending: Ending | None = None
        if job.HasField("ending"):
            self.ending = Ending(names("EndingCause")[job.ending.cause], job.ending.reason)
        self.lost: TupletError | None = None
        self._space = space
        self._stored = stored
        self._version = version_of(stored)
        self._options = options
        self._worker = worker
        self._joined = Joined(self)
        # The call of its handler. None without a worker.
        self._run: Any = None
        self._has_ended = False
        self._unawaited: set[Any] = set()
        self._postponed: Postponed | None = None
        # Why a result could not be stored. Running the handler again would not help.
        self._rejection: Exception | None = None
        # The context of the span `claim`. None without traces.
        self._attempt: Any = None
        if space._is_traced():
            self._attempt = _traces.claimed(space.name, stored, self.tuple[0])

    @property
    def steps(self) -> Mapping[str, Step]:
        """The steps of earlier attempts, by name. In `on_dead`, these are the steps to undo."""
        return self._steps.earlier

    @overload
    async def step(self, name: str, run: Callable[[str], Awaitable[T]]) -> T: ...
    @overload
    async def step(self, name: str, run: Callable[[str], T]) -> T: ...
    async def step(self, name: str, run: Callable[[str], Any]) -> Any:
        """Runs a step of the work, and stores what it returns. A retry of the work skips the step.

            payment = await claim.step("charge", lambda key: charge(order, key))
            await claim.step("ship", lambda key: ship(order, payment))

        If this process dies before the result is stored, the step runs again. Pass the key to the
        other system, so that it can recognize the repetition: it is the same for each attempt.

        What a step returns is final. If it raises an exception, nothing is stored, and a retry of the
        work runs the step again. Until it has succeeded, no new step can begin: they raise
        STEP_FAILED. So to undo earlier steps, let the step return its failure, for example `False`.

        Args:
            name: 1 to 200 characters. Each step of a handler needs its own.
            run: gets the key. Its result is stored as a field of a tuple would be, so a tuple comes
                back as a list. The steps of a claim can store 256 KiB together.
        """

        async def run_one(_: object, keys: list[str]) -> list[Any]:
            return [await resolved(run(keys[0]))]

        self._check_alone()
        return (await run_step([self], name, run_one))[0]

    async def sleep(
        self, name: str, seconds: Seconds | None = None, *, until: datetime | None = None
    ) -> None:
        """A step that pauses the job without a worker, for a time or until a date.

        The handler ends here, with a BaseException. Later, any worker runs it again from its start,
        and skips the finished steps and this one. So put all effects before it into steps.
        """
        await self._wait(name, {}, seconds, until)

    async def wait_for(
        self,
        name: str,
        template: Sequence[Any],
        *,
        count: int | None = None,
        timeout: Seconds | None = None,
        until: datetime | None = None,
    ) -> Any:
        """Like `sleep`, but waits for a match, takes it, and returns it in each later attempt.

        With `count`, takes that many at once, and returns a list. Returns None if no match was
        written before `timeout` or `until`. Both can already be over.
        """
        if count == 0:
            return []
        wait = {"template": template_of(template), "count": count or 1}
        found = await self._wait(name, wait, timeout, until)
        return found[0] if found and count is None else found

    async def update(
        self, template: Sequence[Any], change: Callable[[Any], Any], *, wait: Seconds = BUSY_SECONDS
    ) -> Fields:
        """Changes another tuple if this work is completed. Returns the tuple as it was.

        `change` gets the tuple, and returns the new one. Until the claim ends, no other call can take
        or change it. Raises TUPLE_BUSY or TUPLE_MISSING if there is no free match within `wait`.
        """
        return await self._joined.update(template, change, wait)

    async def take(self, template: Sequence[Any], *, wait: Seconds | None = None) -> Any:
        """Like `update`, but removes the tuple. With `wait`, returns None if there is no match."""
        return await self._joined.take(template, wait)

    def undo(self) -> None:
        """Takes back all changes of `update` and `take`."""
        self._joined.undo()

    async def save(self, fields: Sequence[Any]) -> None:
        """Saves progress: replaces the content of the claimed tuple.

        The claim continues, and `tuple` stays as it is. If the work is retried, the handler gets the
        new content. The tag and the key must stay the same.
        """
        has_warned = False
        while True:
            self._check()
            try:
                with self._storing():
                    return await self._space._replace(self._version, fields)
            except TupletError as error:
                if error.reason not in FULL or not self._worker or self._worker._stream.is_draining:
                    raise
                if not has_warned:
                    log.warning("the results of tuple %d wait for room: %s", self.id, error)
                has_warned = True
            await self.extend(self._options.timeout.ToMilliseconds() / 1000 + _FULL_PAUSE_SECONDS)
            await asyncio.sleep(_FULL_PAUSE_SECONDS)

    async def extend(self, seconds: Seconds) -> None:
        """Lets the claim time out this long from now. Does nothing if it has no `claim_timeout`."""
        if self._options.HasField("timeout") or not self._can_store:
            await self._continue(extend=duration_of(seconds))

    async def complete(self, results: Iterable[Sequence[Any]] = ()) -> None:
        """Removes the tuple, and writes up to 10,000 results, all or nothing."""
        self._check()
        if self._worker:
            check_awaited()
        await self._confirm(self._complete(results))

    async def fail(
        self, reason: str, *, retry: bool = True, retry_in: Seconds | None = None
    ) -> None:
        """Returns the tuple, and counts an error: see Failure."""
        await self._confirm(
            self._end(fail=Failure(reason, retry=retry, retry_in=retry_in)._fields())
        )

    async def release(self, *, retry_in: Seconds | None = None) -> None:
        """Returns the tuple without counting a failure."""
        await self._confirm(self._end(release={"retry_in": duration_of(retry_in)}))

    async def _wait(
        self, name: str, wait: dict[str, Any], timeout: Seconds | None, until: datetime | None
    ) -> Any:
        if until is not None and not isinstance(until, datetime):
            raise TypeError(f"until must be a datetime, got {until!r}")
        end = {"timeout": duration_of(timeout), "until": until and value_of(until).timestamp_value}
        self._check_alone()
        if not self._begin_step(name):
            await check_stored(self, name, wait)
            return self.steps[name].result
        self._steps.waits += 1
        await asyncio.sleep(0)  # In a `gather` of two waits, the job would wait only for the first.
        if not self._worker or self._steps.running or self._steps.waits > 1:
            raise ValueError("a job can only wait in a worker, and while no new step runs")
        await self._confirm(self._end(wait={"name": name, **wait, **end}))
        raise Suspended

    def _begin_step(self, name: str) -> bool:
        with self._storing():
            return self._steps.begin(name)

    def _complete(self, results: Iterable[Sequence[Any]]) -> asyncio.Future[Any]:
        check_begun(self._unawaited)
        with self._storing():
            items = [{"tuple": tuple_of(each)} for each in results]
            trace = _traces.carried(self._attempt) if items and self._attempt else None
            joined = self._joined.complete(items)
            if len(items) > _RESULTS_MAX:
                text = f"the job has {len(items)} results, but the limit is {_RESULTS_MAX}"
                raise TupletError("REQUEST_TOO_LARGE", text)
            return self._end(complete={"results": items, "trace": trace}, **joined)

    def _end(self, batch_failed: bool = False, **outcome: Any) -> asyncio.Future[Any]:
        """Sends the end of the claim. The result is its error, or None."""
        if self._has_ended:
            self._check()
        outcome.setdefault("joined", [version_of(each) for each in self._joined.claimed])
        if self._worker:
            report = {"settle": {"claim": self._version, **outcome}, "batch_failed": batch_failed}
            self._run.before_end(self)
            reply = self._worker._stream.report((self.id, self.token), **report)
            self._has_ended = True
            return reply
        self._has_ended = True
        return asyncio.wrap_future(self._space._client._finish(self._end_in_session(outcome)))

    async def _continue(self, **outcome: Any) -> None:
        if not self._can_store:
            self._check()
        if self._worker:
            reply: Any = self._worker._stream.report(settle={"claim": self._version, **outcome})
        else:
            reply = self._space._settle(self._stored, timeout=_SETTLE_SECONDS, **outcome)
        await self._confirm(reply)

    async def _end_in_session(self, outcome: dict[str, Any]) -> Any:
        failure = await self._space._settle(self._stored, timeout=_SETTLE_SECONDS, **outcome)
        if failure and failure.reason not in _LOST:
            self._has_ended = False  # The program can still end it in another way.
        else:
            self._space._client._sessions.forget(self._stored)
        return failure

    async def _confirm(self, reply: Awaitable[TupletError | None]) -> None:
        if error := await asyncio.shield(reply):
            if error.reason in _LOST and not self.lost:
                self.lost = error
            raise error

    @contextmanager
    def _storing(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self._rejection = error
            raise

    @cached_property
    def _steps(self) -> Steps:
        return Steps(self._stored)

    @property
    def _can_store(self) -> bool:
        """Steps can store their results also after a stop, so that `on_dead` can undo them."""
        return not self._has_ended and (self.lost is None or self.lost.reason == "TUPLE_STOPPED")

    def _span(self, step: str | None = None) -> AbstractContextManager[None]:
        """The span of a step, or of the handler."""
        if self._attempt is None:
            return nullcontext()
        if step is not None:
            return _traces.stepping(self._space.name, step, self._attempt)
        return _traces.processing(self._space.name, self._stored, self.tuple[0], self._attempt)

    def _check(self) -> None:
        if self.lost or self._postponed or self._has_ended:
            raise self.lost or self._postponed or TupletError("CLAIM_LOST", "the claim has ended")

    def _check_alone(self) -> None:
        if self._run and len(self._run.claims) > 1:
            self._postponed = Postponed("a job with steps of its own runs alone", batch_max=1)
        self._check()


@must_await
class Batch(tuple[Claim, ...]):
    """The claims of a batch."""

    async def step(self, name: str, run: Callable[[list[Any], list[str]], Any]) -> list[Any]:
        """Like `Claim.step`, with one call for the whole batch. Returns the results of all jobs.

        `run` gets the tuples that have not finished this step, and their keys. It returns a result
        for each, which is stored with that job.
        """
        try:
            return await run_step(self, name, run)
        except TupletError as error:
            if error.reason in _LOST and any(claim.lost for claim in self):
                raise Postponed("a job of the batch was stopped or lost") from error
            raise


class SyncClaim:
    """A claimed tuple: see `tuplet.Claim`."""

    def __init__(self, claim: Claim) -> None:
        self._inner = claim

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_inner"), name)

    step: Callable[..., Any] = blocking(Claim.step)
    sleep = blocking(Claim.sleep)
    wait_for = blocking(Claim.wait_for)
    update = blocking(Claim.update)
    take = blocking(Claim.take)
    save = blocking(Claim.save)
    extend = blocking(Claim.extend)
    complete = blocking(Claim.complete)
    fail = blocking(Claim.fail)
    release = blocking(Claim.release)

    def _block(self, method: Any, /, *args: Any, **options: Any) -> Any:
        self._space._client._check_open()
        loop = (self._worker or self._space._client)._loop
        # A plain function, such as a lambda, has passed this claim to an async one.
        if asyncio._get_running_loop() is loop:
            return method(*args, **options)
        return block(partial(asyncio.run_coroutine_threadsafe, loop=loop), method, *args, **options)


class SyncBatch(tuple[SyncClaim, ...]):
    """The claims of a batch: see `tuplet.Batch`."""

    def step(self, name: str, run: Callable[..., Any]) -> Any:
        return self[0]._block(Batch(each._inner for each in self).step, name, run)
