"""The messages and errors of the gRPC API, which `npm run generate` writes to JSON files."""

import base64
import functools
import json
import logging
import random
import re
import time
import uuid
from collections.abc import Awaitable
from importlib.resources import files
from typing import Any

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

log = logging.getLogger("tuplet")
# With these errors, data has no room. A worker sends it again after a pause.
FULL = {"SPACE_FULL", "DISK_FULL", "MEMORY_FULL"}
# After these errors of a completion, its claim continues.
CONTINUING = {"CONFLICT", "CONDITION_FAILED", "MUST_WAIT", "KEY_EXISTS", "TUPLE_BUSY"}
# Far above this size, gRPC rejects a request with an error that looks like a lost connection.
REQUEST_BYTES_MAX = 3_670_016
# Warn after this many failures in a row, which take longer than an election.
_FAILURES_MIN = 8
# A process repeats the warning for a reason after this time.
_WARNING_SECONDS = 60
_next_warnings: dict[str, float] = {}

# The path of each method, by its name.
paths: dict[str, str] = {}
# A pool of its own conflicts with no other package that contains google.rpc. And unlike generated
# classes, descriptors work with every version of protobuf.
_pool = descriptor_pool.DescriptorPool()
_package = files("tuplet")
for _file in json_format.ParseDict(
    json.loads(_package.joinpath("contract.json").read_bytes()), descriptor_pb2.FileDescriptorSet()
).file:
    _pool.AddSerializedFile(_file.SerializeToString())
    for _service in _file.service:
        for _method in _service.method:
            paths[_method.name] = f"/{_file.package}.{_service.name}/{_method.name}"
_errors = {row["reason"]: row for row in json.loads(_package.joinpath("errors.json").read_bytes())}


@functools.cache
def message(name: str) -> Any:
    """The class of a message, such as `tuplet.v1.Value`."""
    return message_factory.GetMessageClass(_pool.FindMessageTypeByName(name))


@functools.cache
def names(enum: str) -> dict[int, str]:
    """The values of an enum by number: `names("TupleState")[1]` is "ready"."""
    values = _pool.FindEnumTypeByName(f"tuplet.v1.{enum}").values
    prefix = values[0].name.removesuffix("UNSPECIFIED")
    return {value.number: value.name.removeprefix(prefix).lower() for value in values}


def number(enum: str, name: str) -> int:
    """The number of an enum's value. Raises ValueError if there is none with this name."""
    known = {each: value for value, each in names(enum).items() if value != 0}
    if name not in known:
        raise ValueError(f"expected one of {', '.join(known)}, got {name!r}")
    return known[name]


class TupletError(Exception):
    """A call failed. Check `reason`, not the message.

    Attributes:
        reason: why, for example `SPACE_NOT_FOUND`. docs/reference/errors.md explains each reason.
        code: the gRPC status code, for example `NOT_FOUND`.
        definite: whether the call certainly changed nothing. If false, it may have had an effect.
        retryable: whether the same call can succeed later. The client has already retried it.
        message: what failed.
        fix: what to do.
        condition: the template or tuple that made a transaction fail.
        tuple: the plain form of a stored tuple that its class rejects.
    """

    def __init__(self, reason: str, message: str, fix: str = "", definite: bool = True) -> None:
        row = _errors.get(reason, {"code": "UNKNOWN", "definite": False, "retryable": False})
        self.reason = reason
        self.code: str = row["code"]
        self.definite: bool = row["definite"] and definite
        self.retryable: bool = row["retryable"]
        self.message = message
        self.fix: str = fix or row.get("action", "")
        self.retry_after = 0.0
        self.condition: Any = None
        self.tuple: tuple[Any, ...] | None = None
        # The position of the change that has failed in a commit.
        self._change: int | None = None
        # The place in a wait queue of a transaction that must wait.
        self._place = b""
        super().__init__(f"{reason}: {message}. {self.fix}")


def status_error(status: Any) -> TupletError:
    """The error in a Status message."""
    info, retry = message("google.rpc.ErrorInfo")(), message("google.rpc.RetryInfo")()
    for detail in status.details:
        if not detail.Unpack(info):
            detail.Unpack(retry)
    # Only a server that is older than this package does not know a part of its requests.
    is_older = info.reason in ("UNKNOWN_FIELD", "ENUM_UNKNOWN")
    error = TupletError("NEEDS_UPGRADE" if is_older else info.reason, status.message)
    error.retry_after = retry.retry_delay.ToTimedelta().total_seconds()
    if change := re.search(r"changes\[(\d+)]", info.metadata.get("field", "")):
        error._change = int(change[1])
    error._place = base64.b64decode(info.metadata.get("place", ""))
    return error


async def error_in(call: Awaitable[Any]) -> TupletError | None:
    """Returns the error of a call instead of raising it."""
    try:
        await call
    except TupletError as error:
        return error
    return None


def error_of(call: Any, address: str) -> TupletError:
    """The error of a failed gRPC call."""
    details = dict(call.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
    if (error := status_error(message("google.rpc.Status").FromString(details))).reason:
        return error
    # Without a reason, the error comes from gRPC, a proxy or another service.
    is_late = call.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    text = "no server answered in time" if is_late else call.details() or call.code().name
    return TupletError("CONNECTION_LOST", text, f"Check that a Tuplet server runs at {address}.")


def warn_of_retries(failures: int, error: TupletError) -> None:
    """Warns if this many failures in a row are more than a short fault (thresholds.md)."""
    if failures >= _FAILURES_MIN and time.monotonic() >= _next_warnings.get(error.reason, 0):
        _next_warnings[error.reason] = time.monotonic() + _WARNING_SECONDS
        log.warning("still retrying after %d failures: %s", failures, error)


@functools.lru_cache(maxsize=1_000)
def warn_once(text: str) -> None:
    """Logs a warning that would otherwise repeat for each job."""
    log.warning("%s", text)


def pause_after(failures: int, error: TupletError) -> float:
    """How long to wait after this many earlier failures, in seconds: 25 ms, doubled up to 2 s."""
    warn_of_retries(failures + 1, error)
    pause = min(0.025 * 2 ** min(failures, 16), 2)
    return max(pause * random.uniform(0.5, 1), error.retry_after)


def check_size(size: int) -> None:
    if size > REQUEST_BYTES_MAX:
        text = f"the request has {size} bytes, but the limit is {REQUEST_BYTES_MAX}"
        raise TupletError("REQUEST_TOO_LARGE", text)


def new_id() -> dict[str, Any]:
    """Identifies a change, so that a retry does not repeat it."""
    return {"request_id": uuid.uuid4().bytes}
