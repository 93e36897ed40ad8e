"""Workers: failures, lost claims, and how they stop."""

import asyncio
import functools
import sys
import threading
import time

import pytest

import tuplet
import tuplet.sync
from tuplet import _stream
from tuplet._values import template_of


async def test_failures_are_retried_with_their_reason(space):
    claims = []

    def fail_twice(claim):
        claims.append(claim)
        if claim.failures == 0:
            raise tuplet.Failure("not yet", retry_in=0.1)
        if claim.failures == 1:
            raise tuplet.Failure("never", retry=False)

    async with space.worker(("failing",), fail_twice):
        await space.write(("failing",))
        await space.read(("failing",), states=["dead"])
    assert claims[1].reasons == ["not yet"] and claims[1].token > claims[0].token


async def test_the_log_names_a_failed_job_without_its_content(space, caplog):
    async def fail(claim):
        raise tuplet.Failure("no server", retry=False)

    async with space.worker(("mail", str), fail):
        await space.write(("mail", "olga@example.com"))
        while not caplog.messages:
            await asyncio.sleep(0.01)
    assert "(mail)" in caplog.messages[0] and "olga" not in caplog.messages[0]


class _Unreadable(Exception):
    def __str__(self):
        raise RuntimeError("no text")


def _nested():
    inner = []
    inner.append(inner)
    return [("nested", inner)]


def _raising(error):
    def fail(claim):
        raise error

    async def fail_async(claim):
        raise error

    def generate(claim):
        yield ("generated",)
        raise error

    return fail, fail_async, generate


async def test_a_worker_continues_whatever_its_handler_raises(space):
    kinds = (StopIteration, StopAsyncIteration, GeneratorExit, asyncio.CancelledError)
    more = (RecursionError, MemoryError, AssertionError, _Unreadable)
    errors = [kind("why") for kind in (*kinds, *more)]
    errors.append(OSError("caf\udce9"))  # A file name that is no UTF-8.
    handlers = [each for error in errors for each in _raising(error)]
    handlers += [lambda claim: next(iter(())), lambda claim: sys.exit("why")]
    # These results can never be stored.
    handlers += [lambda claim: _nested(), lambda claim: [("surrogate", "\udce9")]]
    for at, handler in enumerate(handlers):
        async with space.worker(("raises", at, int), handler):
            # The second tuple shows that the worker still works.
            await space.write(("raises", at, 1))
            await space.write(("raises", at, 2))
            while await space.count(("raises", at, int), states=["delayed", "dead"]) < 2:
                await asyncio.sleep(0.02)
    assert await space.count(("raises", ...), states=["dead"]) == 4


async def test_a_failure_keeps_its_meaning_in_a_group(space):
    async def pay(claim):
        async with asyncio.TaskGroup() as group:
            group.create_task(asyncio.sleep(60))
            group.create_task(_raising(tuplet.Failure("card rejected", retry=False))[1](claim))

    async with space.worker(("payment",), pay):
        await space.write(("payment",))
        await space.read(("payment",), states=["dead"])


def test_a_handler_that_exits_ends_the_program_and_returns_its_tuple(server, create_space):
    name = create_space()

    async def leave(claim):
        sys.exit(17)

    async def work():
        async with tuplet.connect(server) as client:
            space = client.space(name)
            await space.write(("last",))
            await space.worker(("last",), leave)

    with pytest.raises(SystemExit, match="17"):
        asyncio.run(work())
    with tuplet.sync.connect(server) as client:
        assert client.space(name).count(("last",), states=["delayed"]) == 1


async def test_results_that_cannot_be_stored_are_not_retried(space):
    async with space.worker(("useless",), lambda claim: ("not", "a", "list")):
        await space.write(("useless",))
        await space.read(("useless",), states=["dead"])


async def test_a_worker_that_hangs_loses_its_claim(server, space, monkeypatch):
    async def hang(claim):
        with tuplet.sync.connect(server) as other:
            other.space(space.name).take(("hang",))
        returned.set()
        return [("hung", 1)]

    returned = asyncio.Event()
    monkeypatch.setattr(_stream, "_STALL_SECONDS", 0.5)
    async with tuplet.connect(server, session_lease=1) as client:
        async with client.space(space.name).worker(("hang",), hang):
            await space.write(("hang",))
            await returned.wait()
    assert await space.count(("hung", int)) == 0


async def test_a_deleted_tuple_cancels_its_handler(space):
    lost = asyncio.get_running_loop().create_future()

    async def wait(claim):
        delete = space.delete(id=claim.tuple_id, reason="obsolete")
        asyncio.get_running_loop().call_later(0.3, asyncio.ensure_future, delete)
        try:
            await asyncio.sleep(60)
        finally:
            lost.set_result(claim.lost)

    async with space.worker(("obsolete",), wait):
        await space.write(("obsolete",))
        error = await lost
    assert (error.reason, error.message) == ("TUPLE_DELETED", "obsolete"), error


async def test_a_step_that_succeeds_after_a_cancel_is_stored(space):
    def handle(claim):
        def charge(_key):
            space._client._run(space._call("Cancel", tuple_id=claim.tuple_id)).result()
            while not claim.lost:
                time.sleep(0.01)

        claim.step("charge", charge)

    async with space.worker(("order",), handle):
        await space.write(("order",))
        assert await space.read(("order",), states=["dead"], wait=50)
    request = {"template": template_of(("order",)), "states": ["TUPLE_STATE_DEAD"]}
    [stored] = (await space._call("Read", **request)).found
    assert [step.name for step in stored.job.steps] == ["charge"]


async def test_plain_on_dead_functions_of_a_batch_run_at_the_same_time(space):
    both = threading.Barrier(2, timeout=20)

    def undo(claim):
        return [("undone", both.wait())]

    await space.write_many([("late",)] * 2, delay=0.3)
    async with space.worker(("late",), print, on_dead=undo, deadline=0.1, batch=2, batch_wait=60):
        assert await space.take(("undone", 1), wait=30)


async def test_a_cancelled_worker_returns_its_tuple(space):
    started = asyncio.Event()

    async def work(claim):
        started.set()
        await asyncio.sleep(60)

    worker = space.worker(("unfinished",), work)
    await space.write(("unfinished",))
    await started.wait()
    await asyncio.gather(asyncio.wait_for(worker, 0.1), return_exceptions=True)
    assert await space.take(("unfinished",), wait=20)


async def _send(claim):
    return [("sent", await claim.step("send", lambda key: asyncio.sleep(0, "ok")))]


@functools.wraps(_send)
def _decorated(claim):
    return _send(claim)


async def _without_await(claim):
    return _send(claim)


async def _generator(claim):
    yield (await _send(claim))[0]


class _Sender:
    async def __call__(self, claim):
        return await _send(claim)


def _async_step(claim):
    return [("sent", claim.step("send", lambda key: asyncio.sleep(0, "ok")))]


@pytest.mark.parametrize(
    "handler",
    [lambda claim: _send(claim), _decorated, _without_await, _generator, _Sender(), _async_step],
)
async def test_a_function_is_awaited_however_it_is_wrapped(space, handler):
    async with space.worker(("mail",), handler):
        await space.write(("mail",))
        assert await space.take(("sent", str), wait=30) == ("sent", "ok")


async def _forgets_transact(space, claim):
    claim.transact("mail", lambda tx: tx.write(("mail",)))


async def _forgets_complete(space, claim):
    claim.complete([("mail",)])


async def _forgets_cancel(space, claim):
    space.cancel(("mail",))


def _writes(space, claim):
    space.write(("mail",))


def _writes_and_completes(space, claim):
    space.write(("mail",))
    claim.complete()


def _writes_in_a_step(space, claim):
    claim.step("mail", lambda key: _writes(space, claim))


@pytest.mark.filterwarnings("ignore:coroutine")
@pytest.mark.parametrize(
    ("handler", "call"),
    [
        (_forgets_transact, "claim.transact"),
        (_forgets_complete, "claim.complete"),
        (_forgets_cancel, "space.cancel"),
        (_writes, "space.write"),
        (_writes_and_completes, "space.write"),
        (_writes_in_a_step, "space.write"),
    ],
)
async def test_a_job_fails_if_its_handler_forgets_await(space, handler, call):
    await space.write(("order",))
    errors, handler = asyncio.Queue(), functools.partial(handler, space)
    async with space.worker(("order",), handler, on_failure=lambda e, _: errors.put_nowait(e)):
        error = await asyncio.wait_for(errors.get(), 30)
    assert f"{call} needs `await`" in error.message and "tuplet.sync" in error.fix
    steps = (await space.claim(("order",), wait=30)).steps
    assert not any(step.is_done for step in steps.values())


async def test_a_call_in_a_task_is_not_forgotten(space):
    tasks = []

    async def handle(claim):
        cancelled = asyncio.create_task(space.take(("never",)))
        cancelled.cancel()
        await asyncio.wait([cancelled])
        later = space.write(("later",))
        await claim.step("note", len)
        await later
        tasks.append(asyncio.create_task(space.write(("mail",))))
        tasks.append(asyncio.create_task(asyncio.wait_for(space.write(("sms",)), 30)))
        tasks.append(asyncio.create_task(claim.extend(30)))
        return [("done", claim.failures)]

    async with space.worker(("order",), handle):
        await space.write(("order",))
        assert await space.take(("done", int), wait=30) == ("done", 0)
        assert await space.take(("mail",), wait=30)
        await asyncio.gather(*tasks, return_exceptions=True)
