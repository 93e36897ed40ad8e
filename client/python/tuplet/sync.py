"""The same calls for programs without asyncio.

with tuplet.sync.open("./data") as space:
    space.write(("order", 17, {"sku": "A"}))
"""

import asyncio
import os
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import CancelledError
from functools import partial
from typing import Any, TypeVar, Unpack, overload

import tuplet
from tuplet import _admin, _jobs, _notify
from tuplet._claim import SyncBatch as Batch
from tuplet._claim import SyncClaim as Claim
from tuplet._connection import ConnectOptions
from tuplet._folder import Folder
from tuplet._named import T
from tuplet._open import parse_location
from tuplet._space import ClaimOptions
from tuplet._threads import block, blocking, delivering, resolved
from tuplet._transaction import SyncTransaction as Transaction
from tuplet._transaction import with_sync
from tuplet._values import Order, Search, Seconds, Template
from tuplet._worker import AsyncHandler, BatchHandler, PlainHandler, WorkerOptions

R = TypeVar("R")


class _Blocking:
    """Runs the methods of an async object in the client's thread."""

    def __init__(self, client: tuplet.Client, inner: Any) -> None:
        self._client, self._inner = client, inner

    def _block(self, method: Any, /, *args: Any, **options: Any) -> Any:
        if asyncio._get_running_loop() is self._client._loop:
            raise RuntimeError("an async handler cannot call tuplet.sync; use tuplet.connect")
        try:
            return block(self._client._run, method, *args, **options)
        except CancelledError:
            self._client._check_open()  # Closing the client cancels its calls.
            raise


class Client(_Blocking):
    """Connects to a cluster, with the arguments of `tuplet.connect`."""

    def __init__(self, url: str | Folder | None = None, **options: Unpack[ConnectOptions]) -> None:
        self._client = tuplet.Client(url, **options)
        self.admin = Admin(self._client, self._client.admin)
        self._block(self._client.__aenter__)

    def space(self, name: str) -> Space:
        """Returns a space."""
        return Space(self._client, self._client.space(name))

    def close(self) -> None:
        """Closes the client."""
        if not self._client._closed:
            self._block(self._client.close)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Space(_Blocking):
    """A tuple space: see `tuplet.Space`."""

    def __init__(self, client: tuplet.Client, space: tuplet.Space) -> None:
        super().__init__(client, space)
        self.jobs = Jobs(client, space.jobs)
        self.schedules = Schedules(client, space.schedules)
        self.readers = Readers(client, space.readers)

    write = blocking(tuplet.Space.write)
    write_many = blocking(tuplet.Space.write_many)
    read_if_exists = blocking(tuplet.Space.read_if_exists)
    read_many = blocking(tuplet.Space.read_many)
    take_if_exists = delivering(blocking(tuplet.Space.take_if_exists))
    count = blocking(tuplet.Space.count)
    cancel = blocking(tuplet.Space.cancel)
    define = blocking(tuplet.Space.define)
    definitions = blocking(tuplet.Space.definitions)
    put = blocking(tuplet.Space.put)
    get = blocking(tuplet.Space.get)
    get_many = blocking(tuplet.Space.get_many)
    delete = blocking(tuplet.Space.delete)
    update = blocking(tuplet.Space.update)
    increment = blocking(tuplet.Space.increment)
    read_page = blocking(tuplet.Space.read_page)
    sum = blocking(tuplet.Space.sum)
    min = blocking(tuplet.Space.min)
    max = blocking(tuplet.Space.max)
    wait_queues = blocking(tuplet.Space.wait_queues)

    def transact(self, function: Callable[[Transaction], R], *, wait: Seconds | None = None) -> R:
        """See `tuplet.Space.transact`. The function runs in the calling thread."""
        result: R = self._block(self._inner.transact, with_sync(function), wait=wait)
        return result

    @overload
    def read(self, template: Template[T], **search: Unpack[Search]) -> T: ...
    @overload
    def read(
        self, template: Template[T], *, wait: Seconds | None, **search: Unpack[Search]
    ) -> T | None: ...
    def read(self, template: Template, **options: Any) -> Any:
        """See `tuplet.Space.read`."""
        return self._block(self._inner.read, template, **options)

    @overload
    def take(self, template: Template[T], **order: Unpack[Order]) -> T: ...
    @overload
    def take(
        self, template: Template[T], *, wait: Seconds | None, **order: Unpack[Order]
    ) -> T | None: ...
    def take(self, template: Template, **options: Any) -> Any:
        """See `tuplet.Space.take`."""
        return delivering(self._block)(self._inner.take, template, **options)

    @overload
    def claim(self, template: Template[T], **options: Unpack[ClaimOptions]) -> Claim[T]: ...
    @overload
    def claim(
        self, template: Template[T], *, wait: Seconds | None, **options: Unpack[ClaimOptions]
    ) -> Claim[T] | None: ...
    def claim(self, template: Template[T], **options: Any) -> Claim[T] | None:
        claim = self._block(self._inner.claim, template, **options)
        return Claim(claim) if claim else None

    def claim_many(
        self,
        template: Template[T],
        *,
        min: int = 0,
        limit: int = 1_000,
        wait: Seconds | None = None,
        **options: Unpack[ClaimOptions],
    ) -> list[Claim[T]]:
        claims = self._block(
            self._inner.claim_many, template, min=min, limit=limit, wait=wait, **options
        )
        return [Claim(each) for each in claims]

    def notify(
        self, template: Template[T] = (...,), *, kinds: Iterable[str] = (), start: str = "now"
    ) -> Subscription[T]:
        events = self._block(self._inner.notify, template, kinds=kinds, start=start)
        return Subscription(self._client, events)

    @overload
    def worker(
        self,
        template: Template[T],
        handler: PlainHandler[T],
        *,
        batch: None = None,
        **options: Unpack[WorkerOptions[T]],
    ) -> Worker: ...
    @overload
    def worker(
        self,
        template: Template[T],
        handler: AsyncHandler[T],
        *,
        batch: None = None,
        **options: Unpack[WorkerOptions[T]],
    ) -> Worker: ...
    @overload
    def worker(
        self,
        template: Template[T],
        handler: BatchHandler[T],
        *,
        batch: int,
        **options: Unpack[WorkerOptions[T]],
    ) -> Worker: ...
    def worker(self, template: Template, handler: Callable[[Any], Any], **options: Any) -> Worker:
        async def start() -> Any:
            return self._inner.worker(template, handler, **options)

        if on_failure := options.get("on_failure"):
            options["on_failure"] = partial(asyncio.to_thread, on_failure)
        return Worker(self._client, self._block(start))


class OpenSpace(Space):
    """Opens the space `default` in a folder or in a cluster: see `tuplet.open`."""

    def __init__(
        self,
        location: str | os.PathLike[str],
        *,
        memory_bytes: int | None = None,
        ignore_long_outage: bool = False,
        **options: Unpack[ConnectOptions],
    ) -> None:
        self.client = Client(parse_location(location, memory_bytes, ignore_long_outage), **options)
        super().__init__(self.client._client, self.client._client.space("default"))

    def close(self) -> None:
        """Closes the client, and frees the folder."""
        self.client.close()

    def __enter__(self) -> OpenSpace:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Subscription(_Blocking, Iterator[tuplet.Event[T]]):
    """Events for a `for` loop: see `tuplet.Subscription`."""

    @property
    def position(self) -> str:
        return str(self._inner.position)

    def __next__(self) -> tuplet.Event[T]:
        event: tuplet.Event[T] = self._block(resolved, anext(self._inner))
        return event


class Worker(_Blocking):
    """A worker that runs in the background: see `tuplet.Worker`."""

    def wait(self) -> None:
        """Waits until the worker exits. Raises TupletError if it cannot continue."""

        async def wait() -> None:
            await asyncio.shield(self._inner)  # After Ctrl+C, `close` can still finish the jobs.

        if not self._client._closed:
            self._block(wait)

    def close(self) -> None:
        """Stops claiming jobs, and waits for the running ones, except in a handler."""
        self._inner.close()
        self.wait()

    def __enter__(self) -> Worker:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Admin(_Blocking):
    create_space = blocking(_admin.Admin.create_space)
    drop_space = blocking(_admin.Admin.drop_space)


class Jobs(_Blocking):
    redrive = blocking(_jobs.Jobs.redrive)
    history = blocking(_jobs.Jobs.history)
    remove_history = blocking(_jobs.Jobs.remove_history)


class Schedules(_Blocking):
    set = blocking(_jobs.Schedules.set)
    list = blocking(_jobs.Schedules.list)
    delete = blocking(_jobs.Schedules.delete)


class Readers(_Blocking):
    create = blocking(_notify.Readers.create)
    list = blocking(_notify.Readers.list)
    delete = blocking(_notify.Readers.delete)


connect = Client
open = OpenSpace
Claim.__name__, Claim.__module__ = "Claim", __name__

__all__ = [
    "Batch",
    "Claim",
    "Client",
    "OpenSpace",
    "Space",
    "Subscription",
    "Transaction",
    "Worker",
    "connect",
]
