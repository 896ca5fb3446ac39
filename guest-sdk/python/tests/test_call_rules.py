"""The rules of `docs/reference/python.md` for which that page has no example."""

import io
import logging
from dataclasses import dataclass
from functools import cached_property

import pytest

from bellwether_guest import Cache, ComputeFailedError, DecodeError, Herd, InvalidError, Rate, RateLimiter, StageError, lock, testing

# A test has to expect each warning.
pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")


@pytest.fixture
def cache():
    return Cache("examples")


def test_ttl_includes_the_herd_and_clear_covers_all_versions():
    news = Cache("news", expire=10, herd=Herd(60), version=2)
    news.set("top", "text")
    assert news.ttl("top") == 70
    Cache("news", version=1).clear()
    assert not news.exists("top")


def test_plain_cache_returns_the_plain_form_on_a_miss():
    assert Cache("plain", plain=True).get_or_compute("pair", lambda: (1, 2)) == [1, 2]


def test_dataclass_with_an_object_outside_its_fields_is_not_cached(cache):
    """A `cached_property` and a logger are no such objects."""

    @cache.cached()
    def show(value) -> str:
        return repr(value)

    @dataclass
    class Query:
        text: str

        @cached_property
        def words(self):
            return self.text.split()

    query = Query("tea")
    show(query)
    assert query.words and show.delete(query)  # still the same entry
    query.helper = logging.getLogger("shop")
    show(query)  # is cached
    query.helper = object()
    with pytest.warns(RuntimeWarning):
        show(query)


def test_closures_differ_by_their_data_but_not_by_their_objects(cache):
    def multiplier(factor):
        return cache.cached()(lambda number: number * factor)

    def reader(connection):
        return cache.cached()(lambda: id(connection))

    assert [multiplier(2)(5), multiplier(3)(5)] == [10, 15]
    first, second = reader(object()), reader(object())
    with pytest.warns(RuntimeWarning):
        assert first() != second()


def test_key_ignores_a_captured_object(cache):
    def reader(name, connection):
        return cache.cached(key=f"rows:{name}")(lambda: connection.read())

    assert [reader(name, io.StringIO(text))() for name, text in (("a", "1"), ("b", "2"), ("a", "3"))] == ["1", "2", "1"]


def test_classes_of_one_name_differ_by_their_captured_data(cache):
    """They also differ by their code, but not by the objects that they hold."""

    def unit(size):
        @dataclass
        class Unit:
            def size(self):
                return size

        return Unit()

    size_of = cache.cached()(lambda unit: unit.size())
    assert [size_of(unit(2)), size_of(unit(3))] == [2, 3]


def test_cached_above_classmethod_has_an_entry_for_each_class(cache):
    class Shop:
        @cache.cached()
        @classmethod
        def kind(cls) -> str:
            return cls.__name__

    class Kiosk(Shop):
        pass

    assert [Shop.kind(), Kiosk.kind()] == ["Shop", "Kiosk"]


def test_entry_of_another_type_is_computed_again(cache):
    cache.set("price", "four")
    with pytest.raises(DecodeError):
        cache.get("price", type=int)
    assert cache.get_or_compute("price", lambda: 4, type=int) == 4


def test_value_with_an_unusable_expiry_is_returned_and_not_stored(cache):
    with pytest.warns(RuntimeWarning):
        assert cache.get_or_compute("late", lambda: 4, expire=lambda price: -1) == 4
    assert not cache.exists("late")


def test_unknown_class_warns_and_asking_for_the_own_entry_fails(cache):
    with pytest.warns(RuntimeWarning):
        cache.get_or_compute("unknown class", lambda: object())
    with pytest.raises(InvalidError):
        cache.get_or_compute("own", lambda: cache.get_or_compute("own", lambda: 1))


def test_failure_is_remembered():
    careful = Cache("careful", failures=60)
    with pytest.raises(ZeroDivisionError):
        careful.get_or_compute("price", lambda: 1 / 0)
    with pytest.raises(ComputeFailedError, match="division by zero"):
        careful.get_or_compute("price", lambda: 4)


def test_peek_and_a_cost_of_zero_take_nothing():
    logins = RateLimiter("logins", Rate(1, 60))
    assert [logins.peek("ann").remaining, logins.take("ann").remaining] == [1, 0]
    assert logins.take("ann", cost=0).allowed


def test_exception_of_a_block_has_priority_over_a_lost_lock():
    with pytest.raises(KeyError), lock("report"):
        testing.break_lock("report")
        raise KeyError


def test_memory_refuses_an_endless_wait_and_bytes_under_json():
    with lock("report"), pytest.raises(RuntimeError), lock("report"):  # waits for itself
        pass
    with pytest.raises(StageError):
        Cache("texts", serializer="json").set("logo", b"bytes")
