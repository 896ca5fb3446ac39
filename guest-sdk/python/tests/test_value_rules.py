"""The rules for stored values, with their corner cases. `docs/reference/values.md` has the common cases.

Entries outlive programs, so each stored form here is a promise.
"""

from collections import defaultdict
from dataclasses import InitVar, dataclass, replace
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from http import HTTPStatus
from pathlib import Path
from typing import TypedDict
from uuid import UUID

import pytest
from pydantic import BaseModel, Field, field_validator

from bellwether_guest import Cache, EncodeError

# A test has to expect each warning.
pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")

ANN = {"name": "Ann", "city": "Oslo"}


@dataclass
class User:
    name: str
    visits: int = 0


@dataclass
class Account:
    points: int
    bonus: InitVar[int] = 5

    def __post_init__(self, bonus):
        self.points += bonus


@dataclass
class Cart:
    items: list[str]

    def __post_init__(self):
        self.size = len(self.items)


class Price(BaseModel):
    cents: int = Field(alias="priceInCents")
    currency: str = "EUR"
    note: str | None = None

    @field_validator("cents")
    @classmethod
    def with_tax(cls, cents):
        return cents + cents // 5


@pytest.fixture
def cache():
    return Cache("examples")


@pytest.fixture
def pages():
    return Cache("pages", serializer="json")


def updated(stored, function, type):
    cache = Cache("updated")
    cache.set("key", stored)
    cache.update("key", function, type=type)
    return str(cache.get("key"))


def test_type_ignores_unknown_fields_and_fills_in_defaults(cache):
    cache.set("team", [{"name": "Ann", "city": "Oslo"}])
    assert cache.get("team", type=list[User]) == [User("Ann", visits=0)]


def test_set_stores_the_plain_form_so_get_needs_a_type(cache):
    cache.set("pair", (1, User("Ann")))
    assert cache.get("pair") == [1, {"name": "Ann", "visits": 0}]
    assert cache.get("pair", type=tuple[int, User]) == (1, User("Ann"))


def test_post_init_replaces_a_stored_field_only_if_the_entry_has_an_init_var(cache):
    """`__post_init__` runs at each read of plain data. An `InitVar` can thus rename a field, or add one field to another.

    Python 3.10 cannot resolve an `InitVar` under `from __future__ import annotations`.
    """
    cache.set_many({"new": {"points": 10}, "old": {"points": 10, "bonus": 2}})
    assert cache.get("new", type=Account).points == 10
    assert cache.get("old", type=Account).points == 12


def test_computed_value_keeps_its_classes(cache):
    """A dataclass needs a type that names it. A `defaultdict` whose factory is no built-in class needs the type `dict`, and becomes one."""
    cache.get_or_compute("size", lambda: (3, 4))
    assert cache.get("size") == (3, 4)

    with pytest.warns(RuntimeWarning, match="is not stored"):
        assert cache.get_or_compute("ann", lambda: User("Ann")) == User("Ann")  # no type names the dataclass

    assert type(cache.get_or_compute("stock", lambda: defaultdict(lambda: 1), type=dict)) is dict


def test_model_is_stored_by_its_aliases_and_validators_do_not_change_it_again(cache):
    cache.set("tea", Price(priceInCents=100))
    assert cache.get("tea") == {"priceInCents": 120, "currency": "EUR"}
    assert cache.get("tea", type=Price).cents == 120  # the tax is not added again


def test_computed_model_is_stored_without_its_defaults(cache):
    cache.get_or_compute("jam", lambda: Price(priceInCents=100), type=Price)
    assert cache.get("jam") == {"priceInCents": 120}
    assert cache.get("jam", type=Price).model_fields_set == {"cents"}


def test_computed_value_gets_the_plain_form_if_its_type_restores_it(cache):
    cache.get_or_compute("ann", lambda: User("Ann"), type=User)
    assert cache.get("ann") == {"name": "Ann", "visits": 0}


def test_type_reads_the_forms_of_rust(cache):
    """Python reads a `Date`, a `Set` and a `Map` of TypeScript without a type. Values from Rust need one.

    - `datetime`, `date` and `time` read an ISO 8601 string. Nanoseconds are cut to microseconds.
    - `datetime` reads a `SystemTime`, and `timedelta` a `Duration`.
    - `UUID` reads 16 bytes or a string. `Decimal` and the classes of `ipaddress` and `pathlib` read a string.
    - `bytes` and `set` read a list.
    - An `int`, a `float` or a `bool` as the key of a dictionary reads its string, as under `json`.
    """
    cache.set("day", "2026-01-02")  # as Rust writes a date
    assert cache.get("day", type=date) == date(2026, 1, 2)

    cache.set("laps", {"1": "12:00:00.123456789"})
    assert cache.get("laps", type=dict[int, time]) == {1: time(12, 0, 0, 123456)}

    cache.set("times", [{"secs_since_epoch": 60, "nanos_since_epoch": 0}, {"secs": 60, "nanos": 0}])
    start, length = cache.get("times", type=tuple[datetime, timedelta])
    assert start.timestamp() == length.seconds == 60

    cache.set("row", [bytes(16), "1.5", "/a", [97], [1]])
    assert cache.get("row", type=tuple[UUID, Decimal, Path, bytes, set]) == (UUID(int=0), Decimal("1.5"), Path("/a"), b"a", {1})


def test_computed_value_that_would_lose_its_classes_under_json_is_not_stored(pages):
    """The cache gives one warning. With `plain=True` the value is stored, and changes on a miss as on a hit."""
    with pytest.warns(RuntimeWarning, match="is not stored.*the tuple at the top level would come back as list.*plain=True"):
        assert pages.get_or_compute("a", lambda: ({}, 404)) == ({}, 404)
    assert pages.get_or_compute("b", lambda: ({}, 404), type=tuple[dict, int]) == ({}, 404)
    assert pages.get_or_compute("c", lambda: {"status": HTTPStatus.OK})["status"] is HTTPStatus.OK
    assert pages.get_many(list("abc")) == [None, [{}, 404], None]
    assert Cache("pages", serializer="json", plain=True).get_or_compute("a", lambda: ({}, 404)) == pages.get("a") == [{}, 404]


def test_update_stores_the_exact_form_unless_the_cache_is_plain():
    """A `ZoneInfo` also needs the exact form, as do two dataclasses with equal fields."""
    exact, plain = Cache("exact"), Cache("plain", plain=True)

    with pytest.warns(RuntimeWarning):
        exact.update("size", lambda _: (3, 4))
    plain.update("size", lambda _: (3, 4))
    assert [exact.get("size"), plain.get("size")] == [(3, 4), [3, 4]]


def test_update_stores_enums_and_defaultdicts_in_plain_data_as_plain_data(cache):
    """An `IntEnum` or a `StrEnum` becomes its value, unless the call expects its class.

    A call expects the classes of `type`, of `default`, and of the annotation of the function's parameter.
    """
    cache.set("reply", {"status": 404})
    cache.update("reply", lambda old: {**old, "status": HTTPStatus.OK})
    cache.update("reply", lambda old: defaultdict(int, old))
    assert repr(cache.get("reply")) == "{'status': 200}"


def test_update_stores_only_the_fields_of_a_dataclass_with_their_declared_types(cache):
    """With `__post_init__`, an attribute that is no field is stored only if the entry has the exact form.

    The next read derives the attribute again. The update fails if its function has given the attribute another value.
    """
    cache.update("cart", lambda _: Cart(("tea",)), type=Cart)
    assert cache.get("cart") == {"items": ["tea"]}  # no tuple, and no size

    for key in ("cart", "new"):
        cache.update(key, lambda cart: cart.items.append("jam") or cart, Cart(["tea"]), type=Cart)
        assert cache.get(key, type=Cart).size == 2
    with pytest.raises(EncodeError, match="`size` is no field.*plain=True"):
        cache.update("cart", lambda cart: setattr(cart, "size", 9) or cart, type=Cart)


def test_update_refuses_to_lose_a_class(pages):
    """No form keeps a dataclass that `type` does not name, or any class under `json`."""
    visitors = Cache("visitors")

    with pytest.raises(EncodeError):
        visitors.update("ann", lambda user: user, default=User("Ann"))  # expects a User, so give type=User
    with pytest.raises(EncodeError):
        visitors.update("ann", lambda _: User("Ann"))
    Cache("visitors", plain=True).update("ann", lambda _: User("Ann"))
    assert visitors.get("ann") == {"name": "Ann", "visits": 0}

    class Admin(User):
        pass

    with pytest.raises(EncodeError):
        pages.update("ann", lambda _: Admin("Ann"), type=User)  # would become a User under json


def test_update_keeps_the_unknown_fields_of_a_record_and_drops_an_init_var(cache):
    """A record is a dataclass, a model of pydantic or a `TypedDict` in `type`.

    Its unknown fields pass to a new record of the same class at the same path.
    """
    cache.set("user", {"name": "Ann", "city": "Oslo"})
    cache.update("user", lambda user: replace(user, visits=1), type=User)
    assert cache.get("user") == {"name": "Ann", "visits": 1, "city": "Oslo"}

    cache.update("user", lambda _: User("Bo"), type=User, replace=True)
    assert cache.get("user") == {"name": "Bo", "visits": 0}

    cache.set("account", {"points": 10, "bonus": 2})
    cache.update("account", lambda account: account, type=Account)
    assert cache.get("account") == {"points": 12}  # the InitVar is gone


def test_changed_field_follows_the_stored_form(cache):
    """A field that was missing or `None` gets Python's form. A new item of a dictionary follows the form of the other items."""

    @dataclass
    class Order:
        total: Decimal
        tip: Decimal | None = None

    cache.set("order", {"total": "1.50"})  # as Rust writes a decimal number
    cache.update("order", lambda old: Order(old.total * 2, tip=Decimal(1)), type=Order)
    assert cache.get("order") == {"total": "3.00", "tip": Decimal(1)}

    cache.set("prices", {"tea": "1.50"})
    cache.update("prices", lambda old: {**old, "jam": Decimal(1)}, type=dict[str, Decimal])
    assert cache.get("prices") == {"tea": "1.50", "jam": "1"}


def test_update_as_a_dict_keeps_only_the_fields_that_it_writes():
    assert "city" not in updated(ANN, lambda old: {"name": old["name"]}, dict)


def test_list_item_keeps_its_unknown_fields_if_it_is_changed_in_place():
    """An item of a tuple follows the same rule."""

    def visit(team):
        team[0].visits = 1
        return team

    assert "city" in updated([ANN], visit, list[User])  # a change in place
    with pytest.raises(EncodeError, match=r"\[\]\.city"):
        updated([ANN], lambda old: [replace(old[0], visits=1)], list[User])  # a changed copy
    with pytest.raises(EncodeError, match=r"\[\]\.city"):
        updated([ANN, {**ANN, "city": "Rome"}], lambda old: [replace(old[0])], list[User])  # which Ann?


def test_record_that_moves_to_another_key_keeps_its_unknown_fields():
    assert "city" in updated({"guest": ANN}, lambda old: {"owner": old["guest"]}, dict[str, User])


def test_unknown_fields_stay_while_the_result_fits_the_old_member_of_a_union():
    """A `Literal` field tells the members apart. `replace=True` also drops the fields."""

    class Person(TypedDict):
        name: str

    class Pet(TypedDict):
        name: str

    assert "city" in updated(ANN, lambda _: Pet(name="Rex"), Person | Pet)  # also fits Person
    assert "city" not in updated(ANN, lambda _: Cart([]), User | Cart)  # clearly another member


def test_update_that_changes_the_form_fails_if_the_entry_has_unknown_fields():
    """The undeclared key `age` needs the exact form."""

    class Person(TypedDict):
        name: str

    with pytest.raises(EncodeError, match="`city`"):
        updated(ANN, lambda old: {**old, "age": 30}, Person)  # an undeclared key


def test_exact_form_keeps_public_attributes_that_are_not_fields(cache):
    """`replace=True` drops them. In the exact form, only dataclasses, lists and dictionaries with string keys are merged."""
    bo = User("Bo")
    bo.city = "Rome"  # no field, so the entry gets the exact form
    cache.get_or_compute("bo", lambda: bo, type=User)
    cache.update("bo", lambda old: replace(old, visits=1), type=User)
    assert cache.get("bo", type=User).city == "Rome"


@pytest.mark.parametrize("stored", [ANN, ANN | {"wait": timedelta(1)}], ids=["plain", "exact"])
def test_merged_result_that_reads_back_differently_is_refused(stored):
    @dataclass
    class Resident:
        city: str
        visits: int

    with pytest.raises(EncodeError, match="`city`"):
        updated(stored, lambda old: replace(old, visits=1), Resident | User)  # would read back as a Resident


def test_value_that_is_nested_over_100_deep_cannot_keep_unknown_fields():
    deep = []
    for _ in range(101):
        deep = [deep]
    with pytest.raises(EncodeError, match="`city`"):
        updated({**ANN, "deep": deep}, lambda old: replace(old, visits=1), User)
