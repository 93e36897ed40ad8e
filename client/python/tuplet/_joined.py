"""The tuples that a job or a transaction changes together with its own one (semantics 5.13)."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

from ._contract import TupletError, message
from ._steps import stepping
from ._threads import resolved
from ._values import Fields, Seconds, matches, plain_tuple, template_of, tuple_of, version_of

if TYPE_CHECKING:
    from ._claim import Claim
    from ._space import Space

# How long a change waits for its tuple by default.
BUSY_SECONDS = 5


class Joined:
    """The joined tuples of a claim."""

    def __init__(self, claim: Claim) -> None:
        self._claim = claim
        self.claimed: list[Any] = []
        # By id: the content of the tuples that stay when the work is completed.
        self.kept: dict[int, Any] = {}
        # One tuple joins after the other, so that two updates of the same one share it.
        self._joining = asyncio.Lock()
        self._running = 0
        self._has_failed = False
        # What its updates and takes have raised, also before an `undo`.
        self.errors: list[BaseException] = []

    async def update(self, template: Sequence[Any], change: Any, wait: Seconds) -> Fields:
        async with self._changing():
            tuple_id = await self.find(template, wait)
            while True:
                old = self.kept[tuple_id]
                new = tuple_of(await resolved(change(plain_tuple(old))))
                # Otherwise another update of this work has changed the tuple meanwhile.
                if self.kept[tuple_id] is old:
                    self.kept[tuple_id] = new
                    return plain_tuple(old)

    async def take(self, template: Sequence[Any], wait: Seconds | None) -> Fields | None:
        async with self._changing():
            tuple_id = await self.find(
                template, BUSY_SECONDS if wait is None else wait, wait is None
            )
            return plain_tuple(self.kept.pop(tuple_id)) if tuple_id else None

    def undo(self) -> None:
        self.kept = {each.tuple_id: each.tuple for each in self.claimed}
        self._has_failed = False

    def complete(self, results: list[Any]) -> dict[str, Any]:
        """Adds the changed tuples to the results. Returns `joined` and `returned` for the report."""
        own, joined, returned = self._claim._stored, [], []
        written = [item["tuple"] for item in results]
        for each in (own, *self.claimed):
            new = self.kept.get(each.tuple_id)
            if new in written and (new != each.tuple or self._claim._worker):
                raise ValueError("a result repeats an updated tuple, which stays in any case")
            if new == each.tuple:
                returned.append(version_of(each))
                continue
            if each is not own:
                joined.append(version_of(each))
            if new is not None:
                results.append({"tuple": new, "replaces": each.tuple_id})
        if self._running or (self._has_failed and joined):
            raise TupletError("CHANGE_FAILED", "an update or a take has failed, or still runs")
        return {"joined": joined, "returned": returned}

    async def find(self, template: Sequence[Any], wait: Seconds, is_needed: bool = True) -> int:
        """The id of a match that this work has updated, or claims now. 0: there is none."""
        claim, encoded = self._claim, template_of(template)
        async with self._joining:
            claim._check()
            for tuple_id, content in self.kept.items():
                if (is_match := matches(encoded, content)) is None:
                    raise ValueError("to change a tuple again, use a template without a Matcher")
                if is_match:
                    return tuple_id
            if found := await claim._space._take(encoded, wait, claim={"joins": claim._version}):
                self.claimed.append(found)
                self.kept[found.tuple_id] = found.tuple
                return int(found.tuple_id)
        if not is_needed:
            return 0
        if any(matches(encoded, each.tuple) for each in (claim._stored, *self.claimed)):
            raise ValueError("this job or transaction already has the tuple; take it only once")
        raise await _unavailable(claim._space, template)

    @asynccontextmanager
    async def _changing(self) -> AsyncIterator[None]:
        if self._claim in stepping.get():
            raise ValueError("a step cannot take or update tuples, because a retry skips it")
        self._running += 1
        try:
            yield
        except BaseException as error:
            self._has_failed = True
            self.errors.append(error)
            raise
        finally:
            self._running -= 1


async def transact(space: Space, templates: Sequence[Any], change: Any, wait: float) -> Any:
    """See `Space.transact`. The first tuple is claimed, and the others join this claim."""
    if not 1 <= len(templates) <= 101:
        raise ValueError(f"a transaction needs 1 to 101 templates, got {len(templates)}")
    # All SDKs claim in the order of the encoded fields, so that transactions do not deadlock.
    fields = [message("tuplet.v1.TakeRequest")(template=template_of(each)) for each in templates]
    keys = [each.SerializeToString(deterministic=True) for each in fields]
    first, *others = sorted(range(len(templates)), key=keys.__getitem__)
    end = time.monotonic() + wait
    claim = await space.claim(templates[first], wait=wait, max_errors=0)
    if claim is None:
        raise await _unavailable(space, templates[first])
    try:
        joined, ids, tuples = claim._joined, [claim.id] * len(keys), [claim.tuple] * len(keys)
        for at in others:
            ids[at] = await joined.find(templates[at], max(0, end - time.monotonic()))
            tuples[at] = plain_tuple(joined.kept.pop(ids[at]))
        results = await resolved(change(*tuples))
        if not isinstance(results, (list, tuple)) or len(results) < len(ids):
            raise TypeError(f"return a list with a tuple or None for each of {len(ids)} templates")
        joined.kept = {key: tuple_of(new) for key, new in zip(ids, results) if new is not None}
        await claim.complete(results[len(ids) :])
        return results
    finally:
        if not claim._has_ended:
            await asyncio.wait([claim._end(release={})], timeout=BUSY_SECONDS)


async def _unavailable(space: Space, template: Sequence[Any]) -> TupletError:
    if await space.count(template, states=["ready", "claimed", "delayed"]):
        return TupletError("TUPLE_BUSY", f"other claims or limits hold all matches of {template!r}")
    return TupletError("TUPLE_MISSING", f"no tuple matches {template!r}")
