"""Chords: counts each of their tasks once, and sends the callback once.

All tuples begin with `celery/chord` and the id of the group:

    "size", n                       the chord is open; the task that ends it claims this tuple
    "part", task id, index, result  a task has returned
    "added", task id                a task of `add_to_chord`
    "header", results               the chord has begun; None unless its header contains groups
    "ended"                         replaces "size", in one step with the writing of the callback

Every step can be repeated, so a task that runs again after a crash continues where it stopped.
"""

from __future__ import annotations

import asyncio
import math
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from celery.canvas import maybe_signature
from celery.exceptions import ChordError
from celery.result import ResultSet, allow_join_result, result_from_tuple
from celery.states import EXCEPTION_STATES, FAILURE, PROPAGATE_STATES
from celery.utils.functional import _regen

from .._contract import TupletError, log
from .._values import duration_of, limit_of, template_of, tuple_of
from ._link import held, read_all, remove
from ._pieces import pack, pieces, unpack

if TYPE_CHECKING:
    from ._backend import Backend

_CHORD = "celery/chord"
# A chord that never ends is removed after this time. `result_expires` could be too short for it.
_OPEN_SECONDS = 30 * 86_400
# A task that returns again within this time sees that its chord has ended. Later it does no harm
# either, because the size is missing, but its part stays until it expires.
_ENDED_SECONDS = 3_600
# If a process dies while it ends a chord, another one can continue after this time.
_CLAIM_SECONDS = 10
# The groups whose chords this thread is ending. The failure of a callback can lead back to them.
_ending: ContextVar[tuple[str, ...]] = ContextVar("ending", default=())


def is_too_large(error: TupletError) -> bool:
    return error.reason in ("TUPLE_TOO_LARGE", "REQUEST_TOO_LARGE")


class Chord:
    """The state of a chord in the space."""

    def __init__(self, backend: Backend, group_id: str) -> None:
        self._backend = backend
        self._id = group_id
        self._key = _CHORD, backend.get_key_for_group(group_id)
        self._link = backend.link
        self._wait = self._link.wait

    def begin(self, results: Any) -> None:
        space = self._link.space
        if self._wait(space.read((*self._key, "ended"))):
            # The same signature is applied again.
            self._clear(space)
            self._wait(remove(space, (*self._key, "ended")))
        header = None
        # A generator must not run before its tasks are sent.
        if not isinstance(results, _regen) and any(isinstance(r, ResultSet) for r in results):
            header = self._backend.encode([each.as_tuple() for each in results])
        self._write(space, ("header",), header)

    def set_size(self, size: int) -> None:
        """Celery calls this before it sends the last task."""
        space = self._link.space
        if not self._write(space, ("size",), size):
            old, new = (*self._key, "size", int), (*self._key, "size", size)
            self._wait(space._call("Replace", template=template_of(old), tuple=tuple_of(new)))

    def add(self, task_id: str) -> None:
        self._write(self._link.space, ("added", task_id))

    def needs(self, task_id: str) -> bool:
        """Whether the chord could wait forever unless this task reports to it again."""
        space = self._link.patient
        if not self._wait(space.read((*self._key, "part", task_id, ...))):
            return bool(self._wait(space.read((*self._key, "header", Any))))
        return self._is_complete()

    def on_return(self, request: Any, state: str, result: Any) -> None:
        backend, space = self._backend, self._link.patient
        if self._id in _ending.get():
            return
        part, index = ("part", str(request.id)), request.group_index
        try:
            encoded = backend.encode([state, backend.encode_result(result, state)])
            self._write(space, part, index, encoded)
        except Exception as error:
            if isinstance(error, TupletError) and not is_too_large(error):
                raise
            failure = backend.prepare_exception(ChordError(f"cannot store its result: {error}"))
            self._write(space, part, index, backend.encode([FAILURE, failure]))
        # If another task has the claim, it may die. So this one waits until the chord has ended.
        while self._is_complete():
            template = template_of((*self._key, "size", int))
            limits = {"timeout": duration_of(_CLAIM_SECONDS), "crashes_max": limit_of(0)}
            answer = self._wait(space._call("Take", wait=0.2, template=template, claim=limits))
            if answer.HasField("found"):
                self._end(answer.found, maybe_signature(request.chord, app=backend.app))

    def _is_complete(self) -> bool:
        """Whether all tasks have returned, and the chord is still open. Clears an ended chord."""
        space = self._link.patient
        size = self._wait(space.read((*self._key, "size", int)))
        if size is None:
            if self._wait(space.read((*self._key, "ended"))):
                self._clear(space)
            return False
        # A task adds others before it returns, so these are counted last.
        more = self._wait(space.count((*self._key, "part", ...))) - size[3]
        return more >= 0 and more >= self._wait(space.count((*self._key, "added", str)))

    def _end(self, claimed: Any, callback: Any) -> None:
        """Sends the callback or its errbacks, and ends the chord in the same step."""
        space = self._link.patient
        keeping = self._link.start(self._keep(claimed))
        ending = _ending.set((*_ending.get(), self._id))

        def end_with(send: Any) -> None:
            ended = tuple_of((*self._key, "ended"))
            tasks: list[dict[str, Any]] = []
            holding = held.set((self._link, tasks))
            try:
                send()
            finally:
                held.reset(holding)
            tasks.append({"tuple": ended, "lease": duration_of(_ENDED_SECONDS)})
            end = space._settle(claimed, timeout=_CLAIM_SECONDS, complete={"results": tasks})
            if (error := self._wait(end)) and error.reason != "CLAIM_LOST":
                raise error

        try:
            end_with(lambda: callback.delay(self._results()))
        except Exception as error:
            log.exception("chord %s failed: %r", self._id, error)
            is_known = isinstance(error, ChordError)
            failure = error if is_known else ChordError(f"Callback error: {error!r}")
            end_with(lambda: self._backend.chord_error_from_stack(callback, failure))
        finally:
            _ending.reset(ending)
            keeping.cancel()

    async def _keep(self, claimed: Any) -> None:
        while True:
            await asyncio.sleep(_CLAIM_SECONDS / 5)
            extend = duration_of(_CLAIM_SECONDS)
            await self._link.hasty._settle(claimed, timeout=_CLAIM_SECONDS, extend=extend)

    def _results(self) -> list[Any]:
        """The argument of the callback. Raises ChordError if a task has failed."""
        backend, space = self._backend, self._link.patient
        parts = self._wait(read_all(space, (*self._key, "part", ...)))
        parts.sort(key=lambda part: math.inf if part[4] is None else part[4])
        values = {}
        for *_, task_id, _index, encoded in parts:
            state, value = self._decode(encoded)
            if state in EXCEPTION_STATES:
                value = backend.exception_to_python(value)
            if state in PROPAGATE_STATES:
                raise ChordError(f"Dependency {task_id} raised {value!r}") from value
            values[task_id] = value
        header = self._wait(space.read((*self._key, "header", Any)))
        if header is None or header[3] is None:
            return list(values.values())

        def value_of(result: Any) -> Any:
            if isinstance(result, ResultSet):
                return [value_of(each) for each in result.results]
            if result.id in values:
                return values[result.id]
            with allow_join_result():
                return result.get(timeout=backend.app.conf.result_chord_join_timeout)

        return [value_of(result_from_tuple(r, backend.app)) for r in self._decode(header[3])]

    def _decode(self, field: Any) -> Any:
        return self._backend.decode(unpack(self._link, self._link.patient, self._key[1], field))

    def _write(self, space: Any, name: tuple[str, ...], *content: Any) -> bool:
        """Writes a tuple, unless there is one with this name."""
        key, lease = (*self._key, *name), max(_OPEN_SECONDS, self._backend.expires or 0)
        fields = [pack(self._link, space, self._key[1], each, lease) for each in content]
        return self._wait(space.write_if_absent((*key, *fields), (*key, ...), lease=lease))

    def _clear(self, space: Any) -> None:
        """Removes all tuples but "ended", which has only three fields."""
        self._wait(remove(space, (*self._key, str, Any, ...)))
        self._wait(remove(space, pieces(self._key[1])))
