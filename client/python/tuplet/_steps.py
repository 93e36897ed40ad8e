"""Runs the steps of jobs, and skips those of earlier attempts (semantics 5.20 and 5.21)."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import cached_property
from typing import Any, Protocol

from ._awaiting import all_awaited
from ._contract import TupletError
from ._failure import failure_of
from ._scopes import current_step
from ._step_results import decode_result, encode_result
from ._stored_steps import StoredSteps
from ._threads import resolved

# A job that returns to the space waits this long for its running steps.
_FINISH_SECONDS = 60


class Steps:
    """The steps of one claim."""

    def __init__(self, stored: StoredSteps) -> None:
        self.stored = stored
        self.begun: set[str] = set()
        self.running: set[asyncio.Future[None]] = set()
        self.waits = 0
        # The exceptions of steps that have failed, and have not succeeded since.
        self.failed: dict[str, BaseException] = {}

    def begin(self, name: str) -> bool:
        """Returns whether the step must run. Raises an error if it cannot."""
        if not 1 <= len(name) <= 200:
            raise ValueError(f"a step name must have 1 to 200 characters, got {name!r}")
        if name in self.begun:
            fix = "use another name, or claim.snooze to look again later"
            raise ValueError(f"this handler has already run step {name!r}; {fix}")
        self.stored.visit(name)
        is_done = name in self.stored.done
        if not is_done and self.failed and name not in self.failed:
            other, error = next(iter(self.failed.items()))
            raise TupletError(
                "STEP_FAILED",
                f"step {name!r} cannot begin, because step {other!r} has failed and will be "
                f"repeated: {failure_of(error)}",
            )
        self.begun.add(name)
        return not is_done

    async def finish(self) -> None:
        """Waits until the running steps have stored their results."""
        if self.running:
            await asyncio.wait(self.running, timeout=_FINISH_SECONDS)


class Job(Protocol):
    """What a step needs from its claim."""

    tuple: Any

    @property
    def ending(self) -> object: ...
    @cached_property
    def _steps(self) -> Steps: ...
    def _check(self) -> None: ...
    async def _verify(self) -> None: ...
    def _begin_step(self, name: str) -> bool: ...
    async def _continue(self, **action: Any) -> None: ...
    def _storing(self) -> AbstractContextManager[None]: ...
    def _span(self, step: str) -> AbstractContextManager[None]: ...


def step_of(claim: Job, name: str) -> dict[str, Any]:
    """The beginning of the Step message for a step that is called here."""
    inner = {"inner": True} if claim in current_step.get() else {}
    return {"name": claim._steps.stored.name_in_job(name), **inner}


async def run_step(claims: Sequence[Job], name: str, run: Any) -> list[Any]:
    """Returns the result of a step for each job. Calls `run(tuples, keys)` for those without one."""
    for claim in claims:
        claim._check()
        await claim._verify()
    due = [claim for claim in claims if claim._begin_step(name)]
    for claim in claims:
        await check_stored(claim, name, None)
    with _running(due, name):
        values = await _call(due, name, run) if due else []
        storing = asyncio.ensure_future(_all(map(_store, due, [name] * len(due), values)))
        try:
            results = dict(zip(due, await asyncio.shield(storing)))
        except asyncio.CancelledError:
            await storing  # The step has had its effect.
            raise
    return [
        results[each] if each in results else each._steps.stored.result(name) for each in claims
    ]


async def run_transaction(claim: Job, name: str, run: Callable[[], Awaitable[Any]]) -> Any:
    """Like `run_step`, for a step that stores its result itself."""
    is_due = claim._begin_step(name)
    await check_stored(claim, name, None)
    if not is_due:
        return claim._steps.stored.result(name)
    try:
        with _running([claim], name), claim._span(name):
            await claim._steps.stored.admit(name)
            result = await run()
    except Exception as error:
        # The step has certainly had no effect, so other steps can follow.
        if not isinstance(error, TupletError) or error.definite:
            del claim._steps.failed[name]
        raise
    claim._steps.failed.pop(name, None)
    return decode_result(encode_result(result))


@contextmanager
def _running(claims: Sequence[Job], name: str) -> Iterator[None]:
    ended = asyncio.get_running_loop().create_future()
    for claim in claims:
        claim._steps.running.add(ended)
    try:
        yield
    except BaseException as error:
        for claim in claims:
            claim._steps.begun.discard(name)
            claim._steps.failed[name] = error
        raise
    finally:
        ended.set_result(None)
        for claim in claims:
            claim._steps.running.discard(ended)


async def check_stored(claim: Job, name: str, wait: dict[str, Any] | None) -> None:
    """Raises STEP_CHANGED unless the stored step fits this wait, or without one, a function.

    If they differ, the server decides (semantics 5.34).
    """
    step = claim._steps.stored.done.get(name)
    if wait == (_fields_of(step.wait_for) if step and step.HasField("wait_for") else None):
        return
    try:
        await claim._continue(step={**step_of(claim, name), "wait_for": wait})
    except TupletError as error:
        claim._steps.failed[name] = error
        raise


def _fields_of(wait: Any) -> dict[str, Any]:
    return {field.name: value for field, value in wait.ListFields()}


async def _call(claims: list[Job], name: str, run: Any) -> Sequence[Any]:
    first = claims[0]
    for claim in claims:
        await claim._steps.stored.admit(name)
    # A step in doubt may have had its effect, so the job must not be dropped from now on.
    if not first.ending:
        await _all(x._continue(begin=x._steps.stored.name_in_job(name)) for x in claims)
    for claim in claims:
        claim._check()
    keys = [claim._steps.stored.key(name) for claim in claims]
    with first._span(name), current_step.set(tuple(claims)):
        async with all_awaited():
            values = await resolved(run([claim.tuple for claim in claims], keys))
    if not isinstance(values, (list, tuple)) or len(values) != len(claims):
        raise TypeError(f"return a list with a result for each of the step's {len(claims)} jobs")
    return values


async def _store(claim: Job, name: str, result: Any) -> Any:
    with claim._storing():
        value = encode_result(result)
        await claim._continue(step={**step_of(claim, name), "result": value})
    claim._steps.failed.pop(name, None)
    # The first attempt gets the same result as a retry.
    return decode_result(value)


async def _all(calls: Any) -> list[Any]:
    """Like `gather`, but raises an error only when all calls have ended."""
    results = await asyncio.gather(*calls, return_exceptions=True)
    for each in results:
        if isinstance(each, BaseException):
            raise each
    return results
