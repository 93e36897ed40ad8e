"""Pydantic models as tuples, and classes that reject a stored tuple."""

import asyncio
import enum
import pickle
import subprocess
import sys
from contextlib import nullcontext
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import (
    AfterValidator,
    AwareDatetime,
    Base64Bytes,
    Base64Str,
    BaseModel,
    Field,
    RootModel,
    create_model,
    field_validator,
)

import tuplet
import tuplet.sync
from tuplet import TupletError, where
from tuplet._models import dumped

NOW = datetime(2027, 1, 5, tzinfo=UTC)


class State(enum.Enum):
    OPEN = "open"
    DONE = "done"


class Stop(BaseModel):
    city: str = Field(min_length=1, alias="cityName")
    at: datetime | None = None


class Ride(BaseModel):
    id: int
    km: float = Field(gt=0)
    state: State = State.OPEN
    stops: list[Stop] = []

    @field_validator("km")
    @classmethod
    def is_near(cls, km):
        assert km < 1_000, "too far"
        return km


class NewRide(Ride):
    __tag__ = "ride"
    driver: str | None = None


@dataclass
class Trip:
    __tag__ = "ride"
    id: int
    km: float
    state: Literal["open", "done"] = "open"
    stops: list = field(default_factory=list)

    def __post_init__(self):
        if self.km <= 0:
            raise ValueError("km must be positive")


UNFIT = ("ride", 1, -5.0, "open", [])
REASONS = {
    Ride: "field km of Ride is invalid: Input should be greater",
    Trip: "km must be positive",
}


@pytest.fixture
async def rides(space):
    await space.define(Ride, key="id", unique=True)
    return space


@pytest.fixture(params=[Ride, Trip])
async def cls(request, space):
    """A defined class that rejects the first tuple of the space, and accepts the second."""
    await space.define(request.param, key="id", unique=True, split=False)
    await space.write_many([UNFIT, request.param(id=2, km=3)])
    return request.param


def test_the_package_does_not_import_pydantic():
    program = "import sys, tuplet.sync; assert 'pydantic' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], check=True)


async def test_a_model_comes_back_as_it_was(space):
    class Order(BaseModel, frozen=True, strict=True):
        id: UUID = Field(alias="orderId")
        state: State
        size: Literal[1, 2]
        price: Annotated[Decimal, Field(gt=0)] | None
        day: date
        at: AwareDatetime
        stops: tuple[Stop, ...]
        next: Order | None = None
        code: int | str = Field(default="A", exclude=True)

    key, stop = uuid4(), Stop(cityName="Ulm", at=NOW)
    times = {"day": NOW.date(), "at": NOW}
    order = Order(
        orderId=key, state=State.DONE, size=2, price=Decimal("1.50"), stops=(stop,), **times
    )
    await space.define(Order, key="id", unique=True)
    await space.put(order)
    assert await space.get(Order, key) == order
    assert await space.read(where(Order, id=key, state=State.DONE)) == order
    plain = str(key), "done", 2, "1.50", "2027-01-05", NOW, [{"city": "Ulm", "at": NOW}], None, "A"
    assert await space.read(("order", ...)) == ("order", *plain)
    [definition] = await space.definitions()
    kinds = "string string int string string timestamp list record any"
    assert [each["kind"] for each in definition["fields"]] == kinds.split()
    assert definition["fields"][1]["values"] == ["done", "open"]
    assert await space.delete(Order, key)


@pytest.mark.parametrize(
    "hint",
    [set[int], list[complex], dict[int, str], create_model("Inner", x=(set, ...)), RootModel[int]],
)
async def test_define_rejects_a_type_that_cannot_be_stored(space, hint):
    with pytest.raises(TypeError, match=r"cannot store (Odd\.value|the RootModel)"):
        await space.define(create_model("Odd", value=(hint, ...)))


async def test_an_invalid_value_fails_the_write_with_its_path(rides):
    class Loose(BaseModel, extra="allow"):
        value: Any = None

    await rides.define(Loose)
    await rides.put(ride := Ride(id=1, km=2, stops=[Stop(cityName="Ulm")]))
    changed = ride.model_copy(deep=True)
    changed.stops[0].city = ""
    naive = Stop(cityName="Ulm", at=datetime(2027, 1, 5))
    for text, call in {
        "stops.0.city of Ride": lambda: rides.put(changed),
        "km of Ride .* required": lambda: rides.put(Ride.model_construct(id=1)),
        "km of Ride .* too far": lambda: rides.put(ride.model_copy(update={"km": 1e6})),
        "miles": lambda: rides.put(ride.model_copy(update={"miles": 1})),
        "stops.0.at of Ride is a naive": lambda: rides.put(Ride(id=1, km=2, stops=[naive])),
        "km of Ride .* greater": lambda: rides.update(where(Ride, id=1), km=-1),
        "value.a of Loose is a set": lambda: rides.write(Loose(value={"a": {1}})),
        "other": lambda: rides.write(Loose(other=1)),
    }.items():
        with pytest.raises(TupletError, match=f"FIELD_MISMATCH: .*field {text}"):
            await call()
    assert await rides.update(where(Ride, id=1), state=State.DONE, stops=[])
    assert await rides.get(Ride, 1) == Ride(id=1, km=2, state=State.DONE)


@pytest.mark.parametrize("wrong", [{"km": "far"}, {"km": str}, {"km": None}, {"state": "opn"}])
async def test_a_template_with_a_wrong_kind_fails_at_once(cls, wrong):
    where(cls, km=2, id=float, state=str, stops=tuplet.contains())
    with pytest.raises(TupletError, match=f"field {[*wrong][0]} of {cls.__name__} must be"):
        where(cls, **wrong)


async def test_post_init_checks_a_write_and_changes_no_stored_value(space):
    @dataclass
    class Log:
        lines: list

        def __post_init__(self):
            self.lines.append(self.lines[0])

    await space.define(Log)
    await space.write(log := Log(["a"]))
    assert (await space.take(where(Log))).lines == ["a", "a"]
    log.lines.clear()
    with pytest.raises(TupletError, match="Log.__post_init__ raised IndexError"):
        await space.write(log)


async def test_a_take_leaves_a_tuple_that_its_class_rejects(space, cls, server):
    async def forgiving(tx):
        with pytest.raises(TupletError):
            await tx.take(where(cls, id=1))

    with pytest.raises(TupletError, match=REASONS[cls]) as raised:
        await space.take(where(cls, id=1))
    assert raised.value.tuple == UNFIT
    with tuplet.sync.connect(server) as client, pytest.raises(TupletError, match=REASONS[cls]):
        client.space(space.name).take_if_exists(where(cls, id=1))
    await space.transact(forgiving)
    assert await space.take_if_exists(("ride", 1, ...)) == UNFIT


@pytest.mark.parametrize("options", [{}, {"batch": 2}, {"on_dead": print}])
async def test_a_job_that_its_class_rejects_is_dead_at_once(space, cls, options):
    def handle(job):
        return [[("done", each.tuple.id)] for each in job] if "batch" in options else [("done", 2)]

    events = await space.notify(("ride", ...), kinds=["dead"])
    async with space.worker(where(cls), handle, **options):
        event = await asyncio.wait_for(anext(events), 30)
        assert (event.tuple, REASONS[cls] in event.reason) == (UNFIT, True)
        await space.take(("done", 2))
        await space.write(cls(id=2, km=1))
        await space.take(("done", 2))


async def test_a_claim_makes_a_rejected_job_dead_and_releases_the_others(space, cls):
    with pytest.raises(TupletError, match=REASONS[cls]):
        await space.claim_many(where(cls), min=2)
    assert await space.read_many(("ride", ...), states=["dead"]) == [UNFIT]
    assert (await space.claim(where(cls))).failures == 0


async def test_a_job_is_dead_at_once_if_a_class_rejects_what_it_waited_for(space, cls):
    async with space.worker(("job",), lambda claim: claim.wait_for("ride", where(cls, id=1))):
        await space.write(("job",))
        assert await space.read(("job",), states=["dead"], wait=30)


async def test_a_step_returns_models_and_keeps_fields_that_they_do_not_know(space):
    results = []

    async def finish(claim):
        ride = await claim.step("look", lambda key: pickle.loads(pickle.dumps(claim.tuple)))
        results.append((ride, await claim.step("stop", lambda key: stop)))
        await claim.sleep("pause", 0.01)
        return [ride.model_copy(update={"id": 2, "state": State.DONE})]

    stop = tuplet.step_result(Stop)(cityName="Ulm", at=NOW)
    await space.define(Ride, key="id")
    await space.define(NewRide, key="id", version=2)
    await space.write(NewRide(id=1, km=2, stops=[stop], driver="ann"))
    async with space.worker(where(Ride, state=State.OPEN), finish):
        assert (await space.take(where(NewRide, id=2), wait=30)).driver == "ann"
    assert results == [(Ride(id=1, km=2, stops=[stop]), stop)] * 2
    assert results[0][0].model_dump().keys() == Ride.model_fields.keys()


async def test_a_step_result_that_no_longer_fits_ends_its_job_but_not_the_history(
    client, create_space
):
    cities = {"Ulm"}

    @tuplet.step_result
    class Visit(BaseModel):
        city: Annotated[str, AfterValidator(lambda city: {x: x for x in cities}[city])]

    async def travel(claim):
        await claim.step("visit", lambda key: Visit(city="Ulm"))
        cities.clear()
        await claim.sleep("pause", 0.01)

    space = client.space(create_space(keep_done=60))
    async with space.worker(("job",), travel):
        await space.write(("job",))
        assert await space.read(("job",), states=["dead"], wait=30)
    await space.delete(("job",))
    while not (jobs := await space.jobs.history()):
        await asyncio.sleep(0.05)
    assert jobs[0].steps["visit"] == {"city": "Ulm"}


@pytest.mark.parametrize(
    ("store", "is_lost"),
    [
        (lambda tx, ride: None, True),
        (lambda tx, ride: tx.put(ride.model_copy()), False),
        (lambda tx, ride: tx.update(where(Ride, id=1), stops=ride.stops), False),
    ],
)
async def test_a_change_of_a_nested_model_that_is_not_put_is_refused(rides, store, is_lost):
    async def reroute(tx):
        ride = await tx.get(Ride, 1)
        ride.stops[0].city = "Bonn"
        store(tx, ride)

    await rides.put(Ride(id=1, km=2, stops=[Stop(cityName="Ulm")]))
    with (
        pytest.raises(TupletError, match="field stops of tag 'ride'") if is_lost else nullcontext()
    ):
        await rides.transact(reroute)
    assert (await rides.get(Ride, 1)).stops[0].city == ("Ulm" if is_lost else "Bonn")


class Street(BaseModel):
    name: str


class Road(Street):
    pass


@pytest.mark.parametrize(
    "hint, value",
    [
        (Annotated[int, AfterValidator(lambda euros: 100 * euros)], 3),
        (Base64Bytes, b"YWJjZA=="),
        (Street | Road, Road(name="Ring")),
        (float | Decimal, Decimal("0.1")),
        (
            Annotated[datetime, AfterValidator(lambda at: at.replace(hour=0))],
            NOW.astimezone(timezone(timedelta(hours=1))),
        ),
    ],
)
async def test_a_value_that_would_come_back_changed_is_not_stored(space, hint, value):
    Item = create_model("Item", it=(hint, ...))
    await space.define(Item)
    with pytest.raises(TupletError, match="field it of Item (would be read back|is invalid)"):
        await space.write(Item(it=value))
    await space.write(stored := ("item", dumped(value)))
    with pytest.raises(TupletError, match="field it of Item (would be read back|is invalid)"):
        await space.update(where(Item), it=value)
    assert await space.read_many((...,)) == [stored]


async def test_a_decimal_is_not_sorted_as_text(space):
    Item = create_model("Item", price=(Decimal | None, ...))
    await space.define(Item)
    with pytest.raises(TupletError, match="stored as a string"):
        await space.read_many(where(Item), order_by="price")
    with pytest.raises(TupletError, match="stored as a string"):
        await space.max(where(Item), "price")
    Order = create_model("Order", id=(int, ...), item=(Item, ...))
    await space.define(Order)
    for field_path in ("item.price", "2.price"):
        with pytest.raises(TupletError, match="stored as a string"):
            await space.read_many(where(Order), order_by=field_path)


async def test_a_decimal_matches_with_any_trailing_zeros(space):
    Item = create_model("Item", price=(Decimal, ...))
    await space.define(Item)
    await space.write_many([Item(price=x) for x in ("20", "20.00", "2E+1", "200", "0.0")])
    counts = [await space.count(where(Item, price=Decimal(x))) for x in ("20.0", "0", "2")]
    assert counts == [3, 1, 0]


async def test_a_step_keeps_a_taken_model_that_it_could_not_write(space):
    Item = create_model("Item", text=Base64Str)
    await space.define(Item)
    await space.write_many([("item", "aGVsbG8="), ("job",)])
    claim = await space.claim(("job",))
    assert (await claim.step("take", lambda _: space.take(where(Item)))).text == "hello"
    await claim.complete()


async def test_a_long_enum_is_a_string(space):
    Zone = enum.Enum("Zone", {f"Z{n}": f"z{n}" for n in range(300)})
    Place = create_model("Place", zone=Zone)
    await space.define(Place)
    await space.write(Place(zone=Zone.Z7))
    assert (await space.read(where(Place))).zone is Zone.Z7


@dataclass
class Tour:
    streets: list[Street]


@pydantic.dataclasses.dataclass
class Checked:
    n: int = Field(gt=0)


@pytest.mark.parametrize("cls", [Tour, Checked])
async def test_a_dataclass_that_would_not_match_its_annotations_is_rejected(space, cls):
    with pytest.raises(TypeError, match="cannot"):
        await space.define(cls)
