"""A stored model of pydantic comes back with its classes, also in a release whose unions have gained members."""

import enum
import functools
import operator
import random
from typing import Annotated, Literal

import pytest
from pydantic import BaseModel, Field, SecretStr, create_model

from bellwether_guest import Cache, DecodeError, EncodeError, _host

pytestmark = pytest.mark.filterwarnings("error")

cache = Cache("classes")


class Size(enum.Enum):
    SMALL = "small"
    LARGE = "large"


class Colour(str, enum.Enum):
    RED = "red"


class Paid(BaseModel):
    status: Literal["paid"] = "paid"
    order: int


class Declined(BaseModel):
    status: Literal["declined"] = "declined"
    order: int
    reason: str = "unknown"


class Pending(BaseModel):
    status: Literal["pending"] = "pending"
    until: int


def never():
    raise AssertionError("it is no hit")


@pytest.mark.parametrize("wanted", [Declined, Declined | None, Annotated[Pending | Declined, Field(discriminator="status")]])
def test_computed_model_stores_its_tag_and_no_other_default(wanted):
    value = Declined(order=7)
    for compute in (lambda: value, never):
        assert cache.get_or_compute("a", compute, type=wanted).model_fields_set == {"status", "order"}
    assert (cache.get("a"), value.model_fields_set) == ({"status": "declined", "order": 7}, {"order"})
    assert cache.get("a", type=Paid | Pending | Declined) == value


def test_entry_without_a_tag_is_computed_again_only_if_it_fits_several_members():
    # A stored `Declined(order=7)` without its tag, as `stored.txt` has one.
    cache._handle.set([("a", bytes.fromhex("a1656f7264657207"))], _host.cache.SetOptions(content=None, expire=None, tags=[], extension=None))
    assert cache.get_or_compute("a", never, type=Pending | Declined) == Declined(order=7)
    with pytest.raises(DecodeError, match="fits both Paid and Declined"):
        cache.get("a", type=Paid | Pending | Declined)
    for compute in (lambda: Declined(order=7), never):
        assert cache.get_or_compute("a", compute, type=Paid | Pending | Declined) == Declined(order=7)


@pytest.mark.parametrize("options", [{}, {"plain": True}, {"serializer": "json"}])
def test_computed_dictionary_without_a_tag_is_a_hit(options):
    own = Cache("dictionaries", **options)
    for compute in (lambda: {"order": 7}, never):
        assert own.get_or_compute("a", compute, type=Paid | Declined) == Paid(order=7)
    assert own.get("a") == {"status": "paid", "order": 7}


class Refund(BaseModel):
    order: int
    reason: str = ""


class Text(BaseModel):
    body: str
    format: Literal["plain", "md"] = "plain"


class Note(BaseModel):
    body: str
    pinned: bool = False


@pytest.mark.parametrize("options", [{}, {"plain": True}, {"serializer": "json"}])
@pytest.mark.parametrize("members", [(Paid, Refund), (Refund, Paid), (Text, Note), (Note, Text)])
@pytest.mark.parametrize("computed", [0, 1])
def test_entry_without_a_tag_is_computed_once_if_only_one_member_has_a_tag(members, computed, options):
    own, wanted = Cache("mixed", **options), members[0] | members[1]
    entry = {"order": 7} if Paid in members else {"body": "a"}
    own.set("a", entry)
    with pytest.raises(DecodeError, match="fits both"):
        own.get("a", type=wanted)
    value, calls = members[computed](**entry), []
    for _ in range(2):
        assert own.get_or_compute("a", lambda: calls.append(1) or value, type=wanted) == value
    assert (len(calls), own.get("a", type=wanted), own.get("a")) == (1, value, value.model_dump())


def test_member_does_not_take_an_entry_whose_keys_fit_a_later_one_better():
    class Parcel(BaseModel):
        order: int
        grams: int = 0
        is_sent: bool = False

    cache.set("a", {"order": 7, "grams": 1})
    assert cache.get("a", type=Parcel | Refund) == Parcel(order=7, grams=1)
    with pytest.raises(DecodeError, match="fits both"):
        cache.get("a", type=Refund | Parcel)
    cache.get_or_compute("b", lambda: Declined(order=7), type=Declined)
    assert cache.get("b", type=Refund | Declined) == cache.get_or_compute("b", never, type=Refund | Declined) == Declined(order=7)


@pytest.mark.parametrize(
    "field",
    [
        (Paid, Paid(order=1)),
        (Paid | Declined, Declined(order=1)),
        (list[Paid], [Paid(order=1)]),
        (set[int], Field(default_factory=tuple)),
        (list[int], ()),
    ],
)
def test_default_does_not_cost_a_computed_model_its_plain_form(field):
    job = create_model("Job", n=(int, ...), other=field)
    for key, wanted in enumerate([job, job | Note, job | Paid]):
        for compute in (lambda: job(n=1), never):
            assert cache.get_or_compute(str(key), compute, type=wanted) == job(n=1)
        assert cache.get(str(key))["n"] == 1
    assert cache.get("0") == {"n": 1}


class Login(BaseModel):
    key: SecretStr = SecretStr("dev-secret")


@pytest.mark.parametrize(
    "field",
    [
        (SecretStr, SecretStr("dev-secret")),
        (SecretStr, "dev-secret"),
        (list[SecretStr], [SecretStr("dev-secret")]),
        (Login, Login(key="dev-secret")),
        (str, Field("dev-secret", exclude=True)),
    ],
)
@pytest.mark.parametrize("other", [str, Note, Paid])
def test_computed_model_does_not_store_the_default_of_a_secret(field, other):
    account = create_model("Account", order=(int, ...), key=field)
    for compute in (lambda: account(order=1), never):
        assert cache.get_or_compute("a", compute, type=account | other) == account(order=1)
    assert cache.get("a") == {"order": 1}


def test_later_member_with_a_secret_keeps_the_plain_form():
    account = create_model("Account", order=(int, ...), role=(str, "guest"), key=(SecretStr, SecretStr("dev-secret")))
    for compute in (lambda: account(order=1), never):
        assert cache.get_or_compute("a", compute, type=Refund | account) == account(order=1)
    assert cache.get("a") == {"order": 1, "role": "guest"}


def test_only_model_of_a_union_stores_no_defaults():
    cache.get_or_compute("a", lambda: Refund(order=7), type=Refund | str)
    assert cache.get("a") == {"order": 7}


def test_optional_tag_is_stored():
    first, second = (create_model(tag, status=(Literal[tag] | None, tag), order=(int, ...)) for tag in "xy")
    cache.get_or_compute("a", lambda: second(order=7), type=second)
    assert cache.get_or_compute("a", never, type=first | second) == second(order=7)


def test_tag_of_a_model_with_enum_values_is_stored():
    class Painted(BaseModel, use_enum_values=True):
        colour: Literal[Colour.RED] = Colour.RED
        order: int

    value = Painted(order=7)
    for compute in (lambda: value, never):
        assert cache.get_or_compute("a", compute, type=Painted | Paid) == value
    assert (cache.get("a"), type(value.colour)) == ({"colour": "red", "order": 7}, Colour)


def test_set_keeps_the_plain_form_if_that_gives_an_equal_value_of_the_fields_type():
    shirt, other = (create_model("Shirt", colour=(wanted, ...)) for wanted in (Colour | str, str))
    cache.set("a", shirt(colour=Colour.RED))
    assert cache.get("a") == {"colour": "red"}
    assert (cache.get("a", type=shirt), cache.get("a", type=other)) == (shirt(colour=Colour.RED), other(colour="red"))


class Settings(BaseModel):
    """pydantic does not convert a default."""

    size: Size = "small"
    key: SecretStr = ""
    colours: list[Colour | str] = []


GIVEN = pytest.mark.parametrize("given", [{}, {"size": "small"}, {"size": "large"}, {"key": ""}, {"colours": [Colour.RED, "red"]}])


@GIVEN
def test_field_keeps_its_class_whatever_its_value(given):
    value, cache = Settings(**given), Cache("classes", secrets=True)
    cache.set("set", value)
    cache.get_or_compute("computed", lambda: value, type=Settings)
    assert list(map(outline, cache.get_many(["set", "computed"], type=Settings))) == [outline(value)] * 2


@pytest.mark.parametrize("given", [{}, {"size": "large"}, {"colours": [Colour.RED, "red"]}])
def test_serializer_without_the_exact_form_takes_a_model_that_comes_back_equal(given, plain_cache):
    value = Settings(**given)
    plain_cache.set("a", value)
    assert plain_cache.set_if_absent("b", value) and plain_cache.get("a") == plain_cache.get("b")


def test_serializer_without_the_exact_form_refuses_a_model_that_comes_back_changed(plain_cache):
    with pytest.raises(EncodeError, match="the Size at `size` would come back as str.*plain=True"):
        plain_cache.set("a", Settings(size="small"))
    assert not plain_cache.exists("a")


SCALARS = [
    (int, [0, 7]),
    (str, ["", "small"]),
    (float, [0.0, 2.5]),
    (Size, list(Size)),
    (Literal["a", "b"], ["a", "b"]),
    (Size | str, [Size.SMALL, "small"]),
]


class Release:
    """Generates types with their values. The same seed gives the same classes and values, and the later release has further members."""

    def __init__(self, seed, is_later):
        self.random, self.is_later, self.count = random.Random(seed), is_later, 0

    def type_and_value(self, depth):
        kind = self.random.choice(["scalar"] * 3 + ["union", "union", "model", "list"] if depth else ["scalar"])
        if kind == "list":
            wanted, value = self.type_and_value(depth - 1)
            return list[wanted], [value]
        if kind == "scalar":
            wanted, values = self.random.choice(SCALARS)
            return wanted, self.random.choice(values)
        return self.union(depth) if kind == "union" else self.model(*self.fields(depth))

    def fields(self, depth):
        fields, given = {}, {}
        for name in self.random.sample("abcd", self.random.randint(1, 3)):
            wanted, value = self.type_and_value(depth - 1)
            alias = self.random.choice([None, name.upper()])
            has_default = not isinstance(value, (BaseModel, list)) and self.random.random() < 0.5
            fields[name] = (wanted, Field(value if has_default else ..., alias=alias))
            if not has_default or self.random.random() < 0.5:
                given[alias or name] = value
        return fields, given

    def model(self, fields, given):
        self.count += 1
        kind = create_model(f"Model{self.count}", __module__=__name__, **fields)
        return kind, kind(**given)

    def union(self, depth):
        """The members have the same fields, and differ only in a tag or in another field with a default."""
        fields, given = self.fields(depth)
        style = self.random.choice(["text", "enum", "alias", "untagged"])
        tags = list(enum.Enum(f"Tag{self.count}", "first second third")) if style == "enum" else ["first", "second", "third"]
        own = [
            {tag: (int, 1)} if style == "untagged" else {"tag": (Literal[tag], Field(tag, alias="TAG" if style == "alias" else None))} for tag in tags
        ]
        gained, *members = [self.model(fields | field, given) for field in own]
        _, value = self.random.choice(members)
        members.insert(self.random.randint(0, 2), gained)
        return functools.reduce(operator.or_, [kind for kind, _ in members if self.is_later or kind is not gained[0]]), value


def outline(value):
    """Each release has its own classes, which have the same names."""
    if isinstance(value, BaseModel):
        return type(value).__name__, {name: outline(part) for name, part in value}
    return list(map(outline, value)) if isinstance(value, list) else repr(value)


@pytest.mark.parametrize("seed", [*range(100), 568, 855])
def test_set_and_computed_model_have_the_same_classes_in_both_releases(seed):
    (earlier, value), (later, _) = (Release(seed, is_later).union(depth=2) for is_later in (False, True))
    cache.set("set", value)
    assert cache.get_or_compute("computed", lambda: value, type=earlier) == value
    for key in ("set", "computed"):
        assert cache.get(key, type=earlier) == value
        reads = [cache.get(key, type=earlier), cache.get(key, type=later), cache.get_or_compute(key, never, type=later)]
        assert list(map(outline, reads)) == [outline(value)] * 3
