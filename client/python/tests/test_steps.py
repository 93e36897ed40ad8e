"""The steps of a job."""

import asyncio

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
        async with space.worker(("order", 1, "charged", list), ship):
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
    await space.cancel(("order", int))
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
