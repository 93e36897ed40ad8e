"""Lets steps wait for a limit that all workers share, as client/src/claims/step-limits.ts does."""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from typing import TYPE_CHECKING, Any

from ._contract import TupletError, message
from ._values import duration_of, plain, shown, template_of, tuple_of

if TYPE_CHECKING:
    from ._claim import Claim
    from ._space import Space

log = logging.getLogger("tuplet")
# A permit expires after this time, unless it is claimed. A waiting step writes the next one earlier.
_LEASE_SECONDS = 10
_RENEWAL_SECONDS = 4
# After a crash, the place of a permit is free within this time.
_CLAIM_SECONDS = 15
# A function that hangs keeps its permit this much longer than its job's claim lasts.
_HANGING_SECONDS = 60
_CHECK_SECONDS = 0.05
# A step waits this long although its worker stops. So a job finishes if its limit has room.
_GRACE_SECONDS = 1
# Pause of a job whose step cannot use its limit.
_POSTPONE_SECONDS = 5


class Permit:
    """The right of a step to make one call. It ends with its `with` block."""

    def __init__(self, claim: Claim) -> None:
        self._claim = claim
        self._has_ended = threading.Event()
        self._held: tuple[Space, Any] | None = None

    def __enter__(self) -> Permit:
        return self

    def __exit__(self, *_: object) -> None:
        self._has_ended.set()
        if self._held:
            space, stored = self._held
            space._settle(stored, complete={})

    async def wait(self, limit: str) -> None:
        """Waits until the limit allows a call. Raises TupletError if the step must not run."""
        claim, client = self._claim, self._claim._space._client
        prefix, slash, tag = limit.rpartition("/")
        space = client.space(f"{prefix}{slash}limits")
        taking: asyncio.Future[Any] | None = None
        writing = asyncio.ensure_future(_write(space, tag))
        renewal = time.monotonic() + _RENEWAL_SECONDS
        grace = time.monotonic() + _GRACE_SECONDS
        claim._waiting += 1
        try:
            while taking is None or not taking.done():
                await asyncio.wait([taking or writing], timeout=_CHECK_SECONDS)
                claim._check()
                # Other steps must store their results before the job returns.
                is_stopping = claim._is_stopping() and time.monotonic() > grace
                if is_stopping and claim._open == claim._waiting:
                    claim._postponed = 0
                    raise TupletError("CANCELLED", "the worker has stopped while a step waited")
                if not writing.done():
                    continue
                writing.result()
                if taking is None:
                    # One call waits all the time, so that the step keeps its turn.
                    timeout = duration_of(_CLAIM_SECONDS)
                    taking = asyncio.ensure_future(
                        space._claim(template_of((tag,)), None, timeout=timeout)
                    )
                elif time.monotonic() > renewal:
                    writing = asyncio.ensure_future(_write(space, tag))
                    renewal = time.monotonic() + _RENEWAL_SECONDS
            taking.result()
        except TupletError as error:
            # A failure would let all jobs die, although the mistake is not theirs.
            if claim._postponed is None and not (claim.lost or claim._has_ended):
                claim._postponed = _POSTPONE_SECONDS
                job = shown(claim.id, claim.tuple)
                log.warning("%s is postponed, limit %s: %s", job, limit, error)
            raise
        finally:
            claim._waiting -= 1
            writing.cancel()
            if taking and not taking.cancel() and not taking.exception():
                self._held = (space, taking.result())
                client._run(self._keep(*self._held))

    async def _keep(self, space: Space, stored: Any) -> None:
        """Extends the claim of the permit. Runs in the client's thread."""
        part, late = _CLAIM_SECONDS / 3, 0.0
        while late < _HANGING_SECONDS:
            await asyncio.sleep(part)
            if self._has_ended.is_set():
                return
            if self._claim.lost or self._claim._has_ended:
                late += part
            try:
                await space._end(stored, part, extend=duration_of(_CLAIM_SECONDS))
            except TupletError as error:
                if not error.retryable:
                    return


async def _write(space: Space, tag: str) -> None:
    """Writes a permit if the limit exists. Without one, the permit would be ready at once."""
    request = message("tuplet.v1.DescribeSpaceRequest")(name=space.name)
    response = message("tuplet.v1.DescribeSpaceResponse")
    path = "/tuplet.v1.AdminService/DescribeSpace"
    try:
        found = await space._client._send(path, request, response)
        verb, limits = "set", found.space.settings.quotas.take_limits
    except TupletError as error:
        if error.reason != "SPACE_NOT_FOUND":
            raise
        verb, limits = "create", []
    if not any(plain(each.tag) == tag and not each.more_tags for each in limits):
        fix = f"Run for example `tuplet space {verb} {space.name} --take-limit {tag}=5/1s`."
        raise TupletError("REQUEST_INVALID", "the limit is not defined for this tag alone", fix)
    await space._write(tuple=tuple_of((tag,)), lease=duration_of(_LEASE_SECONDS))
