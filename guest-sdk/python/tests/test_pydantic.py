"""The models of pydantic 2 as values, arguments and contents."""

import dataclasses
import enum
import functools
import subprocess
import sys
import warnings
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Generic, Literal, TypeVar
from uuid import UUID, uuid4

import pydantic
import pytest
from openai.types.chat import ChatCompletion
from pydantic import AliasChoices, AliasPath, BaseModel, ConfigDict, Field, PrivateAttr, RootModel, SecretStr, field_validator, model_validator
from pydantic.alias_generators import to_camel

from bellwether_guest import Cache, DecodeError, EncodeError
from bellwether_guest._values import encode_computed, is_exact

pytestmark = pytest.mark.filterwarnings("error")

T = TypeVar("T")
cache = Cache("models", secrets=True)


class Size(enum.Enum):
    SMALL = "small"


class Item(BaseModel):
    name: str
    count: pydantic.PositiveInt = 1
    note: str | None = None


class Special(Item):
    level: int = 0


@dataclasses.dataclass
class Box:
    item: Item


class Order(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    due: date
    total: Decimal
    size: Size
    items: list[Item]
    by_name: dict[str, Item] = {}
    box: Box | None = None
    pair: tuple[int, float] = (0, 0.5)
    labels: set[str] = set()


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, frozen=True, strict=True)
    user_name: str
    joined_at: pydantic.AwareDatetime


class Aliased(BaseModel):
    one: int = Field(validation_alias=AliasChoices("uno", "eins"), serialization_alias="un")
    two: int = Field(0, validation_alias=AliasPath("nested", 0))


class Open(BaseModel):
    model_config = ConfigDict(extra="allow")
    name: str


class Page(BaseModel, Generic[T]):
    items: list[T]


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    name: str


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"
    name: str


class Named(BaseModel):
    name: str


class Home(BaseModel):
    pet: Annotated[Cat | Dog, Field(discriminator="kind")]
    thing: Named | Item


class Price(BaseModel):
    """Each validation changes it."""

    cents: int
    tags: list[str] = []

    @field_validator("cents")
    @classmethod
    def in_cents(cls, euros):
        if euros < 0:
            raise ValueError("is negative")
        return euros * 100

    @model_validator(mode="after")
    def tagged(self):
        self.tags = [*self.tags, "checked"]
        return self


class Parsed(BaseModel):
    words: Annotated[list[str], pydantic.BeforeValidator(lambda text: text.split())]
    data: pydantic.Json[list[int]]


class Hashed(BaseModel):
    """It refuses its own result."""

    password: Annotated[str, Field(max_length=8), pydantic.AfterValidator(lambda text: text * 9)]


class Derived(BaseModel):
    name: str
    _upper: str = PrivateAttr()
    _uses: int = 0

    def model_post_init(self, context):
        self._upper = self.name.upper()

    @pydantic.computed_field
    @functools.cached_property
    def length(self) -> int:
        return len(self.name)


class Account(BaseModel):
    model_config = ConfigDict(use_enum_values=True)
    key: SecretStr = Field(exclude=True)
    site: pydantic.HttpUrl
    sizes: list[Size]
    score: float = 0


class Tree(BaseModel):
    children: "list[Tree | Leaf]"


class Leaf(BaseModel):
    size: int


class Bud(Leaf):
    """It has the same plain form as its base."""


class Wait(BaseModel):
    time: timedelta
    key: SecretStr
    other: Any = None
    start: datetime = Field("2030-01-01T00:00:00+02:00", validate_default=True)
    size: pydantic.ByteSize = pydantic.ByteSize(1)


Items = RootModel[list[Item]]


@pydantic.dataclasses.dataclass
class Doubled:
    number: Annotated[int, pydantic.AfterValidator(lambda number: number * 2)] = Field(alias="n", gt=0)


def completion(**changes):
    """As the client of openai makes it, without validation."""
    call = {"id": "1", "type": "function", "function": {"name": "f", "arguments": "{}"}}
    choice = {"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": None, "tool_calls": [call], "reasoning": "why"}}
    usage = {"prompt_tokens": 1, "completion_tokens": 2, "total_tokens": 3}
    return ChatCompletion.construct(id="a", object="chat.completion", created=1, model="m", choices=[choice | changes], usage=usage, other=[1])


ITEM = Item(name="tea", count=2)
ORDER = Order(due="2030-05-01", total="1.50", size="small", items=[ITEM], by_name={"a": ITEM}, box=Box(ITEM), pair=(1, 2), labels={"a", "b"})
PLAIN = [
    (Item, Item(name="tea")),
    (Item, Item(name="tea", count=1, note=None)),
    (Order, ORDER),
    (Box, Box(ITEM)),
    (dict[str, list[Item | None]], {"a": [ITEM, None]}),
    (Camel, Camel(userName="ann", joinedAt=datetime(2030, 1, 1, tzinfo=timezone.utc))),
    (Camel, Camel.model_validate_json('{"userName": "ann", "joinedAt": "2030-01-01T00:00:00+02:00"}')),
    (Aliased, Aliased(eins=1, nested=[2])),
    (Open, Open(name="a", more={"b": [1]})),
    (Page[Item], Page[Item](items=[ITEM])),
    (Home, Home(pet=Dog(kind="dog", name="Rex"), thing=ITEM)),
    (list[Cat | Dog], [Dog(kind="dog", name="Rex"), Cat(kind="cat", name="Tom")]),
    (list[Price], [Price(cents=2)]),
    (Parsed, Parsed(words="a b", data="[1]")),
    (Derived, Derived(name="ann")),
    (Account, Account(key="secret", site="https://example.com/a", sizes=["small"])),
    (Tree, Tree(children=[Tree(children=[]), Leaf(size=1)])),
    (Items, Items([ITEM])),
    (RootModel[int], RootModel[int](7)),
    (Doubled, Doubled(n=2)),
    (ChatCompletion, completion()),
]
EXACT = [
    (Wait, Wait(time=timedelta(1), key="secret", other=(1, 2))),
    (Hashed, Hashed(password="abc")),
    (Page[Item], Page[Item](items=[Special(name="tea", level=3)])),
    (ChatCompletion, completion(finish_reason="unheard of")),
    (Tree, Tree(children=[Bud(size=1)])),
]


def never():
    raise AssertionError("it is no hit")


@pytest.mark.parametrize(("wanted", "value"), PLAIN + EXACT)
def test_model_comes_back_from_set(wanted, value):
    cache.set("a", value)
    read = cache.get("a", type=wanted)
    assert read == value and type(read) is type(value)


@pytest.mark.parametrize(("wanted", "value"), PLAIN + EXACT)
def test_computed_model_is_the_same_on_a_miss_and_a_hit(wanted, value):
    given = functools.partial(pydantic.TypeAdapter(wanted).dump_python, exclude_unset=True, exclude={"id", "start"}, warnings=False)
    for compute in (lambda: value, never):
        read = cache.get_or_compute("a", compute, type=wanted)
        assert read == value and given(read) == given(value)
    assert is_exact(encode_computed(value, wanted)[0]) == any(value is exact for _, exact in EXACT)


@pytest.mark.parametrize(("wanted", "value"), PLAIN + EXACT)
def test_update_that_changes_nothing_keeps_the_model(wanted, value):
    if any(value is exact for _, exact in EXACT):
        warnings.filterwarnings("ignore", ".*is stored with its classes")
    cache.set("a", value)
    for _ in range(2):
        cache.update("a", lambda old: old, type=wanted)
    assert cache.get("a", type=wanted) == value


def test_other_languages_get_a_map_with_defaults_and_aliases():
    at = datetime(2030, 1, 1, tzinfo=timezone.utc)
    cache.set("a", [Item(name="tea"), Camel(userName="ann", joinedAt=at), Items([Item(name="jam", note=None)]), Open(name="a", b=1)])
    assert cache.get("a") == [
        {"name": "tea", "count": 1},
        {"userName": "ann", "joinedAt": at},
        [{"name": "jam", "count": 1, "note": None}],
        {"name": "a", "b": 1},
    ]


def test_completion_keeps_what_the_server_has_sent():
    cache.set("a", completion())
    assert cache.get("a") == cache.get("a", type=ChatCompletion).to_dict() == completion().to_dict()


def test_completion_keeps_its_request_id_when_it_is_computed():
    value = completion()
    value._request_id = "req_1"
    assert [cache.get_or_compute("a", compute, type=ChatCompletion)._request_id for compute in (lambda: value, never)] == ["req_1"] * 2


def test_model_reads_the_data_of_other_programs():
    cache.set_many(
        {
            "names": {"user_name": "ann", "joined_at": "2030-01-01T00:00:00Z", "later": 1},
            "input": {"name": "tea", "count": "7"},
            "path": {"uno": 1, "nested": [2]},
            "text": {"words": "a b", "data": "[1]"},
        }
    )
    assert cache.get("names", type=Camel).joined_at.year == 2030
    assert cache.get("input", type=Item).count == 7
    assert cache.get("path", type=Aliased).two == 2
    assert cache.get("text", type=Parsed).words == ["a", "b"]


@pytest.mark.parametrize(
    ("wanted", "data", "problem"),
    [
        (Item, {}, "`name`: Field required"),
        (Item, [], "expected dict"),
        (BaseModel, {}, "expected BaseModel"),
        (Item, {"name": "tea", "count": 0}, "`count`: Input should be greater than 0"),
        (Item, {"name": "tea", "count": "hidden"}, "`count`: Input should be a valid integer"),
        (Price, {"cents": -1}, "`cents`: value error"),
        (Account, {"key": "hidden", "site": "hidden", "sizes": []}, "`site`"),
        (Doubled, {"number": -1}, "greater than 0"),
    ],
)
def test_model_refuses_wrong_data_without_showing_it(wanted, data, problem):
    cache.set("a", data)
    with pytest.raises(DecodeError, match=problem) as caught:
        cache.get("a", type=wanted)
    assert "hidden" not in str(caught.value)


def test_private_attribute_is_computed_with_its_model_but_not_set():
    value = Derived(name="ann")
    value._uses = value.length
    assert [cache.get_or_compute("a", compute, type=Derived)._uses for compute in (lambda: value, never)] == [3, 3]
    cache.set("a", value)
    assert (cache.get("a"), cache.get("a", type=Derived)._upper, cache.get("a", type=Derived)._uses) == ({"name": "ann"}, "ANN", 0)


def test_field_counts_as_set_if_its_value_is_not_the_default():
    value = Order(due="2030-05-01", total=1, size="small", items=[])
    value.labels.add("a")
    for compute in (lambda: value, never):
        read = cache.get_or_compute("a", compute, type=Order)
        assert read == value and read.model_fields_set == set(cache.get("a")) == value.model_fields_set | {"id", "labels"}


def test_type_converts_a_computed_dictionary_or_generic_model():
    for compute in (lambda: {"cents": 2}, never):
        assert cache.get_or_compute("a", compute, type=Price).cents == 200
    for compute in (lambda: Page(items=[Page(items=[Price(cents=2)])]), never):
        [inner] = cache.get_or_compute("b", compute, type=Page[Page[Price]]).items
        assert (type(inner), inner.items[0].cents) == (Page[Price], 200)


@pytest.mark.parametrize("wanted", [Any, BaseModel])
def test_computed_model_without_its_type_is_returned_with_a_warning(wanted):
    with pytest.warns(RuntimeWarning, match="not stored.*give `type=`"):
        assert cache.get_or_compute("a", lambda: ITEM, type=wanted) is ITEM
    assert not cache.exists("a")


def test_model_is_computed_and_updated_under_json():
    texts = Cache("texts", serializer="json")
    assert [texts.get_or_compute("a", compute, type=Item) for compute in (lambda: Item(name="tea"), never)] == [Item(name="tea")] * 2
    texts.update("a", lambda item: item.model_copy(update={"note": "hot"}), type=Item)
    assert texts.get("a") == {"name": "tea", "count": 1, "note": "hot"}


def test_arguments_count_with_their_classes_and_all_their_data():
    calls = []

    @cache.cached(key="a")
    def note(value: Item) -> int:
        calls.append(value)
        return len(calls)

    def different():
        used = Derived(name="a")
        used._uses = 1
        accounts = [Account(key=key, site=site, sizes=[]) for key in "ab" for site in ("http://a.test", "http://b.test")]
        items = [Item(name="a"), Item(name="b"), Item(name="a", count=1), {"name": "a", "count": 1}, Special(name="a"), Named(name="a")]
        return [*items, Open(name="a"), Open(name="a", b=1), Derived(name="a"), used, *accounts, Page[int](items=[]), Page[str](items=[]), Items([])]

    first, again = [note(value) for value in different()], different()
    assert again[8].length == 1
    assert first == [note(value) for value in again] == list(range(1, len(first) + 1))


def test_content_counts_by_its_data():
    cache.set("a", 1, content=Item(name="tea"))
    assert cache.get("a", content={"note": None, "count": 1, "name": "tea"}) == 1
    assert cache.get("a", content=Item(name="jam")) is None


def test_update_keeps_unknown_fields_stored_keys_and_stored_forms():
    def change(order):
        order.items[0].count += 1
        order.items.reverse()
        return order.model_copy(update={"total": order.total * 2})

    items = [{"name": "tea", "colour": "green"}, {"name": "jam", "count": 5, "jar": 1}]
    stored = {"later": 1, "id": str(ORDER.id), "due": "2030-05-01", "total": "1.50", "size": "small", "items": items}
    cache.set("a", stored)
    cache.update("a", change, type=Order)
    defaults = {"by_name": {}, "pair": [0, 0.5], "labels": set()}
    assert cache.get("a") == stored | defaults | {"total": "3.00", "items": [items[1], items[0] | {"count": 2}]}

    cache.set("b", {"user_name": "ann", "joinedAt": "2030-01-01T00:00:00Z", "later": 1})
    cache.update("b", lambda old: old.model_copy(update={"user_name": "bo"}), type=Camel)
    assert cache.get("b") == {"user_name": "bo", "joinedAt": "2030-01-01T00:00:00Z", "later": 1}

    cache.set("c", [{"name": "tea", "count": "7", "later": 1}])
    cache.update("c", lambda old: Items([*old.root, ITEM]), type=Items)
    assert cache.get("c") == [{"name": "tea", "count": "7", "later": 1}, {"name": "tea", "count": 2}]


def test_update_removes_what_the_function_has_removed():
    cache.set_many(
        {"open": {"name": "a", "b": 1, "c": 2}, "item": {"name": "a", "note": "b", "later": 1}, "pet": {"kind": "cat", "name": "a", "lives": 9}}
    )
    cache.update("open", lambda old: Open(name=old.name, c=3), type=Open)
    cache.update("item", lambda old: Item(name=old.name), type=Item)
    cache.update("pet", lambda old: Dog(name=old.name), type=Cat | Dog)
    assert cache.get_many(["open", "item", "pet"]) == [{"name": "a", "c": 3}, {"name": "a", "later": 1, "count": 1}, {"kind": "dog", "name": "a"}]


def test_update_validates_no_field_twice_and_leaves_its_default_alone():
    def add(price):
        price.cents += 1
        return price

    default = Price(cents=1)
    assert [cache.update("a", add, default, type=Price).cents for _ in range(3)] == [101, 102, 103]
    assert (default.cents, cache.get("a")) == (100, {"cents": 103, "tags": ["checked"]})


def test_update_refuses_a_model_that_it_could_not_read_again():
    with pytest.raises(EncodeError, match="type="):
        cache.update("a", lambda item: item, default=ITEM)


def test_update_refuses_to_lose_a_private_attribute():
    def use(old):
        old._uses += 1
        return old

    with pytest.raises(EncodeError, match="`_uses`"):
        cache.update("a", use, Derived(name="a"), type=Derived)


def test_dataclass_of_pydantic_1_is_still_a_dataclass():
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        from pydantic import v1

    @v1.dataclasses.dataclass
    class Old:
        size: int

    cache.set("a", Old("7"))
    assert (cache.get("a"), cache.get("a", type=Old).size) == ({"size": 7}, 7)


def test_sdk_does_not_import_pydantic():
    program = """
import sys
from bellwether_guest import Cache, DecodeError
class Own:
    __get_pydantic_core_schema__ = None
Cache("a").set("a", "text")
try:
    Cache("a").get("a", type=Own)
except DecodeError:
    sys.exit("pydantic" in sys.modules)
sys.exit(2)
"""
    subprocess.run([sys.executable, "-c", program], check=True)
