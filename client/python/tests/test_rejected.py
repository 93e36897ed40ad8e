"""No change stores a tuple that its class rejects, and one that is stored fails no listing."""

import asyncio
import pickle
from dataclasses import dataclass, replace
from typing import Annotated
from uuid import UUID, uuid4

import pytest
from pydantic import (
    AfterValidator,
    BaseModel,
    Field,
    create_model,
    field_validator,
    model_validator,
)

import tuplet
import tuplet.sync
from tuplet import TupletError, at_least, where


class Whole(BaseModel):
    __tag__ = "span"
    id: int
    low: int
    high: int
    _unit: str = "m"

    @model_validator(mode="after")
    def is_in_order(self):
        assert self.low <= self.high, "out of order"
        return self


def _above_low(high, info):
    assert info.data["low"] <= high, "out of order"
    return high


class Decorated(BaseModel):
    __tag__ = "span"
    id: int
    low: int
    high: int
    check = field_validator("high")(_above_low)


class Inline(BaseModel):
    __tag__ = "span"
    id: int
    low: int
    high: Annotated[int, AfterValidator(_above_low)]


@dataclass
class Plain:
    __tag__ = "span"
    id: int
    low: int
    high: int

    def __post_init__(self):
        assert self.low <= self.high, "out of order"


class User(BaseModel, str_max_length=20):
    id: int
    mail: str
    name: str = ""
    token: UUID = Field(default_factory=uuid4)
    credit: int = Field(0, ge=0)

    @field_validator("mail")
    @classmethod
    def is_address(cls, mail):
        assert "@" in mail, "not an address"
        return mail.lower()


BAD = ("user", 1, "ann", "Ann", str(uuid4()), 0)


@pytest.fixture(params=[Whole, Decorated, Inline, Plain])
async def cls(request, space):
    await space.define(request.param, key="id", unique=True)
    await space.put(request.param(id=1, low=1, high=2))
    return request.param


@pytest.fixture
async def users(space):
    await space.define(User, key="id", unique=True)
    await space.put(User(id=2, mail="bob@example.org", credit=1))
    return space


async def test_a_change_that_the_whole_class_rejects_is_refused(space, cls):
    one = where(cls, id=1)
    for change in (
        lambda: space.update(one, low=3),
        lambda: space.increment(one, "low", 2),
        lambda: space.increment(one, "high", -2, wait=True),
        lambda: space.transact(lambda tx: [tx.update(one, high=0), tx.write(("sent",))]),
        lambda: space.transact(lambda tx: [tx.increment(one, "low") for _ in range(40)]),
    ):
        with pytest.raises(TupletError, match="FIELD_MISMATCH.*out of order") as raised:
            await change()
        assert raised.value.tuple is None
    assert await space.read_many((...,)) == [("span", 1, 1, 2)]
    assert await space.increment(one, "low") == 2
    assert not await space.update(where(cls, id=2), low=3)
    await space.transact(lambda tx: [tx.update(one, low=8), tx.update(one, high=9)])
    assert await space.get(cls, 1) == cls(id=1, low=8, high=9)


async def test_a_checked_change_names_its_condition_and_can_wait(space):
    await space.define(Whole, key="id", unique=True)
    one = where(Whole, id=1)
    with pytest.raises(TupletError, match="CONDITION_FAILED") as raised:
        await space.transact(lambda tx: [tx.update(one, low=1), tx.update(one, low=2)])
    assert raised.value.condition == one
    assert await space.increment(one, "low", wait=0) is None
    waiting = asyncio.gather(*(space.increment(one, "low", wait=True) for _ in range(2)))
    await space.put(Whole(id=1, low=0, high=2))
    assert sorted(await waiting) == [1, 2]


async def test_a_checked_update_of_its_own_job_loses_to_a_newer_put(space):
    await space.define(Whole, key="id", unique=True)
    seen = asyncio.Queue()

    async def handle(claim):
        seen.put_nowait(claim.tuple)
        if claim.tuple.high == 1:
            await newer.wait()
            await claim.complete(lambda tx: tx.update(where(Whole, id=1), low=1))

    newer = asyncio.Event()
    await space.put(Whole(id=1, low=0, high=1))
    async with space.worker(where(Whole), handle):
        await seen.get()
        await space.put(Whole(id=1, low=0, high=2), delay=0)
        newer.set()
        assert await seen.get() == Whole(id=1, low=0, high=2)


async def test_an_update_obeys_the_validators_and_the_config_of_its_field(users, server):
    bob = where(User, id=2)
    with tuplet.sync.connect(server) as client:
        space = client.space(users.name)
        for text, change in {
            "not an address": lambda: space.update(bob, mail="bob"),
            "at most 20": lambda: space.update(bob, name="b" * 21),
            "greater than": lambda: space.transact(lambda tx: tx.increment(bob, "credit", -2)),
        }.items():
            with pytest.raises(TupletError, match=text):
                change()
        assert space.update(bob, mail="BOB@example.com")
        assert space.count(where(User, mail="bob@example.com")) == 1


async def test_a_change_that_nothing_can_reject_reads_nothing(users, monkeypatch):
    async def send(method, **request):
        methods.append(method)
        return await original(method, **request)

    methods, original = [], users._send
    monkeypatch.setattr(users, "_send", send)
    assert await users.update(where(User, id=2), name="Bob")
    assert await users.increment(where(User, id=2), "credit", 2) == 3
    assert await users.increment(where(User, id=2, credit=at_least(2)), "credit", -2) == 1
    assert methods == ["Commit"] * 3
    with pytest.raises(TupletError, match="credit of User is invalid"):
        await users.increment(where(User, id=2, credit=at_least(1)), "credit", -2)


async def test_an_increment_does_not_rely_on_a_validator_that_clamps(space):
    Stock = create_model("Stock", left=Annotated[int, AfterValidator(lambda n: max(n, 0))])
    await space.define(Stock)
    await space.write(Stock(left=0))
    with pytest.raises(TupletError, match="read back as another value"):
        await space.increment(where(Stock), "left", -1)


async def test_only_the_bad_field_of_a_listed_tuple_raises(users):
    await users.put(BAD)
    every, order = where(User), {"order_by": "id"}
    events = await users.notify(where(User, id=1), start="all")
    for ann, *others in (
        await users.read_many(every, **order),
        await users.get_many(User, [1, 2]),
        (await users.read_page(every, **order)).tuples,
        [(await anext(events)).tuple],
        pickle.loads(pickle.dumps(await users.read_many(every, **order))),
        await users.transact(lambda tx: tx.take_many(every, **order)),
    ):
        assert isinstance(ann, User) and (ann.name, ann.token) == ("Ann", UUID(BAD[4]))
        assert all(each.mail for each in others) and "not an address" in repr(ann)
        for use in (lambda x: x.mail, lambda x: x.model_dump_json()):
            with pytest.raises(TupletError, match="field mail of User") as raised:
                use(ann)
            assert raised.value.tuple == BAD
    with pytest.raises(TupletError, match="not an address"):
        await users.put(ann)
    ann.mail = "ann@example.org"
    await users.put(ann)
    assert await users.get(User, 1) == ann


@pytest.mark.parametrize("kind", [Whole, Plain])
async def test_a_tuple_that_is_rejected_as_a_whole_shows_only_its_key(space, kind):
    await space.define(kind, key="id", unique=True)
    await space.put(("span", 1, 3, 2))
    [span] = await space.read_many(where(kind))
    assert span.id == 1 and "out of order" in repr(span)
    assert kind is Plain or span._unit == "m"
    with pytest.raises(TupletError, match="out of order"):
        print(span.low)
    for read in (space.get(kind, 1), space.transact(lambda tx: tx.read_if_exists(where(kind)))):
        with pytest.raises(TupletError, match="out of order"):
            await read
    fixed = {"low": 1, "high": 2}
    await space.put(replace(span, **fixed) if kind is Plain else span.model_copy(update=fixed))
    assert await space.get(kind, 1) == kind(id=1, **fixed)


async def test_a_step_keeps_a_bad_tuple_that_it_has_taken(users):
    await users.write_many([BAD, ("job",)])
    for _ in range(2):
        claim = await users.claim(("job",))
        ann, bob = await claim.transact("all", lambda tx: tx.take_many(where(User), order_by="id"))
        assert (ann.name, bob.credit) == ("Ann", 1)
        with pytest.raises(TupletError) as raised:
            print(ann.mail)
        assert raised.value.tuple == BAD
        await claim.release()


class Member(BaseModel):
    mail: Annotated[str, AfterValidator(str.lower)]
    team: str
    age: int = 0

    @field_validator("team")
    @classmethod
    def trimmed(cls, team: str) -> str:
        return team.strip()

    @model_validator(mode="after")
    def is_born(self) -> Member:
        assert self.mail and self.age >= 0
        return self


async def test_a_key_or_a_condition_is_normalized_as_at_a_write(space):
    await space.define(Member, key=["team", "mail"], unique=True)
    ann = Member(mail="Ann@x.org", team=" a ")
    await space.put(ann)
    assert await space.get(Member, (" a ", "Ann@x.org")) == ann
    assert await space.read_if_exists(where(Member, mail="Ann@x.org", team="a ")) == ann
    assert await space.delete(Member, [" a", "ANN@x.org"]) == 1


def test_a_condition_that_a_validator_would_replace_is_refused():
    class Rating(BaseModel):
        stars: Annotated[int, AfterValidator(lambda stars: min(stars, 5))]

    with pytest.raises(TupletError, match="stores as 5"):
        where(Rating, stars=50)


async def test_a_handler_that_puts_its_own_job_does_not_undo_a_cancel(space):
    await space.define("poll", key=1, unique=True)
    has_put = asyncio.Event()

    async def handle(claim):
        turn = claim.tuple[2]
        try:
            if turn == 1:
                await space.cancel(("poll", "feed", int))
        finally:
            try:
                await space.put(("poll", "feed", turn + 1), delay=turn * 3600)
            finally:
                if turn == 1:
                    has_put.set()

    await space.put(("poll", "feed", 0))
    async with space.worker(("poll", str, int), handle), asyncio.timeout(20):
        await has_put.wait()
        while await space.count(("poll", ...)):
            pass
    assert await space.get("poll", "feed") is None
