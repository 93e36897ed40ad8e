"""Lets a handler give back what it has borrowed when its job begins to wait (semantics 5.35).

Each run repeats its changes outside steps, so its `finally` blocks must undo them each time. What a
step holds is not theirs to give back.
"""

from collections.abc import Iterator
from typing import Any

from ._scopes import current_handler, current_step

# These calls change nothing, or belong to a claim.
_HARMLESS = {"Get", "Count", "Aggregate", "Flush", "Settle", "WatchClaim"}


def check_borrowed(space: str, method: str, request: dict[str, Any]) -> None:
    """Notes the tags that a handler changes. Once its job waits, raises for all other changes."""
    if (handler := current_handler.get()) and not current_step.get():
        for tag in _changed_tags(method, request):
            key = tag and (space, tag.SerializeToString(deterministic=True))
            if key not in handler.borrowed:
                handler.check_not_suspended()
            if key:
                handler.borrowed.add(key)


def _changed_tags(method: str, request: dict[str, Any]) -> Iterator[Any]:
    """Yields a message that names each tag or counter, or None for any other change."""
    if method == "Write":
        yield from map(_tag_of, request["items"])
    elif method == "Commit":
        changes = request["transaction"].get("changes", ())
        if changes and "complete" not in changes[0]:
            # The read of a take has named its tag.
            yield from (
                _tag_of(x) for each in changes for kind, x in each.items() if kind != "take"
            )
    elif method in ("Take", "ChangeJobs") or request.get("for_take"):
        yield None if "claim_options" in request else _tag_of(request)
    elif method not in _HARMLESS and not method.startswith(("Read", "List")):
        yield None


def _tag_of(change: dict[str, Any]) -> Any:
    if "delta" in change:
        # One tag often has many counters, and a step can hold some of them.
        pattern = change["template"].alternatives[0]
        named = pattern.matchers[: min(2, change["field_index"])]
        return type(pattern)(matchers=[each for each in named if each.HasField("actual")])
    if "tuple" in change:
        return next(iter(change["tuple"].fields), None)
    if "template" in change:
        first = change["template"].alternatives[0].matchers[:1]
        return first[0].actual if first and first[0].HasField("actual") else None
    return change.get("tag")
