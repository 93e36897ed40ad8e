"""Notifications: streams of events that continue after a lost connection, and named readers."""

import asyncio
import base64
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, suppress
from copy import copy
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Generic

import grpc
from google.protobuf.message import DecodeError

from ._awaiting import must_await
from ._connection import Connection
from ._contract import TupletError, message, names, number, pause_after
from ._named import T, as_listed
from ._space_calls import SpaceCalls
from ._values import Template, plain_tuple, template_of


@dataclass(frozen=True)
class Event(Generic[T]):
    """What happened to a tuple: see `Space.notify`."""

    kind: str
    tuple: T
    """The tuple. Empty if the kind is `synced` or `restarted`."""
    id: int
    """The id of the tuple, which stays the same if it is replaced."""
    old: T | None
    """The old tuple, if the kind is `replaced`."""
    reason: str
    """Why the job failed, if the kind is `failed` or `dead`."""
    at: datetime
    """When it happened, by the servers' clock."""
    outcome: str | None = None
    """If the kind is `cancelled`: `cancelled` by a client, or `failed` after errors or a deadline."""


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

    def __init__(self, space: SpaceCalls) -> None:
        self._space = space

    async def create(
        self, name: str, template: Template | None = None, *, kinds: Iterable[str] = ()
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


class Subscription(AsyncIterator[Event[T]]):
    """The events of `Space.notify`, for an `async for` loop."""

    def __init__(self, client: Connection, request: Any, template: Template[T], start: str) -> None:
        # The request that continues after the last event, without its space and template.
        self._start = _start_of(start)
        self._events = _events_of(client, request, self._start)
        self._template = template

    @property
    def position(self) -> str:
        """Pass this as `start` to continue with the next event, also in another process.

        It also changes while no event matches, as long as the loop waits for one.
        """
        if self._start.HasField("all"):
            return "all"
        return base64.urlsafe_b64encode(self._start.SerializeToString()).decode().rstrip("=")

    async def __anext__(self) -> Event[T]:
        event: Event = await anext(self._events)
        if not event.tuple:
            return event
        new, old = (each and as_listed(each, self._template) for each in (event.tuple, event.old))
        return replace(event, tuple=new, old=old)

    async def aclose(self) -> None:
        """Ends the subscription."""
        await self._events.aclose()


def _start_of(text: str) -> Any:
    """Decodes a position. It has the kind `present` if its first stream began with all tuples."""
    request = message("tuplet.v1.NotifyRequest")
    if text in ("now", "all", "oldest"):
        return request(kinds=[number("EventKind", "present")] * (text == "all"), **{text: {}})
    with suppress(ValueError, TypeError, DecodeError):
        if (start := request.FromString(base64.urlsafe_b64decode(text + "=="))).cursor:
            return start
    raise ValueError(f"start must be 'now', 'all', 'oldest' or a position, got {text!r}")


async def _events_of(client: Connection, wanted: Any, start: Any) -> AsyncGenerator[Any]:
    """Yields None when the stream has begun, and then its events. Moves `start` past each one."""
    failures, has_begun = 0, False
    while True:
        request = copy(start)
        del request.kinds[:]
        request.MergeFrom(wanted)
        # Events wait for the last one of their commit, so that a lost connection divides none.
        revisions: dict[int, list[Any]] = defaultdict(list)
        try:
            async with aclosing(_answers(client, request)) as answers:
                async for answer in answers:
                    failures = 0
                    for event in answer.events:
                        revisions[event.place.partition].append(event)
                        if not event.last:
                            continue
                        for place, whole in _whole(revisions.pop(event.place.partition)):
                            _move(start, place)
                            yield whole
                    if answer.cursor:
                        start.cursor = answer.cursor
                        del start.seen[:]
                        if not has_begun:
                            yield None
                        has_begun = True
                    if answer.synced:
                        yield _notice("synced")
        except TupletError as error:
            if start.kinds and error.reason == "CURSOR_COMPACTED":
                if not has_begun:
                    yield None
                has_begun = True
                start.all.SetInParent()  # This replaces the cursor.
                del start.seen[:]
                yield _notice("restarted")
                continue
            if not error.retryable:
                raise
            await asyncio.sleep(pause_after(failures, error))
            failures += 1


def _move(start: Any, place: Any) -> None:
    earlier = [each for each in start.seen if each.partition == place.partition]
    (earlier[0] if earlier else start.seen.add()).CopyFrom(place)


async def _answers(client: Connection, request: Any) -> AsyncGenerator[Any]:
    """Yields the messages of a stream until it breaks."""
    client._check_open()
    server, answer = client._server, message("tuplet.v1.NotifyResponse")
    method = client._channels[server][True].unary_stream(
        "/tuplet.v1.TupleSpaceService/Notify", type(request).SerializeToString, answer.FromString
    )
    call = method(request, metadata=client._metadata())
    thread = ThreadPoolExecutor(1, "tuplet-notify")
    try:
        while (each := await asyncio.wrap_future(thread.submit(next, call, None))) is not None:
            yield each
    except grpc.RpcError:
        pass
    finally:
        call.cancel()
        thread.shutdown(wait=False)
    raise client._failed(call, server)


def _notice(kind: str) -> Event:
    return Event(kind, (), 0, None, "", datetime.now(UTC))


def _whole(revision: list[Any]) -> Iterator[tuple[Any, Event]]:
    old = None
    for event in revision:
        if event.HasField("old"):
            old = plain_tuple(event.old)
        # If the tuples of a replacement are large, the old one comes first, alone.
        if event.HasField("stored"):
            kind, new = names("EventKind")[event.kind], event.stored
            at = event.at.ToDatetime(UTC)
            fields = plain_tuple(new.tuple)
            outcome = names("JobOutcome")[event.outcome] if event.outcome else None
            yield event.place, Event(kind, fields, new.tuple_id, old, event.reason, at, outcome)
            old = None
