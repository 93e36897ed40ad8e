"""The steps that earlier attempts have left in a job, and whether its handler still fits them.

A step that the handler no longer comes to may have a new name, and would then have its effect twice
(semantics 5.34).
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any, NamedTuple, TypedDict
from urllib.parse import quote

from ._contract import TupletError
from ._step_results import decode_result
from ._values import plain_tuple

# A new step waits this long for parallel branches of the handler to come to their stored steps.
_BRANCHES_SECONDS = 1


class Step(NamedTuple):
    """A step of an earlier attempt. Even if it is not done, it may have taken effect."""

    is_done: bool
    result: Any
    key: str


class StepChanges(TypedDict, total=False):
    """How a handler has changed. In the lists, `mail *` stands for all names that begin like it.

    Attributes:
        renamed: the new name of each old one. Jobs keep the result and the key of the old step.
        added: steps that must also run in jobs that have finished later ones.
        removed: steps that the handler no longer runs.
    """

    renamed: Mapping[str, str]
    added: Sequence[str]
    removed: Sequence[str]


def checked_changes(changes: StepChanges | None) -> StepChanges:
    """Raises TypeError or ValueError if the option `step_changes` is invalid."""
    given: Any = {} if changes is None else changes
    kinds = {"renamed": Mapping, "added": list | tuple | set, "removed": list | tuple | set}
    if not isinstance(given, Mapping) or not all(
        isinstance(names, kinds.get(kind, ())) and all(isinstance(each, str) for each in names)
        for kind, names in given.items()
    ):
        form = '{"renamed": {old: new}, "added": [name], "removed": [name]}'
        raise TypeError(f"step_changes must be like {form}, got {changes!r}")
    renamed = given.get("renamed", {})
    if any(not isinstance(new, str) or new in renamed for new in renamed.values()):
        raise ValueError(f"renamed must have the final name for each old one, got {renamed!r}")
    return changes or {}


def idempotency_key_of(stored: Any) -> str:
    """All SDKs make the same key. The time changes when a job starts over."""
    return f"{stored.original_id or stored.tuple_id}-{stored.written_at.ToMilliseconds()}"


class _WatchedSteps(dict[str, Step]):
    """Reports each name that the program looks up. A handler that only logs its steps knows none."""

    visit: Callable[[str], None]

    def __getitem__(self, name: str) -> Step:
        self.visit(name)
        return super().__getitem__(name)

    def __contains__(self, name: object) -> bool:
        self.visit(str(name))
        return super().__contains__(name)

    def get(self, name: str, default: Any = None) -> Any:
        self.visit(name)
        return super().get(name, default)


class StoredSteps:
    """The steps of earlier attempts, by the names that the present handler gives them."""

    def __init__(self, stored: Any, changes: StepChanges) -> None:
        job, renamed = stored.job, changes.get("renamed", {})
        self._key, self._added = idempotency_key_of(stored), changes.get("added", ())
        self._branches_seconds = _BRANCHES_SECONDS * 2 ** min(stored.failures, 5)
        steps: dict[str, Any] = dict.fromkeys(job.begun_steps)
        steps |= {step.name: step for step in job.steps}
        # By the handler's name: the name in the job. An old one wins.
        self._names = {name: name for name in steps if name not in renamed}
        self._names |= {renamed[name]: name for name in steps if name in renamed}
        self.done = {name: steps[old] for name, old in self._names.items() if steps[old]}
        # The steps that this run must come to before a new one can begin.
        self._unvisited = {
            name: old
            for name, old in self._names.items()
            # `on_dead` does not run the steps of the handler.
            if (not job.HasField("ending") or getattr(steps[old], "undoes", False))
            # A step finishes after those inside it, so an unchanged handler reaches the last one.
            and (not getattr(steps[old], "inner", False) or old == job.steps[-1].name)
            and not _is_listed(changes.get("removed", ()), old)
        }
        self._all_visited: tuple[asyncio.AbstractEventLoop, asyncio.Event] | None = None

    @cached_property
    def listed(self) -> Mapping[str, Step]:
        """See `Claim.steps`."""
        steps = _WatchedSteps()
        steps.visit = self.visit
        for name in self._names:
            is_done = name in self.done
            steps[name] = Step(is_done, self.result(name) if is_done else None, self.key(name))
        return steps

    def name_in_job(self, name: str) -> str:
        return self._names.get(name, name)

    def result(self, name: str) -> Any:
        """What a finished step has returned, or the tuples that a wait has taken."""
        step = self.done[name]
        tuples = [plain_tuple(each) for each in step.tuples] or None
        return decode_result(step.result) if step.HasField("result") else tuples

    def key(self, name: str) -> str:
        return f"{self._key}-{quote(self.name_in_job(name), safe="!*'()")}"

    def visit(self, name: str) -> None:
        """The handler has come to a step. Can be called in any thread."""
        if self._unvisited.pop(name, None) and not self._unvisited and self._all_visited:
            loop, event = self._all_visited
            loop.call_soon_threadsafe(event.set)

    async def admit(self, name: str) -> None:
        """Raises STEP_CHANGED if a step without a result must not run."""
        if name in self._names or _is_listed(self._added, name):
            return
        self._all_visited = self._all_visited or (asyncio.get_running_loop(), asyncio.Event())
        if self._unvisited:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._all_visited[1].wait(), self._branches_seconds)
        if old := next(iter(self._unvisited.copy().values()), None):
            text = (
                f"step {name!r} cannot begin, because the job has step {old!r}, which this run"
                " has not reached"
            )
            fix = (
                f"Give the worker step_changes with 'renamed': {{{old!r}: {name!r}}}, 'added':"
                f" [{name!r}] or 'removed': [{old!r}]. 'removed' also fits a step that only some"
                " runs reach."
            )
            raise TupletError("STEP_CHANGED", text, fix)


def _is_listed(names: Sequence[str], name: str) -> bool:
    return any(name.startswith(x[:-1]) if x.endswith("*") else x == name for x in names)
