"""The steps of a job."""

import asyncio
import enum
from dataclasses import make_dataclass

import pytest

import tuplet


async def test_a_retry_skips_finished_steps(space):
    keys = []

    async def charge(key):
        keys.append(key)
        return ("paid", 7)

    async def break_off(claim):
        payment = await claim.step("charge", charge)
        await claim.step("note", keys.append)
        await claim.transact("save", lambda tx: tx.put(("order", 1, "charged", payment)))
        raise tuplet.Failure("a crash", retry_in=0.1)

    def ship(claim):  # In a thread.
        payment = claim.step("charge", keys.append)
        claim.step("ship", keys.append)
        claim.transact("mark", lambda tx: tx.put(("order", 1, "shipped")))
        return [("done", payment, *claim.tuple)]

    await space.define("order", key=1, unique=True)
    async with space.worker(("order", 1, "new"), break_off):
        await space.write(("order", 1, "new"))
        async with space.worker(("order", 1, "charged", list), ship, step_changes={"added": ["*"]}):
            done = await space.take(("done", ...))
    assert done == ("done", ["paid", 7], "order", 1, "charged", ["paid", 7])
    assert [key.split("-")[-1] for key in keys] == ["charge", "note", "ship"], keys


async def test_a_failed_step_is_repeated_before_others_begin(space):
    ran = []

    async def travel(claim):
        async def book(key):
            name = key.split("-")[-1]
            ran.append((claim.failures, name))
            await asyncio.sleep(0)
            if claim.failures == 0 and name == "hotel":
                raise RuntimeError("no room")
            return name != "flight"

        async def eat():
            await claim.step("lunch", book)
            await claim.step("dinner", book)

        ends = await asyncio.gather(claim.step("hotel", book), eat(), return_exceptions=True)
        if isinstance(ends[0], RuntimeError):
            try:
                await claim.step("undo", book)
            except tuplet.TupletError as error:
                assert error.reason == "STEP_FAILED", error
                raise tuplet.Failure(str(error), retry_in=0.1) from None
        assert ends == [True, None], ends
        if not await claim.step("flight", book):
            await claim.step("stay", book)
        return [("travelled", *claim.reasons)]

    async with space.worker(("travel",), travel):
        await space.write(("travel",))
        _, reason = await space.take(("travelled", str))
    assert "step 'undo' cannot begin, because step 'hotel' has failed" in reason, reason
    assert "RuntimeError: no room" in reason, reason
    assert ran == [
        *((0, "hotel"), (0, "lunch")),
        *((1, "hotel"), (1, "dinner"), (1, "flight"), (1, "stay")),
    ], ran


async def test_a_step_of_a_batch_is_stored_with_each_job(space):
    calls = []

    def double(tuples, keys):
        calls.append(len(set(keys)))
        return [2 * n for _, n in tuples]

    def handle(batch):
        results = batch.step("double", double)
        if len(batch) > 1:
            raise RuntimeError("too many")
        return [[("doubled", batch[0].tuple[1], *results)]]

    await space.write_many([("n", n) for n in range(3)])
    async with space.worker(("n", int), handle, batch=3):
        for n in range(3):
            assert await space.take(("doubled", n, int)) == ("doubled", n, 2 * n)
    assert calls == [3]


async def test_a_handler_cannot_catch_its_sleep(space):
    caught = []

    def handle(claim):
        try:
            claim.sleep("a moment", 0.01)
        except Exception as error:
            caught.append(error)
        return [("woken", claim.failures, *claim.steps)]

    async with space.worker(("sleep",), handle):
        await space.write(("sleep",))
        assert await space.take(("woken", ...)) == ("woken", 0, "a moment")
    assert caught == []


async def test_a_lost_claim_without_a_worker_runs_no_step(space):
    await space.write(("order", 1))
    claim = await space.claim(("order", int))
    await space.delete(("order", int))
    keys = []
    with pytest.raises(tuplet.TupletError):
        await claim.step("charge", keys.append)
    assert keys == []
    assert claim.lost


async def test_a_waiting_job_is_listed_and_can_be_redriven(space):
    wanted = ["paid"]

    async def ship(claim):
        await claim.wait_for("payment", (wanted[0], "north"))
        return [("shipped",)]

    await space.write(("paid", "North"))
    async with space.worker(("order", int), ship):
        await space.write(("order", 1))
        while not (queues := (await space.wait_queues(("paid", ...))).queues):
            pass
        assert (queues[0].nearest, queues[0].differing_fields) == (("paid", "North"), [1])
        job = (await space.wait_queues(job=queues[0].waiters[0].id)).job
        assert (job.tuple, job.step, job.amount) == (("order", 1), "payment", None)
        wanted[0] = "settled"
        await space.write(("settled", "north"))
        assert await space.jobs.redrive(("order", int)) == 0
        assert await space.jobs.redrive(job.id) == 0
        assert await space.jobs.redrive(("order", int), states=["waiting"]) == 1
        await space.take(("shipped",))


_ATTEMPT = """
import os, tuplet.sync
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from zoneinfo import ZoneInfo

@(tuplet.step_result if os.environ["KNOWS"] else lambda cls: cls)
@dataclass(frozen=True)
class Receipt:
    lines: tuple
    at: datetime

zones = None, timezone.utc, timezone(timedelta(hours=-3)), ZoneInfo("Europe/Oslo")
result = {"all": [Receipt((1, ("a", [])), datetime(2030, 7, 1, 2, 3, 4, 5, z)) for z in zones]}
with tuplet.sync.connect() as client:
    claim = client.space(os.environ["SPACE"]).claim(("order",))
    try:
        for step in (claim.step, claim.transact):
            print(repr(step(step.__name__, lambda _: print("runs") or result)) == repr(result))
    except tuplet.TupletError as error:
        print(error.reason, error.message)
    claim.release()
"""


async def test_a_result_comes_back_as_it_was_in_each_process(server, space, python):
    def attempt(knows):
        env = {"TUPLET_SERVER": server, "SPACE": space.name, "KNOWS": knows}
        return python("-c", _ATTEMPT, **env).stdout.read()

    await space.write(("order",))
    assert attempt("yes") == "runs\nTrue\n" * 2
    assert attempt("yes") == "True\n" * 2
    assert attempt("").startswith("STEP_CHANGED a step has returned __main__.Receipt")


@pytest.mark.parametrize(
    ("result", "fix"),
    [
        (make_dataclass("Receipt", ["id"])(1), "@tuplet.step_result"),
        (enum.IntEnum("Status", ["PAID"]).PAID, "return its value"),
        ([tuplet.Page([], None)], "a plain tuple"),
        ({"tuplet/date": 1}, "reserved"),
    ],
)
async def test_a_result_that_cannot_come_back_is_refused(space, result, fix):
    await space.write(("order",))
    with pytest.raises(TypeError, match=fix):
        await (await space.claim(("order",))).step("charge", lambda key: result)
