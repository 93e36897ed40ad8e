"""Carries the jobs and reports of a worker, and continues at another node after a failure. Its thread answers pings and reconnects, also while handlers block."""

import asyncio
import itertools
import math
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from queue import SimpleQueue
from typing import Any, Protocol

import grpc

from ._connection import Connection
from ._contract import (
    CONTINUING,
    FULL,
    TupletError,
    check_size,
    log,
    message,
    pause_after,
    status_error,
    warn_of_retries,
)
from ._slow_start import Report, SlowStart, undeliverable

Request, Response = message("tuplet.v1.WorkRequest"), message("tuplet.v1.WorkResponse")
_REPORTS_MAX = 1_000
# A node decodes at most 131,072 fields in a message, and each has two bytes or more.
_MERGED_BYTES_MAX = 262_144
# A worker whose event loop is blocked for longer hangs, and loses its jobs.
_STALL_SECONDS = 60
_CHECK_SECONDS = 0.25
# A line may only be slow, so each silence doubles the allowed time, until a stream is healthy.
_PATIENCE_MAX = 8
_HEALTHY_PINGS = 4
# Time for the thread to begin a read. gRPC does not tell when it has.
_READ_SECONDS = 0.02
# An offered node must answer within this time.
_PROBE_SECONDS = 5
# If it does not, or its stream fails, the worker ignores offers for this long.
_STAY_SECONDS = 60


def key_of(claim: Any) -> tuple[int, int]:
    """Identifies the claim of a ClaimToken or a StoredTuple."""
    return claim.tuple_id, claim.revision


def _claim_token(key: tuple[int, int]) -> dict[str, int]:
    return {"tuple_id": key[0], "revision": key[1]}


class Receiver(Protocol):
    """The worker that gets the jobs of a stream."""

    @property
    def _claims(self) -> Mapping[tuple[int, int], object]: ...
    def _start(self, jobs: list[Any]) -> None: ...
    def _interrupt(self, why: TupletError, key: tuple[int, int] | None = None) -> None: ...


class WorkStream:
    """Gets jobs and sends reports, over one stream after the other. Use it in the worker's loop."""

    def __init__(
        self, client: Connection, worker: Receiver, start: Any, offline_timeout: float
    ) -> None:
        self._client = client
        self._worker = worker
        self._start = start
        self._offline_timeout = offline_timeout
        self._loop = asyncio.get_running_loop()
        self.ended: asyncio.Future[Exception | None] = self._loop.create_future()
        self._ids = itertools.count(1)
        # Protects what a new stream repeats: the outbox, reports and flags.
        self._lock = threading.Lock()
        # Encoded requests for the current stream. None closes it.
        self._outbox: SimpleQueue[bytes | None] = SimpleQueue()
        self._reports: dict[int, Report] = {}
        self._unsent: deque[Report] = deque()
        self._slow_start = SlowStart()
        # Number of streams that have failed since one made progress.
        self._failures = 0
        self.is_draining = self._is_closed = False
        self._jobs: dict[tuple[int, int], Any] = {}
        # The handlers that still run although they have ended their jobs.
        self.busy: set[object] = set()
        self._patience = 1
        self._channel: Any = None
        self._call: Any = None
        # The Move for the next stream. Reports wait meanwhile.
        self._move: Any = None
        # Whether the stream is cancelled for that move.
        self._is_leaving = False
        # The address of the last offer, a connection to it, and its health check.
        self._probe: tuple[str, Any, Any] | None = None
        self._stays_until = 0.0
        # Since when the stream is silent, no node is reachable, and a message waits for the loop.
        self._heard_at = self._lost_at = self._posted_at = math.inf
        threading.Thread(target=self._run, name="tuplet-worker", daemon=True).start()

    def report(self, ends: tuple[int, int] | None = None, **fields: Any) -> asyncio.Future[Any]:
        """Sends a report until it has a final reply. The result is its error, or None."""
        number, reply = next(self._ids), self._loop.create_future()
        request = Request(reports=[{"id": number, **fields}]).SerializeToString()
        check_size(len(request) + 5)  # `busy` and `drain` need up to five bytes.
        with self._lock:
            if self._is_closed:
                reply.set_result(TupletError("CLIENT_CLOSED", "the worker has ended"))
            else:
                self._reports[number] = Report(number, request, reply, ends)
                self._unsent.append(self._reports[number])
                self._flush()
        return reply

    def free(self, run: object) -> None:
        """Notes that a handler has ended."""
        if run in self.busy:
            self.busy.remove(run)
            with self._lock:
                self._outbox.put(b"")

    def drain(self) -> None:
        """Asks for no more jobs. Can be called in any thread."""
        with self._lock:
            self.is_draining = True
            self._outbox.put(b"")

    def close(self) -> None:
        """Ends the stream after the reports so far. Jobs with a handler count a crash."""
        with self._lock:
            self._is_closed = True
            # A cancelled stream cannot carry the last reports, so the next one quits.
            if not self._is_leaving:
                self._move = None
                self._quit()

    def _quit(self) -> None:
        """Needs the lock."""
        begun = [_claim_token(key) for key in list(self._worker._claims)]
        self._slow_start.is_paced = False
        self._flush()
        self._outbox.put(Request(quit=True, begun=begun).SerializeToString())

    def pause(self) -> list[Any]:
        """Before a fork: waits until the thread has begun its read. Returns the connection."""
        time.sleep(_READ_SECONDS)
        # This call needs the lock that a beginning read holds.
        probed = [probe[1]] if (probe := self._probe) else []
        return [self._channel, *probed] if self._call and self._call.is_active() else []

    def _run(self) -> None:
        failure = None
        try:
            self._client._run(self._watch())
            while (error := self._read()) or self._move:
                if error is None:
                    continue
                if not error.retryable:
                    raise error
                self._lost_at = min(self._lost_at, time.monotonic())
                time.sleep(min(1, pause_after(self._failures, error)))
                self._failures += 1
        except Exception as error:
            failure = None if self._is_closed else error
        self.close()
        self._post(self._end, failure)

    def _read(self) -> TupletError | None:
        """Opens a stream, and reads it to its end. Returns its error."""
        with self._lock:
            if self._is_closed and not self._is_leaving:
                return None
            outbox = self._outbox = SimpleQueue()
            move, self._move, self._is_leaving = self._move, None, False
            first = Request(start=self._start)
            first.start.ticket = move.ticket if move else ""
            for job in self._jobs.values():
                first.start.running.append(job)
                first.start.running[-1].ClearField("stored")
            outbox.put(first.SerializeToString())
            for report in self._reports.values():
                report.is_in_doubt |= not move
            self._slow_start.restart()
            self._unsent = deque(self._reports.values())
            self._flush()
            if self._is_closed:
                self._quit()
        # This thread must not enter gRPC while a handler forks, or the child would hang.
        server, forked = self._client._server, self._client._forked
        forked.wait()
        # A new connection, because the last one may be the reason for the silence.
        address = move.address if move else self._client._addresses[server]
        with self._client._connect(address) as channel:
            self._channel = channel
            work = channel.stream_stream("/tuplet.v1.WorkerService/Work", None, Response.FromString)
            metadata = [*self._client._metadata(), ("client-name-bin", self._client._name.encode())]
            call = self._call = work(map(self._with_state, _merged(outbox)), metadata=metadata)
            self._heard_at = time.monotonic()
            batch: list[Any] = []
            try:
                for response in call:
                    self._receive(response, batch)
                    forked.wait()
                    if self._is_ready_to_move(response):
                        call.cancel()
                        return None
                self._move = None
            except grpc.RpcError:
                self._move = None
                if move:
                    # Even a rejected token can mean that another cluster has this address.
                    self._stays_until = time.monotonic() + _STAY_SECONDS
                    return TupletError("CONNECTION_LOST", f"lost the stream at {address}")
                error = self._client._failed(call, server, is_unfit=True)
                if not call.cancelled() and (culprit := self._slow_start.blame(error)):
                    self._give_up(culprit, undeliverable(culprit, error))
                return error
            finally:
                self._end_probe()
                self._heard_at = math.inf
                outbox.put(None)
                forked.wait()
        return None

    def _is_ready_to_move(self, response: Any) -> bool:
        """Follows an offer as soon as no reply can be lost. If that takes until the next ping, tries later."""
        if response.ping:
            is_offered = response.HasField("move") and not (self._move or self.is_draining)
            move = response.move if is_offered and self._reaches(response.move.address) else None
            with self._lock:
                self._move = None if self._is_closed else move
                self._flush()
        with self._lock:
            self._is_leaving = bool(self._move) and len(self._reports) == len(self._unsent)
            return self._is_leaving

    def _reaches(self, address: str) -> bool:
        """Whether a server has answered at this address. If not, begins to ask."""
        if time.monotonic() < self._stays_until or not self._client._may_connect(address):
            return False
        if self._probe is None or self._probe[0] != address:
            self._end_probe()
            channel = self._client._connect(address)
            check = channel.unary_unary("/grpc.health.v1.Health/Check")
            self._probe = address, channel, check.future(b"", _PROBE_SECONDS)
        answer = self._probe[2]
        if answer.done() and answer.exception():
            self._end_probe()
            self._stays_until = time.monotonic() + _STAY_SECONDS
        return self._probe is not None and bool(answer.done())

    def _end_probe(self) -> None:
        if probe := self._probe:
            self._probe = None
            probe[1].close()

    def _with_state(self, request: bytes) -> bytes:
        """Adds `busy` and `drain`, because the node fills a slot as soon as it reads a report."""
        state = Request(busy=len(self.busy), drain=self.is_draining or self._is_closed)
        return request + bytes(state.SerializeToString())

    def _flush(self) -> None:
        """Sends the reports that the slow start admits. Needs the lock."""
        # Until the node has answered, a broken stream says nothing about its reports.
        if self._move or (self._slow_start.is_paced and self._lost_at < math.inf):
            return
        while self._unsent and self._slow_start.admit(self._unsent[0]):
            self._outbox.put(self._unsent.popleft().request)

    def _give_up(self, report: Report, error: TupletError) -> None:
        """If the report would have ended its job, the job fails instead of staying claimed."""
        self._failures = 0
        if report.ends:
            settle = {"claim": _claim_token(report.ends), "fail": {"reason": str(error)}}
            failure = Request(reports=[{"id": report.number, "settle": settle}])
            report.request, report.rejection = failure.SerializeToString(), error
        else:
            del self._reports[report.number]
            self._post(self._deliver, Response(), [], [(report, error)])

    def _receive(self, response: Any, batch: list[Any]) -> None:
        """Notes what the next stream must know, and passes the rest to the event loop."""
        while time.monotonic() - self._posted_at > _STALL_SECONDS and not self._is_closed:
            time.sleep(_CHECK_SECONDS)
        now = time.monotonic()
        self._heard_at, self._lost_at = now, math.inf
        self._start.last_session_id = response.session_id or self._start.last_session_id
        batches = []
        for job in response.jobs:
            batch.append(job)
            if len(batch) >= job.batch_size:
                self._jobs.update((key_of(each.claim), each) for each in batch)
                batches.append([each.stored for each in batch])
                batch.clear()
        replies = [final for reply in response.replies if (final := self._replied(reply))]
        with self._lock:
            self._flush()
        if response.replies or response.ping > 1:
            self._failures = 0
        if response.ping:
            self._outbox.put(Request(pong=response.ping).SerializeToString())
        if response.ping >= _HEALTHY_PINGS:
            self._patience = 1
        self._posted_at = min(self._posted_at, now)
        self._post(self._deliver, response, batches, replies)

    def _replied(self, reply: Any) -> tuple[Report, TupletError | None] | None:
        """Returns the report of a reply and its error, unless it is sent again."""
        if (report := self._reports.get(reply.id)) is None:
            return None
        self._slow_start.answered(report)
        error = status_error(reply.error) if reply.HasField("error") else None
        if error and reply.HasField("resend_in"):
            report.is_in_doubt |= not error.definite
            if error.reason in FULL and not report.has_warned:
                report.has_warned = True
                log.warning("the results of a job wait for room: %s", error)
            report.delays += 1
            warn_of_retries(report.delays, error)
            pause = reply.resend_in.ToTimedelta().total_seconds()
            self._post(self._loop.call_later, pause, self._resend, reply.id, self._outbox)
            return None
        self._reports.pop(reply.id, None)
        if report.ends and not (error and error.reason in CONTINUING):
            self._jobs.pop(report.ends, None)
        if error and report.is_in_doubt:
            error.definite = False
        return report, report.rejection or error

    def _resend(self, number: int, outbox: SimpleQueue[bytes | None]) -> None:
        with self._lock:
            # A new stream has already repeated it.
            if outbox is self._outbox and (report := self._reports.get(number)):
                self._unsent.append(report)
                self._flush()

    def _deliver(self, response: Any, batches: list[Any], replies: list[Any]) -> None:
        self._posted_at = math.inf
        for batch in () if self._is_closed else batches:
            self._worker._start(batch)
        for each in response.interruptions:
            self._worker._interrupt(status_error(each.why), key_of(each.claim))
        for report, error in replies:
            if not report.reply.done():
                report.reply.set_result(error)
        for text in response.warnings:
            log.warning("%s", text)

    def _end(self, failure: Exception | None) -> None:
        error = TupletError("CLIENT_CLOSED", "the worker has ended")
        self._deliver(Response(), [], [(each, error) for each in self._reports.values()])
        self.ended.set_result(failure)

    def _post(self, function: Callable[..., object], *args: Any) -> None:
        try:
            self._loop.call_soon_threadsafe(function, *args)
        except RuntimeError:  # The program has closed its event loop.
            self.close()

    async def _watch(self) -> None:
        """Notices a silent node and a long outage. Runs in the client's thread."""
        silence_max = min(5, max(2, self._client._lease / 2))
        with suppress(asyncio.CancelledError):
            while not self.ended.done():
                await asyncio.sleep(_CHECK_SECONDS)
                if time.monotonic() - self._heard_at > self._patience * silence_max:
                    self._patience = min(2 * self._patience, _PATIENCE_MAX)
                    self._call.cancel()
                if time.monotonic() - self._lost_at > self._offline_timeout:
                    text = f"no node was reachable for {self._offline_timeout} s (offline_timeout)"
                    self._post(self._worker._interrupt, TupletError("CLAIM_LOST", text))
        if self._call:
            self._call.cancel()


def _merged(outbox: SimpleQueue[bytes | None]) -> Iterator[bytes]:
    """Joins the requests that are ready together. In protobuf, concatenation merges messages."""
    parts: list[bytes] = []
    size = 0
    for request in iter(outbox.get, None):
        if len(parts) == _REPORTS_MAX or (parts and size + len(request) > _MERGED_BYTES_MAX):
            yield b"".join(parts)
            parts, size = [], 0
        parts.append(request)
        size += len(request)
        if outbox.empty():
            yield b"".join(parts)
            parts, size = [], 0
