"""Takes and claims tuples in a session, so that a lost answer loses none (protocol K2, K3, S4)."""

import asyncio
import itertools
import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

from ._connection import Connection
from ._contract import TupletError, log, pause_after
from ._lost_takes import awaited_take, is_abandoned, until_awaited
from ._named import T
from ._threads import delivery, wait_all
from ._values import Seconds, duration_of, seconds_of

# A take must be less than this far ahead of the oldest open one (thresholds.md).
_WINDOW = 4_096
_RECEIPTS_MAX = 1_000
# A cancelled take waits this long until its tuple is back, so that the next call finds it.
_RETURN_SECONDS = 1


class _Abandoned(Exception):
    """Nothing waits for the result of a take any more, so its tuples return."""


class Session:
    """A session. It ends when it is retired, and has neither open takes nor claims."""

    def __init__(self, client: Connection, lease: float) -> None:
        self._client = client
        self._lease = lease
        self.id = 0
        self.valid_until = math.inf
        self.is_retired = self.has_ended = False
        self.sequence = 0
        self.takes: set[int] = set()
        self.claims: set[tuple[int, int]] = set()
        # Unconfirmed receipts, as sequence and tuple id. With the id 0, the take is returned.
        self._receipts: set[tuple[int, int]] = set()
        self._sending = asyncio.Lock()
        self.opened = client._run(self._open())

    async def _open(self) -> None:
        sent, name = time.monotonic(), self._client._name
        request = {"lease": duration_of(self._lease), "program_id": self._client._program_id}
        answer = await self._client._call("OpenSession", name=name, **request)
        self.id, self.valid_until = answer.session_id, sent + self._lease

    async def keep(self) -> None:
        """Renews the lease for as long as the session is needed, also after an outage."""
        await asyncio.wrap_future(self.opened)
        while not self.has_ended and (self.takes or self.claims or not self.is_retired):
            await asyncio.sleep(self._lease / 5)
            sent = time.monotonic()
            try:
                # A server that hangs must not use up the lease.
                await self._client._call("KeepSession", timeout=self._lease / 3, session_id=self.id)
                self.valid_until = sent + self._lease
            except TupletError as error:
                self.has_ended |= error.reason == "SESSION_EXPIRED"
        await self.close()

    async def close(self) -> None:
        if self.id and not self.has_ended:
            self.has_ended = True
            self.claims.clear()
            with suppress(TupletError):  # Then its lease ends it.
                await self._client._call("CloseSession", session_id=self.id)

    @property
    def is_valid(self) -> bool:
        return not self.has_ended and time.monotonic() < self.valid_until

    def header(self) -> dict[str, int]:
        return {"session_id": self.id, "low_watermark": min(self.takes.copy())}

    async def acknowledge(self, sequence: int, found: list[Any] | None) -> None:
        """Confirms that the tuples of a take have arrived. With None, returns the take."""
        if found and (delivered := delivery.get()) and not await asyncio.wrap_future(delivered):
            found = None
        ids = [0] if found is None else [each.tuple_id for each in found]
        own = {(sequence, each) for each in ids}
        self._receipts |= own
        for failures in itertools.count():
            async with self._sending:
                if own & self._receipts and not self.has_ended:
                    await self._send([*own, *(self._receipts - own)][:_RECEIPTS_MAX])
            if self.has_ended or not own & self._receipts:
                break
            unconfirmed = TupletError("OUTCOME_UNKNOWN", "no server has confirmed a receipt")
            await asyncio.sleep(pause_after(failures, unconfirmed))
        if found and not self.is_valid:
            log.warning("a receipt was late: another client may get tuple %d", found[0].tuple_id)
        self.takes.discard(sequence)

    async def _send(self, receipts: list[tuple[int, int]]) -> None:
        with suppress(TupletError):
            answer = await self._client._call(
                "Acknowledge",
                timeout=self._lease / 3,
                receipts=[{"sequence": take, "tuple_id": id_} for take, id_ in receipts if id_],
                returned=[{"sequence": take} for take, id_ in receipts if not id_],
                **self.header(),
            )
            self._receipts -= {(each.sequence, each.tuple_id) for each in answer.received}
            self._receipts -= {(each.sequence, 0) for each in answer.returned}


class Sessions:
    """Opens sessions when takes need them. Can be used in any thread.

    A take that waits for long keeps its session, and later takes move on to a new one.
    """

    def __init__(self, client: Connection, lease: float) -> None:
        self._client = client
        self._lease = lease
        self._lock = threading.Lock()
        self._current: Session | None = None
        self._all: set[Session] = set()
        self._is_closed = False

    async def take(
        self, wait: Seconds | None, decode: Callable[[Any], T], **request: Any
    ) -> list[T]:
        """Decodes each StoredTuple of a Take. After an error or a cancel, none is taken."""
        until = math.inf if wait is None else time.monotonic() + seconds_of(wait)
        end, failures = until + self._client._timeout, 0
        task = awaited_take()

        def deliver(stored: Any) -> T:
            if task and is_abandoned(task):
                raise _Abandoned
            return decode(stored)

        while True:
            try:
                return await self._attempt(request, deliver, until, end)
            except _Abandoned:
                pause = 0.0
            except TupletError as error:
                if not error.retryable and error.reason != "SESSION_EXPIRED":
                    raise
                pause = pause_after(failures, error)
                if time.monotonic() + pause >= end:
                    raise TupletError("DEADLINE", f"gave up: {error.message}", error.fix) from None
            await asyncio.sleep(pause)
            failures += 1
            if task and is_abandoned(task):
                await until_awaited(task)
                end = max(end, time.monotonic() + self._client._timeout)

    def forget(self, claimed: Any) -> None:
        """Notes that the claim of a StoredTuple has ended."""
        for session in self._all.copy():
            session.claims.discard((claimed.tuple_id, claimed.revision))

    async def close(self, pending: set[Future[None]]) -> None:
        """Ends all sessions after the pending calls. Open claims count as crashes."""
        self._is_closed = True
        await wait_all(pending.copy())
        await asyncio.gather(*(session.close() for session in self._all.copy()))

    async def _attempt(
        self, request: dict[str, Any], decode: Callable[[Any], T], until: float, end: float
    ) -> list[T]:
        session, sequence = self._begin()
        # None while the take may have tuples that the caller will not get.
        found: list[Any] | None = []
        try:
            await wait_all([session.opened])
            self._client._check_open()
            session.opened.result()
            found, now = None, time.monotonic()
            answer = await self._client._call(
                "Take",
                wait=None if until == math.inf else max(0, until - now),
                timeout=min(self._client._timeout, end - now),
                resend=False,
                operation={"session": {"sequence": sequence, **session.header()}},
                **request,
            )
            if answer.found and (self._is_closed or not session.is_valid):
                raise TupletError("CONNECTION_LOST", "the session expired before the answer came")
            decoded = [decode(each) for each in answer.found]
            found = list(answer.found)
            if "claim_options" in request:
                session.claims.update((each.tuple_id, each.revision) for each in found)
            return decoded
        except TupletError as error:
            if error.reason == "SESSION_EXPIRED":
                self._ended(session)
            found = [] if error.definite and error.tuple is None else found
            raise
        except asyncio.CancelledError, _Abandoned:
            end = time.monotonic() + _RETURN_SECONDS
            raise
        finally:
            if not self._is_closed:
                confirmed = self._client._finish(session.acknowledge(sequence, found))
                if found is None:
                    # An earlier retry could get a newer tuple than the returned one, or none.
                    await wait_all([confirmed], end - time.monotonic())

    def _begin(self) -> tuple[Session, int]:
        self._client._check_open()
        with self._lock:
            if self._is_closed:
                raise TupletError("CLIENT_CLOSED", "the client was closed", "Use another client.")
            session = self._current
            if session and (
                not session.is_valid or session.sequence + 1 - _WINDOW in session.takes
            ):
                session.is_retired = True
            if session is None or session.is_retired:
                session = self._current = Session(self._client, self._lease)
                self._all.add(session)
                self._client._run(self._keep(session))
            session.sequence += 1
            session.takes.add(session.sequence)
            return session, session.sequence

    async def _keep(self, session: Session) -> None:
        with suppress(Exception):  # If it cannot be opened, its takes raise the error.
            await session.keep()
        self._ended(session)

    def _ended(self, session: Session) -> None:
        session.has_ended = True
        self._all.discard(session)
