"""Keeps a take from removing a tuple that the program would never get."""

import asyncio
import re
from collections.abc import Awaitable
from typing import Any

from ._handler_loop import race_of

# asyncio does not tell when a task is awaited again, so a paused take checks, ever more rarely.
_CHECK_SECONDS_MIN, _CHECK_SECONDS_MAX = 0.01, 1


def awaited_take() -> asyncio.Task[Any] | None:
    """The current task, if it is nothing but a take or a claim, and another task waits for it."""
    task = _task_of("take|take_if_exists|claim|claim_many")
    graph = task and asyncio.capture_call_graph(task, limit=0)
    return task if graph and graph.awaited_by else None


def is_abandoned(task: asyncio.Task[Any]) -> bool:
    """Whether a task that was awaited has lost its race, or its `asyncio.wait` has timed out."""
    graph = asyncio.capture_call_graph(task)
    if not graph or not graph.awaited_by:
        return not getattr(task, "_callbacks", True)
    # The winner may have ended so recently that `asyncio.wait` has not returned yet.
    races = [frame.f_locals if (frame := race_of(each)) else {} for each in graph.awaited_by]
    return all(
        race.get("return_when") == asyncio.FIRST_COMPLETED and any(x.done() for x in race["fs"])
        for race in races
    )


async def until_awaited(task: asyncio.Task[Any]) -> None:
    pause = _CHECK_SECONDS_MIN
    while is_abandoned(task):
        await asyncio.sleep(pause)
        pause = min(1.1 * pause, _CHECK_SECONDS_MAX)


async def despite_cancel[R](commit: Awaitable[R | None]) -> R | None:
    """Waits for a commit, which returns None if it succeeds. A cancel then hits the next `await`."""
    running, task = asyncio.ensure_future(commit), asyncio.current_task()
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.wait([running])
        if task is None or running.cancelled() or running.exception() or running.result():
            raise
        # A task that ends with a pending cancel would drop its result.
        if not _task_of("transact"):
            task.uncancel()
            task.cancel()
        return None


def _task_of(methods: str) -> asyncio.Task[Any] | None:
    """The current task, if its whole work is one call of these methods of a space."""
    task = asyncio.current_task()
    name = getattr(task and task.get_coro(), "__qualname__", "")
    return task if re.fullmatch(rf"(Open)?Space\.({methods})", name) else None
