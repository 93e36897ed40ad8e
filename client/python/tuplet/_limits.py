"""Lets steps wait for a limit that all workers share (semantics 5.28)."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import time
from typing import TYPE_CHECKING, Any

from ._contract import TupletError, number
from ._values import shown

if TYPE_CHECKING:
    from ._claim import Claim

log = logging.getLogger("tuplet")
# Time between two reports of a running step.
_REPORT_SECONDS = 1
# A function that hangs keeps its permit this much longer than its job's claim lasts.
_HANGING_SECONDS = 60
_CHECK_SECONDS = 0.05
# A step waits this long although its worker stops. So a job finishes if its limit has room.
_GRACE_SECONDS = 1
# Pause of a job whose step cannot use its limit.
_POSTPONE_SECONDS = 5

_numbers = itertools.count()


class Permit:
    """The right of a step to make one call. It ends with its `with` block."""

    def __init__(self, claim: Claim) -> None:
        self._claim = claim
        self._number = next(_numbers) % 2**32
        self._limit = ""
        # Whether the servers may count the permit until it is released.
        self._is_held = False

    def __enter__(self) -> Permit:
        return self

    def __exit__(self, *_: object) -> None:
        if self._is_held:
            self._is_held = False
            # If the client is closed, the permit ends with the claim of its job.
            with contextlib.suppress(TupletError):
                self._claim._space._client._run(self._release())

    async def wait(self, limit: str) -> None:
        """Waits until the limit allows a call. Raises TupletError if the step must not run."""
        claim = self._claim
        self._limit, self._is_held = limit, True
        acquiring = asyncio.ensure_future(self._acquire())
        grace = time.monotonic() + _GRACE_SECONDS
        claim._waiting += 1
        try:
            while not acquiring.done():
                await asyncio.wait([acquiring], timeout=_CHECK_SECONDS)
                claim._check()
                # Other steps must store their results before the job returns.
                is_stopping = claim._is_stopping() and time.monotonic() > grace
                if is_stopping and claim._open == claim._waiting:
                    claim._postponed = 0
                    raise TupletError("CANCELLED", "the worker has stopped while a step waited")
            self._is_held = acquiring.result()
        except TupletError as error:
            # A failure would let all jobs die, although the mistake is not theirs.
            if claim._postponed is None and not (claim.lost or claim._has_ended):
                claim._postponed = _POSTPONE_SECONDS
                job = shown(claim.id, claim.tuple)
                log.warning("%s is postponed, limit %s: %s", job, limit, error)
            raise
        finally:
            claim._waiting -= 1
            acquiring.cancel()
        if self._is_held:
            claim._space._client._run(self._keep())

    async def _acquire(self) -> bool:
        """Returns whether the permit is held until it is released."""
        while not (answer := await self._send("acquire", wait=None)).is_granted:
            pass
        return bool(answer.is_held)

    async def _keep(self) -> None:
        """Reports that the step still runs. Runs in the client's thread."""
        late = 0
        while late < _HANGING_SECONDS:
            await asyncio.sleep(_REPORT_SECONDS)
            if not self._is_held:
                return
            if self._claim.lost or self._claim._has_ended:
                late += _REPORT_SECONDS
            with contextlib.suppress(TupletError):
                await self._send("keep")

    async def _release(self) -> None:
        while True:
            try:
                await self._send("release")
                return
            except TupletError as error:
                if not error.retryable:
                    return
            await asyncio.sleep(_REPORT_SECONDS)

    async def _send(self, action: str, wait: float | None = 0) -> Any:
        prefix, slash, tag = self._limit.rpartition("/")
        space = self._claim._space._client.space(f"{prefix}{slash}limits")
        return await space._call(
            "Permit",
            wait=wait,
            tag=tag,
            claim={"tuple_id": self._claim.id, "revision": self._claim.token},
            number=self._number,
            action=number("PermitAction", action),
        )
