"""How a discarded run and the handler of a waiting job end (decision 0034)."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

import tuplet.sync


async def test_failed_runs_leak_no_limiter_and_end_their_other_tasks(space):
    limiter, caught = asyncio.Semaphore(8), []

    async def price(tx, item):
        async with limiter:
            try:
                found = await tx.get("item", item)
            except Exception as error:
                caught.append(error)
            if found is None:
                raise LookupError("unknown item")
            return found[2]

    def check_out(items):
        return space.transact(lambda tx: asyncio.gather(*(price(tx, each) for each in items)))

    await space.define("item", key=1, unique=True)
    await space.write_many([("item", n, 5) for n in range(11)])
    for _ in range(10):
        with pytest.raises(LookupError):
            await check_out([999, *range(11)])
    assert await asyncio.wait_for(check_out([1, 2]), 30) == [5, 5]
    assert caught == []


def test_the_threads_of_a_discarded_run_end(server, create_space):
    ends = []

    def late(tx, waits):
        waits.wait()
        for call in (tx.count, lambda: tx.write(("ticket",))):
            try:
                call()
            except BaseException as error:
                ends.append(isinstance(error, Exception))

    def sell(tx):
        with ThreadPoolExecutor() as threads:
            threads.submit(late, tx, waits := threading.Event())
            try:
                tx.take(("seat",))
            finally:
                waits.set()

    with tuplet.sync.connect(server) as client:
        with pytest.raises(tuplet.TupletError, match="TUPLE_MISSING"):
            client.space(create_space()).transact(sell, wait=0)
    assert ends == [False, False]


async def _run_job(space, handler):
    """Runs a handler until it returns `done`, and returns all tuples. No attempt may fail."""
    failures = []
    await space.write(("job",))
    async with space.worker(("job",), handler, on_failure=lambda e, _: failures.append(e)):
        assert await space.take(("done",), wait=30)
    assert failures == []
    return await space.read_many((...,))


async def test_a_waiting_job_frees_its_limiter_without_a_warning(space, logged):
    limiter = asyncio.Semaphore(1)

    async def handle(claim):
        async with limiter:
            try:
                await claim.sleep("nap", 0.01)
            finally:
                await asyncio.sleep(0.01)
        return [("done",)]

    assert (await _run_job(space, handle), logged()) == ([], "")


async def test_other_tasks_of_a_waiting_job_get_no_ordinary_error(space, logged):
    async def beat(claim):
        while not claim.steps:
            try:
                await claim.extend(60)
            except Exception:
                await space.write(("refund",))
            await asyncio.sleep(0)

    async def handle(claim):
        async with asyncio.TaskGroup() as group:
            group.create_task(beat(claim))
            group.create_task(claim.sleep("nap", 0.01))
        return [("done",)]

    assert (await _run_job(space, handle), logged()) == ([], "")


async def test_a_handler_that_swallows_its_wait_has_no_results(space, logged):
    async def handle(claim):
        try:
            await claim.sleep("nap", 0.01)
        except BaseException:
            return [("refund",)]
        return [("done",)]

    assert await _run_job(space, handle) == []
    assert "a handler has returned after its job began to wait" in logged()


def test_a_plain_handler_can_call_nothing_after_its_wait(server, create_space, logged):
    passed = []

    def handle(claim):
        try:
            claim.sleep("nap", 0.01)
        except BaseException:
            for call in (
                lambda: space.write(("refund",)),
                lambda: space.take(("never",)),
                lambda: space.transact(lambda tx: tx.write(("refund",))),
                lambda: claim.step("refund", passed.append),
                lambda: claim.fail("no payment"),
            ):
                with suppress(BaseException):
                    with suppress(Exception):
                        call()
                    passed.append(call)
            raise
        return [("done", claim.failures)]

    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        space.write(("job",))
        with space.worker(("job",), handle):
            assert space.take(("done", int), wait=30) == ("done", 0)
        assert (space.count(), passed) == (0, [])
    assert "a handler has called the claim or the space" in logged()


async def test_a_job_snoozes_without_a_failure_and_keeps_its_steps(space, logged):
    runs = []

    def handle(claim):
        runs.append((claim.failures, claim.step("order", lambda key: len(runs))))
        if len(runs) < 3:
            return claim.snooze(0.01)
        return [("done",)]

    assert (await _run_job(space, handle), runs, logged()) == ([], [(0, 0)] * 3, "")


async def test_a_handler_that_returns_its_sleep_does_not_complete_its_job(space, logged):
    async def handle(claim):
        return await claim.sleep("later", 0.01)

    await space.write(("job",))
    async with space.worker(("job",), handle):
        assert await space.read(("job",), states=["dead"], wait=10)
    assert "use claim.snooze" in logged()


@pytest.mark.parametrize("is_plain", [False, True])
async def test_a_waiting_job_gives_back_what_its_run_has_borrowed(server, space, logged, is_plain):
    async def handle(claim):
        permit = await space.take(("permit",))
        await space.increment(("free", int), 1, -1, wait=True)
        try:
            await claim.sleep("nap", 0.01)
        finally:
            await space.increment(("free", int), 1, await space.count(("free", 0)))
            await space.transact(lambda tx: tx.write(permit))
        return [("done",)]

    def plain(claim):
        permit = other.transact(lambda tx: tx.take(("permit",)))
        try:
            claim.sleep("nap", 0.01)
        finally:
            other.write(permit)
        return [("done",)]

    await space.write_many([("free", 1), ("permit",)])
    with tuplet.sync.connect(server) as client:
        other = client.space(space.name)
        left = await _run_job(space, plain if is_plain else handle)
    assert (sorted(left), logged()) == ([("free", 1), ("permit",)], "")


async def test_a_waiting_job_cannot_give_back_what_a_step_holds(space, logged):
    async def handle(claim):
        await space.write(("log",))
        await claim.step("gpu", lambda key: space.take(("gpu",)))
        await claim.transact("seat", lambda tx: tx.take(("seat",)))
        try:
            await claim.sleep("nap", 0.01)
        except BaseException:
            for call in (
                lambda: space.write(("gpu",)),
                lambda: space.write_many([("log",), ("refund",)]),
                lambda: space.transact(lambda tx: tx.write(("seat",))),
                lambda: space.delete(id=claim.tuple_id),
            ):
                with suppress(BaseException):
                    await call()
            raise
        return [("done",)]

    await space.write_many([("gpu",), ("seat",)])
    assert await _run_job(space, handle) == [("log",)] * 2
    assert "only the tags that it has changed outside steps" in logged()
