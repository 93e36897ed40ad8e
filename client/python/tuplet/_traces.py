"""Writes OpenTelemetry spans for writes, attempts and steps, if the program uses OpenTelemetry.

A process that is killed never exports its open spans. So each attempt begins with a span `claim`,
which ends at once. It is the parent of the handler, the steps, the writes and the next jobs.
client/src/calls/opentelemetry.ts writes the same spans.
"""

import re
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import Any

from ._contract import TupletError

# After so many jobs in a chain, or claims of one job, a new trace begins. Otherwise work that never
# ends would have a trace that no tool can show.
_CHAIN_MAX = 100
# The member of the tracestate that counts the jobs in a chain.
_CHAIN_KEY = "tuplet"
# As on the servers, in characters.
_TRACESTATE_MAX = 256
# A larger first field is data rather than a tag. In bytes.
_TAG_MAX = 126

# In a handler: the context of its span `claim`.
_attempt: ContextVar[Any] = ContextVar("tuplet.attempt", default=None)


def _api() -> Any:
    """The API for traces. An SDK imports it, so a program without one does not pay for that."""
    return sys.modules.get("opentelemetry.trace")


def is_on() -> bool:
    """Whether the program has set up an SDK of OpenTelemetry."""
    api = _api()
    # Another thread can be in the middle of the import.
    if not hasattr(api, "get_tracer_provider"):
        return False
    provider = api.get_tracer_provider()
    return not isinstance(provider, (api.ProxyTracerProvider, api.NoOpTracerProvider))


@contextmanager
def writing(space: str, first: Any) -> Iterator[dict[str, str] | None]:
    """The span of a write, whose tuple begins with `first`. Yields the TraceContext of the tuple."""
    api, attempt = _api(), _attempt.get()
    # The program can begin another trace in a handler.
    if attempt and attempt.trace_id != api.get_current_span().get_span_context().trace_id:
        attempt = None
    parent = attempt and _context_of(attempt)
    span = _start("write", "send", space, first, parent, kind=api.SpanKind.PRODUCER)
    with _within(span):
        yield carried(attempt or span.get_span_context())


def claimed(space: str, stored: Any, first: Any) -> Any:
    """Writes the span `claim` for a StoredTuple, and returns its context."""
    api, writer = _api(), _writer_of(stored)
    parent = None
    if writer:
        count = writer.trace_state.get(_CHAIN_KEY, "")
        chain = 1 + (int(count) if re.fullmatch(r"\d+", count) else 0)
        if chain + stored.deliveries < _CHAIN_MAX:
            others = [each for each in writer.trace_state.items() if each[0] != _CHAIN_KEY]
            state = api.TraceState([(_CHAIN_KEY, str(chain)), *others[:31]])
            ids = writer.trace_id, writer.span_id
            parent = api.SpanContext(*ids, True, writer.trace_flags, state)
    links = [api.Link(writer)] if writer and not parent else []
    options = {"kind": api.SpanKind.CLIENT, "links": links}
    span = _start("claim", "receive", space, first, _context_of(parent), **options)
    span.set_attribute("messaging.message.id", str(stored.tuple_id))
    span.set_attribute("tuplet.errors", stored.failures - stored.job.crashes)
    span.set_attribute("tuplet.crashes", stored.job.crashes)
    span.end()
    return span.get_span_context()


@contextmanager
def processing(space: str, stored: Any, first: Any, attempt: Any) -> Iterator[None]:
    """The span of a handler. `attempt` is the result of `claimed`."""
    api, writer = _api(), _writer_of(stored)
    options = {"kind": api.SpanKind.CONSUMER, "links": [api.Link(writer)] if writer else []}
    span = _start("process", "process", space, first, _context_of(attempt), **options)
    before = _attempt.set(attempt)
    try:
        with _within(span):
            yield
    finally:
        _attempt.reset(before)


def stepping(space: str, name: str, attempt: Any) -> AbstractContextManager[None]:
    """The span of a step."""
    attributes = {"tuplet.space": space, "tuplet.step": name}
    tracer = _api().get_tracer("tuplet")
    return _within(tracer.start_span(f"step {name}", _context_of(attempt), attributes=attributes))


def carried(span: Any) -> dict[str, str] | None:
    """The TraceContext for the context of a span. Leaves out what servers would reject."""
    if not span.is_valid:
        return None
    members: list[str] = []
    for key, value in span.trace_state.items():
        if len(",".join([*members, f"{key}={value}"])) <= _TRACESTATE_MAX:
            members.append(f"{key}={value}")
    parent = f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags & 0xFF:02x}"
    return {"traceparent": parent, "tracestate": ",".join(members)}


def _start(name: str, type_: str, space: str, first: Any, parent: Any, **options: Any) -> Any:
    """Starts a span by OpenTelemetry's conventions for messaging. A tag is a destination."""
    attributes = {
        "messaging.system": "tuplet",
        "messaging.operation.name": name,
        "messaging.operation.type": type_,
        "tuplet.space": space,
    }
    if isinstance(first, str) and len(first.encode()) <= _TAG_MAX:
        attributes["messaging.destination.name"] = first
        name = f"{name} {first}"
    return _api().get_tracer("tuplet").start_span(name, parent, attributes=attributes, **options)


@contextmanager
def _within(span: Any) -> Iterator[None]:
    """Makes a span the active one, and ends it afterwards."""
    api = _api()
    # The text of an exception can contain the fields of a tuple.
    with api.use_span(span, True, record_exception=False, set_status_on_exception=False):
        try:
            yield
        except BaseException as error:
            span.set_status(api.Status(api.StatusCode.ERROR))
            kind = error.reason if isinstance(error, TupletError) else type(error).__name__
            span.set_attribute("error.type", kind)
            raise


def _context_of(parent: Any) -> Any:
    """The context for children of a span. With None, they begin a trace."""
    api = _api()
    return api.set_span_in_context(api.NonRecordingSpan(parent) if parent else api.INVALID_SPAN)


def _writer_of(stored: Any) -> Any:
    """The context of the span that has written a StoredTuple, or None."""
    if not stored.HasField("trace"):
        return None
    api = _api()
    _, trace_id, span_id, flags = (int(each, 16) for each in stored.trace.traceparent.split("-"))
    state = api.TraceState.from_header([stored.trace.tracestate])
    return api.SpanContext(trace_id, span_id, True, api.TraceFlags(flags), state)
