"""`open`: one way to reach a space, whether it is in a folder or in a cluster."""

import os
from collections.abc import Generator
from typing import Any, Unpack

from ._client import Client
from ._connection import ConnectOptions
from ._folder import Folder
from ._space import Space


class OpenSpace(Space):
    """Opens the space `default` in a folder or in a cluster. `tuplet.open` is an alias for this class.

        async with tuplet.open("./data") as space:
            await space.write(("job", 1))

    Or `space = await tuplet.open(…)`. The first program that opens a folder runs its node, in a child
    process of the `tuplet` command. When that program ends, another one takes over.

    Raises FileNotFoundError if the command is missing and no other program serves the folder, and
    TupletError if the folder cannot be used.

    Args:
        location: a URL, or a folder, which is created if it is missing. As a string, a folder
            begins with `.` or `/`.
        memory_bytes: above this use of memory, the node of a folder rejects writes with
            MEMORY_FULL. Default: 512,000,000.
        ignore_long_outage: leases and delays ignore that a folder was closed for more than 4 days.
        options: see `tuplet.connect`.
    """

    def __init__(
        self,
        location: str | os.PathLike[str],
        *,
        memory_bytes: int | None = None,
        ignore_long_outage: bool = False,
        **options: Unpack[ConnectOptions],
    ) -> None:
        self.client = client = Client(
            parse_location(location, memory_bytes, ignore_long_outage), **options
        )
        super().__init__(client, "default", client._sessions, client._workers)

    async def close(self) -> None:
        """Closes the client, and frees the folder. A program can also end without it."""
        await self.client.close()

    async def __aenter__(self) -> OpenSpace:
        await self.client
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __await__(self) -> Generator[Any, None, OpenSpace]:
        return self.__aenter__().__await__()


def parse_location(
    location: str | os.PathLike[str], memory_bytes: int | None, ignore_long_outage: bool
) -> str | Folder:
    """The URL or the folder for a client."""
    if isinstance(location, str) and not location.startswith((".", "/")):
        return location
    memory = {} if memory_bytes is None else {"memoryBytes": memory_bytes}
    return Folder(location, {**memory, "ignoreLongOutage": ignore_long_outage})
