"""Different calls of cached functions have different entries. `stored.txt` has the names of these entries."""

import copy
import functools
import inspect
import itertools
import logging
import re
import threading
from collections import Counter, OrderedDict, defaultdict, namedtuple
from collections.abc import Sequence
from dataclasses import InitVar, dataclass, field
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from cases import cache
from generated import ALIKE, LEAVES, Color, Level, Pair, Payment, Refund, nested
from hypothesis import given, settings
from hypothesis import strategies as st
from mypy import api as mypy
from stored_samples import logged, variadic
from werkzeug.datastructures import MultiDict

from bellwether_guest import Cache, EncodeError, InvalidError, testing
from bellwether_guest._memory import store

pytestmark = pytest.mark.filterwarnings("error")


def shown(declared=Any):
    def show(value):
        return repr(value)

    show.__annotations__["value"] = declared
    return cache.cached(key="show")(show)


DECLARED = [
    Any,
    int,
    float,
    str,
    Color,
    Level,
    Payment,
    Pair,
    Payment | Refund,
    Payment | None,
    Sequence[Payment],
    tuple[Level, ...],
    dict[str, Color],
    frozenset,
]


@settings(max_examples=200)
@given(st.lists(nested(ALIKE, Payment, Refund) | nested(LEAVES), min_size=2, max_size=8), st.sampled_from(DECLARED))
def test_each_argument_gets_its_own_result(values, declared):
    testing.reset()
    show = shown(declared)
    assert [show(value) for value in values] == [repr(value) for value in values]
    assert show.delete(copy.deepcopy(values[0]))


@dataclass
class Account:
    name: str
    secret: InitVar[int] = 0
    note: str = field(default="", compare=False, repr=False)

    def __post_init__(self, secret):
        self._secret = secret

    @functools.cached_property
    def title(self):
        return self.name.title()


class Name(str): ...


NOON = datetime(2020, 1, 1, 12, tzinfo=timezone(timedelta(hours=1)))
LOOKALIKES = [
    *(1, 1.0, True, Level.ONE, Color.ONE, Decimal(1), Decimal("Infinity"), float("inf"), Decimal(0), Decimal("-0")),
    *("a", Name("a"), Color.RED, b"a", bytearray(b"a"), Path("a"), re.compile("a"), re.compile("a", re.IGNORECASE), Payment, Refund),
    *([1, 2], (1, 2), Pair(1, 2), {1, 2}, frozenset({1, 2}), [Payment(1)], [Refund(1)], [{"a": 1}]),
    *({"a": 1}, Payment(1), Refund(1), MultiDict([("a", 1)]), MultiDict([("a", 1), ("a", 2)]), OrderedDict(a=1, b=2), OrderedDict(b=2, a=1)),
    *(Account("a"), Account("a", 1), Account("a", note="b")),
    *(NOON, NOON.replace(tzinfo=ZoneInfo("Europe/Oslo")), NOON.replace(tzinfo=ZoneInfo("Africa/Lagos")), NOON.replace(tzinfo=None)),
]


@pytest.mark.parametrize("declared", [*DECLARED, Account, Name, MultiDict, OrderedDict], ids=str)
def test_classes_and_hidden_data_of_arguments_count(declared):
    show = shown(declared)
    for value in LOOKALIKES:
        show(value)
    assert len(store.entries) == len(LOOKALIKES)


def test_equal_arguments_share_an_entry():
    show, account = shown(), Account("a")
    for value in ({"a": 1, "b": {8, 0}, "c": Counter("ab")}, {"b": {0, 8}, "a": 1, "c": Counter("ba")}, account):
        show(value)
    assert (account.title, show.delete(account), len(store.entries)) == ("A", True, 1)


@pytest.mark.parametrize("declared", [Any, list, list[dict[str, Any]], list[Payment], Sequence[dict[str, Color]]], ids=str)
def test_long_argument_is_told_apart_as_a_short_one(declared):
    values = [[{"a": "a"}] * 50 + [last] for last in ({"a": "a"}, {"a": Color.RED}, Payment("a"), {"a": [1]}, {"a": (1,)})]
    values += [[Payment("a")] * 51, [{"a": Color.RED}] * 51]
    assert list(map(shown(declared), values)) == list(map(repr, values))


def priced(factor):
    @dataclass
    class Price:
        amount: int

        def total(self):
            return self.amount * factor

    return Price(10)


def rated(factor):
    return type("Rated", (), {"total": classmethod(lambda cls: cls.factor * 10), "factor": factor})


def row(factor):
    return namedtuple("Row", "total other" if factor == 2 else "other total")(20, 30)


@pytest.mark.parametrize("make", [priced, rated, row])
def test_classes_of_one_name_have_their_own_entries(make):
    total = cache.cached()(lambda thing: thing.total() if callable(thing.total) else thing.total)
    assert [total(make(factor)) for factor in (2, 3, 2, 3)] == [20, 30, 20, 30]
    assert len(store.entries) == 2


@dataclass
class Service:
    name: str
    helper: InitVar[object]

    def __post_init__(self, helper):
        self._helper = helper

    @cache.cached()
    def title(self):
        return self.name.title()


def test_logger_counts_by_its_name():
    def view(log):
        return cache.cached()(lambda: log.name)

    assert [(Service(name, logging.getLogger()).title(), view(logging.getLogger(name))()) for name in "aba"] == [("A", "a"), ("B", "b"), ("A", "a")]
    assert len(store.entries) == 4


def test_argument_with_a_hidden_object_is_computed_with_a_warning():
    service = Service("a", threading.Lock())
    with pytest.warns(RuntimeWarning, match="title is not cached.*`self`.*lock.*`key=`"):
        assert (service.title(), service.title.delete()) == ("A", False)
    with pytest.warns(RuntimeWarning, match="show is not cached"):
        assert shown()(defaultdict(lambda: 1)).startswith("defaultdict")
    assert not store.entries


def test_hidden_data_of_a_content_counts():
    cache.set("a", 1, content=Account("a", 1))
    assert [cache.get("a", content=Account("a", secret)) for secret in (1, 2)] == [1, None]


def test_argument_without_data_is_refused_by_its_name():
    circle = []
    circle += [circle] * 50
    for value in (object(), [lambda: 1], circle, "\ud800"):
        with pytest.raises(EncodeError, match="show cannot be a part of a key"):
            shown()(value)


def timed(function):
    def inner(*args):
        return function(*args)

    return inner


def scaled(factor):
    def decorate(function):
        return functools.wraps(function)(lambda amount: function(amount) * factor)

    return decorate


def multiply(factor, amount):
    return factor * amount


def identity(amount):
    return amount


def chosen(factor):
    if factor == 2:

        def convert(amount):
            return amount * 2
    else:

        def convert(amount):
            return amount * 3

    return convert


def redefined(factor):
    module = {"__name__": "rates"}
    exec(f"def convert(amount): return amount * {factor}", module)  # noqa: S102 - as a name that a module defines twice
    return module["convert"]


def in_module(factor):
    function = redefined(factor)
    function.__module__ = f"rates{factor}"
    return function


@dataclass
class Rate:
    factor: int

    def __call__(self, amount):
        return self.factor * amount


@pytest.mark.parametrize(
    "make",
    [
        lambda factor: lambda amount: amount * factor,
        lambda factor: {2: lambda amount: amount * 2, 3: lambda amount: amount * 3}[factor],
        lambda factor: timed(lambda amount, by=factor: amount * by),
        lambda factor: timed(chosen(factor)),
        lambda factor: timed(redefined(factor)),
        lambda factor: scaled(factor)(identity),
        lambda factor: functools.partial(multiply, factor),
        lambda factor: functools.lru_cache(chosen(factor)),
        lambda factor: Rate(factor).__call__,
        Rate,
        chosen,
        redefined,
        in_module,
    ],
)
def test_functions_of_one_name_have_their_own_entries(make):
    assert [cache.cached()(make(factor))(10) for factor in (2, 3, 2, 3)] == [20, 30, 20, 30]
    assert len(store.entries) == 2


def test_functions_with_the_same_instructions_differ_by_their_parameters():
    forward, backward = cache.cached()(lambda a, b: a - b), cache.cached()(lambda b, a: b - a)
    assert (forward(5, 3), backward(3, 5)) == (2, -2)
    assert [cache.cached()(timed(function))(1) for function in (lambda a: a, lambda *a: a)] == [1, (1,)]
    assert [cache.cached()(timed(function))() for function in (lambda *a: a, lambda **a: a)] == [(), {}]
    assert [cache.cached()(timed(function))(1) for function in (lambda a: list(locals()), lambda b: list(locals()))] == [["a"], ["b"]]


def test_key_does_not_depend_on_the_order_of_functions():
    def entries(*factors):
        own = Cache("order" + "".join(map(str, factors)))
        functions = [own.cached()(scaled(factor)(identity)) for factor in factors]
        return [(function(10), list(store.entries)[-1].content) for function in functions]

    assert entries(2, 3) == entries(3, 2)[::-1] == entries(2) + entries(3)


def test_name_that_a_module_defines_again_has_its_own_entries():
    module = {"cache": cache, "scaled": scaled, "results": [], "__name__": "rates"}
    source = """for factor in (2, 3):
        @cache.cached()
        @scaled(factor)
        @cache.cached()
        def convert(amount): return amount
        results.append(convert(10))"""
    exec(source, module)  # noqa: S102 - as the top of a module
    assert module["results"] == [20, 30]


@scaled(2)
@cache.cached()
def doubled(amount):
    return amount


def test_function_that_is_cached_within_and_around_a_decorator_has_two_entries():
    assert (doubled(10), cache.cached()(doubled)(10)) == (20, 20)


def filled_later(percent):
    rates = []
    tax = cache.cached()(lambda amount: amount * rates[0])
    rates.append(percent)
    return tax


def bound_later(percent):
    rate = 1
    tax = cache.cached()(lambda amount: amount * rate)
    rate = percent
    return tax


def configured_later(percent):
    rate = Rate(0)
    tax = cache.cached()(rate.__call__)
    rate.factor = percent
    return tax


def named_as_its_variable(rate):
    class Tax:
        @staticmethod
        @cache.cached()
        def rate(amount):
            return amount * rate

    return Tax.rate


@pytest.mark.parametrize("make", [filled_later, bound_later, configured_later, named_as_its_variable])
def test_captured_data_counts_as_it_is_at_the_first_call(make):
    assert [function(1) for function in [make(19), make(25), make(19)]] == [19, 25, 19]
    assert len(store.entries) == 2


class Region:
    def __init__(self, percent):
        self.percent = percent

    def tax(self, amount):
        return amount * self.percent


def with_a_class(percent):
    class Local:
        region = Region(percent)

    return cache.cached()(lambda amount: Local.region.tax(amount))


@pytest.mark.parametrize(("make", "variable"), [(lambda percent: cache.cached()(Region(percent).tax), "self"), (with_a_class, "Local")])
def test_functions_that_only_an_object_tells_apart_are_computed_with_a_warning(make, variable):
    def assert_not_cached(function, result):
        with pytest.warns(RuntimeWarning, match=f"captures `{variable}`.*`key=`"):
            assert function(1) == result

    first = make(19)
    assert first(1) == 19 and len(store.entries) == 1
    assert_not_cached(make(25), 25)
    testing.reset()
    assert make(25)(1) == 25
    assert_not_cached(first, 19)
    testing.reset()
    # Neither may take the entries, because another instance could call the other one first.
    for function, result in [(make(19), 19), (make(25), 25)]:
        assert_not_cached(function, result)
    assert not store.entries


def test_key_or_ignore_settles_what_functions_share():
    assert [cache.cached(key=f"tax:{percent}")(Region(percent).tax)(1) for percent in (19, 25)] == [19, 25]
    assert [cache.cached(ignore=["self"])(Region(percent).tax)(1) for percent in (19, 25)] == [19, 19]


class Pages:
    @logged
    @cache.cached(ignore=["self"])
    def wrapped(self, number=1):
        return number

    @logged
    @cache.cached(ignore=["this"])
    def renamed(this, number=1):
        return number

    @cache.cached(ignore=["self"])
    def page(self, number=1, size=10):
        return number

    @staticmethod
    @cache.cached(ignore=["source"])
    def static(source, number=1):
        return number


def test_delete_finds_its_entry_with_and_without_the_object():
    pages = Pages()
    forms = [(pages.page, pages.page), (pages.page, Pages.page), (pages.wrapped, pages.wrapped), (pages.renamed, pages.renamed)]
    for (method, owner), arguments in itertools.product(forms, [(2,), (pages, 2)]):
        method(1), method(2)
        assert owner.delete(*arguments) and not owner.delete(*arguments) and owner.delete(1)
    assert pages.static("source") == 1 and pages.static.delete("source")


def test_cached_method_looks_like_a_method():
    pages = Pages()
    assert (pages.page.__name__, str(inspect.signature(pages.page)), pages.page) == ("page", "(number=1, size=10)", pages.page)
    assert copy.deepcopy(variadic) is variadic


def test_key_that_names_no_parameter_is_refused():
    with pytest.raises(InvalidError, match="'user:{id}' does not fit"):
        cache.cached(key="user:{id}")(identity)(1)


def test_type_checker_knows_cached_functions(tmp_path):
    report, _, status = mypy.run(["--strict", "--cache-dir", str(tmp_path), str(Path(__file__).with_name("typed.py"))])
    assert status == 0, report
