"""Checks the Python package against a server with an empty space, and against the test vectors.

Usage: TUPLET_SERVER=URL package.py VECTORS_DIR. Prints one line for each check.
"""

import asyncio
import json
import logging
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import tuplet
import tuplet.sync
from google.protobuf import json_format
from tuplet import _notify, _worker
from tuplet._values import Matcher, Template, Tuple, plain, plain_tuple, tuple_of

VECTORS = Path(sys.argv[1])
TYPES = {
    "KIND_NULL": None,
    "KIND_BOOL": bool,
    "KIND_INT": int,
    "KIND_NUMBER": float,
    "KIND_STRING": str,
    "KIND_BYTES": bytes,
    "KIND_TIMESTAMP": datetime,
    "KIND_LIST": list,
    "KIND_RECORD": dict,
}


def cases(name):
    return json.loads((VECTORS / name).read_text())


async def values_keep_their_bytes(space):
    for case in cases("stored.json"):
        fields = plain_tuple(Tuple.FromString(bytes.fromhex(case["hex"])))
        assert (
            fields == fields
            and tuple_of(fields).SerializeToString(deterministic=True).hex() == case["hex"]
        ), case


async def the_log_names_a_failed_job_without_its_content(space):
    logged = asyncio.Queue()
    handler = logging.Handler()
    handler.emit = lambda record: logged.put_nowait(record.getMessage())
    logging.getLogger("tuplet").addHandler(handler)
    await space.write(("mail", "olga@example.com"))

    async def fail(claim):
        raise tuplet.Failure("no server", retry=False)

    worker = asyncio.ensure_future(space.worker(("mail", str), fail))
    line = await logged.get()
    worker.cancel()
    logging.getLogger("tuplet").removeHandler(handler)
    assert "(mail)" in line and "olga" not in line, line


async def finished_jobs_are_in_the_history(space):
    shop = space._client.space("shop")
    for number in range(3):
        await shop.write(("order", number, {"customer": f"c{number}"}))
        await shop.take(("order", number, dict))
    newest = await shop.history(("order", ...), since=timedelta(days=1), limit=2)
    assert [job.tuple[1] for job in newest] == [2, 1], newest
    [job] = await shop.history(containing="c0", outcomes=["completed"])
    assert job.tuple == ("order", 0, {"customer": "c0"}), job
    assert job.written_at <= job.attempts[0].started_at <= job.ended_at, job
    assert await shop.history(until=job.ended_at) == []
    assert await shop.remove_history(("order", 1, ...)) == 1
    assert [job.tuple[1] for job in await shop.history()] == [2, 0]


def field_of(matcher):
    """A matcher of the vectors, as a Python program writes it."""
    if "any" in matcher:
        return Any
    message = json_format.ParseDict(matcher, Matcher())
    if "actual" in matcher:
        return plain(message.actual)
    return TYPES.get(matcher.get("formal"), message)


async def templates_match_as_in_other_languages(space):
    async def check(case):
        matches = 0
        for pattern in case["template"]["alternatives"]:
            rest = (...,) if pattern.get("rest") else ()
            template = (*map(field_of, pattern.get("matchers", [])), *rest)
            matches += await space.count(template)
        assert (matches > 0) == case["matches"], case

    groups = {}
    for case in cases("match.json"):
        groups.setdefault(json.dumps(case["tuple"]), []).append(case)
    for group in groups.values():
        await space.write(plain_tuple(json_format.ParseDict(group[0]["tuple"], Tuple())))
        await asyncio.gather(*map(check, group))
        await space.take((...,))


async def a_cancelled_take_loses_no_tuple(space):
    missing = 0
    for n in range(40):
        take = asyncio.create_task(space.take(("n", n)))
        await asyncio.sleep(n / 4_000)
        await space.write(("n", n))
        take.cancel()
        missing += (await asyncio.gather(take, return_exceptions=True))[0] != ("n", n)
    # If an answer was on its way, its tuple is claimed for up to 10 s. So are received tuples, until
    # their receipts have arrived.
    while await space.count(("n", int), states=["ready", "claimed"]) != missing:
        await asyncio.sleep(0.05)


async def events_arrive_in_order(space):
    events = await space.notify(("event", int), kinds=["written"])
    for n in range(5):
        await space.write(("event", n), lease=timedelta(seconds=5))
    assert [(await anext(events)).tuple[1] for _ in range(5)] == list(range(5))


async def a_notification_begins_again_with_all_tuples_if_it_missed_events(space):
    requests, answers = [], _notify._answers

    async def interrupted(client, request):
        requests.append(request.WhichOneof("from"))
        async for answer in answers(client, request):
            yield answer
            if answer.synced and len(requests) == 1:
                raise tuplet.TupletError("CURSOR_COMPACTED", "the next events are gone")

    _notify._answers = interrupted
    await space.write(("seat", 1))
    events = await space.notify(("seat", int), start="all")
    whole = [("present", ("seat", 1)), ("synced", ())]
    for expected in [*whole, ("restarted", ()), *whole]:
        event = await anext(events)
        assert (event.kind, event.tuple) == expected, event
    await space.write(("seat", 2))
    assert (await anext(events)).tuple == ("seat", 2)
    assert requests == ["all", "all"]
    _notify._answers = answers


async def an_error_says_what_to_do(space):
    try:
        await space._client.space("nowhere").write(("n", 1))
        raise AssertionError("no error")
    except tuplet.TupletError as error:
        assert (error.reason, error.code, error.definite) == (
            "SPACE_NOT_FOUND",
            "NOT_FOUND",
            True,
        )
        assert "nowhere" in error.message and "Create the space" in error.fix


async def failures_are_retried_with_their_reason(space):
    claims = []

    def fail_twice(claim):
        claims.append(claim)
        if claim.failures == 0:
            raise tuplet.Failure("not yet", retry_in=0.1)
        if claim.failures == 1:
            raise tuplet.Failure("never", retry=False)

    async with space.worker(("failing",), fail_twice):
        await space.write(("failing",))
        while await space.read(("failing",), states=["dead"]) is None:
            await asyncio.sleep(0.05)
    assert claims[1].reasons == ["not yet"] and claims[1].token > claims[0].token


async def a_retry_skips_finished_steps(space):
    keys = []

    async def charge(key):
        keys.append(key)
        return ("paid", 7)

    async def break_off(claim):
        payment = await claim.step("charge", charge)
        await claim.step("note", keys.append)
        await claim.save(("order", "charged", payment))
        raise tuplet.Failure("a crash", retry_in=0.1)

    def ship(claim):  # In a thread.
        payment = claim.step("charge", keys.append)
        claim.step("ship", keys.append)
        claim.save(("order", "shipped"))
        return [("done", payment, *claim.tuple)]

    async with space.worker(("order", "new"), break_off):
        await space.write(("order", "new"))
        async with space.worker(("order", "charged", list), ship):
            done = await space.take(("done", ...))
    assert done == ("done", ["paid", 7], "order", "charged", ["paid", 7])
    assert [key.split("-")[-1] for key in keys] == ["charge", "note", "ship"], keys


async def steps_share_a_limit(space):
    running, counts = [], []

    def call(key):
        running.append(key)
        counts.append(len(running))
        time.sleep(0.05)
        running.remove(key)

    def plain_handler(claim):
        claim.step("call", call, limit="payments")
        return [("paid",)]

    async def handler(claim):
        await claim.step("call", lambda key: asyncio.to_thread(call, key), limit="payments")
        return [("paid",)]

    async def hide(claim):
        try:
            await claim.step("call", call, limit=claim.tuple[1])
        except tuplet.TupletError:
            return [("paid",)]

    async with space.worker(("pay", int), handler, concurrency=2):
        async with space.worker(("pay", int), plain_handler, concurrency=2):
            for n in range(6):
                await space.write(("pay", n))
            for n in range(6):
                await space.take(("paid",))
    # The first limit is not defined, and the second one is used up when the worker stops.
    limits = space._client.space("limits")
    await limits.write(("daily",))
    await limits.take(("daily",))
    async with space.worker(("hide", str), hide):
        await space.write(("hide", "missing"))
        await space.write(("hide", "daily"))
        while not await limits.count(("daily",), states=["queued"]):
            await asyncio.sleep(0.01)
    assert await space.take(("hide", "daily"), wait=0)
    assert counts == [1] * 6 and await space.count(("paid",)) == 0, counts


async def a_failed_step_is_repeated_before_others_begin(space):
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


async def a_worker_continues_whatever_its_handler_raises(space):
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


async def a_failure_keeps_its_meaning_in_a_group(space):
    if sys.version_info < (3, 11):
        return

    async def pay(claim):
        async with asyncio.TaskGroup() as group:
            group.create_task(asyncio.sleep(60))
            group.create_task(_raising(tuplet.Failure("card refused", retry=False))[1](claim))

    async with space.worker(("payment",), pay):
        await space.write(("payment",))
        while await space.read(("payment",), states=["dead"]) is None:
            await asyncio.sleep(0.05)


def a_handler_that_exits_ends_the_program_and_returns_its_tuple():
    async def leave(claim):
        sys.exit(17)

    async def work():
        async with tuplet.connect() as client:
            space = client.space("default")
            await space.write(("last",))
            await space.worker(("last",), leave)

    try:
        asyncio.run(work())
        raise AssertionError("the program continues")
    except SystemExit as end:
        assert end.code == 17
    with tuplet.sync.connect() as client:
        assert client.space("default").count(("last",), states=["delayed"]) == 1


async def results_that_cannot_be_stored_are_not_retried(space):
    async with space.worker(("useless",), lambda claim: ("not", "a", "list")):
        await space.write(("useless",))
        while await space.read(("useless",), states=["dead"]) is None:
            await asyncio.sleep(0.05)


async def a_blocked_event_loop_keeps_its_claims(space):
    async def block(claim):
        time.sleep(3)
        return [("blocked", claim.failures)]

    # Each attempt takes longer than its timeout, so none would have a result. Usually the first one
    # has, unless this machine suspends the process for a second.
    async with space.worker(("block",), block, claim_timeout=1):
        await space.write(("block",))
        assert await space.take(("blocked", int))


async def a_worker_that_hangs_loses_its_claim(space):
    async def hang(claim):
        time.sleep(0 if claim.failures else 2.5)
        return [("hung", claim.failures)]

    _worker._STALL_SECONDS = 0.5
    async with space.worker(("hang",), hang, claim_timeout=1):
        await space.write(("hang",))
        assert (await space.take(("hung", int)))[1] > 0
    assert await space.count(("hung", int)) == 0


async def a_cancelled_tuple_cancels_its_handler(space):
    lost = asyncio.get_running_loop().create_future()

    async def wait(claim):
        cancel = {"tuple_id": claim.id, "claim": {"reason": "obsolete"}}
        asyncio.get_running_loop().call_later(
            0.3, asyncio.ensure_future, space._call("Cancel", **cancel)
        )
        try:
            await asyncio.sleep(60)
        finally:
            lost.set_result(claim.lost)

    async with space.worker(("obsolete",), wait):
        await space.write(("obsolete",))
        error = await lost
    assert (error.reason, error.message) == ("TUPLE_CANCELLED", "obsolete"), error


async def a_stopped_job_is_dead_and_its_worker_continues(space):
    lost = []

    async def stop(claim):
        await space._call("Cancel", tuple_id=claim.id, stop={"reason": "enough"})
        try:
            await asyncio.sleep(60)
        finally:
            lost.append(claim.lost)

    def stop_plain(claim):
        space._client._run(space._call("Cancel", tuple_id=claim.id, stop={})).result()
        while not claim.lost:
            time.sleep(0.01)
        lost.append(claim.lost)

    # With this timeout, only the worker can end the claims.
    for handler in (stop, stop_plain):
        async with space.worker((handler.__name__, int), handler, claim_timeout=3600):
            for number in range(2):
                await space.write((handler.__name__, number))
                assert await space.read((handler.__name__, number), states=["dead"], wait=50)
    assert {error.reason for error in lost} == {"TUPLE_STOPPED"}, lost
    assert [error.message for error in lost] == 2 * ["enough"] + 2 * ["the job was stopped"], lost


async def a_write_replaces_a_job_that_waits(space):
    await space.write(("index", "b", 0), delay=60)
    for version, delay in enumerate((60, 60, 0)):
        await space.write(("index", "a", version), delay=delay, replaces=("index", "a", int))
    assert await space.take(("index", str, int), wait=0) == ("index", "a", 2)
    assert await space.count(("index", str, int), states=["ready", "delayed"]) == 1


async def a_stopped_worker_returns_its_tuple(space):
    started = asyncio.Event()

    async def work(claim):
        started.set()
        await asyncio.sleep(60)

    worker = space.worker(("unfinished",), work)
    await space.write(("unfinished",))
    await started.wait()
    await asyncio.gather(asyncio.wait_for(worker, 0.1), return_exceptions=True)
    assert await space.take(("unfinished",), wait=20)


def calls_work_without_asyncio():
    with tuplet.sync.connect() as client:
        space = client.space("default")
        now = datetime.now(timezone.utc)
        space.write(("sync", now))
        assert space.take(("sync", datetime), wait=0) == ("sync", now)


def a_fork_loses_no_calls():
    with tuplet.sync.connect() as client, ThreadPoolExecutor(4) as threads:
        space = client.space("default")
        writes = [threads.submit(space.write, ("forked", n), lease=60) for n in range(200)]
        for _ in range(8):
            if (child := os.fork()) == 0:
                try:
                    space.count()
                except tuplet.TupletError as error:
                    assert error.reason == "CLIENT_CLOSED", error
                with tuplet.sync.connect() as own:
                    own.space("default").write(("child",), lease=60)
                os._exit(0)
            assert os.waitpid(child, 0)[1] == 0
        for write in writes:
            write.result()


async def main():
    async with tuplet.connect() as client:
        space = client.space("default")
        for check in (
            values_keep_their_bytes,
            templates_match_as_in_other_languages,
            a_cancelled_take_loses_no_tuple,
            events_arrive_in_order,
            a_notification_begins_again_with_all_tuples_if_it_missed_events,
            an_error_says_what_to_do,
            failures_are_retried_with_their_reason,
            a_retry_skips_finished_steps,
            steps_share_a_limit,
            a_failed_step_is_repeated_before_others_begin,
            a_worker_continues_whatever_its_handler_raises,
            a_failure_keeps_its_meaning_in_a_group,
            results_that_cannot_be_stored_are_not_retried,
            a_blocked_event_loop_keeps_its_claims,
            a_worker_that_hangs_loses_its_claim,
            a_cancelled_tuple_cancels_its_handler,
            a_stopped_job_is_dead_and_its_worker_continues,
            a_write_replaces_a_job_that_waits,
            a_stopped_worker_returns_its_tuple,
            finished_jobs_are_in_the_history,
            the_log_names_a_failed_job_without_its_content,
        ):
            began = time.monotonic()
            await asyncio.wait_for(check(space), 60)
            print(f"ok - {check.__name__} ({time.monotonic() - began:.1f} s)", flush=True)


asyncio.run(main())
for last in (
    a_handler_that_exits_ends_the_program_and_returns_its_tuple,
    calls_work_without_asyncio,
    a_fork_loses_no_calls,
):
    last()
    print(f"ok - {last.__name__}")
