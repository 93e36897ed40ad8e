"""Runs the steps of jobs, and skips those of earlier attempts (semantics 5.20 and 5.21)."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote

from ._awaiting import all_awaited
from ._contract import TupletError
from ._failure import failure_of
from ._named import instances_as_records, records_as_instances
from ._threads import resolved
from ._values import plain, plain_tuple, value_of

if TYPE_CHECKING:
    from ._claim import Claim

# A job that returns to the space waits this long for its running steps.
_FINISH_SECONDS = 60


class Step(NamedTuple):
    """A step of an earlier attempt. Even if it is not done, it may have taken effect."""

    is_done: bool
    result: Any
    key: str


class Steps:
    """The steps of one claim."""

    def __init__(self, stored: Any) -> None:
        self._stored = stored
        self.earlier = {name: Step(False, None, self.key(name)) for name in stored.job.begun_steps}
        for step in stored.job.steps:
            tuples = [plain_tuple(each) for each in step.tuples] or None
            result = decode_result(step.result) if step.HasField("result") else tuples
            self.earlier[step.name] = Step(True, result, self.key(step.name))
        self.awaited = {
            step.name: step.wait_for for step in stored.job.steps if step.HasField("wait_for")
        }
        self.begun: set[str] = set()
        self.running: set[asyncio.Future[None]] = set()
        self.waits = 0
        # The exceptions of steps that have failed, and have not succeeded since.
        self.failed: dict[str, BaseException] = {}

    def key(self, name: str) -> str:
        # All SDKs make the same key.
        written, quoted = self._stored.written_at.ToMilliseconds(), quote(name, safe="!*'()")
        return f"{self._stored.original_id or self._stored.tuple_id}-{written}-{quoted}"

    def begin(self, name: str) -> bool:
        """Returns whether the step must run. Raises an error if it cannot."""
        if not 1 <= len(name) <= 200:
            raise ValueError(f"a step name must have 1 to 200 characters, got {name!r}")
        if name in self.begun:
            raise ValueError(f"this handler has already run step {name!r}; use another name")
        is_done = name in self.earlier and self.earlier[name].is_done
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


def encode_result(result: Any) -> Any:
    """The message for what a step has returned, or None."""
    return None if result is None else value_of(instances_as_records(result))


def decode_result(value: Any) -> Any:
    return None if value is None else records_as_instances(plain(value))


async def run_step(claims: Sequence[Claim], name: str, run: Any) -> list[Any]:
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
    return [results[each] if each in results else each.steps[name].result for each in claims]


async def run_transaction(claim: Claim, name: str, run: Callable[[], Awaitable[Any]]) -> Any:
    """Like `run_step`, for a step that stores its result itself."""
    is_due = claim._begin_step(name)
    await check_stored(claim, name, None)
    if not is_due:
        return claim.steps[name].result
    try:
        with _running([claim], name), claim._span(name):
            result = await run()
    except Exception as error:
        # The step has certainly had no effect, so other steps can follow.
        if not isinstance(error, TupletError) or error.definite:
            del claim._steps.failed[name]
        raise
    claim._steps.failed.pop(name, None)
    return decode_result(encode_result(result))


@contextmanager
def _running(claims: Sequence[Claim], name: str) -> Iterator[None]:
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


async def check_stored(claim: Claim, name: str, wait: dict[str, Any] | None) -> None:
    """Raises STEP_CHANGED unless the stored step fits this wait, or without one, a function.

    If they differ, the server decides (semantics 5.34).
    """
    stored = claim._steps.awaited.get(name)
    if wait == (stored and {field.name: value for field, value in stored.ListFields()}):
        return
    try:
        await claim._continue(step={"name": name, "wait_for": wait})
    except TupletError as error:
        claim._steps.failed[name] = error
        raise


async def _call(claims: list[Claim], name: str, run: Any) -> Sequence[Any]:
    first = claims[0]
    if not first.ending and (first._options.can_end or first._options.HasField("deadline")):
        await _all(claim._continue(begin=name) for claim in claims)
    for claim in claims:
        claim._check()
    keys = [claim._steps.key(name) for claim in claims]
    with first._span(name):
        async with all_awaited():
            values = await resolved(run([claim.tuple for claim in claims], keys))
    if not isinstance(values, (list, tuple)) or len(values) != len(claims):
        raise TypeError(f"return a list with a result for each of the step's {len(claims)} jobs")
    return values


async def _store(claim: Claim, name: str, result: Any) -> Any:
    with claim._storing():
        value = encode_result(result)
        await claim._continue(step={"name": name, "result": value})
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
