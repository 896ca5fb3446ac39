"""The SDK on its locks and caches in memory."""

import json
from dataclasses import asdict, astuple, dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import refusals
from cases import CASES, cache, door
from update_cases import UPDATE_CASES

from bellwether_guest import Cache, Decision, Herd, InvalidError, NotHeldError, Rate, RateLimiter, UnavailableError, lock, testing


@pytest.mark.filterwarnings("ignore:.*the expiry is less than 1 ms")
@pytest.mark.parametrize("name", CASES | UPDATE_CASES)
def test_case(name):
    (CASES | UPDATE_CASES)[name](SimpleNamespace(pause=testing.advance, outage=testing.outage))


def test_refusals_are_those_of_the_list():
    refusals.check(json.loads((Path(__file__).parents[3] / "tests/languages/refusals.json").read_bytes()))


def test_reset_removes_entries_and_locks():
    cache.set("a", 1)
    guard = door.acquire()
    testing.reset()
    assert not cache.exists("a") and not guard.held()


def test_broken_lock_is_lost():
    with pytest.raises(NotHeldError), lock("door"):
        testing.break_lock("door")


def test_lease_ends_during_an_outage():
    with pytest.raises(NotHeldError), lock("door"), testing.outage():
        testing.advance(31)


@pytest.mark.parametrize("delete", [lambda: cache.delete("a"), lambda: cache.delete_pattern("a*"), cache.clear, lambda: cache.invalidate_tag("x")])
def test_deleted_value_does_not_return_after_an_outage(delete):
    cache.set("a", 1, tags=["x"])
    with testing.outage(), pytest.raises(UnavailableError) as raised:
        delete()
    assert raised.value.may_have_happened and not cache.exists("a")


def test_endless_wait_is_an_error():
    with lock("door"), pytest.raises(RuntimeError, match="for ever"):
        lock("door")
    with testing.outage(), pytest.raises(RuntimeError, match="for ever"):
        lock("door")


def test_forgotten_guard_releases_its_lock():
    door.acquire()
    assert not door.is_locked()


def test_interrupted_computation_gives_its_vacancy_back():
    def interrupted():
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        cache.get_or_compute("a", interrupted)
    assert cache.get_or_compute("a", lambda: 1) == 1


def test_method_is_cached_without_its_instance():
    class Shop:
        def __init__(self, price):
            self.cents = price

        @cache.cached(key="price:{article}", ignore=["self"])
        def price(self, article):
            return self.cents

    assert [Shop(1).price("pen"), Shop(2).price("pen"), Shop(3).price("ink")] == [1, 1, 3]
    assert cache.get("price:pen", content={"article": "pen"}) == 1


def test_decorator_refuses_what_it_cannot_cache():
    async def later(): ...

    with pytest.raises(InvalidError, match="asynchronous"):
        cache.cached()(later)
    with pytest.raises(InvalidError, match="no parameter `self`"):
        cache.cached(ignore=["self"])(lambda: 1)


@dataclass
class Basic:
    name: str


@dataclass
class Premium(Basic):
    seats: int


def test_batch_can_be_a_dictionary():
    def plans(keys) -> dict[str, Basic]:
        return {key: Basic(key.upper()) for key in reversed(keys)}

    for _ in range(2):
        assert cache.get_or_compute_many(["a", "b"], plans) == [Basic("A"), Basic("B")]
    for wrong in ({"c": 1}, {1, 2}, "cd"):
        with pytest.raises(InvalidError):
            cache.get_or_compute_many(["c", "d"], lambda _, wrong=wrong: wrong)


def test_computed_value_never_changes_its_class():
    for _ in range(2):
        assert cache.get_or_compute("a", lambda: [Premium("a", 3)], type=list[Basic | Premium]) == [Premium("a", 3)]
    with pytest.warns(RuntimeWarning, match="not stored.*Premium"):
        assert cache.get_or_compute("b", lambda: Premium("b", 3), type=Basic) == Premium("b", 3)
    assert not cache.exists("b")


def test_update_that_always_conflicts_ends():
    with pytest.raises(UnavailableError) as caught:
        cache.update("a", lambda _: cache.set("a", 1) or 2)
    assert not caught.value.may_have_happened and cache.get("a") == 1


def test_limiter_rounds_waits_up_without_drift():
    limiter = RateLimiter("api", Rate(3, period=1))
    assert limiter.take("a", 3)
    for wait in [0.334, 0.333, 0.333] * 100:
        assert astuple(limiter.take("a"))[:3] == (False, 0, wait)
        testing.advance(wait)
        assert limiter.take("a")
    testing.advance(60)
    assert limiter.take("a").remaining == 2


def test_limiter_without_a_rate_has_that_of_the_platform():
    testing.set_rate("api", Rate(1, period=60))
    assert [RateLimiter("api").take("a").retry_after for _ in range(2)] == [0, 60]


def test_decision_has_its_time_until_full_as_a_field():
    decision = RateLimiter("api", Rate(3, period=1)).take("a")
    assert asdict(decision) == {"allowed": True, "remaining": 2, "retry_after": 0, "full_after": 0.334}
    assert decision == Decision(True, 2, 0, 0.334) != replace(decision, full_after=0)


def test_operations_do_not_read_the_value(monkeypatch):
    monkeypatch.setattr(type(cache._handle), "revise", None)
    assert (cache.set_if_absent("a", 1), cache.increment("a"), cache.touch("a")) == (True, 2, True)


@pytest.mark.parametrize(
    ("options", "expire", "herd"),
    [
        ({}, "Default", "Default"),
        ({"serializer": "json"}, "Default", "Default"),
        ({"expire": 5}, "After", "Default"),
        ({"expire": None}, "Never", "Default"),
        ({"herd": None}, "Default", "Off"),
        ({"herd": Herd(5)}, "Default", "On"),
        ({"inherit": True, "herd": None}, "Default", "Off"),
        ({"inherit": False, "serializer": "json"}, "Never", "Off"),
    ],
)
def test_cache_inherits_the_options_that_it_does_not_name(options, expire, herd):
    sent = Cache("a", **options)._handle.options
    assert (type(sent.expire).__name__, type(sent.herd).__name__) == (f"Expiry_{expire}", f"Herd_{herd}")
