"""Creates and drops spaces, and encodes their settings."""

import re
from typing import Any

from ._awaiting import must_await
from ._connection import Connection
from ._contract import TupletError, log, message, new_id
from ._values import Seconds, duration_of, limit_of


@must_await
class Admin:
    """`client.admin`. For all other administration, use the `tuplet` command."""

    def __init__(self, client: Connection) -> None:
        self._client = client

    async def create_space(
        self,
        name: str,
        *,
        max_errors: int | None = None,
        max_tuples: int | None = None,
        max_bytes: int | None = None,
        keep_done: Seconds | None = None,
        spread: bool | None = None,
        if_not_exists: bool = False,
    ) -> None:
        """Creates a space. Raises SPACE_EXISTS if there is one with this name.

        Args:
            max_errors: a job is dead after this many errors. 0: no limit. Default: 10.
            max_tuples, max_bytes: quotas. Default: none.
            keep_done: how long finished jobs stay in the history. Default: no history.
            spread: spreads the tags over all partitions. That suits thousands of unrelated tags,
                but most transactions become slower, and tags cannot share a definition.
                Default: False, but True on a test server.
            if_not_exists: accepts an existing space, unless its `spread` or `max_errors`
                differ from those that you pass. Other settings stay as they are, because
                administrators can change them. If they differ, the call logs a warning.
        """
        fixed = {"spread": spread, "errors_max": limit_of(max_errors)}
        quotas = {
            "tuples_max": max_tuples,
            "bytes_max": max_bytes,
            "keep_done": duration_of(keep_done),
        }
        settings = message("tuplet.v1.SpaceSettings")(**fixed, quotas=quotas)
        try:
            await self._client._call("CreateSpace", name=name, settings=settings, **new_id())
        except TupletError as error:
            if error.reason != "SPACE_EXISTS" or not if_not_exists:
                raise
            existing = (await self._client._call("DescribeSpace", name=name)).space.settings
            text = f"space {name} exists with other settings for "
            if names := _differences(existing, settings, fixed):
                fix = "These cannot change later: use another name, or leave them out."
                raise TupletError("SPACE_EXISTS", text + names, fix) from None
            if names := _differences(existing.quotas, settings.quotas, quotas):
                log.warning("%s; to change them, use `tuplet space set %s`", text + names, name)

    async def drop_space(self, name: str) -> None:
        """Drops a space with all its tuples."""
        await self._client._call("DropSpace", name=name, **new_id())


def _differences(existing: Any, wanted: Any, given: dict[str, Any]) -> str:
    """Names the given arguments whose fields differ between two messages."""
    return " and ".join(
        re.sub("(.*)_max", r"max_\1", field)
        for field, value in given.items()
        if value is not None and getattr(existing, field) != getattr(wanted, field)
    )
