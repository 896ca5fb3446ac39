"""A stored model of pydantic comes back with its classes, also in a release whose unions have gained members."""

import enum
import functools
import operator
import random
from typing import Annotated, Literal

import pytest
from pydantic import BaseModel, Field, SecretStr, create_model

from bellwether_guest import Cache, _host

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
    # The bytes of 0.1.3 for a computed `Declined(order=7)`.
    cache._handle.set([("a", bytes.fromhex("a1656f7264657207"))], _host.cache.SetOptions(content=None, expire=None, tags=[], extension=None))
    assert cache.get_or_compute("a", never, type=Pending | Declined) == Declined(order=7)
    assert cache.get("a", type=Paid | Pending | Declined) == Paid(order=7)
    for compute in (lambda: Declined(order=7), never):
        assert cache.get_or_compute("a", compute, type=Paid | Pending | Declined) == Declined(order=7)


@pytest.mark.parametrize("options", [{}, {"plain": True}, {"serializer": "json"}])
def test_computed_dictionary_without_a_tag_is_a_hit(options):
    own = Cache("dictionaries", **options)
    for compute in (lambda: {"order": 7}, never):
        assert own.get_or_compute("a", compute, type=Paid | Declined) == Paid(order=7)
    assert own.get("a") == {"status": "paid", "order": 7}


class Settings(BaseModel):
    """pydantic does not convert a default."""

    size: Size = "small"
    key: SecretStr = ""
    colours: list[Colour | str] = []


GIVEN = pytest.mark.parametrize("given", [{}, {"size": "small"}, {"size": "large"}, {"key": ""}, {"colours": [Colour.RED, "red"]}])


@GIVEN
def test_field_keeps_its_class_whatever_its_value(given):
    value = Settings(**given)
    cache.set("set", value)
    cache.get_or_compute("computed", lambda: value, type=Settings)
    assert list(map(outline, cache.get_many(["set", "computed"], type=Settings))) == [outline(value)] * 2


@GIVEN
def test_serializer_without_the_exact_form_still_takes_such_a_model(given, plain_cache):
    value = Settings(**given)
    plain_cache.set("a", value)
    assert plain_cache.set_if_absent("b", value) and plain_cache.get("a") == plain_cache.get("b")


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
