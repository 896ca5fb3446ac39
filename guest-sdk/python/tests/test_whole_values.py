"""A value comes back with its classes and its data, or a call fails. No error shows the value."""

import enum
import re
import traceback
from dataclasses import dataclass, make_dataclass
from datetime import date, timedelta
from ipaddress import ip_address, ip_interface
from typing import Annotated, Generic, Literal, NamedTuple, TypedDict, TypeVar

import cbor2
import pytest
from cases import Size, cache, never
from pydantic import BaseModel, Field, create_model
from vectors import store
from werkzeug.datastructures import MultiDict

from bellwether_guest import Cache, DecodeError, EncodeError
from bellwether_guest._values import EXACT

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")

T = TypeVar("T")
Paid, Refunded = (make_dataclass(name, [("order", int)]) for name in ("Paid", "Refunded"))
Empty, Err = create_model("Empty"), create_model("Err", why=(str | None, None))
Point, Extent = (NamedTuple(name, [("x", int)]) for name in ("Point", "Extent"))
Side = enum.Enum("Side", {"SOUTH": Size.SMALL.value})
Cat, Dog = (create_model(name, kind=(Literal[name], name)) for name in ("Cat", "Dog"))


@dataclass
class Order:
    state: Paid | Refunded


@dataclass
class Box(Generic[T]):
    item: T


class Page(BaseModel, Generic[T]):
    item: T


class Row(TypedDict):
    state: Paid | Refunded


RIVALS = [
    (Refunded(7), Paid | Refunded),
    (Paid(7), Paid | Refunded | None),
    (Err(), Empty | Err),
    (Extent(1), Point | Extent),
    (Side.SOUTH, Size | Side),
    ([Refunded(7)], list[Paid | Refunded]),
    ([Refunded(7)], list[Paid] | list[Refunded]),
    ({"state": Refunded(7)}, Row),
    (Box(Refunded(7)), Box[Paid | Refunded]),
    (Page(item=Refunded(7)), Page[Paid | Refunded]),
]


@pytest.mark.parametrize(("value", "wanted"), RIVALS)
def test_entry_that_fits_two_classes_is_refused_or_computed_again(value, wanted):
    cache.set("a", value)
    for read in (lambda: cache.get("a", type=wanted), lambda: cache.update("a", never, type=wanted)):
        with pytest.raises(DecodeError, match="fits both.*`type=`"):
            read()
    reads = [cache.get_or_compute("a", compute, type=wanted) for compute in (lambda: value, never)]
    assert reads == [cache.get("a", type=wanted)] * 2 == [value] * 2


@pytest.mark.parametrize(
    ("stored", "wanted", "value"),
    [
        ({"order": 7, "later": 1}, Paid | Err, Paid(7)),
        ({"kind": "Dog"}, Cat | Dog, Dog()),
        ([], list[Paid] | list[Refunded], []),
        ({"order": 7}, Paid | make_dataclass("Late", [("order", int), ("days", int, 0)]), Paid(7)),
    ],
)
def test_entry_that_fits_one_class_best_is_read(stored, wanted, value):
    cache.set("a", stored)
    assert cache.get("a", type=wanted) == value


def test_field_keeps_its_member_of_a_union():
    cache.set_many({"first": [Order(Paid(7))], "second": [Order(Paid(7)), Order(Refunded(7))]})
    assert cache.get("first") == [{"state": {"order": 7}}]
    assert cache.get_many(["first", "second"], type=list[Order]) == [[Order(Paid(7))], [Order(Paid(7)), Order(Refunded(7))]]


@pytest.mark.parametrize("options", [{"plain": True}, {"serializer": "json"}])
@pytest.mark.parametrize("kind", [Order, create_model("Model", state=(Paid | Refunded, ...))])
def test_plain_form_that_would_give_a_field_another_member_is_refused(kind, options):
    own = Cache("own", **options)
    for write in (own.set, own.set_if_absent, lambda key, value: own.update(key, lambda _: value, type=kind)):
        with pytest.raises(EncodeError, match="the Refunded at `state` would come back as Paid"):
            write("a", kind(state=Refunded(7)))
    assert not own.exists("a")


Returned = make_dataclass("Returned", [("why", str, "")], bases=(Paid,))
Sale = make_dataclass("Sale", [("state", Paid)])


@pytest.mark.parametrize("options", [{}, {"serializer": "json"}])
@pytest.mark.parametrize("kind", [Sale, Order, create_model("Model", state=(Paid, ...)), NamedTuple("Line", [("state", Paid)])])
def test_subclass_that_a_field_does_not_declare_is_refused(kind, options):
    own, value = Cache("own", **options), kind(state=Returned(7, "late"))
    for write in (own.set, own.set_if_absent, lambda key, value: own.set_many({key: [value]})):
        with pytest.raises(EncodeError, match="the Returned at `(.*state|[][]+)` would come back as Paid.*field's type.*`plain=True`"):
            write("a", value)
    assert not own.exists("a")
    Cache("own", plain=True, **options).set("a", value)
    assert own.get("a", type=kind) == kind(state=Paid(7))


def test_subclass_comes_back_if_a_form_keeps_it():
    Kitten = create_model("Kitten", __base__=Cat)
    for declared, part in [(Paid | Returned, Returned(7)), (Cat, Kitten())]:
        kind = make_dataclass("Holder", [("part", declared)])
        cache.set("a", kind(part))
        assert cache.get("a", type=kind) == kind(part)
    cache.set("a", [Sale(Paid(7)), Returned(7)])
    assert cache.get("a") == [{"state": {"order": 7}}, {"order": 7, "why": ""}]


@pytest.mark.parametrize(("value", "wanted"), [(Returned(7), Paid), (Sale(Returned(7)), Sale), ([Returned(7)], list[Paid])])
def test_computed_subclass_that_the_type_does_not_name_is_returned_and_not_stored(value, wanted):
    with pytest.warns(RuntimeWarning, match="is not stored: .* does not name the class Returned"):
        assert cache.get_or_compute("a", lambda: value, type=wanted) == value
    assert not cache.exists("a")


@pytest.mark.filterwarnings("ignore:.*is stored with its classes")
@pytest.mark.parametrize("replace", [False, True])
@pytest.mark.parametrize(("old", "new", "plain"), [(Paid(1), Refunded(7), dict), (Size.SMALL, Side.SOUTH, type(Size.SMALL.value))])
def test_advice_for_an_entry_that_fits_two_classes_works(old, new, plain, replace):
    wanted = type(old) | type(new)
    cache.set("a", old)
    with pytest.raises(DecodeError, match=f"name only its class in `type=`.*add `{plain.__name__}` to the union"):
        cache.update("a", never, type=wanted, replace=replace)
    assert cache.get("a", type=type(old)) == old
    cache.update("a", lambda data: new if type(data) is plain else never(), type=wanted | plain, replace=replace)
    assert cache.get("a", type=wanted) == new


@pytest.mark.parametrize("value", [ip_interface("192.0.2.1/24"), ip_interface("::1/64"), ip_address("fe80::1%a"), re.compile("a", re.IGNORECASE)])
def test_set_keeps_what_the_plain_form_lacks(value):
    cache.set("a", [value])
    assert cache.get("a") == [value]


def test_set_refuses_to_drop_the_further_values_of_a_key():
    cache.set("a", MultiDict({"a": 1}))
    with pytest.raises(EncodeError):
        cache.set("a", MultiDict([("a", 1), ("a", 2)]))
    assert cache.get("a") == {"a": 1}


def test_float_does_not_round_an_integer():
    cache.set("a", 2**60 + 1)
    assert cache.get("a", type=float) == 2**60 + 1


@pytest.mark.parametrize(
    ("data", "wanted"),
    [
        (cbor2.dumps(4711), Size),
        (cbor2.dumps({"item": "4711"}), Box[Size | None]),
        (cbor2.dumps({"secs": 4711 * 86_400 * 10**6, "nanos": 0}), timedelta),
        (cbor2.dumps({"item": {4711: "a"}}), Page[dict[int, int]]),
        (cbor2.dumps({"item": {"kind": "4711"}}), Page[Annotated[Cat | Dog, Field(discriminator="kind")]]),
        (cbor2.dumps(cbor2.CBORTag(0, "4711")), date),
        (EXACT + cbor2.dumps(cbor2.CBORTag(27, ["cases.Size", "4711"])), Size),
        (EXACT + cbor2.dumps(cbor2.CBORTag(27, ["ipaddress.IPv4Address", "4711"])), object),
    ],
)
def test_error_shows_no_stored_value(data, wanted, monkeypatch):
    monkeypatch.setattr("bellwether_guest._memory.caches.Cache.check_value", lambda *_: None)
    store(cache, data)
    with pytest.raises(DecodeError) as caught:
        cache.get("a", type=wanted)
    assert "4711" not in "".join(traceback.format_exception(caught.value))
