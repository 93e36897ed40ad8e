"""Takes, waits and cancels together with the threads, timeouts and races of asyncio."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager

import pytest

import tuplet.sync


@pytest.mark.parametrize("end", ["cancel", "delete"])
@pytest.mark.parametrize("has_pool", [False, True])
async def test_an_interrupted_job_counts_until_its_thread_has_ended(space, end, has_pool):
    began, interrupted, may_end = asyncio.Queue(), asyncio.Event(), threading.Event()

    async def handle(claim):
        began.put_nowait(may_end.is_set())
        try:
            if has_pool:
                await asyncio.get_running_loop().run_in_executor(pool, may_end.wait, 30)
            else:
                await asyncio.to_thread(may_end.wait, 30)
        finally:
            interrupted.set()

    await space.write_many([("print", 1), ("print", 2)])
    with ThreadPoolExecutor() as pool:
        async with space.worker(("print", int), handle):
            await began.get()
            await getattr(space, end)(("print", 1))
            await interrupted.wait()
            await space.read(("print", 2), states=["claimed"], wait=0.3)
            may_end.set()
            assert await began.get()


async def test_a_step_can_await_a_cancel(space):
    began = asyncio.Event()

    async def handle(claim):
        async def render(key):
            began.set()
            return (await claim.wait_lost()).reason

        await claim.step("render", render)

    def undo(claim):
        return [("undone", claim.steps["render"].result, claim.wait_lost(0))]

    await space.write(("film",))
    async with space.worker(("film",), handle, on_dead=undo):
        await began.wait()
        await space.cancel(("film",))
        assert await space.take(("undone", ...), wait=30) == ("undone", "JOB_CANCELLED", None)


def test_a_claim_without_a_worker_can_wait_for_its_loss(server, create_space):
    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        space.write(("film",))
        claim = space.claim(("film",))
        assert claim.wait_lost(0.01) is None
        space.delete(("film",))
        assert claim.wait_lost().reason == claim.lost.reason == "TUPLE_DELETED"


@asynccontextmanager
async def _limit():
    async with asyncio.timeout_at(asyncio.get_running_loop().time() + 60):
        yield


async def _in_timeout(wait):
    async with _limit():
        await wait


async def _in_group(wait):
    async with asyncio.TaskGroup() as group:
        group.create_task(wait)


async def _in_gather(wait):
    await asyncio.gather(wait, asyncio.Future())


async def _in_race(wait):
    done, _ = await asyncio.wait([asyncio.create_task(wait)], timeout=60)
    done.pop().result()


async def _as_completed(wait):
    await next(asyncio.as_completed([wait], timeout=60))


async def _in_background(wait):
    task = asyncio.create_task(wait)
    while not task.done():
        await asyncio.sleep(0)
    task.result()


@pytest.mark.parametrize(
    "wait",
    [
        lambda claim: _in_timeout(claim.wait_for("approval", ("approved",))),
        lambda claim: _in_timeout(claim.transact("hold", lambda tx: tx.take(("seat",)))),
        lambda claim: _in_timeout(claim.complete(lambda tx: tx.take(("seat",)))),
        lambda claim: _in_timeout(_in_group(claim.sleep("nap", 99))),
        lambda claim: asyncio.wait_for(claim.sleep("nap", 99), 60),
        lambda claim: _in_race(claim.sleep("nap", 99)),
        lambda claim: _as_completed(claim.sleep("nap", 99)),
        lambda claim: _in_background(claim.sleep("nap", 99)),
        lambda claim: _in_gather(claim.sleep("nap", 99)),
    ],
)
async def test_a_wait_that_would_defeat_the_code_around_it_fails(space, wait):
    async def handle(claim):
        await wait(claim)

    errors = asyncio.Queue()
    await space.write(("order",))
    async with space.worker(("order",), handle, on_failure=lambda e, _: errors.put_nowait(e)):
        error = await asyncio.wait_for(errors.get(), 10)
    assert "a job cannot wait" in str(error) and "wait=seconds" in str(error)


async def test_a_timeout_that_is_not_around_a_wait_does_not_matter(space):
    async def handle(claim):
        await _in_timeout(claim.transact("note", lambda tx: tx.write(("note",))))
        async with asyncio.TaskGroup() as group:
            other = group.create_task(_in_timeout(asyncio.Future()))
            await claim.sleep("nap", 0.01)
            other.cancel()
        return [("done", claim.failures)]

    await space.write(("order",))
    async with space.worker(("order",), handle):
        assert await space.take(("done", int), wait=30) == ("done", 0)


async def test_a_take_that_has_lost_a_race_leaves_its_tuple_until_it_is_awaited(space):
    events = await space.notify(("b",), kinds=["returned"])
    await space.write(("a",))
    takes = [asyncio.create_task(space.take((tag,))) for tag in "ab"]
    await asyncio.wait(takes, return_when=asyncio.FIRST_COMPLETED)
    await space.write(("b",))
    await asyncio.wait_for(anext(events), 10)
    assert await space.count(("b",), states=["ready"]) == 1
    assert await takes[1] == ("b",)


async def test_only_one_take_wins_a_race(space):
    for n in range(10):
        takes = [asyncio.create_task(space.take((tag, n))) for tag in "ab"]
        written = asyncio.create_task(space.write_many([("a", n), ("b", n)]))
        done, pending = await asyncio.wait(takes, return_when=asyncio.FIRST_COMPLETED)
        assert len(done) == 1
        await written
        pending.pop().cancel()
        assert await space.take((str, n), wait=10) not in (None, done.pop().result())


async def test_a_timeout_during_a_commit_loses_no_taken_tuple(space, monkeypatch):
    async def commit(transaction):
        answer = await original(transaction)
        limit.reschedule(0)
        while not limit.expired():
            await asyncio.sleep(0)
        return answer

    original = space._commit
    monkeypatch.setattr(space, "_commit", commit)
    await space.write_many([("seat", 1), ("seat", 2)])
    async with asyncio.timeout(None) as limit:
        seat = await space.transact(lambda tx: tx.take(("seat", 1)))
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(None) as limit:
            other = await space.transact(lambda tx: tx.take(("seat", 2)))
            await asyncio.Future()
    assert (seat, other) == (("seat", 1), ("seat", 2))
