"""Retries jobs, searches finished ones, and manages the schedules that write new ones."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Generic

from ._awaiting import must_await
from ._borrowed_tags import check_borrowed
from ._contract import TupletError, names, new_id, number
from ._grid import Grid
from ._named import T
from ._scopes import check_scope
from ._step_results import decode_result
from ._values import (
    Fields,
    Seconds,
    Template,
    duration_of,
    listed_tuple,
    plain_tuple,
    states_of,
    template_of,
    tuple_of,
    value_of,
)

# One call can change millions of jobs.
_CHANGE_SECONDS = 300


@dataclass(frozen=True)
class Attempt:
    """One attempt at a finished job.

    Attributes:
        failed_at: None if the claim lasted until the end of the job.
        worker: the address and user of the client. None without the right to observe the space.
        reason: why it failed.
    """

    started_at: datetime
    failed_at: datetime | None
    worker: str | None
    reason: str | None


@dataclass(frozen=True)
class FinishedJob(Generic[T]):
    """A finished job.

    Attributes:
        outcome: `completed`, `taken`, `failed`, `cancelled`, `dead`, `deleted` or `expired`.
        reason: why it failed, or was cancelled or deleted.
        attempts: the last 10, the oldest first: the failed claims, and the final one.
        steps: the results of its finished steps, by name.
    """

    id: int
    tuple: T
    outcome: str
    written_at: datetime
    ended_at: datetime
    reason: str | None
    attempts: list[Attempt]
    steps: dict[str, Any]


@must_await
class Jobs:
    """`space.jobs`. After an error, a call may have changed some jobs: call it again."""

    def __init__(self, space: Grid) -> None:
        self._space = space

    async def redrive(
        self,
        template: Template | int,
        *,
        retry_in: Seconds | None = None,
        states: Iterable[str] | None = None,
    ) -> int:
        """Retries jobs that are dead or awaiting a retry, by template or id. Returns the count.

        `states` selects among "dead", "delayed" and "waiting". A waiting job runs again, so that a
        new handler can wait for something else. Default: the first two.
        """
        retry = {"retry_in": duration_of(retry_in)}
        if not isinstance(template, int):
            return await self._change(template, states, retry=retry)
        if template < 1:
            raise ValueError(f"an id must be at least 1, got {template}")
        chosen = states_of(["dead", "delayed"] if states is None else states)
        dead, delayed, waiting = states_of(["dead", "delayed", "waiting"])
        search = {"template": template_of((...,)), "states": [dead, delayed, waiting]}
        found = (await self._space._call("Read", tuple_id=template, **search)).found
        # A delayed job that has not failed must keep its delay.
        if not any(
            job.state in chosen and (job.state != delayed or job.failures > 0) for job in found
        ):
            return 0
        error = await self._space._settle(found[0], release=retry)
        if error and error.reason != "CLAIM_LOST":
            raise error
        return 0 if error else 1

    async def history(
        self,
        template: Template[T] = (...,),
        *,
        since: datetime | timedelta | None = None,
        until: datetime | timedelta | None = None,
        outcomes: Iterable[str] | None = None,
        containing: Any = ...,
        limit: int | None = None,
    ) -> list[FinishedJob[T]]:
        """Returns matching finished jobs, newest first. The space must keep them (`--keep-done`).

            for job in await space.jobs.history(("order", 17, ...), since=timedelta(days=7)):
                print(job.ended_at, job.outcome, job.reason)

        Args:
            since: only jobs that ended at this time or later. A timedelta says how long ago.
            until: only jobs that ended before this time.
            outcomes: see `FinishedJob`. Default: all.
            containing: only tuples with this value in any field, list or dict.
            limit: the maximum number of jobs. Default: all.
        """
        if limit is not None and limit < 1:
            raise ValueError(f"limit must be at least 1, got {limit}")
        request = self._search(template, since, until, outcomes, containing)
        jobs: list[FinishedJob[T]] = []
        while True:
            request["limit"] = 1000 if limit is None else min(limit - len(jobs), 1000)
            page = await self._space._client._call("SearchHistory", **request)
            jobs += (finished_job(job, template) for job in page.jobs)
            if not page.next_page_token or len(jobs) == limit:
                return jobs
            request["page_token"] = page.next_page_token

    async def remove_history(
        self,
        template: Template,
        *,
        since: datetime | timedelta | None = None,
        until: datetime | timedelta | None = None,
        outcomes: Iterable[str] | None = None,
        containing: Any = ...,
    ) -> int:
        """Removes all jobs that `history` would find, and returns their number.

        If an answer was lost, it removes them all, and raises OUTCOME_UNKNOWN. After other errors,
        some jobs may be removed: call it again.
        """
        search = self._search(template, since, until, outcomes, containing)
        check_borrowed(self._space.name, "RemoveHistory", search)
        count = 0
        doubts: list[TupletError] = []
        while True:
            page = await self._space._client._call("RemoveHistory", search=search, doubts=doubts)
            count += int(page.count)
            if not page.next_page_token and doubts:
                text = f"the matching jobs are removed, at least {count}, but an answer was lost"
                raise TupletError("OUTCOME_UNKNOWN", text, "Do not rely on their number.", False)
            if not page.next_page_token:
                return count
            search["page_token"] = page.next_page_token

    def _search(
        self,
        template: Template,
        since: datetime | timedelta | None,
        until: datetime | timedelta | None,
        outcomes: Iterable[str] | None,
        containing: Any,
    ) -> Any:
        check_scope(self._space)
        numbers = [number("JobOutcome", outcome) for outcome in outcomes or ()]
        if outcomes is not None and not numbers:  # To the server, no outcomes mean all.
            raise ValueError("outcomes must not be empty; leave it out to select all jobs")
        return dict(
            space=self._space.name,
            template=template_of(template),
            since=time_of(since),
            until=time_of(until),
            outcomes=numbers,
            containing=[] if containing is ... else [value_of(containing)],
        )

    async def _end(self, kind: str, target: Any, reason: str, states: Iterable[str] | None) -> int:
        """Cancels or deletes the matches of a template, or the tuple with an id."""
        if not isinstance(target, int):
            return await self._change(target, states, **{kind: {"reason": reason}})
        if states is not None:
            raise ValueError("states needs a template, not an id")
        request = {"tuple_id": target, "reason": reason, "delete": kind == "delete"}
        return int((await self._space._call("Cancel", operation=new_id(), **request)).cancelled)

    async def _change(
        self, template: Any, states: Iterable[str] | None = None, **change: Any
    ) -> int:
        request = {"template": template_of(template), "states": states_of(states or ()), **change}
        if states is not None and not request["states"]:
            return 0  # To the server, no states mean all.
        answer = await self._space._call("ChangeJobs", wait=_CHANGE_SECONDS, **new_id(), **request)
        return int(answer.count)


@dataclass(frozen=True)
class Schedule:
    """A schedule: see `Schedules.set`.

    Attributes:
        next: its next run, or None if it is paused or has stopped.
        error: why it has stopped, for example because its tuple no longer fits. Set it again.
    """

    name: str
    when: str | timedelta
    time_zone: str
    tuple: tuple[Any, ...]
    next: datetime | None
    error: str | None = None


@must_await
class Schedules:
    """`space.schedules`. The servers run them, even while no client is connected."""

    def __init__(self, space: Grid) -> None:
        self._space = space

    async def set(
        self,
        name: str,
        when: str | Seconds,
        fields: Fields,
        *,
        time_zone: str = "",
        paused: bool | None = None,
    ) -> datetime | None:
        """Creates or changes a schedule that writes a tuple. Returns the time of its next run.

        `when` is an interval, or a cron expression such as `0 9 * * 1`, by default in UTC. A run is
        skipped while the tuple of the last one is still in the space.
        """
        request: Any = {"cron": when} if isinstance(when, str) else {"every": duration_of(when)}
        request.update(name=name, tuple=tuple_of(fields), time_zone=time_zone, paused=paused)
        answer = await self._space._call("SetSchedule", **request)
        return answer.next.ToDatetime(UTC) if answer.HasField("next") else None

    async def list(self) -> Sequence[Schedule]:
        """Returns all schedules."""
        template = ("tuplet/schedule", str, int, Any, str, list, Any)
        states = ["ready", "handed", "claimed", "delayed", "waiting", "dead"]
        search = {"template": template_of(template), "states": states_of(states), "limit": 1_000}
        page = await self._space._call("Read", page_token="", **search)
        found, newest = [*page.found], {}
        while page.next_page_token:
            page = await self._space._call("Read", page_token=page.next_page_token, **search)
            found += page.found
        # While it is changed, a schedule has several versions.
        for stored in sorted(found, key=lambda each: plain_tuple(each.tuple)[1:3]):
            _, name, _, when, zone, fields, due = plain_tuple(stored.tuple)
            if due is not None:
                when = when if isinstance(when, str) else timedelta(milliseconds=when)
                is_dead = names("TupleState")[stored.state] == "dead"
                error = "".join(stored.job.reasons[-1:]) if is_dead else None
                due = None if is_dead else due or None
                newest[name] = Schedule(name, when, zone, tuple(fields), due, error)
        return list(newest.values())

    async def delete(self, name: str) -> bool:
        """Removes a schedule. Returns whether it existed."""
        return bool((await self._space._call("DeleteSchedule", name=name)).deleted)


def finished_job(job: Any, template: Template[T] = ()) -> FinishedJob[T]:
    return FinishedJob(
        id=job.stored.tuple_id,
        tuple=listed_tuple(job.stored.tuple, template),
        outcome=names("JobOutcome")[job.outcome],
        written_at=job.stored.written_at.ToDatetime(UTC),
        ended_at=job.ended_at.ToDatetime(UTC),
        reason=job.reason or None,
        attempts=[
            Attempt(
                started_at=each.started_at.ToDatetime(UTC),
                failed_at=each.failed_at.ToDatetime(UTC) if each.HasField("failed_at") else None,
                worker=each.worker or None,
                reason=each.reason or None,
            )
            for each in job.attempts
        ],
        steps={
            step.name: decode_result(step.result, needs_classes=False)
            if step.HasField("result")
            else None
            for step in job.steps
            if not step.name.startswith("tuplet/")
        },
    )


def time_of(time: datetime | timedelta | None) -> Any:
    """A Timestamp message. A timedelta says how long ago."""
    if time is None:
        return None
    if isinstance(time, timedelta):
        time = datetime.now(UTC) - time
    if not isinstance(time, datetime) or time.utcoffset() is None:
        raise TypeError(f"expected a timedelta, or a datetime with a time zone, got {time!r}")
    return value_of(time).timestamp_value
