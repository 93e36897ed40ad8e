"""Lets threads call coroutines, and coroutines wait for threads."""

import asyncio
import contextvars
import functools
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Any, Concatenate, ParamSpec, TypeAlias, TypeVar

from ._failure import Discarded, Suspended

P = ParamSpec("P")
T = TypeVar("T")
Result: TypeAlias = Awaitable[T] | T
"""What a plain or an async function returns. mypy infers T only after an overload for Awaitable."""

# In a blocking take: whether the calling thread has got its result.
delivery: contextvars.ContextVar[Future[bool] | None] = contextvars.ContextVar(
    "delivery", default=None
)


async def wait_all(futures: Iterable[Future[Any]], seconds: float | None = None) -> None:
    """Waits for futures of another thread. Neither raises their errors nor cancels them."""
    if waiting := [asyncio.wrap_future(each) for each in futures if not each.done()]:
        await asyncio.wait([asyncio.gather(*waiting, return_exceptions=True)], timeout=seconds)


async def resolved(value: Any) -> Any:
    """What a function has returned. Only this shows whether a lambda or a decorator is async."""
    while inspect.isawaitable(value):
        value = await value
    return value


def guarded(function: Callable[..., T], *args: Any) -> T:
    """Calls a function for a future of asyncio, which cannot carry StopIteration."""
    try:
        return function(*args)
    except StopIteration as error:
        raise RuntimeError("the function raised StopIteration") from error


def blocking(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    """Makes a method that calls an async one of `self._inner` through `self._block`."""

    def call(self: Any, /, *args: P.args, **options: P.kwargs) -> T:
        result: T = self._block(functools.partial(method, self._inner), *args, **options)
        return result

    functools.update_wrapper(call, method)
    return call


def delivering(take: Callable[P, T]) -> Callable[P, T]:
    """Holds the receipt of a blocking take back until it returns. Ctrl+C can come before that."""

    @functools.wraps(take)
    def call(*args: P.args, **options: P.kwargs) -> T:
        delivered: Future[bool] = Future()
        delivered.set_running_or_notify_cancel()
        context = contextvars.copy_context()
        context.run(delivery.set, delivered)
        try:
            result = context.run(take, *args, **options)
        except BaseException:
            delivered.set_result(False)
            raise
        delivered.set_result(True)
        return result

    return call


def block_in(loop: asyncio.AbstractEventLoop, method: Any, /, *args: Any, **options: Any) -> Any:
    """Like `block`, for a method of an object that belongs to an event loop."""
    # A plain function, such as a lambda, has passed the object to an async one.
    if asyncio._get_running_loop() is loop:
        return method(*args, **options)
    start = functools.partial(asyncio.run_coroutine_threadsafe, loop=loop)
    return block(start, method, *args, **options)


def block(start: Callable[[Any], Future[Any]], method: Any, /, *args: Any, **options: Any) -> Any:
    """Runs an async method in the event loop of `start`, and returns its result.

    Functions among the arguments run in the calling thread, which may own a database connection.
    """
    calls: SimpleQueue[Any] = SimpleQueue()

    async def call_here(*call: Any) -> Any:
        result: Future[Any] = Future()
        result.set_running_or_notify_cancel()
        calls.put((result, contextvars.copy_context(), call))
        return await asyncio.wrap_future(result)

    def passed(value: Any) -> Any:
        is_function = callable(value) and not isinstance(value, type)  # A class names a tag.
        return functools.partial(call_here, value) if is_function else value

    running = start(method(*map(passed, args), **{k: passed(v) for k, v in options.items()}))
    running.add_done_callback(lambda _: calls.put(None))
    try:
        for result, context, call in iter(calls.get, None):
            try:
                result.set_result(context.run(guarded, *call))
            except (Exception, Discarded, Suspended) as error:
                result.set_exception(error)
        return running.result()
    finally:
        running.cancel()  # For example after Ctrl+C.
