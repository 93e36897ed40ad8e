"""Jobs whose handler, fields or schedule change while they are in the space."""

import asyncio
import math
from dataclasses import dataclass

import pytest

from tuplet import TupletError, where


async def attempt(space, *names, **changes):
    """Runs these steps in a claim of the job, and returns the keys that each one has stored."""
    claim = await space.claim(("order",), step_changes=changes)
    try:
        return [await claim.step(name, str) for name in names]
    finally:
        await claim.release()


@pytest.fixture
async def charged(space):
    await space.write(("order",))
    return await attempt(space, "charge", "mail 1")


@pytest.mark.parametrize(
    "call",
    [
        lambda claim: claim.step("pay", pytest.fail),
        lambda claim: claim.transact("pay", pytest.fail),
        lambda claim: claim.wait_for("pay", ("paid",)),
    ],
)
async def test_a_new_step_fails_while_a_stored_one_is_skipped(space, charged, call):
    claim = await space.claim(("order",))
    assert [name for name, step in dict(claim.steps).items() if step.is_done] == [
        "charge",
        "mail 1",
    ]
    with pytest.raises(TupletError, match="STEP_CHANGED: step 'pay'.*'charge'.*step_changes"):
        await call(claim)


async def test_a_renamed_step_keeps_its_result_and_its_key(space, charged):
    claim = await space.claim(("order",), step_changes={"renamed": {"charge": "pay"}})
    assert claim.steps["pay"] == (True, charged[0], charged[0]) and "charge" not in claim.steps
    assert await claim.step("pay", pytest.fail) == charged[0]


async def test_a_renamed_step_in_doubt_runs_again_under_its_old_name(space):
    await space.write(("order",))
    claim = await space.claim(("order",))
    with pytest.raises(ValueError):
        await claim.step("charge", int)
    await claim.release()
    [key] = await attempt(space, "pay", renamed={"charge": "pay"})
    claim = await space.claim(("order",))
    assert key.endswith("-charge") and claim.steps == {"charge": (True, key, key)}


async def test_steps_can_be_added_and_removed(space, charged):
    keys = await attempt(space, "check", "charge", "ship", added=["check"], removed=["mail *"])
    assert [key.split("-")[-1] for key in keys] == ["check", "charge", "ship"]


async def test_a_lookup_or_a_parallel_branch_names_a_stored_step(space, charged):
    claim = await space.claim(("order",))
    assert claim.steps.get("charge")
    keys = await asyncio.gather(claim.step("ship", str), claim.step("mail 1", str))
    assert keys[0].endswith("-ship")


async def test_a_step_inside_another_need_not_be_named(space):
    await space.write(("order",))
    claim = await space.claim(("order",))

    async def book(key):
        await claim.step("hotel", str)
        await claim.transact("seat", lambda tx: tx.write(("seat",)))

    await claim.step("book", book)
    await claim.release()
    assert (await attempt(space, "book", "ship"))[1].endswith("-ship")


async def test_on_dead_must_name_only_its_own_steps(space, charged):
    errors = asyncio.Queue()

    async def undo(claim):
        await claim.step("repay" if len(claim.steps) > 2 else "refund", str)
        await claim.snooze(0)

    options = {"on_dead": undo, "on_failure": lambda error, _: errors.put_nowait(error)}
    claim = await space.claim(("order",))
    await space.cancel(("order",))
    async with space.worker(("order",), print, **options):
        await claim.release()
        assert "the job has step 'refund'" in (await errors.get()).message


@pytest.mark.parametrize(
    "changes", [{"renamed": {"a": "b", "b": "c"}}, {"added": "check"}, {"remove": []}, ["a"]]
)
async def test_invalid_step_changes_are_refused(space, changes):
    with pytest.raises((TypeError, ValueError), match="renamed"):
        space.worker(("order",), print, step_changes=changes)


async def test_an_update_of_a_job_with_steps_must_keep_them(space):
    await space.write(("train", 2))
    claim = await space.claim(("train", int))
    await claim.step("borrow", str)
    await claim.release()
    with pytest.raises(TupletError, match="JOB_HAS_STEPS"):
        await space.update(("train", int), {1: 6})
    await space.transact(lambda tx: tx.update(("train", int), {1: 6}, keep_steps=True))
    assert await space.count(("train", 6)) == 1


async def test_an_update_must_decide_about_a_lease_even_if_a_field_has_that_name(space):
    @dataclass
    class Car:
        id: int
        lease: str

        def __post_init__(self):
            assert self.lease

    await space.define(Car, key="id", unique=True)
    one = where(Car, id=1)
    await space.put(Car(1, "offered"), lease=60)
    assert await space.update(one, lease="held", keep_lease=True)
    with pytest.raises(TupletError, match="UPDATE_AMBIGUOUS"):
        await space.update(one, lease="signed")
    assert await space.update(one, {"lease": "signed"}, lease=math.inf)
    assert await space.update(one, lease="paid")
    assert await space.get(Car, 1) == Car(1, "paid")


async def test_a_schedule_that_has_stopped_is_listed_with_its_error(space):
    @dataclass
    class Report:
        day: int

    await space.schedules.set("daily", 1, ("report", "monday"))
    await space.define(Report)
    await space.read(("tuplet/schedule", ...), states=["dead"], wait=30)
    [schedule] = await space.schedules.list()
    assert schedule.next is None and "day" in schedule.error


async def test_a_repeated_cancel_counts_the_jobs_of_its_first_attempt(space, monkeypatch):
    async def send_twice(*call, **options):
        await send(*call, **options)
        return await send(*call, **options)

    await space.write_many([("mail", 1), ("mail", 2)])
    send = space._client._send
    monkeypatch.setattr(space._client, "_send", send_twice)
    assert await space.cancel(("mail", int)) == 2
