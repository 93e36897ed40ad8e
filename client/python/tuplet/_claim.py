"""What a handler can do with its claimed tuple: run steps, save progress, and fail."""

from __future__ import annotations

import asyncio
import builtins
import inspect
import logging
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, Any, TypeVar, overload
from urllib.parse import quote

from . import _traces
from ._contract import TupletError
from ._limits import Permit
from ._values import Seconds, plain, plain_tuple, seconds_of, value_of

if TYPE_CHECKING:
    from ._space import Space

T = TypeVar("T")

log = logging.getLogger("tuplet")
# With these errors, the results of a handler have no room. They are sent again after a pause.
FULL = {"SPACE_FULL", "DISK_FULL", "MEMORY_FULL"}
_FULL_PAUSE_SECONDS = 1


class Failure(Exception):
    """Raise it in a handler to say how its tuple is retried.

    Other exceptions have the same effect as `Failure(text)`: the tuple is delayed by 1 s after the
    first failure, and twice as long after each further one, up to 5 minutes. After 10 errors it is
    dead: workers no longer get it.

    Args:
        reason: a text for operators, up to 500 characters.
        retry: False if a retry would not help. The tuple is then dead at once.
        retry_in: delay of the next attempt.
    """

    def __init__(self, reason: str, *, retry: bool = True, retry_in: Seconds | None = None) -> None:
        # The servers store only valid Unicode, but for example a file name can contain other text.
        super().__init__(str(reason).encode(errors="replace").decode())
        if seconds_of(retry_in or 0) < 0:
            raise ValueError(f"retry_in must not be negative, got {retry_in}")
        self.retry = retry
        self.retry_in = retry_in


def failure_of(error: Any) -> Failure:
    """The Failure that has the same effect as an exception."""
    # A TaskGroup raises a group, also if only one task has failed.
    while isinstance(error, getattr(builtins, "BaseExceptionGroup", ())):
        parts: Any = error.exceptions  # type: ignore[union-attr]
        error = next((each for each in parts if isinstance(each, Failure)), parts[0])
    if isinstance(error, Failure):
        return error
    try:
        text = f": {error}"
    except Exception:  # Its `__str__` is wrong.
        text = ""
    return Failure(type(error).__name__ + text)


class Claim:
    """A claimed tuple. It stays in the space until the handler has returned.

    Plain handlers get a `tuplet.sync.Claim`, whose methods are called without `await`.

    Attributes:
        tuple: the tuple.
        id: its id, which operators see.
        token: a fencing token: each claim of the tuple has a higher one than the claim before. So
            other systems can reject a worker that has lost its claim.
        failures: how many earlier claims have failed, by an exception or a crash.
        reasons: why, the last 5, oldest first.
        lost: set if the claim has ended too early, so that its results will be rejected. If its
            tuple was cancelled, `lost.reason` is TUPLE_CANCELLED, and `lost.message` says why.
            If its job was stopped, the reason is TUPLE_STOPPED, and the job will be dead.
    """

    def __init__(self, space: Space, stored: Any, is_stopping: Callable[[], bool]) -> None:
        self.tuple: tuple[Any, ...] = plain_tuple(stored.tuple)
        self.id: int = stored.tuple_id
        self.token: int = stored.revision
        self.failures: int = stored.failures
        self.reasons: list[str] = list(stored.job.reasons)
        self.lost: TupletError | None = None
        self._space = space
        self._stored = stored
        self._has_ended = False
        # The stored steps, and those that this handler has begun.
        self._steps = {step.name: step for step in stored.job.steps}
        self._begun: set[str] = set()
        # The exceptions of steps that have failed, and have not succeeded since.
        self._failed: dict[str, BaseException] = {}
        # The context of the span `claim`. None without traces.
        self._attempt: Any = None
        if space._is_traced():
            self._attempt = _traces.claimed(space.name, stored, self.tuple[0])
        # The numbers of unfinished steps, and of those among them that wait for a limit.
        self._open = self._waiting = 0
        self._is_stopping = is_stopping
        # Set if a step cannot wait for its limit. The tuple then returns after so many seconds.
        self._postponed: float | None = None

    @overload
    async def step(
        self, name: str, run: Callable[[str], Awaitable[T]], *, limit: str | None = None
    ) -> T: ...
    @overload
    async def step(self, name: str, run: Callable[[str], T], *, limit: str | None = None) -> T: ...
    async def step(self, name: str, run: Callable[[str], Any], *, limit: str | None = None) -> Any:
        """Runs a step of the work, and stores what it returns. A retry of the work skips the step.

            payment = await claim.step("charge", lambda key: charge(order, key))
            await claim.step("ship", lambda key: ship(order, payment))

        If this process dies before the result is stored, the step runs again. Pass the key to the
        other system, so that it can recognize the repetition: it is the same for each attempt.

        What a step returns is final. If it raises an exception, nothing is stored, and a retry of the
        work runs the step again. Until it has succeeded, no other step can begin: they raise
        STEP_FAILED. So to undo earlier steps, let the step return its failure, for example `False`.

        Args:
            name: 1 to 200 characters. Each step of a handler needs its own.
            run: gets the key. Its result is stored as a field of a tuple would be, so a tuple comes
                back as a list. The steps of a claim can store 256 KiB together.
            limit: the step waits until this limit allows another call, for all workers together.
                `payments` is the take limit of this tag in the space `limits`, and `shop/payments`
                the one in `shop/limits`.
        """
        if not 1 <= len(name) <= 200:
            raise ValueError(f"the name of a step needs 1 to 200 characters, got {name!r}")
        self._check()
        if name in self._begun:
            raise ValueError(f"this handler has already run step {name!r}; use another name")
        known = self._steps.get(name)
        if known:
            self._begun.add(name)
            return plain(known.result) if known.HasField("result") else None
        if self._failed and name not in self._failed:
            other, error = next(iter(self._failed.items()))
            raise TupletError(
                "STEP_FAILED",
                f"step {name!r} cannot begin, because step {other!r} has failed and will be "
                f"repeated: {failure_of(error)}",
            )
        self._begun.add(name)
        # The SDK for TypeScript makes the same key.
        written, quoted = self._stored.written_at.ToMilliseconds(), quote(name, safe="!*'()")
        first = self._stored.original_id or self.id
        self._open += 1
        try:
            with Permit(self) as permit:
                if limit is not None:
                    await self._wait(permit.wait(limit))
                with self._span_of(name):
                    result = run(f"{first}-{written}-{quoted}")
                    if inspect.isawaitable(result):
                        result = await result
            value = None if result is None else value_of(result)
            # Also after a stop of the job: then a later worker can undo the step.
            if self.lost is None or self.lost.reason != "TUPLE_STOPPED" or self._has_ended:
                self._check()
            step = {"name": name} if value is None else {"name": name, "result": value}
            await self._wait(self._when_room(lambda: self._space._store_step(self._stored, step)))
        except BaseException as error:
            self._begun.discard(name)
            self._failed[name] = error
            raise
        finally:
            self._open -= 1
        self._failed.pop(name, None)
        return None if value is None else plain(value)

    async def save(self, fields: Sequence[Any]) -> None:
        """Saves progress: replaces the content of the claimed tuple.

        The claim continues, and `tuple` stays as it is. If the work is retried, the handler gets the
        new content. The first field, and those of a routing rule or take limit, must stay the same.
        """
        self._check()
        await self._wait(self._when_room(lambda: self._space._replace(self._stored, fields)))

    async def _when_room(self, call: Callable[[], Awaitable[None]]) -> None:
        """Repeats a call until there is room for its data, or until the worker stops."""
        has_warned = False
        while True:
            try:
                return await call()
            except TupletError as error:
                if error.reason not in FULL or self._is_stopping() or self.lost:
                    raise
                if not has_warned:
                    log.warning("the results of tuple %d wait for room: %s", self.id, error)
                has_warned = True
            await asyncio.sleep(_FULL_PAUSE_SECONDS)

    def _span_of(self, step: str | None = None) -> AbstractContextManager[None]:
        """The span of a step, or of the handler."""
        if self._attempt is None:
            return nullcontext()
        if step is not None:
            return _traces.stepping(self._space.name, step, self._attempt)
        return _traces.processing(self._space.name, self._stored, self.tuple[0], self._attempt)

    def _check(self) -> None:
        if self.lost or self._has_ended:
            raise self.lost or TupletError("CLAIM_LOST", "the handler of this claim has ended")

    async def _wait(self, work: Coroutine[Any, Any, None]) -> None:
        await work


class SyncClaim(Claim):
    """A claimed tuple: see `tuplet.Claim`."""

    def step(  # type: ignore[override]
        self, name: str, run: Callable[[str], T], *, limit: str | None = None
    ) -> T:
        return _result_of(super().step(name, run, limit=limit))

    def save(self, fields: Sequence[Any]) -> None:  # type: ignore[override]
        _result_of(super().save(fields))

    async def _wait(self, work: Coroutine[Any, Any, None]) -> None:
        self._space._client._run(work).result()


def _result_of(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine of a SyncClaim. It never waits, except in `_wait`, which blocks."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    work.close()
    raise TypeError("a step can only be async if the handler is async")
