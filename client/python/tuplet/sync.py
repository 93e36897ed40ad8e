"""The same calls for programs without asyncio.

with tuplet.sync.connect("tuplet://127.0.0.1:7447") as client:
    client.space("default").write(("order", 17, {"sku": "A"}))
"""

import functools
from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, ParamSpec, TypeVar

import tuplet
from tuplet._claim import SyncClaim as Claim

P = ParamSpec("P")
T = TypeVar("T")


class Client:
    """Connects to a cluster, with the arguments of `tuplet.connect`."""

    def __init__(self, url: str | None = None, **options: Any) -> None:
        self._client = tuplet.Client(url, **options)
        self._wait(self._client.__aenter__())

    def space(self, name: str) -> "Space":
        """Returns a space."""
        return Space(self, name)

    def close(self) -> None:
        """Closes the client."""
        self._client._closed or self._wait(self._client.close())

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _wait(self, work: Coroutine[Any, Any, T]) -> T:
        running = self._client._run(work)
        try:
            return running.result()
        except BaseException:
            running.cancel()  # For example after Ctrl+C.
            raise


def _blocking(
    method: Callable[Concatenate[tuplet.Space, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Space", P], T]:
    def call(self: "Space", /, *args: P.args, **options: P.kwargs) -> T:
        return self._client._wait(method(self._space, *args, **options))

    functools.update_wrapper(call, method)
    return call


class Space:
    """A tuple space: see `tuplet.Space`."""

    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self._space = client._client.space(name)

    write = _blocking(tuplet.Space.write)
    read = _blocking(tuplet.Space.read)
    take = _blocking(tuplet.Space.take)
    count = _blocking(tuplet.Space.count)
    history = _blocking(tuplet.Space.history)
    remove_history = _blocking(tuplet.Space.remove_history)


connect = Client
Claim.__name__, Claim.__module__ = "Claim", __name__

__all__ = ["Claim", "Client", "Space", "connect"]
