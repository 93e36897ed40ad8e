"""The exceptions that end a handler."""

import builtins
from typing import Any

from ._contract import TupletError, warn_once
from ._values import Seconds, duration_of, seconds_of

# Pause of a job that has no room for a step.
POSTPONE_SECONDS = 5


class Failure(Exception):
    """Raise it in a handler to control how its tuple is retried.

    Other exceptions have the same effect as `Failure(text)`: the tuple is delayed by 1 s after the
    first failure, and twice as long after each subsequent one, up to 5 minutes. After 10 errors it is
    dead: workers no longer get it.

    Args:
        reason: a message for operators, up to 500 characters.
        retry: False if a retry would not help. The tuple is then dead at once.
        retry_in: delay before the next attempt.
    """

    def __init__(self, reason: str, *, retry: bool = True, retry_in: Seconds | None = None) -> None:
        # The servers store only valid Unicode, but for example a file name can contain other text.
        super().__init__(str(reason).encode(errors="replace").decode())
        if seconds_of(retry_in or 0) < 0:
            raise ValueError(f"retry_in must not be negative, got {retry_in}")
        self.retry = retry
        self.retry_in = retry_in

    def _fields(self) -> dict[str, Any]:
        retry_in = duration_of(self.retry_in)
        return {"reason": str(self)[:500], "retry_in": retry_in, "final": not self.retry}


class Postponed(TupletError):
    """The job cannot continue now, and returns without a failure, with this ClaimRelease."""

    def __init__(self, why: str, **release: Any) -> None:
        super().__init__("CANCELLED", why, "The job returns to the space.")
        self.release = release


class Suspended(BaseException):
    """Ends the handler of a job that waits. `except Exception` must not catch it."""


def warn_of_suspension(what: str) -> None:
    warn_once(
        f"a handler {what} after its job began to wait, although the job has not failed. Its results"
        " are ignored, and it can change only the tags that it has changed outside steps, but it can"
        " have other effects. Await each wait alone, and catch `Exception` instead of"
        " `BaseException` or everything."
    )


class _Slept:
    def __bool__(self) -> bool:
        return False


SLEPT: Any = _Slept()
"""What a finished `sleep` returns. A handler that returns it expects to run again."""


class Discarded(BaseException):
    """Ends a run of a transaction that will not commit. `except Exception` must not catch it.

    `why` is its conflict or its wait. None: its function has failed, but other tasks still use it.
    """

    def __init__(self, why: TupletError | None) -> None:
        super().__init__(why.message if why else "the transaction's function has failed")
        self.why = why


def cause_of(error: Any) -> Any:
    """The exception that decides how a job ends."""
    # A TaskGroup raises a group, also if only one task has failed.
    while isinstance(error, getattr(builtins, "BaseExceptionGroup", ())):
        parts: Any = error.exceptions  # type: ignore[union-attr]
        error = next((each for each in parts if isinstance(each, Failure)), parts[0])
    return error


def failure_of(error: Any) -> Failure:
    """The Failure that has the same effect as an exception."""
    if isinstance(error := cause_of(error), Failure):
        return error
    try:
        text = f": {error}"
    except Exception:  # Its `__str__` is wrong.
        text = ""
    # A class would reject the same stored tuple in each attempt.
    is_final = isinstance(error, TupletError) and error.tuple is not None
    return Failure(type(error).__name__ + text, retry=not is_final)
