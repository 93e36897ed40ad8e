"""Writes, takes, events, history and errors."""

import asyncio
import contextlib
import functools
import signal
from datetime import timedelta

import pytest
from support import CHECKOUT

import tuplet
import tuplet.testing
from tuplet import _connection, _notify


async def test_a_cancelled_take_loses_no_tuple(space):
    missing = 0
    for n in range(40):
        take = asyncio.create_task(space.take(("n", n)))
        await asyncio.sleep(n / 4_000)
        await space.write(("n", n))
        take.cancel()
        missing += (await asyncio.gather(take, return_exceptions=True))[0] != ("n", n)
    while await space.count(("n", int), states=["ready"]) != missing:
        await asyncio.sleep(0.05)


async def test_read_if_exists_finds_a_tuple_by_its_id(space):
    await space.write_many([("n", 1), ("n", 2)])
    claim = await space.claim(("n", 2))
    assert await space.read_if_exists(("n", int), id=claim.tuple_id) == ("n", 2)
    assert await space.read_if_exists(("n", 1), id=claim.tuple_id) is None


async def test_a_notification_begins_again_with_all_tuples_if_it_missed_events(space, monkeypatch):
    requests, answers = [], _notify._answers

    async def interrupted(client, request):
        requests.append(request.WhichOneof("from"))
        async for answer in answers(client, request):
            yield answer
            if answer.synced and len(requests) == 1:
                raise tuplet.TupletError("CURSOR_COMPACTED", "the next events are gone")

    monkeypatch.setattr(_notify, "_answers", interrupted)
    await space.write(("seat", 1))
    events = await space.notify(("seat", int), start="all")
    whole = [("present", ("seat", 1)), ("synced", ())]
    for expected in [*whole, ("restarted", ()), *whole]:
        event = await anext(events)
        assert (event.kind, event.tuple) == expected, event
    await space.write(("seat", 2))
    assert (await anext(events)).tuple == ("seat", 2)
    assert requests == ["all", "all"]


async def test_a_position_continues_with_the_next_event_of_a_commit(space):
    position = (await space.notify(("paid", int))).position
    await space.write_many([("paid", n) for n in range(3)])
    for n in range(3):
        events = await space.notify(("paid", int), start=position)
        assert (await anext(events)).tuple == ("paid", n)
        position = events.position
    with pytest.raises(ValueError, match="or a position"):
        await space.notify(start="newest")


async def test_a_position_that_began_with_all_tuples_restarts_if_it_is_too_old(space, monkeypatch):
    def compacted(*_):
        monkeypatch.undo()
        raise tuplet.TupletError("CURSOR_COMPACTED", "the next events are gone")

    position = (await space.notify(start="all")).position
    monkeypatch.setattr(_notify, "_answers", compacted)
    events = await space.notify(start=position)
    assert events.position == position
    assert ((await anext(events)).kind, events.position) == ("restarted", "all")
    assert (await anext(events)).kind == "synced"


async def test_finished_jobs_are_in_the_history(client, create_space):
    shop = client.space(create_space(keep_done=86_400))
    for number in range(3):
        await shop.write(("order", number, {"customer": f"c{number}"}))
        await (await shop.claim(("order", number, dict))).complete()
    newest = await shop.jobs.history(("order", ...), since=timedelta(days=1), limit=2)
    assert [job.tuple[1] for job in newest] == [2, 1], newest
    [job] = await shop.jobs.history(containing="c0", outcomes=["completed"])
    assert job.tuple == ("order", 0, {"customer": "c0"}), job
    assert job.written_at <= job.attempts[0].started_at <= job.ended_at, job
    assert await shop.jobs.history(until=job.ended_at) == []
    assert await shop.jobs.remove_history(("order", 1, ...)) == 1
    assert [job.tuple[1] for job in await shop.jobs.history()] == [2, 0]


async def test_a_resent_removal_returns_no_number(client, create_space, monkeypatch):
    shop = client.space(create_space(keep_done=86_400))
    await shop.write(("order",))
    await shop.delete(("order",))
    start = client._start

    def lose_answer(method, request, *_, **__):
        monkeypatch.undo()
        start(method, request, None, can_block=True).result()
        return start(method, request, 0, can_block=True)

    monkeypatch.setattr(client, "_start", lose_answer)
    with pytest.raises(tuplet.TupletError, match="are removed, at least 0"):
        await shop.jobs.remove_history(("order",))


async def test_the_history_continues_after_a_full_page(client, create_space):
    shop = client.space(create_space(keep_done=86_400))
    for _ in range(2):
        await shop.write_many([("order",)] * 600)
    await shop.delete(("order",))
    assert len({job.id for job in await shop.jobs.history()}) == 1_200
    assert await shop.jobs.remove_history(("order",)) == 1_200


@pytest.mark.parametrize("spread", [False, True])
async def test_if_not_exists_accepts_a_space_with_the_same_settings(
    client, create_space, caplog, spread
):
    settings = {"spread": spread, "max_tuples": 9, "keep_done": 60}
    name = create_space(if_not_exists=True, **settings)
    create = functools.partial(client.admin.create_space, name, if_not_exists=True)
    await create()
    await create(**settings)
    await create(max_errors=10, max_bytes=0)
    assert caplog.messages == []
    await create(max_tuples=0, keep_done=30)
    assert "max_tuples and keep_done" in caplog.messages[0]
    for key, value in [("spread", not spread), ("max_errors", 0)]:
        with pytest.raises(tuplet.TupletError, match=f"SPACE_EXISTS: .* for {key}"):
            await create(**{key: value})
    with pytest.raises(tuplet.TupletError, match="SPACE_EXISTS"):
        await create(if_not_exists=False)


async def test_definitions_have_the_options_of_define(space):
    options = {
        "key": [1, "2.id"],
        "fair": True,
        "weights": {"acme": 3},
        "priority": 3,
        "concurrency": {"per_key": 2},
        "rate": {"total": "9/s"},
        "version": 4,
    }
    await space.define("hook", **options)
    await space.define("user", key=1, unique=True)
    assert await space.definitions() == [
        {"tags": ["hook"], **options},
        {"tags": ["user"], "key": 1, "unique": True, "version": 1},
    ]


async def test_a_rate_comes_back_with_its_largest_unit(space):
    rates = {"100/10m": "100/10m", "1/250ms": "1/250ms", "5/60s": "5/m", "2/1.5m": "2/90s"}
    rates["1/2.5ms"] = "1/3ms"
    for version, (given, returned) in enumerate(rates.items(), 1):
        await space.define("mail", rate={"total": given}, version=version)
        [definition] = await space.definitions()
        assert definition["rate"] == {"total": returned}


async def test_an_invalid_rate_is_rejected(space):
    for rate in ["", "5", "0/s", "5/0s", "5/0.4ms", "5/.5s", "5/week", "5/40000d", "5/s\n", 5]:
        with pytest.raises(ValueError, match="rate.per_key must be .* such as '5/s'"):
            await space.define("mail", key=1, rate={"per_key": rate})


async def test_an_older_definition_logs_a_warning(space, caplog):
    await space.define("mail", rate={"total": "20/s"}, version=2)
    await space.define("mail", rate={"total": "20/s"}, version=2)
    assert caplog.messages == []
    await space.define("mail", rate={"total": "5/s"})
    [warning] = caplog.messages
    assert "'20/s'" in warning and "pass version 3" in warning


async def test_arguments_that_the_server_would_misread_are_rejected(client, space):
    with pytest.raises(ValueError, match="at least 1"):
        await space.define("mail", concurrency={"total": 0})
    with pytest.raises(TypeError, match="total or per_key"):
        await space.define("mail", concurrency=5)
    with pytest.raises(ValueError, match="needs order_by"):
        await space.read(("mail",), descending=True)
    with pytest.raises(ValueError, match="id must be at least 1"):
        await space.read_if_exists(("mail",), id=0)
    with pytest.raises(ValueError, match="limit must be 1 to 1,000"):
        await space.read_many(("mail",), limit=1_001)
    with pytest.raises(ValueError, match="asleep"):
        await space.count(states=["asleep"])
    with pytest.raises(TypeError, match="list of keys"):
        await space.get_many("user", "ann")


async def test_an_error_says_what_to_do(client):
    with pytest.raises(tuplet.TupletError) as raised:
        await client.space("nowhere").write(("n", 1))
    error = raised.value
    assert (error.reason, error.code, error.definite) == ("SPACE_NOT_FOUND", "NOT_FOUND", True)
    assert "nowhere" in error.message and "Create the space" in error.fix


async def test_a_paused_program_gets_no_tuple_that_another_one_has_taken(server, space, python):
    program = f"""
import asyncio, tuplet

async def main():
    async with tuplet.connect({server!r}, session_lease=3) as client:
        print(await client.space({space.name!r}).take(("n", int)))

asyncio.run(main())
"""
    paused = python("-c", program)
    while not any(
        calls.space == space.name
        for calls in (await space._client._call("DescribeCluster", with_waiting=True)).waiting
    ):
        await asyncio.sleep(0.05)
    paused.send_signal(signal.SIGSTOP)
    await space.write(("n", 1))
    assert await space.read(("n", 1), states=["handed"], wait=60)
    await space.take(("n", 1))  # When the session of the paused program has ended.
    paused.send_signal(signal.SIGCONT)
    await space.write(("n", 2))
    assert paused.stdout.read() == "('n', 2)\n"


async def test_write_many_writes_all_or_nothing(client, create_space):
    small = client.space(create_space(max_tuples=2))
    with pytest.raises(tuplet.TupletError) as raised:
        await small.write_many([(tag,) for tag in "abcdefghhh"])
    assert raised.value.definite
    assert await small.count() == 0


async def test_an_empty_filter_removes_nothing(client, create_space):
    shop = client.space(create_space(keep_done=86_400))
    await shop.write_many([("order", 1), ("order", 2)])
    assert await shop.delete(("order", int), states=[]) == 0
    assert await shop.delete(("order", 1)) == 1
    with pytest.raises(ValueError, match="outcomes must not be empty"):
        await shop.jobs.remove_history(("order", int), outcomes=[])
    assert len(await shop.jobs.history()) == 1
    with pytest.raises(ValueError, match="at least 1"):
        await shop.jobs.redrive(0)


async def test_failures_that_are_far_apart_are_not_in_a_row(monkeypatch):
    rows = []
    monkeypatch.setattr(_connection, "_IN_ROW_SECONDS", 0)
    monkeypatch.setattr(_connection, "pause_after", lambda failures, _: rows.append(failures) or 0)
    with contextlib.ExitStack() as running:
        command = ["node", CHECKOUT / "server/bin/tuplet.js"]
        async with tuplet.connect(running.enter_context(tuplet.testing.server(command))) as client:
            running.close()
            reading = asyncio.create_task(client.space("default").read(("never",)))
            while len(rows) < 3:
                await asyncio.sleep(0.01)
            reading.cancel()
    assert set(rows) == {0}


async def test_delete_does_not_mistake_a_key_for_an_id(space):
    await space.write(("user", 1))
    claim = await space.claim(("user", 1))
    for wrong in (claim.tuple_id, "user"):
        with pytest.raises(TypeError, match="a tag and a key"):
            await space.delete(wrong)
    assert await space.delete(id=claim.tuple_id) == 1


async def test_claim_many_waits_only_with_min_or_wait(space):
    assert await space.claim_many(("job", int)) == []
    await space.write(("job", 1))
    assert await space.claim_many(("job", int), min=2, wait=0.1) == []
    claiming = asyncio.ensure_future(space.claim_many(("job", int), min=2, limit=2))
    await space.write_many([("job", 2), ("job", 3)])
    assert [claim.tuple for claim in await claiming] == [("job", 1), ("job", 2)]


async def test_the_event_of_a_cancelled_job_has_its_outcome(space):
    events = await space.notify(kinds=["cancelled"])
    await space.write(("job",))
    assert await space.cancel(("job",)) == 1
    async with space.worker(("job",), print):
        assert (await anext(events)).outcome == "cancelled"
