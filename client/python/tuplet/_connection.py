"""Connects to servers, and sends calls until they are answered."""

import asyncio
import functools
import math
import os
import random
import re
import socket
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from datetime import timedelta
from pathlib import Path
from typing import Any, TypedDict, TypeVar
from urllib.parse import quote

import grpc

from ._contract import TupletError, check_size, error_of, message, paths, pause_after
from ._values import Seconds, seconds_of

T = TypeVar("T")

# The servers remember a request id for 5 minutes. A later retry could repeat a change.
_TIMEOUT_MAX = 240
# A server ends a call at once if its deadline is more than 24 days away.
_DEADLINE_MAX = 20 * 86_400
# A call can wait for days. An attempt that has lasted this long ends a row of failures.
_IN_ROW_SECONDS = 60
# After these errors, another server may answer.
_UNFIT = {"CONNECTION_LOST", "NO_LEADER", "SHUTTING_DOWN"}
_OPTIONS = [
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    # Notice a server that was cut off, also while all calls wait for a tuple.
    ("grpc.keepalive_time_ms", 5_000),
    ("grpc.keepalive_timeout_ms", 3_000),
    ("grpc.http2.max_pings_without_data", 0),
    # Otherwise all channels share one connection.
    ("grpc.use_local_subchannel_pool", 1),
]
# The path of a Unix socket has at most 103 bytes on macOS.
_FOLDER_BYTES_MAX = 91


def _masked(url: str) -> str:
    """The URL without a password, which may be left from another server."""
    return re.sub(r"^(\w+://)?.*@", r"\1**@", url)


def _addresses_of(url: str) -> list[str]:
    """The targets for gRPC in a URL, or the socket in a data folder."""
    if url.startswith((".", "/")):
        folder = os.path.abspath(url)
        if (size := len(os.fsencode(folder))) > _FOLDER_BYTES_MAX:
            raise ValueError(
                f"the path {folder} has {size} bytes, but its socket allows only"
                f" {_FOLDER_BYTES_MAX}; use a shorter path, or a symbolic link to the folder"
            )
        return [f"unix:{quote(folder)}/socket/grpc"]
    if "@" in url:
        raise ValueError(f"url must contain no user or password, got {_masked(url)!r}; use a token")
    parts = re.fullmatch(r"tuplets?://([^/?#\s]+)/?", url)
    if parts is None:
        raise ValueError(
            "url must be tuplet://host[:port][,host[:port]…], or a folder such as ./data,"
            f" got {url!r}"
        )
    return [host if re.search(r":\d+$", host) else f"{host}:7447" for host in parts[1].split(",")]


class ConnectOptions(TypedDict, total=False):
    """See `Client`."""

    token: str | Path | None
    ca: str | Path | None
    cert: str | Path | None
    key: str | Path | None
    expose_token: bool
    timeout: Seconds
    session_lease: Seconds
    traces: bool


class Connection:
    """The channels and the thread of a `Client`. It knows neither spaces nor workers."""

    def __init__(
        self,
        url: str | None = None,
        *,
        token: str | Path | None = None,
        ca: str | Path | None = None,
        cert: str | Path | None = None,
        key: str | Path | None = None,
        expose_token: bool = False,
        timeout: Seconds = 30,
        session_lease: Seconds = 10,
        traces: bool = True,
    ) -> None:
        env = os.environ.get
        url = url or env("TUPLET_SERVER") or "tuplet://127.0.0.1"
        self._addresses = _addresses_of(url)
        has_tls = url.startswith("tuplets:")
        self._token = token or env("TUPLET_TOKEN") or Path(env("TUPLET_TOKEN_FILE") or os.devnull)
        self._timeout = seconds_of(timeout)
        if not 0 < self._timeout <= _TIMEOUT_MAX:
            raise ValueError(f"timeout must be above 0 and at most {_TIMEOUT_MAX} s, got {timeout}")
        self._lease = seconds_of(session_lease)
        if not 1 <= self._lease <= 3_600:
            raise ValueError(f"session_lease must be from 1 to 3600 s, got {session_lease}")
        options: list[tuple[str, object]] = [*_OPTIONS]
        connect = grpc.insecure_channel
        if has_tls:
            files = ca or env("TUPLET_CA"), key or env("TUPLET_KEY"), cert or env("TUPLET_CERT")
            pems = [Path(file).read_bytes() if file else None for file in files]
            credentials = grpc.ssl_channel_credentials(*pems)
            connect = functools.partial(grpc.secure_channel, credentials=credentials)
            if name := env("TUPLET_SERVER_NAME"):
                options.append(("grpc.ssl_target_name_override", name))
        elif ca or cert or key:
            raise ValueError(f"use tuplets://… with certificates, got {url!r}")
        self._is_private = bool(has_tls or expose_token or not self._metadata())
        if not all(map(self._may_connect, self._addresses)):
            raise ValueError(f"cannot send a token without TLS; use tuplets://…, got {url!r}")
        # Clients that start together begin with different servers.
        self._server = random.randrange(len(self._addresses))
        self._connect: Callable[[str], Any] = functools.partial(connect, options=options)
        # A connection carries up to 1,024 calls, so those that wait have one of their own.
        self._channels: list[list[Any]] = [
            [self._connect(each) for _ in "12"] for each in self._addresses
        ]
        self._name = f"{socket.gethostname()[:100]}:{os.getpid()}"
        self._traces = traces
        # The servers end its sessions when this lock in a folder is free. 0: none.
        self._program_id = 0
        self._settling: set[Future[None]] = set()
        # This thread keeps the sessions while the program blocks its event loop.
        self._loop = asyncio.new_event_loop()
        # Why the client cannot be used.
        self._closed = ""
        self._has_threads = True
        self._end = self._loop.create_future()
        threading.Thread(target=self._serve, daemon=True).start()
        self._forked = threading.Event()
        self._forked.set()

    def _run(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Runs a coroutine in the client's thread."""
        if self._closed:
            work.close()
        self._check_open()
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def _finish(self, work: Coroutine[Any, Any, None]) -> Future[None]:
        """Like `_run`, for work that `close` and the exit of the program wait for."""
        running = self._run(work)
        self._settling.add(running)
        running.add_done_callback(self._settling.discard)
        return running

    async def _call(self, method: str, **fields: Any) -> Any:
        """Calls a method with the fields of its request, and the options of `_send`."""
        names = fields.keys() & {"wait", "timeout", "resend", "doubts"}
        options = {name: fields.pop(name) for name in names}
        request = message(f"tuplet.v1.{method}Request")(**fields)
        answer = message(f"tuplet.v1.{method}Response")
        return await self._send(paths[method], request, answer, **options)

    async def _send(
        self,
        path: str,
        request: Any,
        answer: Any,
        *,
        wait: Seconds | None = 0,
        timeout: Seconds | None = None,
        resend: bool = True,
        doubts: list[TupletError] | None = None,
    ) -> Any:
        """Sends a request until there is an answer, and returns it.

        Args:
            answer: the class of the answer.
            wait: how long the server waits for a match. None: without a limit.
            timeout: how long the call can take in addition to that. Default: that of the client.
            resend: False to raise the first error.
            doubts: gets the error of each attempt that may have succeeded.
        """
        check_size(request.ByteSize())
        until = math.inf if wait is None else time.monotonic() + seconds_of(wait)
        end = until + (self._timeout if timeout is None else min(seconds_of(timeout), _TIMEOUT_MAX))
        can_wait = "wait" in request.DESCRIPTOR.fields_by_name
        definite, failures = True, 0
        while True:
            self._check_open()
            began = time.monotonic()
            if until != math.inf and can_wait:
                request.wait.FromTimedelta(timedelta(seconds=max(0, until - time.monotonic())))
                request.wait.SetInParent()
            server, left = self._server, end - time.monotonic()
            method = self._channels[server][wait != 0].unary_unary(
                path, type(request).SerializeToString, answer.FromString
            )
            # gRPC sends the request now, also if the program then blocks its event loop.
            limit = left if left < _DEADLINE_MAX else None
            call = self._start(method, request, limit, can_block=wait == 0)
            ended: Future[None] = Future()
            ended.set_running_or_notify_cancel()
            call.add_done_callback(lambda _, ended=ended: ended.set_result(None))
            try:
                await asyncio.wrap_future(ended)
            except asyncio.CancelledError:
                call.cancel()
                raise
            if call.code() is grpc.StatusCode.OK:
                return call.result()
            error = self._failed(call, server)
            # Each call has its own stream, so a proxy can answer it with "Content Too Large".
            if error.reason == "CONNECTION_LOST" and "status: 413" in error.message:
                text = f"a proxy rejected a request of {request.ByteSize()} bytes"
                error = TupletError("REQUEST_UNDELIVERABLE", text)
            if doubts is not None and not error.definite:
                doubts.append(error)
            # An earlier attempt may have succeeded.
            definite = error.definite = error.definite and definite
            # For a busy tuple, the server has already waited.
            if not (error.retryable and resend) or error.reason == "TUPLE_BUSY":
                raise error
            if time.monotonic() - began > _IN_ROW_SECONDS:
                failures = 0
            pause = pause_after(failures, error)
            failures += 1
            if time.monotonic() + pause >= end:
                raise TupletError("DEADLINE", f"gave up: {error.message}", error.fix, definite)
            await asyncio.sleep(pause)

    def _start(self, method: Any, request: Any, limit: float | None, can_block: bool) -> Any:
        """Returns the future of a call. That needs a thread, which Python refuses as it exits."""
        if self._has_threads or not can_block:
            try:
                return method.future(request, limit, metadata=self._metadata())
            except RuntimeError:
                if not can_block:
                    raise
                self._has_threads = False
        try:
            return method.with_call(request, limit, metadata=self._metadata())[1]
        except grpc.RpcError as failed:
            return failed

    def _serve(self) -> None:
        """Runs the client's thread until it is closed."""

        async def until_closed() -> None:
            await self._end
            for task in (tasks := asyncio.all_tasks() - {asyncio.current_task()}):
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

        self._loop.run_until_complete(until_closed())
        self._loop.close()

    def _check_open(self) -> None:
        if self._closed:
            raise TupletError("CLIENT_CLOSED", self._closed, "Use another client.")

    def _failed(self, call: Any, server: int, is_unfit: bool = False) -> TupletError:
        """The error of a call. After some errors, the next calls go to another server."""
        error = error_of(call, self._addresses[server])
        if (is_unfit or error.reason in _UNFIT) and self._server == server:
            self._server = (server + 1) % len(self._addresses)
        return error

    def _may_connect(self, address: str) -> bool:
        """Whether the token is safe on its way to this address."""
        is_local = re.match(r"unix:/|(localhost|127(\.\d+){3}|\[::1\]):", address)
        return self._is_private or bool(is_local)

    def _metadata(self) -> tuple[tuple[str, str], ...]:
        token = self._token.read_text() if isinstance(self._token, Path) else self._token
        return (("authorization", f"Bearer {token.strip()}"),) if token else ()
