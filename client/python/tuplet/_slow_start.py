"""Paces the reports that follow a broken stream, and finds one that breaks every stream.

A proxy can limit the bytes of a whole stream. If each new stream repeated all open reports at once,
it would break again before the first reply (thresholds.md).
"""

import asyncio
import time
from dataclasses import dataclass

from ._contract import TupletError

# A paced stream waits for replies after this many bytes. As in TCP, each round trip doubles that.
_FIRST_BYTES = 16_384
# Pacing ends after this time, so that a partition without a leader does not block the others.
_PACED_SECONDS = 2
# A report fails after it has broken this many streams. Fewer could be a coincidence.
_BREAKS_MAX = 5
# If a stream outlives a report by this time, that report has not broken it.
_SUSPECTED_SECONDS = 30


@dataclass
class Report:
    """A report without a final reply."""

    number: int
    request: bytes
    reply: asyncio.Future[TupletError | None]
    ends: tuple[int, int] | None
    # Whether an earlier sending may have had its effect.
    is_in_doubt: bool = False
    has_warned: bool = False
    # How many replies have asked for another sending.
    delays: int = 0
    # How many streams it has broken since its last reply.
    breaks: int = 0
    # Set if `request` only fails the job, because its real end was undeliverable.
    rejection: TupletError | None = None


class SlowStart:
    """Follows the successive streams of one worker."""

    def __init__(self) -> None:
        # Whether the previous stream ended with more than 16 KiB unanswered.
        self.is_paced = False
        self._sent_bytes = self._answered_bytes = 0
        self._first_sent_at = 0.0
        # An open report that is far larger than all that this stream had carried before.
        self._suspect: Report | None = None

    def admit(self, report: Report) -> bool:
        """Returns whether a report can be sent now. If so, counts it as sent."""
        if self._sent_bytes == 0:
            self._first_sent_at = time.monotonic()
        if self.is_paced:
            if time.monotonic() - self._first_sent_at >= _PACED_SECONDS:
                self.is_paced = False
            elif self._sent_bytes >= _FIRST_BYTES + 2 * self._answered_bytes:
                return False
            elif len(report.request) > max(_FIRST_BYTES, 4 * self._sent_bytes):
                self._suspect = report
        self._sent_bytes += len(report.request)
        return True

    def answered(self, report: Report) -> None:
        report.breaks = 0
        self._answered_bytes += len(report.request)
        if report is self._suspect:
            self._suspect = None

    def blame(self, error: TupletError) -> Report | None:
        """The other side has ended the stream. Returns a report that must not be sent again."""
        if (suspect := self._suspect) is None or error.reason != "CONNECTION_LOST":
            return None
        is_recent = time.monotonic() - self._first_sent_at < _SUSPECTED_SECONDS
        suspect.breaks = suspect.breaks + 1 if is_recent else 0
        return suspect if suspect.breaks >= _BREAKS_MAX else None

    def restart(self) -> None:
        """Call it between two streams."""
        self.is_paced = self._sent_bytes - self._answered_bytes > _FIRST_BYTES
        self._sent_bytes = self._answered_bytes = 0
        self._suspect = None


def undeliverable(report: Report, cause: TupletError) -> TupletError:
    text = f"a request of {len(report.request)} bytes broke {_BREAKS_MAX} streams ({cause.message})"
    return TupletError("REQUEST_UNDELIVERABLE", text)
