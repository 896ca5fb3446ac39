"""An update stores what its function returns, and the rest of the entry keeps its stored form."""

import warnings
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, make_dataclass, replace
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import ip_address
from pathlib import PurePosixPath
from typing import Any, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from cases import Item, Size, cache
from cbor2 import CBORTag, dumps, undefined
from generated import LEAVES, Level, Pair, Payment, Refund, nested
from hypothesis import given, settings
from test_results import ALLOWED, Name, Scaled, circular, locked
from test_values import Point
from vectors import store, stored

from bellwether_guest import Cache, EncodeError, Error, testing
from bellwether_guest._foreign import TYPESCRIPT
from bellwether_guest._memory import caches
from bellwether_guest._values import encode

pytestmark = pytest.mark.filterwarnings("error")
ID, OTHER_ID = UUID(int=10), UUID(int=11)


def record(kind):
    return make_dataclass("Record", [("count", int), ("other", kind)])


def count(old):
    old.count += 1
    return old


def updated(data, function, wanted=Any):
    store(cache, data)
    cache.update("a", function, type=wanted, allow_none=True)
    return stored(cache)


def assert_comes_back(value, wanted=Any):
    testing.reset()
    for function in (lambda _: value, lambda old: old):
        assert repr(cache.update("a", function, type=wanted, allow_none=True)) == repr(cache.get("a", type=wanted)) == repr(value)


@given(nested(LEAVES), nested(LEAVES, Payment, Refund))
def test_generated_value_comes_back(value, records):
    assert_comes_back(value)
    assert_comes_back((records, Payment(1)), tuple[Any, Payment | Refund])


@settings(max_examples=300)
@given(nested(LEAVES), nested(LEAVES))
def test_generated_value_replaces_another(old, new):
    cache.set("a", Payment(old))
    cache.update("a", lambda _: Payment(new), Payment(Level.ONE), type=Payment)
    assert repr(cache.get("a", type=Payment)) == repr(Payment(new))


@pytest.mark.parametrize(("wanted", "value"), [*ALLOWED, (Scaled, Scaled(2, 3))])
def test_value_that_its_type_allows_comes_back(wanted, value):
    assert_comes_back(value, wanted)


FORMS_OF_RUST = [
    ("19.90", Decimal("20.10"), "20.10"),
    ("2026-01-02T03:04:05.123456789", datetime.fromisoformat("2027-01-01T00:00"), "2027-01-01T00:00:00"),
    ("2026-01-02T03:04:05Z", datetime(2027, 1, 1, tzinfo=timezone.utc), "2027-01-01T00:00:00Z"),
    (
        {"secs_since_epoch": 1, "nanos_since_epoch": 1},
        datetime.fromtimestamp(2.5, timezone.utc),
        {"secs_since_epoch": 2, "nanos_since_epoch": 5 * 10**8},
    ),
    ({"secs": 90, "nanos": 1}, timedelta(1), {"secs": 86_400, "nanos": 0}),
    (None, timedelta(1), {"secs": 86_400, "nanos": 0}),
    ("2026-01-02", date(2027, 1, 1), "2027-01-01"),
    ("03:04:05", time(6), "06:00:00"),
    (ID.bytes, OTHER_ID, OTHER_ID.bytes),
    (str(ID), OTHER_ID, str(OTHER_ID)),
    ("127.0.0.1", ip_address("127.0.0.2"), "127.0.0.2"),
    ("a", PurePosixPath("b"), "b"),
    ([1], b"\2", [2]),
    ([3, 1, 2], {1, 2}, [1, 2]),
]


@pytest.mark.parametrize(("old", "value", "new"), FORMS_OF_RUST)
def test_field_keeps_the_form_of_rust(old, value, new):
    wanted, entry = record(type(value) | None), {"unknown": 1, "other": old, "count": 0}
    assert updated(dumps(entry), count, wanted) == dumps(entry | {"count": 1})
    assert updated(dumps(entry), lambda it: replace(it, other=value), wanted) == dumps(entry | {"other": new})


@pytest.mark.parametrize(
    ("wanted", "old", "function", "new"),
    [
        (dict[int, int], {"1": 1, "2": 2}, lambda _: {2: 3, 4: 5}, {"2": 3, "4": 5}),
        (dict[UUID, int], {str(ID).upper(): 1}, lambda _: {ID: 2, OTHER_ID: 3}, {str(ID).upper(): 2, str(OTHER_ID): 3}),
        (dict[str, Payment], {"x": {"a": 1, "b": 1}}, lambda _: {"y": Payment(3), "x": Payment(2)}, {"y": {"a": 3}, "x": {"a": 2, "b": 1}}),
        (list[Payment], [{"a": 1, "b": 1}, {"a": 1, "b": 2}], lambda old: [Payment(0), *old], [{"a": 0}, {"a": 1, "b": 1}, {"a": 1, "b": 2}]),
        (list[Payment], [{"a": 1, "b": 1}], lambda old: [Payment(2), *old, *old], [{"a": 2}, {"a": 1, "b": 1}, {"a": 1, "b": 1}]),
        (list[Decimal], ["1.0"], lambda old: [*old, Decimal(2)], ["1.0", "2"]),
        (tuple[int, Decimal], [1, "1.0"], lambda _: (1, Decimal(2)), [1, "2"]),
        (Payment, {"a": "1", "b": 1}, lambda _: Payment(Decimal(2)), {"a": Decimal(2), "b": 1}),
        (Payment | Item, {"a": 1, "b": 1}, lambda _: Item("x"), {"name": "x", "size": "s"}),
        (Payment | dict[str, int], {"a": 1, "b": 1}, lambda _: {"c": 1}, {"c": 1}),
        (record(float), {"count": 0, "other": 0.5, "b": 1}, lambda old: replace(old, other=2), {"count": 0, "other": 2, "b": 1}),
        (record(list[int]), {"count": 0, "other": []}, lambda old: replace(old, other=(1,)), {"count": 0, "other": [1]}),
        (record(dict[str, int]), {"count": 0, "other": {}}, lambda old: replace(old, other=Counter("a")), {"count": 0, "other": {"a": 1}}),
        (Any, {"a": CBORTag(1, 5)}, lambda old: old | {"b": Level.ONE}, {"a": CBORTag(1, 5), "b": 1}),
        (Point, [1, 0.5], lambda old: old._replace(y=2), [1, 2]),
        (Any, {"a": 1}, lambda old: defaultdict(int, old), {"a": 1}),
    ],
)
def test_plain_entry_gets_only_the_difference(wanted, old, function, new):
    assert updated(dumps(old), function, wanted) == dumps(new)


def test_items_without_a_length_are_kept(monkeypatch):
    monkeypatch.setattr(caches.Cache, "check_value", lambda *_: None)
    other = "6162 9f f93800 7f 6161 ff ff"
    assert updated(bytes.fromhex(f"bf 780161 00 {other} ff"), lambda old: old | {"a": 1}) == bytes.fromhex(f"a2 780161 01 {other}")


def test_exact_form_of_typescript_stays_while_a_part_needs_it():
    old, new = (TYPESCRIPT + dumps({"a": undefined, "b": CBORTag(259, {"c": number})}) for number in (1, 2))
    assert updated(old, lambda it: it | {"b": {"c": 2}}) == new
    assert updated(old, lambda _: 1) == dumps(1)


def test_update_does_not_guess_which_item_a_copy_stands_for():
    entry = dumps([{"a": 1, "x": 1}, {"a": 1, "x": 2}])
    assert updated(entry, lambda old: old[1:], list[Payment]) == dumps([{"a": 1, "x": 2}])
    with pytest.raises(EncodeError, match="replace=True"):
        updated(entry, lambda _: [Payment(1)], list[Payment])


def test_update_warns_once_where_set_stores_another_form(recwarn):
    cache.update("a", lambda _: timedelta(1))
    cache.update("b", lambda _: Size.SMALL, type=Size)
    assert not recwarn
    for key in "cd":
        cache.update(key, lambda _: {"size": Size.SMALL})
    [text] = [str(warning.message) for warning in recwarn]
    assert "`update`" in text and "plain=True" in text and cache.get("d") == {"size": Size.SMALL}


@pytest.mark.parametrize("value", [{"size": Size.SMALL}, (1, 2), Counter("a"), [Item("a")], datetime(2026, 1, 2, tzinfo=ZoneInfo("Europe/Oslo"))])
def test_plain_option_stores_every_value_as_set_does(value):
    plain = Cache("cases", plain=True)
    cache.set_many({"set": value, "was plain": {"size": 1}, "was exact": [timedelta(1)]})
    for key in ("was missing", "was plain", "was exact"):
        plain.update(key, lambda _: value, value)
        assert repr(cache.get(key)) == repr(cache.get("set"))
    assert repr(plain.get_or_compute("a", lambda: value)) == repr(cache.get("a")) == repr(cache.get("set"))


def test_plain_option_refuses_a_value_without_a_plain_form_or_of_another_type():
    plain, value = Cache("cases", plain=True), timedelta(1)
    for write, argument in ((plain.set, value), (plain.set_if_absent, value), (plain.update, lambda _: value)):
        with pytest.raises(EncodeError, match="plain=True"):
            write("a", argument)
    with pytest.raises(EncodeError, match="has to return a int"):
        plain.update("a", str, type=int)
    with pytest.warns(RuntimeWarning, match="is not stored"):
        assert plain.get_or_compute("a", lambda: value) is value
    assert not plain.exists("a")


def test_dictionary_in_the_exact_form_stays_one():
    cache.set("a", {"count": 0, "other": timedelta(1)})
    cache.update("a", count, type=record(timedelta))
    assert cache.get("a") == {"count": 1, "other": timedelta(1)}


def test_exact_form_keeps_the_fields_of_a_later_release():
    later = make_dataclass("Record", [("count", int), ("other", timedelta), ("coupon", str)])
    cache.set("a", later(0, timedelta(1), "A"))
    for function in (count, lambda old: replace(old, count=old.count + 1)):
        cache.update("a", function, type=record(timedelta))
    assert cache.get("a", type=later) == later(2, timedelta(1), "A")


@pytest.mark.parametrize(("wanted", "value"), [(Any, [Item("a")]), (dict, Item("a")), (Any, Name("a")), (Decimal, "1"), (type(locked()), locked())])
def test_value_without_an_exact_form_is_stored_only_by_a_plain_cache(wanted, value):
    with pytest.raises(EncodeError, match="plain=True"):
        cache.update("a", lambda _: value, type=wanted)
    assert not cache.exists("a")
    assert Cache("cases", plain=True).update("a", lambda _: value, type=wanted) is value
    assert stored(cache) == encode(value)


@pytest.mark.parametrize(("default", "value"), [((0,), (1,)), ({}, Counter("a")), (None, Size.SMALL), (Level.ONE, Level.ONE)])
def test_update_fails_if_the_serializer_would_lose_a_class(plain_cache, default, value):
    calls = []
    with pytest.raises(EncodeError, match="would come back as.*plain=True"):
        plain_cache.update("a", lambda old: calls.append(old) or value, default)
    assert (plain_cache.exists("a"), calls) == (False, [default])


@pytest.mark.parametrize(
    ("wanted", "default", "value"),
    [
        (Payment | Refund, None, Refund(1)),
        (str | Size, None, Size.SMALL),
        (Any, Counter(), Counter("a")),
        (Any, Pair(0, 0), Pair(1, 2)),
        (deque[int], deque(maxlen=1), deque([1], 1)),
        (datetime, None, datetime(2026, 1, 2, tzinfo=ZoneInfo("Europe/Oslo"))),
        (Any, None, circular()),
    ],
)
def test_value_that_would_mislead_the_next_update_is_refused(plain_cache, wanted, default, value):
    with pytest.raises(Error):
        plain_cache.update("a", lambda _: value, default, type=wanted)
    assert not plain_cache.exists("a")


def test_dataclass_that_the_function_expects_needs_its_type():
    @dataclass(frozen=True)
    class Late(Payment):
        days: int

    def pay(_: Payment | None):
        return Payment(1)

    for function, options in ((pay, {}), (lambda old: old, {"default": [Payment(0)]}), (lambda _: Late(1, 2), {"type": Payment})):
        with pytest.raises(EncodeError, match="`type=`"):
            cache.update("a", function, **options)
    assert not cache.exists("a")


def test_unknown_field_stays_if_a_dictionary_has_the_plain_form_of_a_field():
    class Priced(TypedDict):
        price: Decimal
        item: Item

    item = {"name": "a", "size": "s"}
    cache.set("a", {"price": "1.0", "item": item, "x": 1})
    with pytest.raises(EncodeError, match="the str at `price` would come back as Decimal"):
        cache.update("a", lambda old: old | {"price": "1.5"}, type=Priced)
    Cache("cases", plain=True).update("a", lambda old: old | {"price": "1.5"}, type=Priced)
    assert cache.get("a") == {"price": "1.5", "item": item, "x": 1}


def test_update_does_not_warn_of_classes_that_only_an_unknown_field_needs():
    cache.set("a", {"count": 0, "other": 1, "x": timedelta(1)})
    with warnings.catch_warnings(record=True) as caught:
        cache.update("a", count, type=record(int))
    assert not caught and cache.get("a") == {"count": 1, "other": 1, "x": timedelta(1)}


@pytest.mark.parametrize(
    ("kind", "other"), [(set[int], [3, 1]), (tuple[Payment, ...], [{"a": 1, "x": 1}]), (dict[int, Payment], {1: {"a": 1, "x": 1}})]
)
def test_unchanged_container_in_the_exact_form_keeps_its_bytes(kind, other):
    cache.set("a", {"count": 0, "other": other, "x": timedelta(1)})
    cache.update("a", count, type=record(kind))
    assert cache.get("a") == {"count": 1, "other": other, "x": timedelta(1)}


def test_value_with_nothing_to_keep_is_not_taken_apart(monkeypatch):
    monkeypatch.setattr("bellwether_guest._stored_form.parse", None)
    other = [Decimal("1.5"), ID, datetime(2026, 1, 2, tzinfo=timezone.utc)]
    assert updated(encode({"count": 0, "other": other}), count, record(list[Any])) == encode({"count": 1, "other": other})


def test_value_with_nothing_to_keep_gives_a_new_class_the_form_of_rust():
    data = updated(encode({"count": 0, "other": None}), lambda old: replace(old, other=timedelta(seconds=2)), record(timedelta | None))
    assert data == encode({"count": 0, "other": {"secs": 2, "nanos": 0}})
