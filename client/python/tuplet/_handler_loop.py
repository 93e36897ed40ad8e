"""Knows the threads, timeouts and tasks of an async handler, which asyncio does not tell."""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from contextvars import ContextVar
from types import FrameType, SimpleNamespace
from typing import Any


class Activity:
    """What one call of a handler has started."""

    def __init__(self) -> None:
        self.threads: set[Future[Any]] = set()
        self._timeouts: list[tuple[asyncio.Timeout, asyncio.TimerHandle, object]] = []

    def add_thread(self, work: Future[Any]) -> Future[Any]:
        self.threads.add(work)
        work.add_done_callback(self.threads.discard)
        return work

    def add_timeout(self, timeout: asyncio.Timeout, timer: asyncio.TimerHandle) -> None:
        self._timeouts = [*self._running_timeouts(), (timeout, timer, asyncio.current_task())]

    def check_can_wait(self, handler: object) -> None:
        """Raises ValueError if a wait in the current task would break the code around it.

        The wait ends the task `handler`, so no timeout or other task could end the wait.
        """
        callers = list(callers_of(asyncio.capture_call_graph()))
        tasks = [each.future for each in callers]
        if any(task in tasks for _, _, task in self._running_timeouts()):
            place = "inside asyncio.timeout or asyncio.wait_for"
        elif handler not in tasks:
            place = "in a task that its handler does not await"
        elif any(map(race_of, callers)) or any(map(_gathers_several, tasks)):
            place = "in asyncio.wait, as_completed or gather"
        else:
            return
        raise ValueError(
            f"a job cannot wait {place}, because the wait ends its handler; await the call directly,"
            " and limit it with claim.wait_for(..., wait=seconds) or the worker's deadline"
        )

    def _running_timeouts(self) -> list[tuple[asyncio.Timeout, asyncio.TimerHandle, object]]:
        return [each for each in self._timeouts if not (each[0].expired() or each[1].cancelled())]


current_activity: ContextVar[Activity | None] = ContextVar("activity", default=None)


def observe(loop: Any) -> None:
    """Wraps two methods of an event loop, once. Outside handlers, they only pass their calls on."""
    if getattr(loop, "_tuplet_is_observed", False):
        return
    run_in_executor, call_at = loop.run_in_executor, loop.call_at

    def run_noted(executor: Executor | None, func: Callable[..., Any], *args: Any) -> Any:
        if (activity := current_activity.get()) is None:
            return run_in_executor(executor, func, *args)
        if executor is not None:
            # The function stays as it is, because a pool of processes must pickle it.
            noting = SimpleNamespace(submit=lambda *x: activity.add_thread(executor.submit(*x)))
            return run_in_executor(noting, func, *args)
        work: Future[None] = Future()

        def call() -> Any:
            if not work.set_running_or_notify_cancel():
                return None
            try:
                return func(*args)
            finally:
                work.set_result(None)

        result = run_in_executor(None, call)
        result.add_done_callback(lambda _: work.cancel())  # It may never have begun.
        activity.add_thread(work)
        return result

    def call_noted(when: float, callback: Callable[..., Any], *args: Any, **options: Any) -> Any:
        timer = call_at(when, callback, *args, **options)
        owner = getattr(callback, "__self__", None)
        if isinstance(owner, asyncio.Timeout) and (activity := current_activity.get()):
            activity.add_timeout(owner, timer)
        return timer

    loop.run_in_executor, loop.call_at, loop._tuplet_is_observed = run_noted, call_noted, True


def callers_of(graph: asyncio.FutureCallGraph | None) -> Iterator[asyncio.FutureCallGraph]:
    """A task, and all tasks that wait for it."""
    if graph:
        yield graph
        for each in graph.awaited_by:
            yield from callers_of(each)


def race_of(graph: asyncio.FutureCallGraph) -> FrameType | None:
    """The frame of `asyncio.wait` or `as_completed` in which a task waits."""
    frames = (each.frame for each in graph.call_stack)
    in_asyncio = (each for each in frames if each.f_globals is vars(asyncio.tasks))
    return next((x for x in in_asyncio if x.f_code.co_name in ("wait", "_wait_for_one")), None)


def _gathers_several(task: object) -> bool:
    """Unlike a TaskGroup, `gather` would leave its other tasks running, with nobody to get results."""

    def running(future: Any) -> int:
        children = getattr(future, "_children", None)
        return sum(map(running, children)) if children else int(not future.done())

    awaited = getattr(task, "_fut_waiter", None)
    return awaited is not None and running(awaited) > 1
