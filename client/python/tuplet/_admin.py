"""Creates and drops spaces, and encodes their settings."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from ._awaiting import must_await
from ._contract import TupletError, log, new_id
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
        max_tuples: int | None = None,
        max_bytes: int | None = None,
        keep_done: Seconds | None = None,
        together: bool | None = None,
        rules: Iterable[Mapping[str, Any]] | None = None,
        take_limits: Iterable[Mapping[str, Any]] | None = None,
        fair: Iterable[Mapping[str, Any]] | None = None,
        if_not_exists: bool = False,
    ) -> None:
        """Creates a space. Raises SPACE_EXISTS if there is one with this name.

        Args:
            max_errors: a job is dead after this many errors. 0: no limit. Default: 10.
            max_tuples, max_bytes: quotas. Default: none.
            keep_done: how long finished jobs stay in the history. Default: there is none.
            together: keeps all tuples in one partition.
            rules: for example `{"tag": "order", "fields": [1], "spread": 16, "ordered": True}`.
            take_limits: for example `{"tag": "mail", "at_once": 5, "max": 100, "per": 60}`.
            fair: for example `{"tag": "mail", "by": 1}`.
            if_not_exists: accepts an existing space, unless its `rules`, `together` or `max_errors`
                differ from those that you pass. Other settings stay as they are, because
                administrators can change them. If they differ, the call logs a warning.
        """
        fixed = {"rules": _rules(rules), "together": together, "errors_max": limit_of(max_errors)}
        quotas = {
            "tuples_max": max_tuples,
            "bytes_max": max_bytes,
            "keep_done": duration_of(keep_done),
            "take_limits": _rules(take_limits),
            "fair": _rules(fair),
        }
        settings = {**fixed, "quotas": quotas}
        try:
            await self._client._call("CreateSpace", name=name, settings=settings, **new_id())
        except TupletError as error:
            if error.reason != "SPACE_EXISTS" or not if_not_exists:
                raise
            space = (await self._client._call("DescribeSpace", name=name)).space
            _check_existing(space, fixed, quotas)

    async def drop_space(self, name: str) -> None:
        """Drops a space with all its tuples."""
        await self._client._call("DropSpace", name=name, **new_id())


def _rules(rules: Iterable[Mapping[str, Any]] | None) -> Any:
    return None if rules is None else [_rule(each) for each in rules]


def _rule(rule: Mapping[str, Any]) -> dict[str, Any]:
    fields = {**rule, "tag": value_of(rule["tag"])}
    if "per" in fields:
        fields["period"] = duration_of(fields.pop("per"))
    return fields


def _check_existing(space: Any, fixed: dict[str, Any], quotas: dict[str, Any]) -> None:
    """Raises SPACE_EXISTS if a setting differs that cannot change, and warns of other quotas."""
    existing, text = space.settings, f"space {space.name} exists with other settings for "
    # These are the rules that apply, also if they come from another space.
    del existing.rules[:]
    existing.rules.extend(space.rules)
    if existing.together:  # Then `spread` has no effect.
        for rule in existing.rules:
            rule.spread = 1
        for rule in fixed["rules"] or ():
            rule["spread"] = 1
    if names := _differences(existing, fixed):
        fix = "These cannot change later: use another name, or leave them out."
        raise TupletError("SPACE_EXISTS", text + names, fix) from None
    if names := _differences(existing.quotas, quotas):
        log.warning("%s; to change them, use `tuplet space set %s`", text + names, space.name)


def _differences(existing: Any, given: dict[str, Any]) -> str:
    """Names the arguments whose fields differ from a message. The order of a list does not matter."""
    wanted, names = type(existing)(**given), []
    for field, value in given.items():
        old, new = getattr(existing, field), getattr(wanted, field)
        if isinstance(value, list):
            old, new = (
                {rule.SerializeToString(deterministic=True) for rule in each} for each in (old, new)
            )
        if value is not None and old != new:
            names.append(re.sub("(.*)_max", r"max_\1", field))
    return " and ".join(names)
