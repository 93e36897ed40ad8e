"""A transport for Kombu, whose queues are in a space.

A message is the tuple (queue, priority, task, id, message), with the message as JSON, or in pieces.
A worker claims it until Celery acknowledges it.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import socket
import uuid
from collections.abc import Coroutine, Iterable, Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from datetime import datetime, timezone
from functools import partial
from importlib.metadata import version
from queue import Empty, SimpleQueue
from typing import Any
from weakref import WeakSet

from celery.worker.consumer.mingle import Mingle
from kombu.exceptions import ConnectionError, OperationalError
from kombu.transport import virtual
from kombu.utils.json import dumps, loads

from .._client import masked
from .._contract import TupletError, log, new_id, pause_after
from .._session import Sessions
from .._values import Matcher, Template, duration_of, plain_tuple, template_of, tuple_of, value_of
from ._link import UNCLAIMED, Link, held, link_to, read_all, remove
from ._pieces import discard, pack, pieces, unpack

_BINDING = "celery/binding"
# A worker's queue for commands is stored as `NAME.pidbox/ID`, with an id for each connection.
_PIDBOX = ".pidbox"
# A matcher accepts up to 256 values.
_QUEUES_MAX = 256
# Maximum messages in one take, even for a consumer without a prefetch limit.
_TAKE_MAX = 64
# Maximum number of tuples in one answer.
_READ_MAX = 1_000
# The servers reject more than 100 years. The worker waits for the rest.
_DELAY_SECONDS_MAX = 99 * 365 * 86_400
# How long a task stays in a temporary queue, such as that of a busy worker for broadcasts.
_TEMPORARY_SECONDS = 86_400
# Servers of all levels let the end of a claim write 100 tuples, in a request of 3.5 MiB.
_HELD_MAX = 99
_HELD_BYTES_MAX = 3_300_000

# A new worker asks the others which tasks are revoked. Celery allows this only for listed brokers.
Mingle.compatible_transports.add("tuplet")
_transports: WeakSet[Transport] = WeakSet()


def _after_fork() -> None:
    """Celery resets its connections only in children of `multiprocessing`, not of gunicorn."""
    for transport in _transports:
        transport.reset()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


def _seconds_until(eta: Any) -> float:
    try:
        seconds = (datetime.fromisoformat(eta) - datetime.now(timezone.utc)).total_seconds()
    except (TypeError, ValueError):
        return 0  # The worker will understand it.
    return min(max(0, seconds), _DELAY_SECONDS_MAX)


class Channel(virtual.Channel):
    """A channel whose queues are in a space."""

    supports_fanout = True
    # A template has up to 8 alternatives: one for each priority.
    max_priority = 7
    # If a worker dies, another one gets its tasks within this time, in seconds.
    claim_timeout = 30.0
    from_transport_options = (*virtual.Channel.from_transport_options, "claim_timeout")

    def __init__(self, connection: Transport, **kwargs: Any) -> None:
        super().__init__(connection, **kwargs)
        if connection.client.transport_options.get("global_keyprefix"):
            raise ValueError("global_keyprefix is only for Redis; use a space: tuplet://host/SPACE")
        self.claim_timeout = float(self.claim_timeout or Channel.claim_timeout)
        if not 1 <= self.claim_timeout <= 3_600:
            raise ValueError(f"claim_timeout must be 1 to 3600 seconds, got {self.claim_timeout}")
        self._url = connection.url
        self._post = connection.post
        self._durable: set[tuple[Any, ...]] = connection.durable
        self._stored_names: dict[str, str] = connection.stored_names
        self._turns = itertools.count()
        # Queues that end with the channel that has bound them. Their bindings expire if it is lost.
        self._temporary: set[str] = set()
        self.reset()

    def reset(self) -> None:
        """Begins without claims and calls. After a fork, the old ones belong to the parent."""
        self._sessions: Sessions | None = None
        # A cancelled take returns its messages before the next one begins.
        self._taking = asyncio.Lock()
        # The claimed messages, by delivery tag.
        self._claims: dict[str, Any] = {}
        # Identifies the call that waits for the next messages.
        self._waiting: object = None
        self._call: Future[None] | None = None
        self._bindings: dict[tuple[Any, ...], Future[None]] = {}

    @property
    def _link(self) -> Link:
        return link_to(self._url)

    def _wait(self, work: Coroutine[Any, Any, Any]) -> Any:
        try:
            return self._link.wait(work)
        except TupletError as error:
            raise ConnectionError(str(error)) from error

    def _name_of(self, stored_as: str) -> str:
        """Kombu's name for a queue in the space."""
        names = self._stored_names.items()
        return next((name for name, stored in names if stored == stored_as), stored_as)

    def close(self) -> None:
        if self.closed:
            return
        for binding in self._bindings:
            self.state.queue_bindings_delete(self._name_of(binding[4]))
        super().close()  # Returns the messages that are not acknowledged.
        if self._bindings or self._sessions or self._call:
            self._unbind(lambda _: True)
            self._link.client._finish(self._close(self._link.client._settling.copy()))

    async def _close(self, pending: set[Future[None]]) -> None:
        # A message that is still claimed when the session ends would count a crash.
        async with self._taking:
            released = [self._settle(tag, release={}) for tag in tuple(self._claims)]
            if self._sessions:
                await self._sessions.close({*pending, *filter(None, released)})

    def _on_lost(self) -> None:
        if self._claims:
            self._post(self._fail)

    def _fail(self) -> None:
        """Celery then connects again, and forgets the tasks that it has not yet started."""
        if not self.closed:
            raise ConnectionError(
                f"this process reached no server for {self.claim_timeout} s (claim_timeout), "
                "so other workers get its unacknowledged tasks"
            )

    # Publishing

    def _put(self, queue: str, message: dict[str, Any], **_: Any) -> None:
        headers = message.get("headers") or {}
        task, task_id = str(headers.get("task") or ""), str(headers.get("id") or "")
        delay, lease = _seconds_until(headers.get("eta")) if task else 0, None
        if queue in self._temporary:
            # A command such as `revoke` waits for a busy worker. Events and replies are soon outdated.
            is_kept = task or f"{_PIDBOX}/" in queue
            lease = delay + _TEMPORARY_SECONDS if is_kept else self.claim_timeout
        # A worker must get an expired task, or its result and its chord would wait forever.
        # With `task_protocol = 1`, only the correlation id shows that a message is a task.
        properties = message["properties"]
        expiration = properties.get("expiration")
        if expiration and not (task or properties.get("correlation_id")):
            lease = max(float(expiration), 1) / 1000
        link, content = self._link, None
        try:
            content = pack(link, link.space, queue, dumps(message), lease)
            fields = (queue, self._get_message_priority(message), task, task_id, content)
            item = {"tuple": tuple_of(fields), "lease": duration_of(lease)}
            item["delay"] = duration_of(delay or None)
            if not (task and self._hold(item)):
                link.wait(link.space._call("Write", operation=new_id(), **item))
        except TupletError as error:
            if error.definite:
                discard(link, queue, content)
            # Kombu does not retry this error. Its retries could double the message, and ours cannot.
            raise OperationalError(str(error)) from error

    def _hold(self, item: dict[str, Any]) -> bool:
        """Whether a chord that is ending will write this task."""
        link, items = held.get() or (None, [])
        can_hold = link is self._link and len(items) < _HELD_MAX
        if can_hold and sum(each["tuple"].ByteSize() for each in (*items, item)) < _HELD_BYTES_MAX:
            items.append(item)
            return True
        return False

    def _put_fanout(self, exchange: str, message: Any, routing_key: str, **_: Any) -> None:
        for queue in {queue for _, _, queue in self.get_table(exchange)}:
            self._put(queue, message)

    # Consuming

    def listen(self) -> None:
        """Starts to wait for the next messages, unless the consumers have enough."""
        if self._waiting is None and self._active_queues and self.qos.can_consume():
            most = min(self.qos.can_consume_max_estimate() or _TAKE_MAX, _TAKE_MAX)
            self._waiting = object()
            receive = self._receive(self._waiting, tuple(self._active_queues), most)
            self._call = self._link.start(receive)

    async def _receive(self, waiting: object, queues: Sequence[str], most: int) -> None:
        for failures in itertools.count():
            try:
                # The queues take turns, so that the backlog of one does not hold up the others.
                first = queues[next(self._turns) % len(queues)]
                tags = await self._claim([first], most, wait=False) if len(queues) > 1 else []
                if tags := tags or await self._claim(queues, most, wait=True):
                    self._post(partial(self._deliver, waiting, tags))
                    return
            except TupletError as error:
                # For example, the access token has expired. Running tasks continue.
                log.warning("cannot receive tasks, will retry: %s: %s", error.reason, error.message)
                await asyncio.sleep(pause_after(failures, error))

    async def _claim(self, queues: Iterable[str], most: int, wait: bool) -> list[str]:
        """Claims the oldest messages of the highest priority, and returns their delivery tags."""
        names = Matcher(
            any_of={"values": map(value_of, {self._stored_names.get(q, q) for q in queues})}
        )
        levels = [(names, level, str, str, Any) for level in range(self.max_priority, -1, -1)]
        alternatives = [template_of(level).alternatives[0] for level in levels]
        template = Template(alternatives=alternatives, prefer_first=True)
        request = {"space": {"name": self._link.hasty.name}, "template": template, "max": most}
        async with self._taking:
            if self._sessions is None:
                self._sessions = Sessions(self._link.client, self.claim_timeout, self._on_lost)
            found = await self._sessions.take(None if wait else 0, claim={}, **request)
        claims = {f"{stored.tuple_id}-{stored.revision}": stored for stored in found}
        self._claims.update(claims)
        return list(claims)

    def _message(self, tag: str) -> tuple[str, dict[str, Any] | None]:
        """The queue and the content of a claimed message. An invalid one is dead from now on."""
        stored = self._claims[tag]
        queue, _, _, _, content = plain_tuple(stored.tuple)
        try:
            message = loads(unpack(self._link, self._link.hasty, queue, content))
            message["properties"]["delivery_tag"] = tag
            was_delivered = stored.deliveries + stored.failures > 0
            message["properties"]["delivery_info"]["redelivered"] = was_delivered
            self.Message(message, channel=self)
        except TupletError as error:
            log.warning(
                "cannot read the pieces of tuple %s, will retry: %s", stored.tuple_id, error
            )
            self._settle(tag, release={})
            return queue, None
        except Exception as error:
            reason = f"not a message of Kombu: {error!r}"
            # The error can quote the message, so only the dead tuple gets it.
            log.warning("tuple %s in queue %r is not a message of Kombu", stored.tuple_id, queue)
            self._settle(tag, fail={"reason": reason, "final": True})
            return queue, None
        return queue, message

    def _deliver(self, waiting: object, tags: list[str]) -> None:
        """Passes messages to their consumers."""
        if self._waiting is waiting:
            self._waiting = None
        while tags and not self.closed:
            tag = tags.pop(0)
            stored_as, message = self._message(tag)
            queue = self._name_of(stored_as)
            if message is None or queue not in self._active_queues:
                self._settle(tag, release={})
                continue
            try:
                self.connection._deliver(message, queue)
            except BaseException:
                self._post(partial(self._deliver, waiting, tags))
                raise
            finally:
                if tag not in self.qos._delivered:
                    self._settle(tag, complete={})  # The consumer acknowledges nothing.

    def _get(self, queue: str, timeout: float | None = None) -> dict[str, Any]:
        if self._waiting is not None:
            self._listen_again()  # A channel has one take at a time.
        while tags := self._wait(self._claim([queue], 1, wait=False)):
            if message := self._message(tags[0])[1]:
                return message
        raise Empty

    def basic_get(self, queue: str, no_ack: bool = False, **kwargs: Any) -> Any:
        message = super().basic_get(queue, no_ack=no_ack, **kwargs)
        if message and no_ack:
            self._settle(message.delivery_tag, complete={})
        return message

    def basic_consume(self, queue: str, *args: Any, **kwargs: Any) -> None:
        if len({queue, *self._active_queues}) > _QUEUES_MAX:
            raise ValueError(f"a worker can have up to {_QUEUES_MAX} queues; start another one")
        super().basic_consume(queue, *args, **kwargs)
        self._listen_again()

    def basic_cancel(self, consumer_tag: str) -> None:
        super().basic_cancel(consumer_tag)
        self._listen_again()

    def _listen_again(self) -> None:
        """The queues have changed."""
        self._waiting = None
        if self._call:
            self._call.cancel()

    # Acknowledging

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        super().basic_ack(delivery_tag, multiple)
        self._settle(delivery_tag, complete={})

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        super().basic_reject(delivery_tag, requeue)
        # If it was not requeued, operators can see it, and `tuplet redrive` retries it.
        self._settle(delivery_tag, fail={"reason": "rejected by the worker", "final": True})

    def _restore(self, message: Any) -> None:
        self._settle(message.delivery_tag, release={})

    def _restore_at_beginning(self, message: Any) -> None:
        # The consumer may want to get it again at once.
        if settled := self._settle(message.delivery_tag, release={}):
            wait([settled], self.claim_timeout)

    def _settle(self, tag: str, **outcome: Any) -> Future[None] | None:
        """Ends a claim, if it still exists. Does not wait for the answer."""
        stored = self._claims.pop(tag, None)
        return self._link.client._finish(self._end(stored, outcome)) if stored else None

    async def _end(self, stored: Any, outcome: dict[str, Any]) -> None:
        if error := await self._link.patient._settle(stored, **outcome):
            log.warning("another worker may run the same task: %s", error)
        if self._sessions:
            self._sessions.forget(stored)
        if not error and "complete" in outcome and stored.tuple.fields[4].HasField("record_value"):
            queue, *_, content = plain_tuple(stored.tuple)
            await remove(self._link.patient, pieces(queue, content))

    # Queues

    def _size(self, queue: str) -> int:
        # Each declaration asks for it, and the server has the count of a whole tag at hand.
        return self._wait(self._link.space.count((queue, ...), states=["ready"]))

    def _purge(self, queue: str) -> int:
        space, head = self._link.space, (queue, int, str, str)
        count: int = self._wait(remove(space, (*head, str)))
        while large := self._wait(space.read((*head, dict), states=UNCLAIMED)):
            # A worker may have claimed it since.
            if self._wait(remove(space, large)):
                discard(self._link, queue, large[4])
                count += 1
        return count

    def _new_queue(self, queue: str, auto_delete: bool = False, **_: Any) -> None:
        if auto_delete:
            self._temporary.add(queue)

    def _queue_bind(self, exchange: str, routing_key: str, pattern: str, queue: str) -> None:
        is_temporary = queue in self._temporary
        # Workers can have the same name. Each must get every command, and none from before its start.
        if is_temporary and queue.endswith(_PIDBOX) and self.typeof(exchange).type == "fanout":
            self._stored_names.setdefault(queue, f"{queue}/{uuid.uuid4()}")
        stored_as = self._stored_names.get(queue, queue)
        binding = (_BINDING, exchange, routing_key or "", pattern or "", stored_as, is_temporary)
        call = partial(self._link.space._call, operation=new_id(), tuple=tuple_of(binding))
        try:
            if is_temporary:
                answer = self._wait(call("Write", lease=duration_of(self.claim_timeout)))
                keep = self._keep(binding, answer.written.tuple_id)
                self._bindings[binding] = self._link.start(keep)
            else:
                self._wait(call("WriteIfAbsent", absent=template_of(binding)))
                self._durable.add(binding)
        except BaseException:
            self.state.binding_delete(queue, exchange, routing_key)  # Or Kombu skips its retry.
            raise

    async def _keep(self, binding: tuple[Any, ...], tuple_id: int) -> None:
        """Renews the binding of a temporary queue until this is cancelled, and then removes it."""
        space, lease = self._link.hasty, duration_of(self.claim_timeout)

        async def call(method: str, **request: Any) -> Any:
            # If the servers have lost their data, another tuple can have the id.
            found = await space._call("Read", template=template_of(binding), tuple_id=tuple_id)
            is_there = found.HasField("found")
            return await space._call(method, tuple_id=tuple_id, **request) if is_there else None

        try:
            while True:
                await asyncio.sleep(self.claim_timeout / 5)
                with suppress(TupletError):
                    if not ((answer := await call("Renew", lease=lease)) and answer.renewed):
                        # Celery has not noticed the outage, and so does not declare them again.
                        for each in self._durable.copy():
                            await space.write_if_absent(each, each)
                        answer = await space._call("Write", tuple=tuple_of(binding), lease=lease)
                        tuple_id = answer.written.tuple_id
        finally:
            with suppress(TupletError):
                await call("Cancel")

    def _unbind(self, is_meant: Any) -> None:
        for binding in tuple(filter(is_meant, self._bindings)):
            self._bindings.pop(binding).cancel()

    def _forget(self, is_meant: Any) -> None:
        """Like `_unbind`, and no longer restores durable bindings."""
        self._unbind(is_meant)
        self._durable -= set(filter(is_meant, self._durable))

    def get_table(self, exchange: str) -> list[tuple[str, str, str]]:
        space, template = self._link.space, (_BINDING, exchange, str, str, str, bool)
        bindings = self._wait(space.read_many(template, limit=_READ_MAX))
        if len(bindings) == _READ_MAX:
            bindings = self._wait(read_all(space, template))
        self._temporary.update(binding[4] for binding in bindings if binding[5])
        return [binding[2:5] for binding in bindings]

    def queue_unbind(
        self, queue: str, exchange: str = "", routing_key: str = "", *args: Any, **kwargs: Any
    ) -> None:
        self.state.binding_delete(queue, exchange, routing_key)
        self._forget(lambda each: (*each[1:3], each[4]) == (exchange, routing_key, queue))
        self._wait(remove(self._link.space, (_BINDING, exchange, routing_key, str, queue, bool)))

    def queue_delete(
        self, queue: str, if_unused: bool = False, if_empty: bool = False, **_: Any
    ) -> None:
        if if_empty and self._size(queue):
            return
        self.state.queue_bindings_delete(queue)
        self._forget(lambda binding: self._name_of(binding[4]) == queue)
        self._wait(remove(self._link.space, (_BINDING, str, str, str, queue, bool)))
        self._purge(queue)

    def after_reply_message_received(self, queue: str) -> None:
        """Each thread has its own queue for replies. Those that come too late expire."""
        self.state.queue_bindings_delete(queue)
        self._unbind(lambda binding: binding[4] == queue)


class Transport(virtual.Transport):
    """Connects Kombu with a space."""

    Channel = Channel
    can_parse_url = True
    driver_type = driver_name = "tuplet"
    implements = virtual.Transport.implements.extend(
        asynchronous=True, exchange_type=frozenset(["direct", "topic", "fanout"])
    )
    url: str | None

    def __init__(self, client: Any, **kwargs: Any) -> None:
        super().__init__(client, **kwargs)
        # The durable bindings that the channels have declared.
        self.durable: set[tuple[Any, ...]] = set()
        # For the queues that only this connection receives from: their names in the space.
        self.stored_names: dict[str, str] = {}
        self.reset()
        _transports.add(self)

    def reset(self) -> None:
        """Begins without events. After a fork, the old ones belong to the parent."""
        for channel in self.channels:
            channel.reset()
        # Functions for the thread that drains the events.
        self._posted: SimpleQueue[Any] = SimpleQueue()
        # The event loop of a worker. A byte in these sockets wakes it.
        self._loop: Any = None
        self._sockets: tuple[socket.socket, ...] = ()

    def driver_version(self) -> str:
        return version("tuplet")

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        return uri if include_password else masked(uri)

    def establish_connection(self) -> Transport:
        client, url = self.client, self.client.hostname
        if url and "://" not in url:
            # Kombu has split the URL, for example when it switched to the next one of a list.
            scheme = "tuplets" if client.transport_cls == "tuplets" else "tuplet"
            host = f"[{url}]" if ":" in url else url
            url = f"{scheme}://{host}:{client.port or 7447}/{client.virtual_host or ''}"
        self.url, link = url, link_to(url)
        if not link.is_checked:
            # Fails if no server answers, or if the space does not exist.
            timeout = client.connect_timeout or None
            try:
                template = template_of((_BINDING,))
                link.wait(link.space._call("Count", timeout=timeout, template=template))
            except TupletError as error:
                raise ConnectionError(str(error)) from error
            link.is_checked = True
        return super().establish_connection()

    def close_connection(self, connection: Transport) -> None:
        super().close_connection(connection)
        if self._loop:
            self._loop.on_tick.discard(self._listen)
            self._loop.remove_reader(self._sockets[0].fileno())
            self._loop = None
            for each in self._sockets:
                each.close()

    def register_with_event_loop(self, connection: Transport, loop: Any) -> None:
        self._sockets = socket.socketpair()
        self._loop = loop
        loop.on_tick.add(self._listen)
        loop.add_reader(self._sockets[0], self._on_readable)
        self._sockets[1].send(b"!")  # Messages may have arrived already.

    def _on_readable(self) -> None:
        self._sockets[0].recv(4096)
        # Only those posted so far: otherwise a long queue would starve the event loop.
        for _ in range(self._posted.qsize()):
            with suppress(socket.timeout):
                self.drain_events(self, timeout=0)
        self._listen()

    def _listen(self) -> None:
        for channel in self.channels:
            channel.listen()

    def post(self, function: Any) -> None:
        """Lets `drain_events` call a function. Can be called in any thread."""
        self._posted.put(function)
        if self._loop:
            with suppress(OSError):  # The connection has just been closed.
                self._sockets[1].send(b"!")

    def drain_events(self, connection: Transport, timeout: float | None = None) -> None:
        if self._posted.empty():
            self._listen()
        try:
            function = self._posted.get(timeout=timeout)
        except Empty:
            raise socket.timeout from None
        function()
