"""A program for test_types.py. It never runs. `assert_type` fails if a type is Any."""

from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Literal, assert_type

from pydantic import BaseModel

import tuplet
import tuplet.sync
import tuplet.testing
from tuplet import where


@dataclass
class Seat:
    id: int
    state: Literal["free", "sold"]


class Ride(BaseModel):
    id: int
    km: float


seats, rides = where(Seat, state="free"), where(Ride)


async def sell(claim: tuplet.Claim[Seat]) -> list[Seat]:
    assert_type(claim.tuple, Seat)
    assert_type(await claim.step("look", lambda key: claim.tuple), Seat)
    assert_type(await claim.step("ask", lambda key: sell(claim)), list[Seat])
    assert_type(await claim.transact("hold", lambda tx: tx.take(rides)), Ride)
    assert_type(await claim.wait_for("one", rides), Ride)
    assert_type(await claim.wait_for("one", rides, wait=1), Ride | None)
    assert_type(await claim.wait_for("two", rides, count=2), list[Ride])
    assert_type(await claim.wait_for("two", rides, count=2, wait=1), list[Ride] | None)
    print(claim.tuple.stat)  # mistake
    return [Seat(claim.tuple.id, "sold")]


def sell_in_thread(claim: tuplet.sync.Claim[Seat]) -> None:
    assert_type(claim.tuple, Seat)
    assert_type(claim.lost, tuplet.TupletError | None)
    assert_type(claim.step("look", lambda key: claim.tuple), Seat)
    assert_type(claim.transact("hold", lambda tx: tx.take(rides)), Ride)
    assert_type(claim.wait_for("one", rides), Ride)
    assert_type(claim.wait_for("one", rides, wait=1), Ride | None)
    assert_type(claim.wait_for("two", rides, count=2), list[Ride])
    assert_type(claim.wait_for("two", rides, count=2, wait=1), list[Ride] | None)
    print(claim.tupel)  # mistake


async def sell_many(batch: tuplet.Batch[Seat]) -> None:
    assert_type(batch[0].tuple, Seat)
    assert_type(await batch.step("ids", lambda found, keys: [x.id for x in found]), list[int])


def sell_many_in_thread(batch: tuplet.sync.Batch[Seat]) -> None:
    assert_type(batch[0].tuple, Seat)
    assert_type(batch.step("ids", lambda found, keys: [x.id for x in found]), list[int])


async def change(tx: tuplet.Transaction) -> Ride:
    assert_type(await tx.get(Ride, 1), Ride | None)
    assert_type(await tx.read(rides), Ride)
    assert_type(await tx.read_if_exists(rides), Ride | None)
    assert_type(await tx.take_if_exists(rides), Ride | None)
    assert_type(await tx.take_many(rides), list[Ride])
    tx.put(await tx.get(Ride, 1))  # mistake
    return await tx.take(rides)


def change_in_thread(tx: tuplet.sync.Transaction) -> Ride:
    assert_type(tx.get(Ride, 1), Ride | None)
    assert_type(tx.get_many(Ride, [1]), list[Ride | None])
    assert_type(tx.read(rides), Ride)
    assert_type(tx.read_if_exists(rides), Ride | None)
    assert_type(tx.read_many(rides), list[Ride])
    assert_type(tx.take_if_exists(rides), Ride | None)
    assert_type(tx.take_many(rides), list[Ride])
    tx.put(tx.get(Ride, 1))  # mistake
    return tx.take(rides)


async def with_asyncio() -> None:
    async with tuplet.open("./data") as space:
        assert_type(space.client, tuplet.Client)
    assert_type(await tuplet.open(Path("data"), timeout=5), tuplet.OpenSpace)
    await space.define(Ride, key="id", unique=True)
    await space.put(Ride(id=1, km=2.5))
    await space.write_many([Ride(id=1, km=2.5), Seat(1, "free"), ("plain", 1)])
    assert_type(await space.get(Seat, 1), Seat | None)
    assert_type(await space.get(Ride, 1), Ride | None)
    assert_type(await space.get_many(Ride, [1]), list[Ride | None])
    assert_type(await space.read(rides), Ride)
    assert_type(await space.read(rides, wait=1), Ride | None)
    assert_type(await space.read_if_exists(rides), Ride | None)
    assert_type(await space.read_many(rides), list[Ride])
    assert_type((await space.read_page(rides)).tuples, list[Ride])
    assert_type(await space.take(rides, order_by="km"), Ride)
    assert_type(await space.take(rides, wait=1), Ride | None)
    assert_type(await space.take_if_exists(rides), Ride | None)
    assert_type(await space.claim(rides), tuplet.Claim[Ride])
    assert_type(await space.claim(rides, wait=1), tuplet.Claim[Ride] | None)
    assert_type(await space.claim_many(rides), list[tuplet.Claim[Ride]])
    assert_type(await space.transact(change), Ride)
    assert_type((await space.jobs.history(rides))[0].tuple, Ride)
    async for event in await space.notify(rides):
        assert_type(event.tuple, Ride)
        assert_type(event.old, Ride | None)

    space.worker(seats, sell, on_dead=sell_in_thread, concurrency=2)
    space.worker(seats, sell_in_thread, on_failure=lambda _, claim: claim.tuple.state)
    space.worker(seats, lambda claim: claim.tuple.state)
    space.worker(seats, partial(sell))
    space.worker(seats, sell_many, batch=10)
    space.worker(seats, sell_many_in_thread, batch=10)
    space.worker(rides, sell)  # mistake
    space.worker(rides, sell_many, batch=10)  # mistake
    space.worker(rides, lambda claim: None, on_dead=sell)  # mistake
    space.worker(rides, lambda claim: claim.tuple.miles)  # mistake
    space.worker(seats, sell, on_failure=lambda _, claim: claim.tuple.km)  # mistake
    space.worker(seats, sell, batch=10)  # mistake

    ride = await space.take(rides)
    print(ride.miles)  # mistake
    ride.km = "far"  # mistake
    await space.put(Ride(id=1, miles=2.5))  # mistake
    await space.put(Ride(id=1, km="far"))  # mistake
    await space.put(Seat(id=1, state="fre"))  # mistake
    print((await space.take(rides, wait=1)).km)  # mistake


def without_asyncio() -> None:
    with tuplet.testing.server() as url, tuplet.sync.open(url) as space:
        assert_type(space.client, tuplet.sync.Client)
    space.put(Ride(id=1, km=2.5))
    assert_type(space.get(Ride, 1), Ride | None)
    assert_type(space.get_many(Ride, [1]), list[Ride | None])
    assert_type(space.read(rides), Ride)
    assert_type(space.read(rides, wait=1), Ride | None)
    assert_type(space.read_if_exists(rides), Ride | None)
    assert_type(space.read_many(rides), list[Ride])
    assert_type(space.read_page(rides).tuples, list[Ride])
    assert_type(space.take(rides, order_by="km"), Ride)
    assert_type(space.take(rides, wait=1), Ride | None)
    assert_type(space.take_if_exists(rides), Ride | None)
    assert_type(space.claim(rides), tuplet.sync.Claim[Ride])
    assert_type(space.claim(rides, wait=1), tuplet.sync.Claim[Ride] | None)
    assert_type(space.claim_many(rides), list[tuplet.sync.Claim[Ride]])
    assert_type(space.transact(change_in_thread), Ride)
    assert_type(space.jobs.history(rides)[0].tuple, Ride)
    assert_type(next(space.notify(rides)).tuple, Ride)

    space.worker(seats, sell_in_thread)
    space.worker(seats, lambda claim: claim.tuple.state)
    space.worker(seats, sell_many_in_thread, batch=10)
    space.worker(rides, lambda claim: claim.tuple.miles)  # mistake
    space.worker(rides, sell_in_thread)  # mistake
    space.worker(seats, sell_in_thread, concurency=2)  # mistake
    print(space.take(rides).miles)  # mistake
    space.put(Ride(id=1, km="far"))  # mistake


async def with_plain_tuples(space: tuplet.Space, blocking: tuplet.sync.Space) -> None:
    async def square(claim: tuplet.Claim) -> list[tuple[str, int]]:
        tag, n = claim.tuple
        return [("squared", await claim.step("square", lambda key: n * n))]

    def show(batch: tuplet.sync.Batch) -> None:
        print([claim.tuple[1] for claim in batch])

    space.worker(("square", int), square)
    space.worker(seats, square)
    blocking.worker(("square", int), show, batch=10)
    blocking.worker(("square", int), lambda batch: [None for _ in batch], batch=10)
    await space.write(("square", 7))
    tag, n = await space.take(("squared", int))
    tag, n = blocking.take(["squared", int])
    found = await space.read_many(("squared", ...))
    assert_type(found, list[Any])
    assert_type(blocking.get("account", "ann"), Any | None)
    async for event in await space.notify():
        print(event.tuple[0])
