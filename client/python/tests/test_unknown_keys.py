"""Writing back a model whose stored records have keys that it does not know (semantics 7.19)."""

from typing import Annotated, Literal
from uuid import UUID, uuid4

import pytest
from pydantic import AfterValidator, BaseModel, Field, create_model, model_validator

from tuplet import TupletError, where


class Line(BaseModel):
    n: int
    note: str | None = None

    @model_validator(mode="before")
    @classmethod
    def migrate(cls, given):
        return {**given, "n": given["count"]} if "count" in given else given


class Open(BaseModel, extra="allow", validate_assignment=True):
    n: int
    note: str | None = None


class Box(BaseModel):
    line: Line


class Cat(BaseModel):
    kind: Literal["cat"]


class Dog(BaseModel):
    kind: Literal["dog"]
    breed: str = "mixed"


class Tagged(BaseModel):
    n: int
    id: UUID = Field(default_factory=uuid4)


Sorted = Annotated[list[Line], AfterValidator(lambda lines: sorted(lines, key=lambda x: x.n))]
Filtered = Annotated[list[Line], AfterValidator(lambda lines: [x for x in lines if x.n > 1])]
Lower = Annotated[str, AfterValidator(str.lower)]
SIGNED = [{"n": 2, "by": "bob"}, {"n": 1, "by": "ann"}]
KEY = str(uuid4())


async def read_cart(space, hint, stored):
    cls = create_model("Cart", id=int, it=hint, note=(str, ""))
    await space.define(cls, key="id", unique=True)
    await space.put(("cart", 1, stored, ""))
    return await space.get(cls, 1)


async def stored_in(space):
    return (await space.get("cart", 1))[2]


@pytest.mark.parametrize(
    ("hint", "wrap", "new"),
    [
        (Line, lambda x: x, Line(n=5)),
        (Box, lambda x: {"line": x}, Box(line=Line(n=5))),
        (dict[UUID, Line], lambda x: {KEY: x}, {UUID(KEY): Line(n=5)}),
    ],
)
async def test_the_keys_of_a_record_survive_by_their_path(space, hint, wrap, new):
    cart = await read_cart(space, hint, wrap({"n": 1, "by": "ann"}))
    assert "by" not in cart.model_dump_json()
    await space.put(cart.model_copy(update={"it": new}, deep=True))
    assert await stored_in(space) == wrap({"n": 5, "by": "ann"})


async def test_a_record_takes_its_keys_into_an_update_but_not_into_another_class(space):
    cart = await read_cart(space, Line, {"n": 1, "by": "ann"})
    line = cart.it.model_copy(update={"n": 2})
    await space.update(where(type(cart), id=1), it=line)
    assert await stored_in(space) == {"n": 2, "by": "ann"}
    await space.define(Box)
    await space.write(Box(line=line))
    assert await space.read(("box", dict)) == ("box", {"n": 2})


async def test_a_migration_drops_only_its_own_key(space):
    cart = await read_cart(space, Line, {"count": 1, "by": "ann"})
    cart.it.n = 2
    await space.put(cart)
    assert await stored_in(space) == {"n": 2, "by": "ann"}


@pytest.mark.parametrize("hint", [list[Line], tuple[Line, ...], Sorted, Filtered, list[Tagged]])
async def test_an_unchanged_list_is_stored_as_it_was(space, hint):
    cart = await read_cart(space, hint, SIGNED)
    for write in (
        lambda: space.put(cart.model_copy(update={"note": "seen"})),
        lambda: space.put(type(cart)(id=1, it=cart.it)),
        lambda: space.update(where(type(cart), id=1), it=cart.it),
    ):
        await write()
        assert await stored_in(space) == SIGNED


@pytest.mark.parametrize(
    ("hint", "stored", "change"),
    [
        (list[Line], SIGNED, lambda it: it.append(Line(n=3))),
        (list[Line], SIGNED, lambda it: it.reverse()),
        (Sorted, SIGNED, lambda it: setattr(it[0], "note", "gift")),
        (list[list[Box]], [[{"line": SIGNED[0]}]], lambda it: it.append([])),
        (dict[str, list[Line]], {"a": SIGNED}, lambda it: it["a"].pop()),
        (list[Cat | Dog], [{"kind": "dog"}, {"kind": "cat", "breed": "manx"}], list.reverse),
    ],
)
async def test_a_changed_list_with_unknown_keys_is_refused(space, hint, stored, change):
    cart = await read_cart(space, hint, stored)
    change(cart.it)
    for write in (
        lambda: space.put(cart),
        lambda: space.put(type(cart)(id=1, it=cart.it)),
        lambda: space.update(where(type(cart), id=1), it=cart.it),
    ):
        with pytest.raises(TupletError, match="FIELD_MISMATCH: field it.* key .*b.*Add the key"):
            await write()
    assert await stored_in(space) == stored


async def test_a_map_whose_keys_a_validator_changes_counts_as_a_list(space):
    cart = await read_cart(space, dict[Lower, Line], {"A": SIGNED[0]})
    await space.put(cart)
    assert await stored_in(space) == {"A": SIGNED[0]}
    cart.it["a"].n = 7
    with pytest.raises(TupletError, match="the key by"):
        await space.put(cart)


@pytest.mark.parametrize(
    ("hint", "stored", "expected"),
    [
        (Sorted, [{"n": 2, "note": "a"}, {"n": 1}], [{"n": 1}]),
        (Filtered, [{"n": 1, "note": "a"}, {"n": 2}, {"n": 3}], [{"n": 2}]),
        (list[Open], SIGNED, SIGNED[:1]),
        (list[dict], SIGNED, SIGNED[:1]),
    ],
)
async def test_any_other_list_can_change_and_gains_no_null(space, hint, stored, expected):
    cart = await read_cart(space, hint, stored)
    cart.it.pop()
    await space.put(cart)
    assert await stored_in(space) == expected


async def test_a_missing_key_stays_missing_and_no_mark_becomes_an_extra_field(space):
    cart = await read_cart(space, Open, {"n": 1})
    place = Open(n=1)
    cart.it.n = place.n = 2
    assert cart.it == place and cart.it.model_dump() == {"n": 2, "note": None}
    await space.update(where(type(cart), id=1), it=cart.it)
    assert await stored_in(space) == {"n": 2}
