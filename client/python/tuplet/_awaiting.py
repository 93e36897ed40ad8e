"""Finds calls without `await`, which do nothing, so that their job or step does not count as done."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from contextvars import ContextVar
from functools import wraps
from typing import Any, TypeVar

from ._contract import TupletError

C = TypeVar("C", bound=type)

# The calls of the current handler or step that have not begun.
_unawaited: ContextVar[set[Any] | None] = ContextVar("unawaited", default=None)


def must_await(cls: C) -> C:
    """Notes each call of a public async method until it begins."""
    for name, method in vars(cls).copy().items():
        # Another task or thread can call these just as its handler returns.
        is_exempt = name.startswith("_") or name in ("extend", "wait_lost")
        if inspect.iscoroutinefunction(method) and not is_exempt:
            # The mark lets mocks see that the wrapper is async.
            setattr(cls, name, inspect.markcoroutinefunction(_noted(method)))
    return cls


def _noted(method: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(method)
    def call(self: Any, /, *args: Any, **options: Any) -> Any:
        # A claim notes its own calls, because it can exist without a handler.
        calls = getattr(self, "_unawaited", _unawaited.get())
        if calls is None:
            return method(self, *args, **options)

        async def begin() -> Any:
            calls.remove(coroutine)
            return await method(self, *args, **options)

        coroutine: Any = begin()
        calls.add(coroutine)
        coroutine.__qualname__ = f"{type(self).__name__}.{method.__name__}"
        return coroutine

    return call


@asynccontextmanager
async def all_awaited() -> AsyncIterator[None]:
    """Surrounds a function of the program. Raises REQUEST_INVALID if that forgets an `await`."""
    calls: set[Any] = set()
    before = _unawaited.set(calls)
    try:
        yield
        if calls:
            await asyncio.sleep(0)  # A new task may await them, for example through `wait_for`.
        check_awaited()
    finally:
        _unawaited.reset(before)


def check_awaited() -> None:
    """Checks the calls of the current handler or step. Those of new tasks will still begin."""
    if calls := _unawaited.get():
        check_begun(calls - {task.get_coro() for task in asyncio.all_tasks()})


def check_begun(calls: Iterable[Any]) -> None:
    for call in tuple(calls):
        if inspect.getcoroutinestate(call) == inspect.CORO_CREATED:
            fix = "Await it in an async function. For a plain one, connect with tuplet.sync."
            raise TupletError("REQUEST_INVALID", f"{call.__qualname__.lower()} needs `await`", fix)
