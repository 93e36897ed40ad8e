"""Creates and drops spaces, and encodes their settings."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from ._awaiting import must_await
from ._contract import new_id
from ._values import Seconds, duration_of, limit_of, value_of

if TYPE_CHECKING:
    from ._client import Client


@must_await
class Admin:
    """`client.admin`. For all other administration, use the `tuplet` command."""

    def __init__(self, client: Client) -> None:
        self._client = client

    async def create_space(
        self,
        name: str,
        *,
        max_errors: int | None = None,
        max_tuples: int = 0,
        max_bytes: int = 0,
        keep_done: Seconds | None = None,
        together: bool = False,
        rules: Iterable[Mapping[str, Any]] = (),
        take_limits: Iterable[Mapping[str, Any]] = (),
        fair: Iterable[Mapping[str, Any]] = (),
    ) -> None:
        """Creates a space. Raises SPACE_EXISTS if there is one with this name.

        Args:
            max_errors: a job is dead after this many errors. 0: no limit. Default: 10.
            max_tuples, max_bytes: quotas. 0: none.
            keep_done: how long finished jobs stay in the history. Default: there is none.
            together: keeps all tuples in one partition.
            rules: for example `{"tag": "order", "fields": [1], "spread": 16, "ordered": True}`.
            take_limits: for example `{"tag": "mail", "at_once": 5, "max": 100, "per": 60}`.
            fair: for example `{"tag": "mail", "by": 1}`.
        """
        quotas = {
            "tuples_max": max_tuples,
            "bytes_max": max_bytes,
            "keep_done": duration_of(keep_done),
            "take_limits": map(_rule, take_limits),
            "fair": map(_rule, fair),
        }
        routing = {"rules": map(_rule, rules), "together": together}
        settings = {"errors_max": limit_of(max_errors), "quotas": quotas, **routing}
        await self._client._call("CreateSpace", name=name, settings=settings, **new_id())

    async def drop_space(self, name: str) -> None:
        """Drops a space with all its tuples."""
        await self._client._call("DropSpace", name=name, **new_id())


def _rule(rule: Mapping[str, Any]) -> dict[str, Any]:
    fields = {**rule, "tag": value_of(rule["tag"])}
    if "per" in fields:
        fields["period"] = duration_of(fields.pop("per"))
    return fields
