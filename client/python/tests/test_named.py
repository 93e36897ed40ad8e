"""Dataclasses as tuples with named fields."""

import asyncio
import math
import pickle
from contextlib import nullcontext
from dataclasses import InitVar, dataclass, make_dataclass, replace
from typing import Any, ClassVar, Literal, NewType, Union

import pytest

import tuplet
from tuplet import TupletError, where


@dataclass
class Seat:
    id: int
    price: float
    state: Literal["free", "sold"]


@dataclass(frozen=True, slots=True)
class NewSeat:
    __tag__ = "seat"
    id: int
    price: float
    state: Literal["free", "sold"]
    buyer: str | None = None


@pytest.fixture
async def seats(space):
    await space.define(Seat, key="id", unique=True)
    await space.write_many([Seat(1, 50, "free"), Seat(2, 30, "free")])
    return space


async def test_a_put_can_remove_a_lease(seats):
    await seats.put(Seat(1, 50, "free"), lease=1)
    await seats.put(Seat(1, 50, "sold"), lease=math.inf)
    await seats.put(Seat(2, 30, "free"), lease=1)
    await seats.put(Seat(2, 30, "sold"))
    while await seats.count(where(Seat, id=2)):
        await asyncio.sleep(0.05)
    assert await seats.count(where(Seat, id=1)) == 1


async def test_a_name_can_be_any_identifier(space):
    @dataclass
    class Probe:
        _id: int
        größe: int
        µs: int  # Python turns the micro sign into the Greek letter.

    await space.define(Probe, key="_id", unique=True, priority="\u00b5s")
    await space.write_many([Probe(2, 5, 1), Probe(1, 7, 2)])
    assert await space.read(where(Probe), order_by="_id") == Probe(1, 7, 2)
    assert await space.sum(where(Probe, größe=5), "\u00b5s") == 1


async def test_a_name_works_wherever_a_position_does(seats):
    async def sell(tx):
        seat = await tx.take(where(Seat, state="free"), order_by="price")
        tx.put(replace(seat, state="sold"))
        tx.increment(where(Seat, id=seat.id), "price", 0.5)

    events = await seats.notify(where(Seat))
    await seats.transact(sell)
    assert await seats.get(Seat, 2) == Seat(2, 30.5, "sold")
    assert await seats.get("seat", 2) == ("seat", 2, 30.5, "sold")
    assert await seats.sum(where(Seat, price=tuplet.at_least(40)), "price") == 50
    assert (await anext(events)).old == Seat(2, 30, "free")
    assert await seats.delete(Seat, 2)
    assert await seats.read_many(where(Seat)) == [Seat(1, 50, "free")]
    [definition] = await seats.definitions()
    assert definition["fields"][2] == {
        "name": "state",
        "kind": "string",
        "values": ["free", "sold"],
    }


async def test_a_step_returns_instances_in_each_attempt(seats):
    results = []

    async def hold(claim):
        seat = await claim.transact("hold", lambda tx: tx.take(where(Seat, id=1)))
        nested = await claim.step("look", lambda key: {"seats": (seat, 7)})
        results.append((seat, nested))
        await claim.sleep("pause", 0.01)
        return [("done",)]

    async with seats.worker(("booking",), hold):
        await seats.write(("booking",))
        await seats.take(("done",))
    seat = Seat(1, 50, "free")
    assert results == [(seat, {"seats": (seat, 7)})] * 2


async def test_a_worker_gets_waits_for_and_returns_instances(seats):
    async def sell(claim):
        other = await claim.wait_for("other", where(Seat, id=2))
        return [replace(claim.tuple, price=other.price, state="sold")]

    worker = seats.worker(where(Seat, id=1, state="free"), sell)
    assert await seats.take(where(Seat, state="sold")) == Seat(1, 30, "sold")
    await worker.close()


async def test_old_and_new_programs_share_a_tag(seats):
    await seats.define(NewSeat, key="id", unique=True, version=2)
    await seats.put(NewSeat(1, 50, "sold", "ann"))
    assert await seats.read_many(where(NewSeat, buyer=None)) == [NewSeat(2, 30, "free")]
    await seats.put(replace(await seats.get(Seat, 1), price=60))
    assert await seats.get(NewSeat, 1) == NewSeat(1, 60, "sold", "ann")


async def test_an_old_worker_passes_on_a_field_that_it_does_not_know(space):
    async def sell(claim):
        seat = await claim.step("look", lambda key: pickle.loads(pickle.dumps(claim.tuple)))
        assert isinstance(seat, Seat) and Seat(1, 50, "free") == seat == claim.tuple
        return [replace(seat, state="sold"), Seat(2, 50, "sold")]

    await space.define(Seat, key="id")
    await space.define(NewSeat, key="id", version=2)
    await space.write(NewSeat(1, 50, "free", "ann"))
    async with space.worker(where(Seat, state="free"), sell):
        assert (await space.take(where(NewSeat, id=1, state="sold"), wait=30)).buyer == "ann"
    assert (await space.take(where(NewSeat, id=2))).buyer is None


async def test_an_edit_does_not_start_a_delayed_job(seats):
    async def edit(tx):
        tx.put(replace(await tx.get(Seat, 3), price=20))

    await seats.write(Seat(3, 10, "free"), delay=86_400)
    await seats.transact(edit)
    assert await seats.update(where(Seat, id=3, state="free"), state="sold")
    assert await seats.read_many(where(Seat), states=["delayed"]) == [Seat(3, 20, "sold")]


@dataclass
class Cart:
    id: int
    state: str
    items: dict


@pytest.mark.parametrize(
    ("store", "is_lost"),
    [
        (lambda tx, cart: None, True),
        (lambda tx, cart: tx.put(Cart(2, "open", {})), True),
        (lambda tx, cart: tx.put(cart), False),
        (lambda tx, cart: tx.put(replace(cart)), False),
        (lambda tx, cart: tx.update(where(Cart, id=1), state="paid", items=cart.items), False),
    ],
)
async def test_a_change_that_is_not_put_is_refused(space, store, is_lost):
    async def pay(tx):
        cart = await tx.get(Cart, 1)
        cart.state = "paid"
        cart.items["tea"].append(2)
        store(tx, cart)

    await space.define(Cart, key="id", unique=True)
    await space.put(Cart(1, "open", {"tea": [1]}))
    with (
        pytest.raises(TupletError, match="field state of tag 'cart'") if is_lost else nullcontext()
    ):
        await space.transact(pay)
    assert [cart.state for cart in await space.read_many(where(Cart))] == [
        "open" if is_lost else "paid"
    ]


async def test_mistakes_name_the_field(seats):
    misspelt = Seat(1, 50, "free")
    misspelt.stat = "sold"
    for name, call in {
        "price": lambda: seats.put(Seat(1, "50", "free")),
        "id": lambda: seats.get(Seat, "1"),
        "state": lambda: seats.take(where(Seat, state="fre")),
        "status": lambda: seats.take(where(Seat, status="free")),
        "prize": lambda: seats.read(where(Seat), order_by="prize"),
        "stat": lambda: seats.put(misspelt),
    }.items():
        with pytest.raises(TupletError, match=f"field {name}") as raised:
            await call()
        assert raised.value.reason == "FIELD_MISMATCH"
    with pytest.raises(TupletError, match="First call space.define"):
        await seats.write(make_dataclass("Seat", ["price", "id"])(50, 1))
    with pytest.raises(TypeError, match="tuplet.where"):
        await seats.take(Seat)


async def test_a_template_of_a_class_names_a_failed_condition_and_deletes(seats):
    with pytest.raises(TupletError, match="CONDITION_FAILED") as raised:
        await seats.transact(lambda tx: tx.update(where(Seat, id=3), price=1))
    assert raised.value.condition == where(Seat, id=3)
    assert await seats.delete(where(Seat, state="free")) == 2


async def test_a_claim_is_not_mistaken_for_its_tuple(seats):
    claim = await seats.claim(where(Seat, id=1))
    assert claim.tuple.id == 1
    assert not hasattr(claim, "id")
    await claim.release()


type Id = int
type State = Literal["new", "paid"]
type Tree = list[Tree]


async def test_fields_can_have_aliases_and_other_annotations_can_be_undefined(space):
    @dataclass
    class Invoice:
        id: Id
        state: State
        parts: Tree
        pool: ClassVar[Undefined]  # noqa: F821
        db: InitVar[Any] = None

        def __post_init__(self, db: Undefined | None) -> None: ...  # noqa: F821

    await space.define(Invoice)
    await space.write(Invoice(1, "new", [[]]))
    assert await space.take(where(Invoice, state="new")) == Invoice(1, "new", [[]])
    with pytest.raises(TupletError, match="state"):
        await space.write(Invoice(2, "lost", []))


type Many[T] = list[T]
type Pair[T] = tuple[T, T]
type Table[K, V = Pair[int]] = dict[K, V]
type OneOf[*Ts] = list[Union[*Ts]]  # noqa: UP007
type Quoted = list["Corner"]
type QuotedTree[T] = list["T | QuotedTree[T]"]
type Lost = list[Undefined]  # noqa: F821
type QuotedLost = list["Undefined"]  # noqa: F821
type QuotedDefault[T = "Corner"] = list[T]
type LostDefault[T = Undefined] = list[T]  # noqa: F821
Corners = NewType("Corners", list["Corner"])
Corner = make_dataclass("Corner", ["x"])
Json = Union[int, list["Json"]]  # noqa: UP007


@pytest.mark.parametrize(
    "hint", [Many[int], list[Json], list[OneOf[int, str]], QuotedTree[int], LostDefault[int]]
)
async def test_a_field_can_have_a_generic_or_recursive_alias(space, hint):
    cls = make_dataclass("Scores", [("all", hint)], module=__name__)
    await space.define(cls)
    await space.write(cls([1]))
    assert await space.take(where(cls)) == cls([1])


@pytest.mark.parametrize(
    "hint",
    [
        *(Pair[int], Table[str], OneOf[int, set], NewType("Span", tuple)),
        *("Undefined", Quoted, QuotedDefault, Corners, Lost, QuotedLost),
    ],
)
async def test_an_alias_or_an_undefined_name_cannot_hide_a_class(space, hint):
    with pytest.raises(TypeError, match="cannot store"):
        await space.define(make_dataclass("Shapes", [("all", list[hint])], module=__name__))
