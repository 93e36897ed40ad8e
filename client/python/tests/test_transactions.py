"""What is special about transactions in Python. The conformance suite tests the rest."""

import asyncio
import math
import threading
from contextlib import suppress

import pytest

import tuplet
import tuplet.sync


async def test_concurrent_transactions_lose_no_update(space):
    async def deposit(tx):
        account = await tx.get("account", "ann")
        tx.put(("account", "ann", (account[2] if account else 0) + 10))

    await space.define("account", key=1, unique=True)
    await asyncio.gather(*(space.transact(deposit) for _ in range(8)))
    assert await space.get("account", "ann") == ("account", "ann", 80)


async def test_an_increment_returns_the_sum_or_none(space):
    await space.write(("stock", 1))
    sums = [await space.increment(("stock", tuplet.at_least(1)), 1, -1) for _ in range(2)]
    assert sums == [0, None]


async def test_only_the_space_takes_a_time_for_the_wait_of_an_increment(space):
    stock = ("stock", tuplet.at_least(1))
    assert await space.increment(stock, 1, -1, wait=0) is None
    with pytest.raises(TypeError, match="pass a time to `transact`"):
        await space.transact(lambda tx: tx.increment(stock, 1, -1, wait=5))


async def test_a_listed_definition_that_forbids_overtaking_can_be_defined_again(space):
    await space.define("gpus", key=1, unique=True, overtake=False)
    [listed] = await space.definitions()
    assert listed == {"tags": ["gpus"], "key": 1, "unique": True, "overtake": False, "version": 1}
    await space.define(listed.pop("tags"), **listed)


async def test_takes_that_run_together_get_different_tuples(space):
    await space.write_many([("seat", 1), ("seat", 2)])
    seats = await space.transact(lambda tx: asyncio.gather(*(tx.take(("seat", int)) for _ in "12")))
    assert sorted(seats) == [("seat", 1), ("seat", 2)]


async def test_take_many_without_a_limit_takes_all_matches(space):
    await space.write_many([("seat", n) for n in range(1_000)])
    await space.write(("seat", 1_000))
    assert len(await space.transact(lambda tx: tx.take_many(("seat", int)))) == 1_001


async def test_a_wait_ends_although_its_reads_keep_changing(space):
    visit = asyncio.Queue()

    async def visitor():
        while await visit.get():
            await space.increment(("visits", int), 1)

    async def look(tx):
        await tx.read(("visits", int))
        visit.put_nowait(True)
        await asyncio.sleep(0.05)  # As soon as the read is a hold, the visit comes too late.
        await tx.retry()

    await space.write(("visits", 0))
    visiting = asyncio.ensure_future(visitor())
    with pytest.raises(tuplet.TupletError, match="nothing has changed"):
        await space.transact(look, wait=0)
    visit.put_nowait(False)
    await visiting


async def test_a_read_waits_and_names_its_template(space):
    assert await space.transact(lambda tx: tx.read_if_exists(("seat", int))) is None
    with pytest.raises(tuplet.TupletError, match="TUPLE_MISSING") as raised:
        await space.transact(lambda tx: tx.read(("seat", int)), wait=0)
    assert raised.value.condition == ("seat", int)


async def _catches_exception(tx):
    with suppress(Exception):
        await tx.take(("seat",))


async def _catches_everything(tx):
    with suppress(BaseException):
        await tx.take(("seat",))


async def _gathers(tx):
    await asyncio.gather(tx.take(("seat",)), tx.count(), return_exceptions=True)


async def _groups(tx):
    async with asyncio.TaskGroup() as group:
        group.create_task(tx.take(("seat",)))


@pytest.mark.parametrize("take", [_catches_exception, _catches_everything, _gathers, _groups])
async def test_a_function_cannot_swallow_its_wait(space, take):
    async def sell(tx):
        tx.write(("ticket",))
        await take(tx)

    with pytest.raises(tuplet.TupletError, match="TUPLE_MISSING") as raised:
        await space.transact(sell, wait=0)
    assert raised.value.condition == ("seat",)
    assert await space.count() == 0


async def test_a_function_cannot_swallow_the_conflict_of_a_read(space, monkeypatch):
    send, runs = space._send, []

    async def conflicting(method, **request):
        if len(runs) == 1:
            raise tuplet.TupletError("CONFLICT", "a tuple has changed")
        return await send(method, **request)

    async def count(tx):
        runs.append(tx)
        with suppress(Exception):
            return await tx.count()
        runs.append("caught")

    monkeypatch.setattr(space, "_send", conflicting)
    assert await space.transact(count) == 0
    assert len(runs) == 2 and "caught" not in runs


async def test_a_transaction_that_keeps_conflicting_says_what_to_do(server, space):
    async def read(tx):
        await tx.count(("busy",))
        await space.write(("busy",))  # Another client can be called.
        tx.write(("never",))

    async with tuplet.connect(server, timeout=2) as client:
        with pytest.raises(tuplet.TupletError, match=r"after \d+ conflicts.*tx.increment"):
            await client.space(space.name).transact(read)
    assert await space.count(("never",)) == 0


async def test_a_cancelled_transaction_takes_nothing(space):
    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(space.transact(lambda tx: tx.take(("seat",))), 0.3)
    await space.write(("seat",))
    assert await space.take(("seat",), wait=20)


@pytest.mark.filterwarnings("ignore:coroutine")
async def test_mistakes_in_a_function_change_nothing(space):
    def forgets_await(tx):
        tx.take(("seat",))
        tx.write(("ticket",))

    with pytest.raises(tuplet.TupletError, match="transaction.take needs `await`"):
        await space.transact(forgets_await)
    with pytest.raises(tuplet.TupletError, match="wait forever"):
        await space.transact(lambda tx: tx.retry())
    for call in (lambda: space.take(("a",)), lambda: space.put(("a", 1)), space.count):
        with pytest.raises(tuplet.TupletError, match="inside a transaction"):
            await space.transact(lambda tx, call=call: call())
    with pytest.raises(tuplet.TupletError, match="has ended"):
        (await space.transact(lambda tx: tx)).write(("ticket",))
    assert await space.count() == 0


async def test_a_job_does_not_complete_without_its_running_transaction(space):
    async def slow(tx):
        await asyncio.sleep(60)

    async def handle(claim):
        tasks.append(asyncio.create_task(claim.complete(slow)))
        await asyncio.sleep(0)

    tasks, errors = [], asyncio.Queue()
    await space.write(("order",))
    async with space.worker(("order",), handle, on_failure=lambda e, _: errors.put_nowait(e)):
        assert "while its transaction runs" in (await errors.get()).message
    for task in tasks:
        task.cancel()
    assert await space.count(("order",)) == 1


async def test_a_plain_handler_waits_and_answers_a_failed_condition(space):
    caught = []

    def hold(tx):
        try:
            return tx.take(("seat", int))
        except Exception as error:
            caught.append(error)

    def handle(claim):
        _, seat = claim.transact("hold", hold)
        try:
            claim.complete(lambda tx: tx.increment(("stock", tuplet.at_least(1)), 1, -1))
        except tuplet.TupletError as error:
            return [("answer", seat, error.reason, error.condition[0], claim.failures)]

    await space.write_many([("order",), ("stock", 0)])
    async with space.worker(("order",), handle):
        assert await space.read(("order",), states=["waiting"], wait=30)
        await space.write(("seat", 7))
        answer = await space.take(("answer", ...), wait=30)
    assert answer == ("answer", 7, "CONDITION_FAILED", "stock", 0)
    assert caught == []


def test_a_transaction_works_without_asyncio(server, create_space):
    threads = []

    def sell(tx):
        threads.append(threading.get_ident())
        with pytest.raises(tuplet.TupletError, match="inside a transaction"):
            space.count()
        tx.write(("ticket", tx.take(("seat", tuplet.at_most(7)))[1]))
        return tx.count(("ticket", int))

    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        space.write_many([("seat", 8)])
        space.write(("seat", 7), delay=1)
        assert space.transact(sell, wait=30) == 1
        claim = space.claim(("ticket", 7))
        space.transact(lambda tx: tx.complete(claim))
        assert space.read_many((...,)) == [("seat", 8)]
    assert set(threads) == {threading.get_ident()}


def test_each_call_of_a_transaction_exists_without_asyncio(server):
    public = {name for name in dir(tuplet.Transaction) if not name.startswith("_")}
    with tuplet.sync.connect(server) as client:
        assert public - set(client.space("default").transact(dir)) == set()


async def test_a_worker_continues_after_another_transaction_has_completed_its_job(space):
    def complete(tx, claim):
        tx.complete(claim)
        tx.write(("done", claim.tuple[1]))

    async def handle(claim):
        await space.transact(lambda tx: complete(tx, claim))

    errors = []
    await space.write_many([("order", n) for n in range(3)])
    async with space.worker(("order", int), handle, on_failure=lambda e, _: errors.append(e)):
        for n in range(3):
            assert await space.take(("done", n), wait=30)
    assert (errors, await space.count()) == ([], 0)


async def test_a_falsy_exception_aborts_the_transaction(space):
    class NoErrors(Exception):
        def __len__(self):
            return 0

    def half(tx):
        tx.write(("half",))
        raise NoErrors

    with pytest.raises(NoErrors):
        await space.transact(half)
    assert await space.count() == 0


async def test_an_infinite_wait_has_no_limit(space):
    reading = asyncio.gather(
        space.read(("go",), wait=math.inf),
        space.transact(lambda tx: tx.read(("go",)), wait=math.inf),
    )
    await space.write(("go",))
    assert await reading == [("go",), ("go",)]


async def test_a_run_with_torn_reads_ends_at_its_next_read(server, space, logged):
    runs = []

    async def total(tx):
        runs.append(tx)
        _, _, tail = await tx.get("end", "tail")
        if len(runs) == 1:
            await other.space(space.name).update(("end", "head", int), {2: 3})
            await other.space(space.name).update(("end", "tail", int), {2: 5})
        _, _, at = await tx.get("end", "head")
        cells = 0
        while at != tail:
            cells, at = cells + await tx.count(("cell", at)), at + 1
        return cells

    await space.define("end", key=1, unique=True)
    await space.write_many([("end", "head", 0), ("end", "tail", 2), ("cell", 3), ("cell", 4)])
    async with tuplet.connect(server) as other:
        assert await asyncio.wait_for(space.transact(total), 30) == 2
    assert len(runs[0]._checks) < 5
    assert "inside a transaction" in logged()


async def test_an_error_after_many_reads_is_confirmed_in_groups(space, monkeypatch):
    commit, groups = space._commit, []

    def counting(transaction):
        groups.append(len(transaction["checks"]))
        return commit(transaction)

    async def search(tx):
        for n in range(150):
            await tx.count(("cell", n))
        raise LookupError

    monkeypatch.setattr(space, "_commit", counting)
    with pytest.raises(LookupError):
        await space.transact(search)
    assert groups == [100, 51]  # The last check is that of the flush.


async def test_a_timeout_after_a_conflict_names_the_conflict(space, monkeypatch):
    errors, sent = [("DEADLINE", "gave up"), ("CONFLICT", "the seat has changed")], []

    async def failing(method, transaction, **request):
        sent.append(transaction["longest_run"])
        raise tuplet.TupletError(*errors.pop())

    monkeypatch.setattr(space, "_send", failing)
    with pytest.raises(tuplet.TupletError, match="after 1 conflicts: the seat has changed"):
        await space.transact(lambda tx: tx.count())
    assert [each is not None for each in sent] == [False, True]


async def test_tx_cancel_takes_a_tuple_that_it_has_read(space):
    async def cancel_first(tx):
        return await tx.cancel(await tx.read(("job",)))

    await space.write_many([("job",), ("job",)])
    assert await space.transact(cancel_first) == 1
    assert await space.cancel(("job",)) == 1


def _yields(tx):
    yield ("ship", tx.count(("seat",)))


@pytest.mark.parametrize(
    ("function", "returned", "shipped"),
    [
        (lambda tx: [("ship", 1)], None, 1),
        (_yields, None, 1),
        (lambda tx: (tx.write(("ship", 1)), tx.write(("ship", 1))), (None, None), 2),
        (lambda tx: tx.take(("seat",)), ("seat",), 0),
        (lambda tx: {"next": ("ship", 1)}, {"next": ("ship", 1)}, 0),
        (lambda tx: ("ship", 1), tuplet.TupletError, 0),
        (lambda tx: tx.read_many(("seat",)), tuplet.TupletError, 0),
    ],
)
def test_no_tuple_is_dropped_that_the_function_of_complete_returns(
    server, create_space, function, returned, shipped
):
    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        space.write_many([("order",), ("seat",)])
        claim = space.claim(("order",))
        if returned is tuplet.TupletError:
            with pytest.raises(returned, match="list of new tuples"):
                claim.complete(function)
        else:
            assert claim.complete(function) == returned
        assert space.count(("ship", 1)) == shipped
