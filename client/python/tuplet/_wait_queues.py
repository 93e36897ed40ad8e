"""What jobs and transactions wait for: see `Space.wait_queues`."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from ._values import plain, plain_tuple


@dataclass(frozen=True)
class Waiter:
    """A job or a call in a wait queue.

    Attributes:
        id: the id of the job. None for a call.
        tuple: the job, or only its tag if it is large.
        step: the name of its `wait_for`. None for a transaction and a call.
        template: the Template message of what it needs. None if it waits for a change of its reads.
        count: how many matches it needs at once.
        amount: what its increment adds.
        due: when the wait of the job ends, because of its timeout or its deadline.
        is_woken: whether it was told to run again, but has not come yet.
    """

    id: int | None
    tuple: tuple[Any, ...] | None
    step: str | None
    template: Any
    count: int
    takes: bool
    amount: float | None
    priority: float
    since: datetime
    due: datetime | None
    is_woken: bool


@dataclass(frozen=True)
class WaitQueue:
    """The waiters for one shared thing.

    Attributes:
        template: the Template message of its waiters, without minimums and maximums.
        waiting: the number of waiters.
        since: when the longest wait began.
        waiters: the first 10, in the order in which they will be served.
        blocked_since: with `overtake=False`, since when the first waiter blocks the others.
        supply: the number of free matches. There may be more if `is_supply_truncated`.
        example: one of them, such as the record.
        nearest: if no tuple matches, the most similar one with the same tag.
        differing_fields: the positions at which `nearest` differs.
    """

    template: Any
    waiting: int
    since: datetime
    waiters: list[Waiter]
    blocked_since: datetime | None
    supply: int
    is_supply_truncated: bool
    example: tuple[Any, ...] | None
    nearest: tuple[Any, ...] | None
    differing_fields: list[int]


@dataclass(frozen=True)
class WaitQueues:
    """The answer of `Space.wait_queues`.

    Attributes:
        is_truncated: whether queues or waiters are left out.
        job: the job that was asked for. None if it does not wait.
        ahead: how many waiters come before it.
    """

    queues: list[WaitQueue]
    is_truncated: bool
    job: Waiter | None
    ahead: int


def wait_queues_of(answer: Any) -> WaitQueues:
    queues = [_queue(each) for each in answer.queues]
    return WaitQueues(queues, answer.truncated, _optional(answer, "job", _waiter), answer.ahead)


def _queue(queue: Any) -> WaitQueue:
    return WaitQueue(
        template=queue.template,
        waiting=queue.waiting,
        since=_time(queue.since),
        waiters=[_waiter(each) for each in queue.waiters],
        blocked_since=_optional(queue, "blocked_since", _time),
        supply=queue.supply,
        is_supply_truncated=queue.supply_truncated,
        example=_optional(queue, "example", plain_tuple),
        nearest=_optional(queue, "nearest", plain_tuple),
        differing_fields=list(queue.differing_fields),
    )


def _waiter(waiter: Any) -> Waiter:
    return Waiter(
        id=waiter.job_id or None,
        tuple=_optional(waiter, "job", plain_tuple),
        step=waiter.step or None,
        template=_optional(waiter, "template", lambda template: template),
        count=waiter.count,
        takes=waiter.takes,
        amount=_optional(waiter, "amount", plain),
        priority=_optional(waiter, "priority", plain) or 0,
        since=_time(waiter.since),
        due=_optional(waiter, "due", _time),
        is_woken=waiter.woken,
    )


def _optional(message: Any, field: str, decode: Any) -> Any:
    return decode(getattr(message, field)) if message.HasField(field) else None


def _time(at: Any) -> datetime:
    time: datetime = at.ToDatetime(UTC)
    return time
