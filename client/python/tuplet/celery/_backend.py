"""Stores the results of Celery's tasks as tuples. A result is the tuple (`celery/result`, key, is final, result)."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any

from celery.backends.base import KeyValueStoreBackend
from celery.exceptions import TimeoutError
from celery.result import AsyncResult
from celery.states import EXCEPTION_STATES, PENDING, PROPAGATE_STATES, READY_STATES, SUCCESS
from kombu.exceptions import EncodeError
from kombu.utils.encoding import bytes_to_str

from .._client import masked
from .._contract import TupletError, new_id
from .._values import Matcher, duration_of, plain_tuple, template_of, tuple_of, value_of
from ._chord import Chord, is_too_large
from ._link import Link, link_to, remove
from ._pieces import MissingPiece, discard, pack, pieces, unpack

_RESULT = "celery/result"
# A matcher accepts up to 256 values.
_KEYS_MAX = 256
# The time for a server's answer, after the time that `get` waits.
_ANSWER_SECONDS = 5
# The servers reject leases of more than 100 years. Such results stay forever.
_EXPIRES_SECONDS_MAX = 99 * 365 * 86_400


class _ParentFailed(Exception):
    pass


class Backend(KeyValueStoreBackend):
    """Keeps results in a space, and waits for them there."""

    supports_autoexpire = True
    supports_native_join = True
    supports_result_compression = True
    key_t = str

    def __reduce__(self, args: Any = (), kwargs: Any = None) -> Any:
        return super().__reduce__(args, {**(kwargs or {}), "url": self.url})

    def as_uri(self, include_password: bool = False) -> str:
        url = self.url or "tuplet://"
        return url if include_password else masked(url)

    def prepare_expires(self, value: Any, type: Any = None) -> float | None:
        # The setting can be text from the environment.
        seconds = float(super().prepare_expires(value, type) or 0)
        return seconds if 0 < seconds <= _EXPIRES_SECONDS_MAX else None

    def exception_safe_to_retry(self, exc: Exception) -> bool:
        return isinstance(exc, TupletError) and exc.retryable

    @property
    def link(self) -> Link:
        return link_to(self.url)

    def get(self, key: str) -> Any:
        link, last = self.link, None
        while (found := link.wait(link.space.read((_RESULT, key, bool, Any)))) and found != last:
            with suppress(MissingPiece):  # A new result may have replaced it.
                return unpack(link, link.space, key, found[3])
            last = found
        return None

    def mget(self, keys: Iterable[str]) -> list[Any]:
        return [self.get(key) for key in keys]

    def set(self, key: str, value: Any) -> None:
        self._store(key, True, value, keep=lambda _: False)

    def _store_result(
        self,
        task_id: str,
        result: Any,
        state: str,
        traceback: Any = None,
        request: Any = None,
        **_: Any,
    ) -> Any:
        def store(result: Any, traceback: Any, request: Any) -> None:
            meta = self._get_result_meta(result, state, traceback, request)
            value = self.encode({**meta, "task_id": bytes_to_str(task_id)})
            self._store(self.get_key_for_task(task_id), state in READY_STATES, value, is_success)

        def is_success(old: Any) -> bool:
            # A task that runs again must not overwrite its success.
            return bool(self.decode(old)["status"] == SUCCESS)

        try:
            store(result, traceback, request)
        except TupletError as error:
            if not is_too_large(error):
                raise
            failure = EncodeError(f"cannot store the result of task {task_id}: {error}")
            if state not in EXCEPTION_STATES:
                raise failure from None  # The task fails.
            store(self.prepare_exception(failure), None, None)
        return result

    def _store(self, key: str, is_final: bool, value: Any, keep: Callable[[Any], bool]) -> None:
        """Writes a value, unless `keep` is true for the old one."""
        # Celery acknowledges a task even if it cannot store the result.
        link, lease = self.link, self.expires or None
        space, wait = link.patient, link.wait
        field = pack(link, space, key, value, lease)
        old, new = (_RESULT, key, bool, Any), (_RESULT, key, is_final, field)
        while not wait(space.write_if_absent(new, old, lease=lease)):
            found = wait(space._call("Read", template=template_of(old))).found
            if not found.tuple_id:
                continue
            old_field = plain_tuple(found.tuple)[3]
            with suppress(MissingPiece):
                if keep(unpack(link, space, key, old_field)):
                    return discard(link, key, field)
            version = {"tuple_id": found.tuple_id, "revision": found.revision}
            item = {"tuple": tuple_of(new), "lease": duration_of(lease)}
            try:
                replace = space._call("Replace", operation=new_id(), version=version, **item)
                if wait(replace).HasField("written"):
                    return discard(link, key, old_field)
            except TupletError as error:
                if error.reason != "REVISION_CHANGED":
                    raise

    def delete(self, key: str) -> None:
        for template in (_RESULT, key, bool, Any), pieces(key):
            self.link.wait(remove(self.link.space, template))

    # Waiting

    def wait_for_pending(
        self,
        result: Any,
        timeout: float | None = None,
        interval: float = 0.5,
        no_ack: bool = True,
        on_message: Any = None,
        on_interval: Any = None,
        callback: Any = None,
        propagate: bool = True,
    ) -> Any:
        self._ensure_not_eager()
        for _, meta in self.get_many([result.id], timeout, interval, True, on_message, on_interval):
            result._maybe_set_cache(meta)
            if on_interval and meta["status"] in EXCEPTION_STATES:
                on_interval()  # Raises the error of a parent, for example of a chord's task.
        return result.maybe_throw(propagate=propagate, callback=callback)

    def iter_native(self, result: Any, on_interval: Any = None, **options: Any) -> Iterator[Any]:
        """If the task before a group fails, the group never runs. Its tasks get that failure."""
        parent, pending = getattr(result, "parent", None), {each.id for each in result.results}

        def check() -> None:
            if isinstance(parent, AsyncResult) and parent.state in PROPAGATE_STATES:
                raise _ParentFailed
            if on_interval:
                on_interval()

        try:
            for task_id, meta in super().iter_native(result, on_interval=check, **options):
                pending.discard(task_id)
                yield task_id, meta
        except _ParentFailed:
            yield from ((task_id, parent._get_task_meta()) for task_id in pending)

    def get_many(
        self,
        task_ids: Iterable[str],
        timeout: float | None = None,
        interval: float | None = 0.5,
        no_ack: bool = True,
        on_message: Any = None,
        on_interval: Any = None,
        max_iterations: int | None = None,
        **_: Any,
    ) -> Iterator[tuple[str, Any]]:
        """Yields final results as they arrive. The server waits for the first 256 of them."""
        pending = {self.get_key_for_task(each): each for each in task_ids}
        interval = interval or 0.5
        end, sweep = time.monotonic() + (math.inf if timeout is None else timeout), 0.0
        progress: dict[str, Any] = {}
        sweeps = 0
        while pending:
            keys, now = list(pending), time.monotonic()
            if now < min(sweep, end):
                # A long template is costly, so let several results arrive for each call.
                time.sleep(min(len(keys) - 1, _KEYS_MAX) / 2_000)
                found = self._read(keys[:_KEYS_MAX], True, min(sweep, end) - now)
            else:
                final = bool if on_message else True
                chunks = (keys[at : at + _KEYS_MAX] for at in range(0, len(keys), _KEYS_MAX))
                found = [each for chunk in chunks for each in self._read(chunk, final, 0)]
            for _tag, key, is_final, field in found:
                if key in pending and progress.get(key) != field:
                    if (value := self._unpack(key, field)) is None:
                        time.sleep(interval)  # The next read would return at once.
                        continue
                    meta, progress[key] = self.decode_result(value), field
                    if on_message:
                        on_message(meta)
                    if is_final:
                        del progress[key]
                        yield pending.pop(key), meta
            if pending and now >= end:
                raise TimeoutError("The operation timed out.")
            if pending and now >= sweep:
                sweeps += 1
                if max_iterations and sweeps >= max_iterations:
                    return
                began = time.monotonic()
                if on_interval and sweeps > 1:
                    try:
                        on_interval()
                    except TupletError as error:
                        if not error.retryable:
                            raise
                # For a chord, Celery has just read the result of each of its tasks.
                sweep = time.monotonic() + max(interval, 4 * (time.monotonic() - began))

    def _read(self, keys: list[str], final: Any, wait: float) -> list[Any]:
        """Results with these keys. Empty during an outage."""
        template = template_of(
            (_RESULT, Matcher(any_of={"values": map(value_of, keys)}), final, Any)
        )
        request = {"template": template, "max": len(keys), "timeout": _ANSWER_SECONDS}
        try:
            answer = self.link.wait(self.link.hasty._call("ReadMany", wait=wait, **request))
        except TupletError as error:
            if error.retryable:
                return []
            if error.reason != "REQUEST_TOO_LARGE" or len(keys) == 1:
                raise
            half = len(keys) // 2
            return self._read(keys[:half], final, 0) + self._read(keys[half:], final, 0)
        return [plain_tuple(each.tuple) for each in answer.found]

    def _unpack(self, key: str, field: Any) -> Any:
        """The content of a result. None during an outage, and if another one has replaced it."""
        try:
            return unpack(self.link, self.link.hasty, key, field)
        except (MissingPiece, TupletError) as error:
            if isinstance(error, TupletError) and not error.retryable:
                raise
            return None

    # Chords

    def apply_chord(self, header_result_args: Any, body: Any, **_: Any) -> None:
        Chord(self, header_result_args[0]).begin(header_result_args[1])

    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        Chord(self, group_id).set_size(chord_size)

    def add_to_chord(self, group_id: str, result: Any) -> None:
        Chord(self, group_id).add(result.id)

    def on_chord_part_return(self, request: Any, state: str, result: Any, **_: Any) -> None:
        if request.group and request.id:
            Chord(self, request.group).on_return(request, state, result)

    def _ensure_retryable(self, func: Any, *args: Any, **kwargs: Any) -> Any:
        meta = super()._ensure_retryable(func, *args, **kwargs)
        # Only Celery's check after the loss of a pool process passes this argument. If it finds a
        # result, it acknowledges the task, although the task may not yet have told its chord.
        group_id = "max_retries" in kwargs and isinstance(meta, dict) and meta.get("group_id")
        if group_id and Chord(self, group_id).needs(meta["task_id"]):
            return {"status": PENDING, "result": None}
        return meta
