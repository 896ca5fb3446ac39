"""What has to be the same in memory and on a host. Each case gets the means to let time pass and to make the store fail.

A component runs these too, so they do without pytest.
"""

from __future__ import annotations

import enum
import math
import warnings
from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

from bellwether_guest import (
    MISSING,
    Cache,
    Computed,
    ComputeFailedError,
    DecodeError,
    DeniedError,
    EncodeError,
    Error,
    Herd,
    InvalidError,
    LimitError,
    Lock,
    MultiLock,
    NotAcquiredError,
    NotHeldError,
    RwLock,
    Semaphore,
    StageError,
    UnavailableError,
    lock,
)

CASES = {}

# Global, as in applications: a component creates them while it is being built.
cache = Cache("cases")
stale = Cache("stale", expire=1, herd=Herd(herd_timeout=60))
door = Lock("door")


def case(function):
    CASES[function.__name__] = function
    return function


def fails(kind, function, /, *args, **kwargs):
    """Returns the text of the exception."""
    try:
        function(*args, **kwargs)
    except kind as error:
        return str(error)
    raise AssertionError(f"{kind.__name__} was not raised")


def never(*_):
    raise AssertionError("the value is computed although it is cached")


def broken(*_):
    raise OSError("the source is down")


class Size(enum.Enum):
    SMALL = "s"


@dataclass(frozen=True)
class Item:
    name: str
    size: Size = Size.SMALL


@dataclass
class Order:
    id: int
    items: list[Item]
    gift: Item | None = None
    notes: dict[int, bytes] = field(default_factory=dict)


ORDER = Order(2**63, [Item("pen")], Item("card"), {1: b"\xff"})


@case
def entry_is_set_read_and_deleted(_):
    cache.set("a", {"z": 1, "a": [2.5, None]})
    assert list(cache.get("a").items()) == [("z", 1), ("a", [2.5, None])]
    assert (cache.exists("a"), cache.ttl("a")) == (True, math.inf)
    assert (cache.delete("a"), cache.delete("a")) == (True, False)
    assert (cache.get("a"), cache.get("a", 7), cache.exists("a"), cache.ttl("a")) == (None, 7, False, None)


@case
def none_is_a_value(_):
    assert cache.get_or_compute("a", lambda: None) is None
    assert cache.get_or_compute("a", never) is None
    assert cache.get_many(["a", "b"], MISSING) == [None, MISSING]
    cache.set("a", 1, content=None)
    assert (cache.get("a", MISSING), cache.get("a", content=None)) == (None, 1)


@case
def entry_expires(world):
    cache.set("short", 1, expire=0.2)
    cache.set("long", 1, expire=timedelta(minutes=1))
    cache.get_or_compute("token", lambda: {"seconds": 500}, expire=lambda token: token["seconds"])
    world.pause(0.3)
    assert not cache.exists("short")
    assert 50 < cache.ttl("long") < 60
    assert 490 < cache.ttl("token") < 500


@case
def dataclass_comes_back_by_its_type(_):
    cache.set("order", ORDER)
    assert cache.get("order", type=Order) == ORDER
    assert cache.get("order")["items"] == [{"name": "pen", "size": "s"}]
    assert "field `name`" in fails(DecodeError, cache.get, "order", type=Misfit)


@dataclass
class Numbered:
    name: int


@dataclass
class Misfit:
    items: list[Numbered]


@case
def classes_of_the_standard_library_come_back(_):
    value = [datetime(2020, 1, 2, tzinfo=timezone.utc), Decimal("1.10"), UUID(int=7), {1, 2}, 2**80]
    cache.set("a", value)
    assert cache.get("a") == value


@case
def content_names_the_entry_in_any_order(_):
    cache.set("a", 1, content={"x": 1, "y": 0.5})
    assert (cache.get("a", content={"y": 0.5, "x": 1}), cache.get("a", content={"x": 1}), cache.get("a")) == (1, None, None)


@case
def decorated_function_runs_once_for_its_arguments(_):
    calls = []

    @cache.cached(expire=60, tags=["order:{id}"])
    def load(id: int, rush: bool = False) -> Order:
        calls.append((id, rush))
        return ORDER

    assert [load(1), load(id=1, rush=False), load(1, True), load(2)] == [ORDER] * 4
    assert calls == [(1, False), (1, True), (2, False)]
    assert cache.invalidate_tag("order:1") and load.delete(2)
    assert [load(1), load(2)] == [ORDER] * 2
    assert len(calls) == 5


@case
def computed_value_comes_back_with_its_classes(_):
    naive = datetime(2020, 1, 2, 3, 4, 5, 6)
    value = ({(1, 2): frozenset("a")}, naive, timedelta(days=1), Decimal("-0"), UUID(int=7), bytearray(b"a"), Size.SMALL, -(2**80))
    assert repr(cache.get_or_compute("a", lambda: value)) == repr(cache.get_or_compute("a", never)) == repr(value)


@case
def arguments_have_the_content_of_their_plain_form(_):
    @cache.cached(key="a")
    def load(order: Order, sizes: frozenset[Size], *rest, **options) -> int:
        return 1

    load(ORDER, frozenset(Size), 0.5, {"z": 1, "a": {2, 1}}, b=1, a=2)
    content = {"order": ORDER, "sizes": {"s"}, "rest": [0.5, {"a": {1, 2}, "z": 1}], "options": {"a": 2, "b": 1}}
    assert cache.get("a", content=content) == 1


@case
def functions_of_one_factory_have_their_own_entries(_):
    def converter(rate):
        @cache.cached()
        def convert(amount):
            return amount * rate

        return convert

    assert [converter(rate)(10) for rate in (2, 3, 2)] == [20, 30, 20]
    assert [converter(rate).delete(10) for rate in (2, 2, 3)] == [True, False, True]


@case
def captured_data_counts_when_the_function_is_called(_):
    def converter(rate):
        options = {}
        convert = cache.cached()(lambda amount: amount * options["rate"])
        options["rate"] = rate
        return convert

    @dataclass
    class Local:
        amount: int

    assert [converter(rate)(10) for rate in (2, 3)] == [20, 30] and converter(2).delete(10)
    amount = cache.cached()(lambda local: local.amount)
    assert amount(Local(1)) == 1 and amount.delete(Local(1))


class Catalogue:
    @cache.cached(ignore=["self"])
    def page(self, number=1):
        return number

    @classmethod
    @cache.cached(ignore=["klass"])
    def renamed(klass, number=1):
        return number

    @classmethod
    @cache.cached(ignore=["cls"])
    def outer(cls, number=1):
        return number

    @cache.cached()
    @classmethod
    def inner(cls, number=1):
        return number

    @staticmethod
    @cache.cached()
    def static(number=1):
        return number


@case
def method_deletes_the_entry_of_its_arguments(_):
    for method in (Catalogue().page, Catalogue.outer, Catalogue().outer, Catalogue.renamed, Catalogue.inner, Catalogue().inner, Catalogue().static):
        assert (method(), method(2), method(3)) == (1, 2, 3)
        assert [method.delete(2), method.delete(2), method.delete(number=3), method.delete(), method.delete(1)] == [True, False, True, True, False]


@case
def json_refuses_what_it_cannot_hold(_):
    texts = Cache("texts", serializer="json")
    for value in (b"a", {1: 2}, math.nan, timedelta(1)):
        fails(StageError, texts.set, "a", value)
    assert texts.get_or_compute("a", lambda: (1, 2), type=tuple) == texts.get_or_compute("a", never, type=tuple) == (1, 2)


@case
def json_stores_rows_only_if_a_type_restores_them(_):
    texts, rows = Cache("texts", serializer="json"), [("tea", 3)]

    @texts.cached()
    def typed() -> tuple[list[tuple[str, int]], Counter[str]]:
        return rows, Counter("a")

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        assert repr([typed(), typed()]) == repr([(rows, Counter("a"))] * 2) and typed.delete() and not caught
        assert texts.get_or_compute("a", lambda: rows) == rows
        assert repr(texts.get_or_compute_many(["b", "c", "d"], lambda _: [Counter("a"), 1, (2,)])) == repr([Counter("a"), 1, (2,)])
        untyped = texts.cached()(lambda: rows)
        assert untyped() == untyped() == rows and not untyped.delete()
    assert texts.get_many(list("abcd")) == [None, None, 1, None]
    assert ["`type=`" in str(warning.message) for warning in caught] == [True]


@case
def refused_value_is_returned_with_a_warning(_):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        assert cache.get_or_compute("a", lambda: (1,), expire=math.inf) == (1,)
    assert "is not stored" in str(caught[0].message) and not cache.exists("a")


@case
def value_with_an_unusable_expiry_is_returned_and_frees_its_claim(world):
    fixed = (-30, timedelta(seconds=-1), math.nan, -math.inf, math.inf, 0, "1m", True)
    stale.set("a", "old", expire=0.05)
    world.pause(0.1)
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        for number, expire in enumerate([*fixed, *(lambda _, time=time: time for time in fixed), lambda token: token.lifetime]):
            for source in (cache, stale):
                assert source.get_or_compute("a", lambda number=number: (number,), expire=expire) == (number,)
            function = cache.cached(key="b", expire=expire)(lambda: "new")
            assert function() == "new" and not function.delete()
            if not callable(expire):
                assert cache.get_or_compute_many(["a", "c"], lambda keys: keys, expire=expire) == ["a", "c"]
    assert ["is not stored" in str(warning.message) and "-30" in str(warning.message) for warning in caught] == [True, True]
    assert cache.get_many(["a", "c"]) == [None, None]
    assert cache.get_or_compute("a", lambda: 1) == cache.get_or_compute("a", never, expire=-1) == 1


@case
def too_large_key_or_content_is_computed_each_time(_):
    for key, content in (("a" * 20_000, 1), ("a", bytes(1 << 20))):
        assert [cache.get_or_compute(key, compute, content=content) for compute in (lambda: 1, lambda: 2)] == [1, 2]


@case
def depths_and_times_have_limits(_):
    texts, deep = Cache("texts", serializer="json"), 1
    for _ in range(127):
        deep = [deep]
    texts.set("a", deep)
    fails(StageError, texts.set, "a", [deep])
    cache.set("a", [deep])
    fails(InvalidError, cache.set, "a", [[deep]])
    fails(InvalidError, cache.get, "a", content=[[deep]])
    for options in ({"expire": math.inf}, {"expire": 1, "herd": Herd(0)}, {"expire": 1, "herd": Herd(1, math.inf)}):
        fails(InvalidError, Cache("times", **options).get, "a")
    fails(InvalidError, stale.set, "a", 1, expire=timedelta(36_600))
    fails(InvalidError, lock, "door", lease=0.01, retry=0.001)
    fails(DeniedError, lock, "door", lease=timedelta(30, 1))
    with lock("door", lease=timedelta(30)) as guard:
        fails(DeniedError, guard.extend, 600)


@case
def set_in_a_pattern_can_be_empty_or_reversed(_):
    cache.set_many({"b": 1, "z": 1})
    assert [cache.delete_pattern(pattern) for pattern in ("[]", "[c-a]", "[^]")] == [0, 1, 1]


@case
def dataclass_without_a_type_is_returned_and_not_stored(_):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        assert cache.get_or_compute("a", lambda: [ORDER]) == [ORDER]
        assert cache.get_or_compute_many(["b", "c"], lambda _: [ORDER, 1]) == [ORDER, 1]
        assert cache.cached()(lambda: ORDER)() == ORDER
    assert ["give `type=`" in str(warning.message) for warning in caught] == [True] * 3
    assert cache.get_many(list("abc")) == [None, None, 1]
    assert cache.get_or_compute("a", lambda: ORDER, type=Order) == cache.get_or_compute("a", never, type=Order) == ORDER


@case
def entries_are_deleted_together(_):
    cache.set_many({"a1": 1, "a2": 2, "a*": 3, "b1": 4, "c": 5, "d": 6}, expire=60)
    assert cache.get_many(["b1", "x", "a1"], type=int) == [4, None, 1]
    assert [cache.delete_pattern(pattern) for pattern in ("a\\*", "[^a]?", "a[0-9]")] == [1, 1, 2]
    fails(InvalidError, cache.delete_pattern, "[a")
    assert (cache.delete_many(["c", "x"]), cache.clear()) == (1, 1)


@case
def tag_ends_its_entries(_):
    cache.set("a", 1, tags=["t"])
    cache.set_many({"b": 2}, tags=["t", "u"])
    cache.get_or_compute("c", lambda: 3, tags=["t"])
    cache.get_or_compute_many(["d", "e"], lambda keys: keys, tags=["t"])
    cache.set("f", 6, tags=["u"])
    assert cache.get_many(list("abcdef")) == [1, 2, 3, "d", "e", 6]
    assert (cache.invalidate_tag("t"), cache.invalidate_tag("unused")) == (True, False)
    assert cache.get_many(list("abcdef")) == [None] * 5 + [6]


@case
def value_is_not_stored_after_a_change_during_its_computation(_):
    assert cache.get_or_compute("a", lambda: cache.invalidate_tag("t"), tags=["t"]) is True
    assert cache.get_or_compute("b", lambda: cache.set("b", "newer") or "older") == "older"
    assert cache.get_many(["a", "b"]) == [None, "newer"]


@case
def versions_have_their_own_entries(_):
    second = Cache("cases", version=2)
    cache.set("a", 1)
    second.set("a", 2)
    assert (cache.get("a"), second.get("a"), second.clear()) == (1, 2, 2)


@case
def stages_can_be_left_out(_):
    plain = Cache("plain", identity="none", serializer="none", compressor="zlib")
    plain.set("a", b"\0" * 2000)
    assert plain.get("a") == b"\0" * 2000
    fails(InvalidError, plain.set, "a", "text")
    fails(InvalidError, plain.get, "a", content=1)


@case
def batch_computes_each_missing_key_once(_):
    batches = []

    def load(keys: list[str]) -> list[Item]:
        batches.append(keys)
        return [Item(key) for key in keys]

    cache.set("b", Item("b"))
    cache.set("c", "another type")
    for _ in range(2):
        assert cache.get_or_compute_many(list("abcad"), load, expire=60) == [Item(key) for key in "abcad"]
    assert batches == [["a", "c", "d"]]
    assert 50 < cache.ttl("d") <= 60
    assert cache.get_or_compute_many([], never) == []


@case
def batch_that_fails_stores_nothing(_):
    assert "got 2 keys and returned 1" in fails(InvalidError, cache.get_or_compute_many, ["a", "b"], lambda _: [1])
    fails(OSError, cache.get_or_compute_many, ["a", "b"], broken)
    assert cache.get_or_compute_many(["a", "b"], lambda keys: keys) == ["a", "b"]


@case
def stale_value_is_served_while_one_caller_computes(world):
    other = Cache("stale", expire=1, herd=Herd(herd_timeout=60))
    stale.set_many({"a": "old", "b": "old"})
    world.pause(1.1)
    assert stale.get_or_compute("a", lambda: f"after {other.get('a')}", expire=60) == other.get("a") == "after old"
    assert 50 < stale.ttl("b") < 60
    assert (stale.get("b"), other.get("b")) == (None, "old")
    stale.set("b", "new", expire=60)
    assert other.get("b") == "new"


@case
def failed_computation_leaves_the_entry_to_the_next_caller(_):
    assert fails(OSError, cache.get_or_compute, "a", broken) == "the source is down"
    assert cache.get_or_compute("a", lambda: 1) == 1


@case
def failure_counts_for_its_time(world):
    def verbose():
        raise OSError("€" * 100_000 + "\ud800")

    patient = Cache("cases", failures=60)
    fails(OSError, patient.get_or_compute, "a", broken)
    assert "the source is down" in fails(ComputeFailedError, cache.get_or_compute, "a", never)
    fails(ComputeFailedError, cache.get_or_compute_many, ["b", "a"], never)
    fails(OSError, patient.get_or_compute, "c", verbose)
    assert fails(ComputeFailedError, cache.get_or_compute, "c", never).count("€") == 341
    fails(OSError, Cache("cases", failures=0.2).get_or_compute, "d", broken)
    world.pause(0.3)
    assert cache.get_or_compute_many(["b", "d"], lambda keys: keys) == ["b", "d"]


@case
def failure_ends_with_its_tags(_):
    fails(OSError, lambda: Cache("cases", failures=60).get_or_compute("a", broken, tags=["t"]))
    fails(ComputeFailedError, cache.get_or_compute, "a", never)
    assert cache.invalidate_tag("t")
    assert cache.get_or_compute("a", lambda: 1) == 1


@case
def stale_value_is_served_while_a_failure_counts(world):
    stale.set("a", "old")
    world.pause(1.1)
    fails(OSError, Cache("stale", expire=1, herd=Herd(60), failures=30).get_or_compute, "a", broken)
    assert stale.get_or_compute("a", never) == "old"


@case
def computation_cannot_ask_for_its_own_entry(_):
    def by_way_of_b():
        return Cache("cases").get_or_compute("b", lambda: cache.get_or_compute("a", never))

    assert "within its own computation" in fails(InvalidError, cache.get_or_compute, "a", by_way_of_b)
    # Other keys, because the host gives the claims above back in the background, and a batch could get only one of them.
    fails(InvalidError, cache.get_or_compute_many, ["x", "y"], lambda _: cache.get_or_compute_many(["z", "y"], never))
    assert cache.get_or_compute("a", lambda: cache.get_or_compute("a", lambda: 1, content="other")) == 1
    assert cache.get_or_compute("z", lambda: cache.set("z", 2) or cache.get_or_compute("z", never)) == 2


@case
def value_of_another_type_is_replaced(_):
    cache.set("a", "text")
    fails(DecodeError, cache.get, "a", type=int)
    assert cache.get_or_compute("a", lambda: 1, type=int) == cache.get("a") == 1


@case
def value_that_cannot_be_stored_is_returned(_):
    value = object()
    fails(EncodeError, cache.set, "a", value)
    with warnings.catch_warnings(record=True) as seen:
        warnings.simplefilter("always")
        assert cache.get_or_compute("a", lambda: value) is value
        assert cache.get_or_compute_many(["b", "c"], lambda _: ["text", 1], type=int) == ["text", 1]
    assert ["is not stored" in str(warning.message) for warning in seen] == [True, True]
    assert cache.get_or_compute("d", lambda: 1, expire=0) == 1
    assert cache.get_many(list("abcd")) == [None, None, 1, None]


@case
def outage_fails_all_but_computations(world):
    cache.set("a", "stored")
    with world.outage():
        assert cache.get_or_compute("a", lambda: "computed") == "computed"
        assert cache.get_or_compute_many(["a", "b"], lambda keys: keys) == ["a", "b"]
        fails(OSError, cache.get_or_compute, "a", broken)
        fails(InvalidError, cache.get_or_compute, "a", lambda: cache.get_or_compute("a", never))
        fails(UnavailableError, cache.get, "a")
        fails(UnavailableError, cache.delete, "b")
        fails(UnavailableError, door.try_acquire)
        fails(UnavailableError, door.acquire, wait=0.3)
    assert cache.get_many(["a", "b"]) == ["stored", None]


@case
def error_says_whether_to_try_again(world):
    def flags(key):
        try:
            cache.get(key)
        except Error as error:
            return error.transient, error.may_have_happened

    assert flags("") == (False, False)
    with world.outage():
        assert flags("a")[0] is True


@case
def bad_arguments_are_errors_and_no_traps(_):
    for key in (7, None, "", "\ud800"):
        fails(InvalidError, cache.get, key)
        fails(InvalidError, lock, key)
    for expire in (-1, 0, math.nan, "1m"):
        fails(InvalidError, cache.set, "a", 1, expire=expire)
    fails(InvalidError, cache.set, "a", 1, tags="news")
    fails(LimitError, cache.set, "a", 1, tags=["x" * 129])
    fails(InvalidError, Semaphore, "a", -1)
    fails(InvalidError, lock, "a", kind="fair")
    fails(InvalidError, lock, "a", lease=0.1)
    fails(InvalidError, lock, "a", kind="quorum", lease=None)
    fails(TypeError, lock, "a", timeout=1)


@case
def lock_of_each_kind_excludes_others_until_its_block_ends(_):
    fences = []
    for options in ({}, {"fair": True}, {"kind": "quorum"}, {"lease": None}):
        with lock("door", **options) as guard:
            assert guard.held() and door.is_locked() and door.try_acquire() is None
            fences.append(guard.fence)
        assert not guard.held() and not door.is_locked()
        # Another name: a waiter leaves its queue in the background, so it can still be granted the lock for a moment.
        with lock("gate", **options):
            assert '"gate"' in fails(NotAcquiredError, lock, "gate", wait=0.02)
    assert fences == sorted(set(fences))


@case
def lock_is_released_after_an_exception(_):
    def work():
        with door.acquire():
            broken()

    fails(OSError, work)
    assert not door.is_locked()


@case
def lease_is_renewed_and_extended(world):
    with lock("renewed", lease=3), lock("door", lease=30, renew=False) as guard:
        world.pause(3.5)
        assert guard.remaining() < 27
        guard.renew()
        guard.extend(timedelta(seconds=30))
        assert 57 < guard.remaining() <= 60
        guard.release()
        fails(NotHeldError, guard.renew)


@case
def lost_lock_is_reported(world):
    def work(then):
        with lock("door", lease=0.05, retry=0.01, renew=False) as guard, door.acquire(wait=5):
            assert not guard.held()
            then()

    fails(NotHeldError, work, lambda: None)
    fails(OSError, work, broken)


@case
def lock_is_handed_over_once(_):
    with door.acquire() as first:
        token = first.hand_over()
    assert door.is_locked()
    with door.adopt(token) as second:
        assert second.fence > first.fence
        fails(NotHeldError, door.adopt, token)


@case
def readers_share_a_lock_and_a_writer_does_not(_):
    book = RwLock("door")
    with book.read(), book.try_read():
        assert book.is_locked() and book.try_write() is None and door.is_locked()
    with book.write():
        assert book.try_read() is None
    assert not book.is_locked()
    with book.write():
        fails(NotAcquiredError, book.read, wait=0.02)


@case
def semaphore_has_its_number_of_permits(_):
    seats = Semaphore("seats", 2)
    with seats.acquire():
        with seats.acquire():
            assert (seats.available(), seats.try_acquire()) == (0, None)
        assert seats.available() == 1


@case
def name_is_held_by_one_type_at_a_time(_):
    plain, book, seats = Lock("hall"), RwLock("hall"), Semaphore("hall", 2)
    with plain.acquire():
        assert (book.try_read(), seats.try_acquire(), seats.available()) == (None, None, 0)
    with book.read():
        assert (plain.try_acquire(), seats.try_acquire(), plain.is_locked()) == (None, None, True)
    with seats.acquire():
        assert (book.try_read(), MultiLock(["hall", "stage"]).try_acquire()) == (None, None)


@case
def several_locks_are_taken_together_or_not_at_all(_):
    both = MultiLock(["window", "door"])
    with door.acquire():
        assert both.try_acquire() is None and not Lock("window").is_locked()
    with both.acquire() as guard:
        assert guard.held() and door.is_locked() and Lock("window").is_locked()
    assert not door.is_locked()


@case
def wait_for_another_computation_is_bounded(world):
    # It has the same entries, but the SDK takes it for another caller.
    other = Cache("cases", version="")

    def compute():
        assert "still computing" in fails(NotAcquiredError, other.get_or_compute, "a", never, wait=0.05)
        fails(NotAcquiredError, other.get_or_compute_many, ["a", "b"], lambda keys: keys, wait=0)
        return 1

    assert cache.get_or_compute("a", compute, wait=0) == other.get_or_compute("a", never, wait=0) == 1
    assert cache.get("b") == "b"
    fails(InvalidError, cache.get_or_compute, "a", never, wait=-1)
    with world.outage():
        fails(UnavailableError, cache.cached(key="c", wait=0.05)(lambda: 1))


@case
def computation_chooses_the_expiry_and_adds_tags(_):
    @cache.cached(key="order:{id}", tags=["order:{id}"], expire=1000)
    def item(id) -> Computed[Item] | None:
        return Computed(Item("pen"), expire=100, tags=["item:pen"]) if id else None

    for tag in ("order:7", "item:pen"):
        assert item(7) == item(7) == Item("pen") and 90 < cache.ttl("order:7", content={"id": 7}) <= 100
        cache.invalidate_tag(tag)
        assert cache.get("order:7", content={"id": 7}) is None
    assert item(0) is None and item.delete(0)
    assert cache.get_or_compute("a", lambda: Computed("text"), expire=lambda value: 25 * len(value)) == cache.get("a") == "text"
    assert 90 < cache.ttl("a") <= 100
    assert "one expiry" in fails(InvalidError, cache.get_or_compute_many, ["b"], lambda _: [Computed(1)])
    assert "only a computation" in fails(InvalidError, cache.set, "b", Computed(1)) and not cache.exists("b")


@case
def value_is_not_stored_without_its_tags(_):
    def outdated():
        cache.invalidate_tag("late")
        return Computed(1, tags=["late"])

    assert cache.get_or_compute("a", outdated) == 1 and not cache.exists("a")
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        for tags in ("text", [7], [""]):
            assert cache.get_or_compute("a", lambda tags=tags: Computed(1, tags=tags)) == 1 and not cache.exists("a")
    assert ["`tags`" in str(warning.message) for warning in caught] == [True]
