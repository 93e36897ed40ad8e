"""A session that holds the claims of a channel. Unlike a timeout, its lease outlasts outages."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

from .._contract import TupletError, message, pause_after
from .._space import _new_id
from .._values import duration_of
from ._link import RETRY_SECONDS, Link, log


class Session:
    """Claims tuples, with one take at a time. The first take opens the session."""

    def __init__(self, link: Link, lease: float, on_lost: Callable[[], None]) -> None:
        self._link = link
        self._lease = lease
        self._on_lost = on_lost
        self._id = 0
        self._sequences = itertools.count(1)
        # Held from the start of a take until the servers know how it has ended.
        self._taking = asyncio.Lock()
        self._background: set[asyncio.Task[None]] = set()
        self._settling: set[Future[None]] = set()

    async def claim(self, template: Any, most: int, wait: bool) -> list[Any]:
        """Claims up to `most` StoredTuples. After an error or a cancel, they stay in the space."""
        await self._taking.acquire()
        session, sequence, found = 0, next(self._sequences), None
        try:
            session = self._id or await self._open()
            operation = {"session_id": session, "sequence": sequence, "low_watermark": sequence}
            request = message("tuplet.v1.TakeManyRequest")(
                space={"name": self._link.hasty.name},
                operation={"session": operation},
                template=template,
                max=most,
                claim={},
            )
            answer = await self._link.client._send(
                "/tuplet.v1.TupleSpaceService/TakeMany",
                request,
                message("tuplet.v1.TakeManyResponse"),
                wait=None if wait else 0,
                resend=False,  # semantics 4.12
            )
            found = list(answer.found)
            return found
        except TupletError as error:
            if error.reason == "SESSION_EXPIRED":
                self._lose(session)
            raise
        finally:
            self._spawn(self._acknowledge(session, sequence, found))

    def settle(self, claimed: Any, **outcome: Any) -> Future[None]:
        """Ends a claim. Can be called in any thread."""
        settled = self._link.finish(self._settle(claimed, outcome))
        self._settling.add(settled)
        settled.add_done_callback(self._settling.discard)
        return settled

    async def close(self) -> None:
        """Ends the session. A claim that is not yet settled would count as a crash."""
        async with self._taking:
            await asyncio.gather(*map(asyncio.wrap_future, tuple(self._settling)))
            session, self._id = self._id, 0
            for task in self._background:
                task.cancel()
            if session:
                with suppress(TupletError):  # Then its lease ends it.
                    await self._call("SessionService/CloseSession", session_id=session)

    async def _open(self) -> int:
        lease = duration_of(self._lease)
        answer = await self._call("SessionService/OpenSession", lease=lease, name="celery")
        self._id = answer.session_id
        self._spawn(self._keep(self._id))
        return self._id

    async def _keep(self, session: int) -> None:
        pause = self._lease / 5
        while session == self._id:
            await asyncio.sleep(pause)
            try:
                # A server that hangs must not use up the lease.
                await self._call("SessionService/KeepSession", self._lease / 3, session_id=session)
                pause = self._lease / 5
            except TupletError as error:
                if error.reason == "SESSION_EXPIRED":
                    self._lose(session)
                pause = min(self._lease / 10, RETRY_SECONDS)

    def _lose(self, session: int) -> None:
        if session == self._id:
            self._id = 0
            self._on_lost()

    async def _acknowledge(self, session: int, sequence: int, found: list[Any] | None) -> None:
        """Confirms that the tuples of a take have arrived, or undoes an unanswered take."""
        receipts = [{"sequence": sequence, "tuple_id": each.tuple_id} for each in found or ()]
        returned = [{"sequence": sequence}] if found is None else []
        request = {"session_id": session, "low_watermark": sequence}
        request.update(receipts=receipts, returned=returned)  # type: ignore[call-overload]
        try:
            for failures in itertools.count():
                if not (session and session == self._id and (receipts or returned)):
                    return
                error = TupletError("NO_LEADER", "a partition has not answered")
                try:
                    answer = await self._call("TupleSpaceService/Acknowledge", **request)
                    if len(answer.received) + len(answer.returned) == len(receipts + returned):
                        return
                except TupletError as failure:
                    error = failure
                await asyncio.sleep(pause_after(failures, error))
        finally:
            self._taking.release()

    async def _settle(self, claimed: Any, outcome: dict[str, Any]) -> None:
        claim = {"tuple_id": claimed.tuple_id, "revision": claimed.revision}
        try:
            await self._link.patient._call("Settle", operation=_new_id(), claim=claim, **outcome)
        except TupletError as error:
            log.warning("another worker may run the same task: %s", error)

    def _spawn(self, work: Any) -> None:
        task = asyncio.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    async def _call(self, path: str, timeout: float | None = None, **fields: Any) -> Any:
        name = f"tuplet.v1.{path.partition('/')[2]}"
        request, answer = message(f"{name}Request")(**fields), message(f"{name}Response")
        return await self._link.client._send(f"/tuplet.v1.{path}", request, answer, timeout=timeout)
