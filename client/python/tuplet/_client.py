"""The client: its spaces and workers, and how it closes, exits and survives a fork."""

import asyncio
import functools
import itertools
import multiprocessing.util
import os
import threading
import time
import weakref
from collections.abc import Generator
from concurrent.futures import wait as wait_for_futures
from contextlib import suppress
from pathlib import Path
from typing import Any, Unpack

from ._admin import Admin
from ._connection import Connection, ConnectOptions
from ._contract import log, message
from ._folder import Folder
from ._session import Sessions
from ._space import Space
from ._threads import wait_all
from ._worker import Worker

_CONNECT_SECONDS = 10
# A client that still waits for a server after this time says so.
_QUIET_SECONDS = 1
# Time for the results of workers, and for receipts of taken tuples.
_CLOSE_SECONDS = 5
# A program that exits without `close` waits this long for the receipts.
_EXIT_SECONDS = 1.5
# A fork waits this long until a client makes no calls.
_FORK_SECONDS = 5
_WAKE_SECONDS = 0.02
# A child waits this long until its other threads sleep. Those of another library may stay busy.
_SETTLE_SECONDS = 1
_clients: weakref.WeakSet[Client] = weakref.WeakSet()


def _wait_for_sleeping_threads() -> None:
    """Waits until the threads that gRPC restarts in a child have nothing left to do.

    `subprocess` closes all files before it runs its program. If a thread of gRPC then calls
    `epoll_wait`, it aborts the child (grpc/grpc#43055). A call that has already begun is safe.
    """
    end, quiet = time.monotonic() + _SETTLE_SECONDS, 0
    with suppress(OSError):  # Only Linux has this folder, and epoll.
        # One pass can miss a thread that another one wakes.
        while quiet < 2 and time.monotonic() < end:
            time.sleep(0.001)
            stats = [Path(f"/proc/self/task/{each}/stat") for each in os.listdir("/proc/self/task")]
            awake = sum(each.read_bytes().rpartition(b") ")[2][:1] != b"S" for each in stats)
            quiet = quiet + 1 if awake <= 1 else 0


@functools.cache
def _watch_forks() -> None:
    """Lets clients survive a fork in the parent, and ends them in the child.

    gRPC stops its threads before a fork, but then no other thread must call it. Its handler exists
    since the first connection was made. This one comes later, so that it runs first.
    """
    paused: list[Client] = []
    # The end of one fork must not resume the clients during another.
    forking = threading.Lock()

    def before() -> None:
        forking.acquire()
        paused[:] = [client for client in _clients if not client._closed]
        for client in paused:
            client._pause()

    def after_in_parent() -> None:
        for client in paused:
            client._forked.set()
        forking.release()

    def after_in_child() -> None:
        for client in paused:
            client._closed = "the client belongs to the parent process"
            if client._folder:
                client._folder.release()
        forking.release()
        _wait_for_sleeping_threads()

    os.register_at_fork(
        before=before, after_in_parent=after_in_parent, after_in_child=after_in_child
    )


@functools.cache
def _watch_exit(_pid: int) -> None:
    """Lets a process wait for its receipts as it exits, because a daemon thread sends them."""

    def wait() -> None:
        clients = [client for client in _clients if not client._closed]
        wait_for_futures([each for one in clients for each in one._settling.copy()], _EXIT_SECONDS)

    # Unlike `atexit`, this also runs in a child of `multiprocessing`.
    multiprocessing.util.Finalize(None, wait, exitpriority=0)


class Client(Connection):
    """Connects to a cluster. `tuplet.connect` is an alias for this class.

        async with tuplet.connect("tuplet://10.0.0.1,10.0.0.2") as client:
            space = client.space("default")

    Or `client = await tuplet.connect()`, and `await client.close()` at the end. Both wait up to 10 s
    for a server, and then raise TupletError. If a process forks, its children need their own clients.

    Args:
        url: one or more nodes, `tuplet://host[:port][,host[:port]…]`, or `tuplets://…` with TLS. The
            default port is 7447. Or the data folder of a running node, such as `./data`. Default:
            TUPLET_SERVER, or else `tuplet://127.0.0.1`.
        token: an access token, or the Path of a file with it. Default: TUPLET_TOKEN, or the file in
            TUPLET_TOKEN_FILE.
        ca: file with the CAs to trust. Default: TUPLET_CA, or else gRPC's root CAs.
        cert: file with the certificate of this client. Default: TUPLET_CERT.
        key: file with its key. Default: TUPLET_KEY.
        expose_token: whether to send the token without encryption, even to other machines.
        timeout: a call fails after this time, retries included, up to 240 s. Time spent waiting
            for a tuple does not count.
        session_lease: if this process dies, others get its jobs after this time, 1 s to 1 h.
        traces: whether to write spans, and to store trace context with tuples, if the program uses
            an OpenTelemetry SDK.
    """

    def __init__(self, url: str | Folder | None = None, **options: Unpack[ConnectOptions]) -> None:
        super().__init__(url.path if isinstance(url, Folder) else url, **options)
        self._folder = url if isinstance(url, Folder) else None
        self.admin = Admin(self)
        self._workers: set[Worker] = set()
        self._sessions = Sessions(self, self._lease)
        _clients.add(self)
        _watch_forks()
        _watch_exit(os.getpid())

    def _pause(self) -> None:
        """Stops the client's thread until the process has forked."""
        paused = threading.Event()
        self._forked.clear()

        def pause() -> None:
            streams = [worker._stream.pause() for worker in self._workers.copy()]
            # The ends of these calls wake the threads of gRPC, which else notice a fork after a second.
            # Without a reference, they would be cancelled too early.
            _calls = [
                channel.unary_unary("/grpc.health.v1.Health/Watch").future(b"", _WAKE_SECONDS)
                for channel in itertools.chain(*self._channels, *streams)
            ]
            paused.set()
            self._forked.wait()

        self._loop.call_soon_threadsafe(pause)
        paused.wait(_FORK_SECONDS)

    def space(self, name: str) -> Space:
        """Returns a space. Sends no request: if it does not exist, its calls raise TupletError."""
        return Space(self, name, self._sessions, self._workers)

    async def __aenter__(self) -> Client:
        try:
            if self._folder:
                self._program_id = await self._folder.open()
            await self._wait_for_server()
        except BaseException:
            await self.close()
            raise
        return self

    async def _wait_for_server(self) -> None:
        text, addresses = "still connecting; check that a server runs at %s", self._addresses
        notice = asyncio.get_running_loop().call_later(
            _QUIET_SECONDS, log.warning, text, " or ".join(addresses)
        )
        try:
            # An empty request asks for the health of the whole server.
            empty = message("google.protobuf.Empty")
            path = "/grpc.health.v1.Health/Check"
            await self._send(path, empty(), empty, timeout=_CONNECT_SECONDS)
        finally:
            notice.cancel()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __await__(self) -> Generator[Any, None, Client]:
        return self.__aenter__().__await__()

    async def close(self) -> None:
        """Closes the client and interrupts its workers. Waiting calls raise CLIENT_CLOSED."""
        if self._closed:
            return
        if workers := tuple(self._workers):
            for worker in workers:
                worker._abort()
            await asyncio.wait([worker._task for worker in workers], timeout=_CLOSE_SECONDS)
        await wait_all([self._run(self._sessions.close(self._settling))], _CLOSE_SECONDS)
        if self._folder:
            await self._folder.close()
        self._closed = "the client was closed"
        self._loop.call_soon_threadsafe(self._end.set_result, None)
        for channel in itertools.chain(*self._channels):
            channel.close()
