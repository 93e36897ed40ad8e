"""The connection of a process to a space, which the transport and the result backend share."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Coroutine
from concurrent import futures
from concurrent.futures import Future
from contextlib import aclosing
from contextvars import ContextVar
from multiprocessing.util import Finalize
from typing import Any, TypeVar

from celery._state import get_current_worker_task
from kombu.utils.compat import detect_environment

from .._client import Client
from .._contract import TupletError, log
from .._space import Space
from .._threads import block
from .._values import Fields

T = TypeVar("T")

# Pause after an error that the client itself does not retry.
RETRY_SECONDS = 2
# How long a process that ends waits for its last calls.
_FLUSH_SECONDS = 5
# Errors that an operator or a new token can fix.
_REPAIRABLE = {"UNAUTHENTICATED", "SPACE_FULL", "MEMORY_FULL", "DISK_FULL"}
# How `is_work` is rejected: by servers before version 0.17.0, and without the right to take.
_NO_RESERVE = {"UNKNOWN_FIELD", "NEEDS_UPGRADE", "PERMISSION_DENIED"}
UNCLAIMED = "ready", "delayed", "dead"
_links: dict[tuple[int, str, str], Link] = {}

held: ContextVar[tuple[Link, list[dict[str, Any]]] | None] = ContextVar("held", default=None)
"""While a chord ends: the tasks for this link that are written together with its end."""


class PatientSpace(Space):
    """A space whose calls outlast every outage."""

    async def _call(self, method: str, **request: Any) -> Any:
        more: dict[str, bool] = {}
        while True:
            try:
                return await super()._call(method, **request, **more)
            except TupletError as error:
                is_full = error.reason.endswith("_FULL")
                if is_full and not more and method in ("Write", "WriteIfAbsent"):
                    # The task that would make room cannot be acknowledged before this call.
                    more = {"is_work": True}
                    continue
                must_wait = more and error.reason in _NO_RESERVE
                if not (error.retryable or must_wait or error.reason in _REPAIRABLE):
                    raise
                more = {}
                log.warning("%s failed, will retry: %s", method, error)
                await asyncio.sleep(RETRY_SECONDS)


class Link:
    """A client and a space. Use `link_to` to get one."""

    def __init__(self, servers: str, name: str) -> None:
        # Celery has its own instrumentation.
        self.client = Client(servers or None, traces=False)
        self.hasty = Space(self.client, name)
        self.patient = PatientSpace(self.client, name)
        self.is_checked = False
        # With this priority, it runs after Kombu has returned the tasks that are not acknowledged.
        Finalize(None, self._flush, exitpriority=0)

    def _flush(self) -> None:
        """Waits for acknowledgements. Stays open: other threads and `atexit` can still send tasks."""
        futures.wait(self.client._settling.copy(), _FLUSH_SECONDS)

    @property
    def space(self) -> Space:
        """Calls fail during an outage, but in a task they wait, or its successors would be lost."""
        return self.patient if get_current_worker_task() else self.hasty

    def start(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        return self.client._run(work)

    def wait(self, work: Coroutine[Any, Any, T]) -> T:
        return block(self.start, lambda: work)


def link_to(url: str | None) -> Link:
    """The link of this process to `tuplet://host[:port][,…][/space]`. Sends no request."""
    scheme, _, path = (url or "").partition("://")
    hosts, _, name = path.partition("/")
    key = os.getpid(), hosts and f"{scheme}://{hosts}", name.strip("/") or "default"
    if key not in _links:
        if detect_environment() != "default":
            raise RuntimeError("tuplet:// cannot work with eventlet and gevent; use threads")
        link = Link(*key[1:])
        if _links.setdefault(key, link) is not link:
            link.wait(link.client.close())  # Another thread was faster.
    return _links[key]


async def read_all(space: Space, template: Any) -> list[Fields]:
    """Like `read_many`, without a limit for the number or the size of the tuples."""
    # A stream would wait for the servers without a limit, and fail at errors that can be repaired.
    if not await space.count(template):
        return []
    tuples = []
    async with aclosing(await space.notify(template, kinds=["present"], start="all")) as events:
        async for event in events:
            if event.kind == "synced":
                break
            tuples.append(event.tuple)
    return tuples


async def remove(space: Space, template: Any) -> int:
    """Removes all matching tuples that are not claimed. Returns their number."""
    # During an outage, `count` fails after 30 s, but `cancel` only after minutes.
    return await space.count(template) and await space.cancel(template, states=UNCLAIMED)
