"""Values and calls, and the ways in which the SDK stores them. `../stored.txt` has the bytes.

Stored entries name these modules, classes and functions. Add samples, but change none.
"""

import enum
import functools
import logging
import math
import re
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import PurePosixPath
from types import SimpleNamespace
from typing import Any, Generic, NamedTuple, TypedDict, TypeVar
from uuid import UUID
from zoneinfo import ZoneInfo

from bellwether_guest import Cache

T = TypeVar("T")

cache, texts = Cache("stored", secrets=True), Cache("stored-texts", serializer="json", secrets=True)


@dataclass
class Item:
    name: str
    size: tuple[int, int]


@dataclass(frozen=True, slots=True)
class Twin:
    name: str
    size: tuple[int, int]


@dataclass
class Page(Generic[T]):
    first: T
    rest: list[T]


@dataclass
class Checked:
    number: int
    double: int = field(init=False)

    def __post_init__(self):
        self.double = 2 * self.number


@dataclass
class Order:
    total: Decimal
    day: date
    count: int = 0


class Row(NamedTuple):
    name: str
    amount: int


class Entry(TypedDict):
    name: str
    days: list[date]


class Size(enum.Enum):
    SMALL = "s"


class Word(str, enum.Enum):
    YES = "y"


class Level(enum.IntEnum):
    LOW = 1


class Rights(enum.Flag):
    READ = 1
    WRITE = 512


class Name(str):
    pass


def with_attribute(record):
    record.city = "Rome"
    return record


def alone(value):
    return value, type(value)


# Each value with its type. No set has several texts, because each process gives them another order.
VALUES = {
    "None": alone(None),
    "record": alone({"name": "tea", "price": 1.5, "sold": True, "sizes": [1, 2], "note": None}),
    "integers": ([limit + step for limit in (0, 24, 2**8, 2**16, 2**32, -24, -(2**8), -(2**16), -(2**32)) for step in (-1, 0)], list[int]),
    "64 bits": ([2**64 - 1, -(2**63)], list[int]),
    "large integers": ([2**64, -(2**64), -(2**64) - 1, 10**30], list[int]),
    "floats": ([0.0, -0.0, 1.0, 0.1, 1000.5, 100000.0, 1e300, 5e-324], list[float]),
    "floats beyond JSON": ([math.inf, -math.inf, math.nan], list[float]),
    "texts": (["", "Grüß 🐑", "x" * 23, "x" * 24], list[str]),
    "empty containers": alone([[], {}]),
    "long list": ([0] * 24, list[int]),
    "bytes": alone(b"\xff"),
    "bytearray": alone(bytearray(b"\xff")),
    "tuple": (("tea", 3), tuple[str, int]),
    "rows": ([("tea", 3), ("jam", 1)], list[tuple[str, int]]),
    "tuple in a dict": ({"size": (1, (2, 3))}, dict[str, tuple[int, tuple[int, ...]]]),
    "number keys": ({2: "b", 1: "a"}, dict[int, str]),
    "tuple keys": ({(1, 2): "a"}, dict[tuple[int, int], str]),
    "set": ({1, 2}, set[int]),
    "frozenset": (frozenset({(1, 2)}), frozenset[tuple[int, int]]),
    "range": alone(range(1, 9, 2)),
    "deque": alone(deque([1])),
    "bounded deque": alone(deque([1], 5)),
    "Counter": alone(Counter(["tea"])),
    "OrderedDict": alone(OrderedDict(b=1, a=2)),
    "defaultdict": alone(defaultdict(list, a=[1])),
    "SimpleNamespace": alone(SimpleNamespace(b=1, a=2)),
    "date": alone(date(2024, 2, 29)),
    "datetime": alone(datetime(2024, 2, 29, 1, 2, 3, 4, timezone.utc)),
    "datetime with an offset": alone(datetime(2024, 2, 29, tzinfo=timezone(timedelta(hours=1)))),
    "datetime in a zone": alone(datetime(2024, 2, 29, tzinfo=ZoneInfo("Europe/Oslo"))),
    "naive datetime": alone(datetime.fromisoformat("2024-02-29T01:02")),
    "time": alone(time(1, 2)),
    "timedelta": alone(timedelta(1, 2, 3)),
    "Decimal": alone(Decimal("1.20")),
    "Fraction": alone(Fraction(1, 3)),
    "complex": alone(1 + 2j),
    "UUID": alone(UUID(int=7)),
    "address": alone(ip_address("192.0.2.1")),
    "network": alone(ip_network("2001:db8::/32")),
    "interface": alone(ip_interface("192.0.2.1/24")),
    "path": alone(PurePosixPath("a/b")),
    "pattern": alone(re.compile("a+")),
    "pattern with flags": alone(re.compile("a+", re.IGNORECASE)),
    "dataclass": alone(Item("tea", (1, 2))),
    "second member of a union": (Twin("tea", (1, 2)), Item | Twin),
    "generic dataclass": (Page(Size.SMALL, [Size.SMALL]), Page[Size]),
    "derived field": alone(Checked(2)),
    "attribute that is no field": alone(with_attribute(Item("tea", (1, 2)))),
    "NamedTuple": alone(Row("tea", 3)),
    "TypedDict": ({"name": "tea", "days": [date(2024, 2, 29)]}, Entry),
    "Enum": alone(Size.SMALL),
    "Enum of str": alone(Word.YES),
    "IntEnum": alone(Level.LOW),
    "Flag": alone(Rights.READ | Rights.WRITE),
    "subclass of str": alone(Name("Ann")),
}

# The plain form of these values has only a part of them.
IN_PLAIN_FORM = {
    "attribute that is no field": alone(Item("tea", (1, 2))),
    "datetime in a zone": VALUES["datetime with an offset"],
    "defaultdict": alone({"a": [1]}),
    "interface": VALUES["address"],
    "pattern with flags": VALUES["pattern"],
    "second member of a union": (Twin("tea", (1, 2)), Twin),
    "subclass of str": alone("Ann"),
}


def argument(value, declared):
    def function(value):
        return 0

    function.__annotations__["value"] = declared
    cache.cached(key="argument")(function)(value)


# Each stores a value.
WRITES = {
    "set": lambda value, _: cache.set("a", value),
    "computed": lambda value, _: cache.get_or_compute("a", lambda: value),
    "typed": lambda value, wanted: cache.get_or_compute("a", lambda: value, type=wanted),
    "update": lambda value, wanted: cache.update("a", lambda _: value, type=wanted, allow_none=True),
    "plain": lambda value, wanted: Cache("stored", plain=True, secrets=True).get_or_compute("a", lambda: value, type=wanted),
    "json-set": lambda value, _: texts.set("a", value),
    "json": lambda value, _: texts.get_or_compute("a", lambda: value),
    "json-typed": lambda value, wanted: texts.get_or_compute("a", lambda: value, type=wanted),
}

# Each derives the content of an entry from a value.
CONTENTS = {
    "content": lambda value, _: cache.set("a", 0, content=value),
    "argument": lambda value, _: argument(value, Any),
    "annotated": argument,
}


def logged(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


@cache.cached()
@logged
def variadic(a, b=2.5, *rest, c=None, **more):
    return 0


@cache.cached()
def annotated(item: Item | None, sizes: Sequence[Size], names: dict[int, Item]):
    return 0


@cache.cached(key="user:{id}", ignore=["connection"])
def with_key(id, connection):
    return 0


@dataclass
class Shop:
    id: int

    @cache.cached()
    def price(self, article):
        return 0

    @cache.cached(ignore=["self"])
    def page(self, number):
        return 0

    def uncached(self, article):
        return 0


def closure(captured):
    @cache.cached()
    def view(id):
        return captured and 0

    return view


def local_class():
    class Local(enum.Enum):
        ONE = 1

    return Local.ONE


def add(a, b):
    return a + b


# Each derives the key and the content of an entry from a function.
CALLS = {
    "defaults": lambda: variadic(1),
    "variadic arguments": lambda: variadic("é", b"\0", [True], {"z": 0.1, 1: {2, 1}}, c=-0.0, z=1, aa=2),
    "annotations": lambda: annotated(Item("a", (1, 2)), [Size.SMALL], {1: Item("b", (3, 4))}),
    "own key": lambda: with_key(7, object()),
    "logger": lambda: variadic(logging.getLogger("shop")),
    "method": lambda: Shop(1).price("pen"),
    "method without self": lambda: Shop(1).page(2),
    "bound method": lambda: cache.cached()(Shop(1).uncached)("pen"),
    "partial": lambda: cache.cached()(functools.partial(add, 1))(2),
    "closure with data": lambda: closure({"b": 1, "a": (2,)})(7),
    "closure with a cache": lambda: closure(cache)(7),
    "closure with an object": lambda: closure(object())(7),
}

# These digests include the interpreter's instructions or its members of a class.
CALLS_BY_PYTHON = {
    "lambda": lambda: cache.cached()(lambda number: number + 1)(7),
    "local class": lambda: variadic(local_class()),
}
PYTHON = f"Python {sys.version_info.major}.{sys.version_info.minor}"

ORDER = {"total": "1.50", "day": "2024-02-29", "coupon": "A"}

# A stored value, the function of an update, and its type.
MERGES = {
    "forms of Rust": (ORDER, lambda old: replace(old, total=old.total * 2), Order),
    "moved items": ([ORDER, ORDER | {"count": 1, "coupon": "B"}], lambda old: old[::-1], list[Order]),
    "exact form": ({"count": 1, "time": timedelta(1)}, lambda old: old | {"count": 2}, Any),
}


def merge(stored, function, wanted):
    cache.set("a", stored)
    return cache.update("a", function, type=wanted)
