"""Notifications: streams of events that continue after a lost connection, and named readers."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any

import grpc

from ._awaiting import must_await
from ._contract import TupletError, message, names, number, pause_after
from ._values import Fields, plain_tuple, template_of

if TYPE_CHECKING:
    from ._client import Client
    from ._space import Space


@dataclass(frozen=True)
class Event:
    """What happened to a tuple: see `Space.notify`."""

    kind: str
    tuple: Fields
    """The tuple. Empty if the kind is `synced` or `restarted`."""
    id: int
    """The id of the tuple, which stays the same if it is replaced."""
    old: Fields | None
    """The old tuple, if the kind is `replaced`."""
    reason: str
    """Why the job failed, if the kind is `failed` or `dead`."""
    at: datetime
    """When it happened, by the servers' clock."""


@dataclass(frozen=True)
class Reader:
    """A named reader, its approximate backlog of `events`, and whether it has lost any."""

    name: str
    kinds: list[str]
    events: int
    is_overflowed: bool


@must_await
class Readers:
    """`space.readers`. The servers keep the events of a reader until a worker has handled them."""

    def __init__(self, space: Space) -> None:
        self._space = space

    async def create(
        self, name: str, template: Sequence[Any] | None = None, *, kinds: Iterable[str] = ()
    ) -> None:
        """Creates a reader, unless it exists. For `kinds`, see `Space.notify`.

        Each later event becomes the job `("tuplet/event", name, kind, tuple, old, details)`.
        """
        encoded = None if template is None else template_of(template)
        numbers = [number("EventKind", kind) for kind in kinds]
        await self._space._call("CreateReader", name=name, template=encoded, kinds=numbers)

    async def list(self) -> Sequence[Reader]:
        """Returns the readers, sorted by name."""
        kinds = names("EventKind")
        return [
            Reader(each.name, [kinds[kind] for kind in each.kinds], each.backlog, each.overflowed)
            for each in (await self._space._call("ListReaders")).readers
        ]

    async def delete(self, name: str) -> bool:
        """Removes a reader and its events. Returns whether it existed."""
        return bool((await self._space._call("RemoveReader", name=name)).deleted)


async def events_of(client: Client, request: Any, template: object) -> AsyncGenerator[Any, None]:
    """Yields None when the stream has begun, and then its events."""
    failures, has_begun, has_all = 0, False, request.HasField("all")
    while True:
        # A stream cannot continue in the middle of a revision, so wait for its last event.
        revisions: dict[int, list[Any]] = defaultdict(list)
        seen = {place.partition: place for place in request.seen}
        try:
            async with aclosing(_answers(client, request)) as answers:
                async for answer in answers:
                    failures = 0
                    for event in answer.events:
                        revisions[event.place.partition].append(event)
                        if event.last:
                            for whole in _whole(revisions.pop(event.place.partition), template):
                                yield whole
                            seen[event.place.partition] = event.place
                    if answer.cursor:
                        request.cursor = answer.cursor
                        seen.clear()
                        if not has_begun:
                            yield None
                        has_begun = True
                    if answer.synced:
                        yield _notice("synced")
        except TupletError as error:
            if has_all and error.reason == "CURSOR_COMPACTED":
                request.all.SetInParent()  # This replaces the cursor.
                del request.seen[:]
                yield _notice("restarted")
                continue
            if not error.retryable:
                raise
            await asyncio.sleep(pause_after(failures, error))
            failures += 1
        del request.seen[:]
        request.seen.extend(seen.values())


async def _answers(client: Client, request: Any) -> AsyncGenerator[Any, None]:
    """Yields the messages of a stream until it breaks."""
    client._check_open()
    server, answer = client._server, message("tuplet.v1.NotifyResponse")
    method = client._channels[server][True].unary_stream(
        "/tuplet.v1.TupleSpaceService/Notify", type(request).SerializeToString, answer.FromString
    )
    call = method(request, metadata=client._metadata())
    thread = ThreadPoolExecutor(1, "tuplet-notify")
    loop = asyncio.get_running_loop()
    try:
        while (each := await loop.run_in_executor(thread, next, call, None)) is not None:
            yield each
    except grpc.RpcError:
        pass
    finally:
        call.cancel()
        thread.shutdown(wait=False)
    raise client._failed(call, server)


def _notice(kind: str) -> Event:
    return Event(kind, (), 0, None, "", datetime.now(timezone.utc))


def _whole(revision: list[Any], template: object) -> Iterator[Event]:
    old = None
    for event in revision:
        if event.HasField("old"):
            old = plain_tuple(event.old, template)
        # If the tuples of a replacement are large, the old one comes first, alone.
        if event.HasField("stored"):
            kind, new = names("EventKind")[event.kind], event.stored
            at = event.at.ToDatetime(timezone.utc)
            yield Event(kind, plain_tuple(new.tuple, template), new.tuple_id, old, event.reason, at)
            old = None
