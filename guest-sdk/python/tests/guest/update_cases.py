"""The cases of updates and rate limits. They run in memory and on a host, as those of `cases` do."""

import math
import time
from collections import Counter
from dataclasses import InitVar, dataclass, make_dataclass, replace
from datetime import timedelta
from decimal import Decimal

from cases import ORDER, Order, broken, cache, door, fails, never, stale

from bellwether_guest import (
    DELETE,
    KEEP,
    MISSING,
    Cache,
    Computed,
    Decision,
    DecodeError,
    EncodeError,
    InvalidError,
    LimitError,
    MultiLock,
    NotHeldError,
    Rate,
    RateLimiter,
    StageError,
    UnavailableError,
    lock,
    sleep,
)

UPDATE_CASES = {}

limiter = RateLimiter("cases", Rate(3, period=3600))


def case(function):
    UPDATE_CASES[function.__name__] = function
    return function


@case
def update_sets_keeps_and_deletes(_):
    assert [cache.update("a", lambda count: count + 1, 0) for _ in range(2)] == [1, 2]
    assert cache.update("a", lambda old: [old], content=1) == cache.get("a", content=1) == [None]
    assert (cache.update("a", lambda _: KEEP), cache.get("a")) == (KEEP, 2)
    assert [cache.update("a", lambda _: DELETE) for _ in range(2)] == [DELETE] * 2
    assert cache.update("a", lambda old: None if old is MISSING else never(), MISSING, allow_none=True) is None
    assert not cache.set_if_absent("a", 1) and cache.update("a", repr, MISSING) == "None"
    assert cache.set_if_absent("order", ORDER)
    assert cache.update("order", lambda order: Order(1, order.items), type=Order) == cache.get("order", type=Order) == Order(1, ORDER.items)


@case
def update_stores_what_it_returns(_):
    reserved, paid = (make_dataclass(name, [("id", int)]) for name in ("Reserved", "Paid"))
    cache.update("a", lambda _: reserved(1), type=reserved | paid)
    assert cache.update("a", lambda old: paid(old.id), type=reserved | paid) == cache.get("a", type=reserved | paid) == paid(1)
    assert [cache.update("b", lambda votes: votes + Counter("a"), Counter())["a"] for _ in range(3)] == [1, 2, 3]


@case
def update_keeps_what_it_does_not_change(_):
    older = make_dataclass("Older", [("price", Decimal), ("time", timedelta)])
    entry = {"price": "19.90", "time": {"secs": 1, "nanos": 1}, "coupon": "A"}
    for source in (cache, Cache("texts", serializer="json")):
        source.set("a", entry)
        source.update("a", lambda old: replace(old, price=old.price + 1), type=older)
        assert source.get("a") == entry | {"price": "20.90"}


@case
def update_stores_defaults_and_drops_a_field_that_is_only_read(_):
    @dataclass
    class Account:
        points: int
        began: int = 1
        bonus: InitVar[int] = 0

        def __post_init__(self, bonus):
            self.points += bonus

    cache.set("a", [{"points": 100, "bonus": 10, "admin": True}])
    for _ in range(2):
        cache.update("a", lambda old: old, type=list[Account])
    assert cache.get("a") == [{"points": 110, "began": 1, "admin": True}]


@case
def update_that_replaces_keeps_only_expiry_and_tags(_):
    user = make_dataclass("User", [("name", str)])
    cache.set("a", {"name": "Ann", "admin": True}, expire=60, tags=["t"])
    assert cache.update("a", lambda _: KEEP, type=user, replace=True) is KEEP and cache.get("a")["admin"]
    cache.update("a", lambda old: user(old.name + "e"), type=user, replace=True)
    assert cache.get("a") == {"name": "Anne"} and cache.ttl("a") <= 60
    assert cache.invalidate_tag("t") and not cache.exists("a")


@case
def update_takes_the_deepest_values(_):
    for depth in (99, 127):
        old, new = 0, 1
        for _ in range(depth):
            old, new = {"a": old}, {"a": new}
        cache.set("a", old)
        assert cache.update("a", lambda _, new=new: new, type=dict) == cache.get("a") == new


@case
def update_runs_again_after_each_write_in_between(_):
    seen, writes = [], [lambda: cache.set("a", [1]), lambda: cache.delete("a"), lambda: cache.set("a", [2]), lambda: None]

    def append(items):
        seen.append(list(items))
        writes.pop(0)()
        items.append(0)
        return items

    assert cache.update("a", append, []) == cache.get("a") == [2, 0]
    assert seen == [[], [1], [], [2]]


@case
def update_does_not_bring_back_a_value_that_is_invalidated_meanwhile(_):
    def add(count):
        cache.invalidate_tag("t")
        return count + 1

    cache.set("a", 5, tags=["t"])
    assert (cache.update("a", add, 0), cache.get("a")) == (6, None)
    cache.set("a", 5, tags=["t"])
    assert (cache.update("a", add, 0, expire=60), cache.get("a")) == (1, 1)


@case
def update_that_fails_changes_nothing_and_ends_its_turn(_):
    async def later(_): ...

    cache.set("a", 1)
    errors, start = [], time.monotonic()
    for _ in range(6):
        try:
            cache.update("a", broken)
        except OSError as error:
            # Its traceback keeps the revision alive. If that still had the turn, each further call would wait for 2 s.
            errors.append(error)
    assert len(errors) == 6 and time.monotonic() - start < 2
    assert "returned None" in fails(InvalidError, cache.update, "a", lambda _: None)
    assert "asynchronous" in fails(InvalidError, cache.update, "a", later)
    fails(InvalidError, cache.update, "a", 2)
    fails(InvalidError, cache.update, "", never)
    fails(InvalidError, cache.update, "a", never, guard=door)
    fails(InvalidError, cache.update, "a", str, expire=0)
    fails(LimitError, cache.update, "a", str, tags=["x" * 129])
    fails(DecodeError, cache.update, "a", never, type=str)
    fails(EncodeError, cache.update, "a", str, type=int)
    for value in (object(), MISSING, [KEEP]):
        fails(EncodeError, cache.update, "a", lambda _, value=value: value)
    fails(EncodeError, cache.set, "a", DELETE)
    fails(StageError, Cache("texts", serializer="json").update, "a", lambda _: b"a")
    assert cache.get("a") == 1


@case
def update_keeps_expiry_and_tags_unless_it_has_its_own(_):
    timed = Cache("cases", expire=900)
    cache.set_many({"a": 1, "b": 1, "c": 1, "d": 1}, expire=60, tags=["t"])
    timed.update("a", str)
    timed.update("b", str, expire=300, tags=["u"])
    timed.increment("c", expire=300)
    timed.increment("e", expire=300)
    timed.update("f", str)
    assert (timed.touch("d"), timed.touch("x"), timed.exists("x")) == (True, False, False)
    assert (timed.set_if_absent("g", 1, expire=120), timed.set_if_absent("g", 2, expire=300)) == (True, False)
    assert [math.ceil(cache.ttl(key) / 60) for key in "abcdefg"] == [1, 5, 1, 15, 5, 15, 2]
    assert cache.touch("g", expire=30) and 20 < cache.ttl("g") <= 30
    assert cache.touch("g") and timed.increment("g") == 2 and 20 < cache.ttl("g") <= 30
    assert cache.invalidate_tag("t") and cache.get_many(list("abcd")) == [None, "1", None, None]
    assert cache.invalidate_tag("u") and cache.increment("b") == cache.get("b") == 1


@case
def update_sees_stale_values_but_no_computations_or_failures(world):
    stale.set_many({"a": 1, "b": 1}, expire=0.05)
    world.pause(0.1)
    assert stale.update("a", lambda count: count + 1) == 2 and stale.touch("b", expire=60)
    assert stale.get_or_compute_many(["a", "b"], lambda keys: keys) == ["a", 1]
    assert (cache.get_or_compute("a", lambda: cache.increment("a") + 10), cache.get("a")) == (11, 1)
    fails(OSError, Cache("cases", failures=60).get_or_compute, "b", broken)
    assert not cache.touch("b") and cache.set_if_absent("b", 1)
    assert (cache.get_or_compute("b", never), cache.ttl("b")) == (1, math.inf)


@case
def computed_value_expires_unless_the_cache_says_never(_):
    lasting = Cache("cases", expire=None)
    cache.get_or_compute("a", lambda: 1)
    lasting.get_or_compute("b", lambda: 1)
    assert (math.ceil(cache.ttl("a") / 3600), cache.ttl("b")) == (24, math.inf)


@case
def changed_value_loses_the_default_expiry_and_keeps_a_chosen_one(_):
    cache.get_or_compute_many(["counter", "record", "touched"], lambda _: [1, 1, 1])
    assert cache.touch("touched", expire=3600) and cache.update("record", lambda count: count + 1) == 2
    assert (cache.increment("counter"), cache.increment("touched")) == (2, 2)
    assert (cache.ttl("counter"), cache.ttl("record"), math.ceil(cache.ttl("touched") / 3600)) == (math.inf, math.inf, 1)


@case
def counter_and_marker_have_no_stale_period(world):
    stale.set("begun", 5, expire=0.05)
    assert stale.increment("counter", expire=60) == 1 and stale.touch("counter", expire=0.05)
    assert stale.set_if_absent("marker", "first", expire=0.05)
    world.pause(0.1)
    assert (stale.exists("counter"), stale.exists("marker"), stale.increment("begun")) == (False, False, 1)


@case
def lookup_replaces_a_computed_number_but_no_counter(_):
    cache.increment("counter", 300)
    cache.get_or_compute("computed", lambda: 300)
    assert [cache.get_or_compute(key, lambda: "text", type=str) for key in ("counter", "computed")] == ["text", "text"]
    assert cache.get_many(["counter", "computed"]) == [300, "text"]


@case
def update_under_a_lost_lock_writes_nothing(world):
    for holder in (door, MultiLock(["window", "gate"])):
        with holder.acquire() as guard:
            cache.update("a", lambda count: count + 1, 0, guard=guard)
        fails(NotHeldError, cache.update, "a", str, guard=guard)
    guard = lock("door", lease=0.1, retry=0.01, renew=False)
    fails(NotHeldError, cache.update, "a", lambda _: world.pause(0.2) or 9, guard=guard)
    assert cache.get("a") == 2


@case
def update_and_limiter_fail_during_an_outage(world):
    guard, outage = door.acquire(), world.outage()
    try:
        cache.update("a", lambda _: outage.__enter__() or 1, guard=guard)
    except UnavailableError as error:
        assert (error.transient, error.may_have_happened) == (True, False)
    fails(UnavailableError, cache.update, "a", never)
    fails(UnavailableError, limiter.take, "a")
    outage.__exit__(None, None, None)
    assert not cache.exists("a")


@case
def counter_is_an_integer_of_64_bits(_):
    assert [cache.increment("a"), cache.increment("a", -3), cache.increment("a", 0), cache.get("a")] == [1, -2, -2, -2]
    for by in (1.0, True, "1", 2**63, -(2**63)):
        fails(InvalidError, cache.increment, "a", by)
    for value, by in (("1", 1), (1.0, 1), (True, 1), (None, 1), (b"1", 1), (2**63 - 1, 1), (2**63, -1)):
        cache.set("a", value)
        fails(InvalidError, cache.increment, "a", by)
        assert cache.get("a", MISSING) == value
    plain = Cache("plain", serializer="none")
    plain.set_many({"a": b"-12", "b": b"1_0", "c": b"+1", "d": b"01"})
    assert (plain.increment("a", 2), plain.get("a")) == (-10, b"-10")
    for key in "bcd":
        fails(InvalidError, plain.increment, key)


@case
def limiter_admits_its_capacity_and_says_how_long_to_wait(world):
    assert [limiter.take("a", cost) for cost in (0, 2)] == [Decision(True, 3, 0, 0), Decision(True, 1, 0, 2400)]
    refusal = limiter.take("a", 2)
    assert (refusal.allowed, refusal.remaining) == (False, 1) and 1190 < refusal.retry_after <= 1200
    assert limiter.take("a") and not limiter.take("a") and limiter.take("b") and not cache.exists("a")
    quick = RateLimiter("cases", Rate(7, period=1, capacity=1))
    assert quick.take("a")
    if not (second := quick.take("a")):
        world.pause(second.retry_after)
        assert quick.take("a")
    cache.clear()
    assert limiter.take("a", 3)
    for key, cost in (("", 1), (7, 1), ("a", 4), ("a", -1), ("a", 0.5), ("a", 2**32)):
        fails(InvalidError, limiter.take, key, cost)
    for rate in (None, 5, Rate(0, 1), Rate(1, 0), Rate(1, 1, 0), Rate(2**32, 1), Rate(1, math.inf), Rate(1, 365 * 86_400, 101)):
        fails(InvalidError, lambda rate=rate: RateLimiter("cases", rate).take("a"))


@case
def limiter_peeks_without_taking_and_resets_one_key(_):
    assert limiter.peek("a", 3) == limiter.peek("a") == Decision(True, 3, 0, 0)
    for decision in (limiter.take("a", 2), limiter.peek("a"), limiter.peek("a")):
        assert decision == Decision(True, 1, 0, decision.full_after) and 2390 < decision.full_after <= 2400
    refusal = limiter.peek("a", 2)
    assert (refusal.allowed, refusal.remaining) == (False, 1) and 1190 < refusal.retry_after <= 1200 and 2390 < refusal.full_after <= 2400
    assert limiter.take("b", 3) and limiter.take("b", 0) and limiter.peek("b", 0)
    limiter.reset("a")
    limiter.reset("unused")
    assert limiter.take("a", 3) and not limiter.peek("b")
    for key, cost in (("", 1), (7, 1), ("a", 4), ("a", -1)):
        fails(InvalidError, limiter.peek, key, cost)
    fails(InvalidError, limiter.reset, 7)


@case
def update_of_a_stale_value_discards_its_only_refresh(world):
    def refresh():
        assert (stale.increment("a"), stale.update("a", lambda count: count + 1), stale.get_or_compute("a", never)) == (2, 3, 3)
        return 10

    stale.get_or_compute_many(["a", "b"], lambda _: [1, 1], expire=0.05)
    world.pause(0.1)
    assert (stale.get_or_compute("a", refresh, expire=60), stale.increment("a")) == (10, 4)
    assert (stale.get("b"), stale.increment("b"), stale.get("b")) == (None, 2, 2)


@case
def update_takes_its_expiry_from_its_result(_):
    assert cache.update("a", lambda _: 100, expire=lambda seconds: seconds) == 100 and 90 < cache.ttl("a") <= 100
    assert cache.update("a", lambda _: 7, expire=lambda _: None) == 7 and 90 < cache.ttl("a") <= 100
    fails(OSError, cache.update, "a", lambda _: 8, expire=broken)
    for unusable in (0, -1, "1"):
        fails(InvalidError, cache.update, "a", lambda _: 8, expire=lambda _, time=unusable: time)
    for call, argument in [(cache.set_if_absent, Computed(1)), (cache.update, lambda _: Computed(1))]:
        assert "only a computation" in fails(InvalidError, call, "b", argument) and not cache.exists("b")
    assert cache.update("a", lambda _: KEEP, expire=never) is KEEP and cache.get("a") == 7
    assert cache.update("a", lambda _: DELETE, expire=never) is DELETE


@case
def sleep_outlasts_the_refusal_of_a_limiter(_):
    quick = RateLimiter("cases", Rate(1, period=0.2))
    assert quick.take("a")
    sleep(quick.take("a").retry_after)
    assert quick.take("a")
    for unusable in (-1, math.inf):
        fails(InvalidError, sleep, unusable)
