"""Prints what an SDK does with computed values. Each line of a released SDK has to be a line of the present one."""

import re
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, IntEnum
from fractions import Fraction
from ipaddress import ip_address
from typing import Any, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

from bellwether_guest import Cache, Error, testing


@dataclass
class Item:
    name: str
    size: tuple[int, int]


class Row(NamedTuple):
    name: str
    amount: int


class Size(Enum):
    SMALL = "s"


class Level(IntEnum):
    LOW = 1


class Name(str):
    pass


# In memory, the released SDKs ignore the serializer. So only the values that a host's `json` took are tried with it.
FOR_JSON: dict[str, object] = {
    "None": None,
    "record": {"name": "tea", "price": 1.5, "sold": True, "sizes": [1, 2]},
    "64 bits": 2**64 - 1,
    "tuple": ("tea", 3),
    "rows": [("tea", 3), ("jam", 1)],
    "tuple in a dict": {"size": (1, (2, 3))},
    "Counter": Counter(["tea"]),
    "OrderedDict": OrderedDict(b=1, a=2),
    "defaultdict": defaultdict(list, a=[1]),
    "dataclass": Item("tea", (1, 2)),
    "NamedTuple": Row("tea", 3),
    "Enum": Size.SMALL,
    "IntEnum": Level.LOW,
    "subclass of str": Name("Ann"),
}

FOR_CBOR = FOR_JSON | {
    "bytes": b"\xff",
    "bytearray": bytearray(b"\xff"),
    "large integer": 10**30,
    "infinity": float("inf"),
    "number keys": {1: "a"},
    "tuple keys": {(1, 2): "a"},
    "set": {1, 2},
    "frozenset": frozenset({(1, 2)}),
    "deque": deque([1]),
    "date": date(2024, 2, 29),
    "datetime": datetime(2024, 2, 29, 1, 2, 3, 4, timezone.utc),
    "datetime in a zone": datetime(2024, 2, 29, tzinfo=ZoneInfo("Europe/Oslo")),
    "naive datetime": datetime.fromisoformat("2024-02-29T01:02"),
    "time": time(1, 2),
    "timedelta": timedelta(days=1),
    "Decimal": Decimal("1.20"),
    "Fraction": Fraction(1, 3),
    "complex": 1 + 2j,
    "UUID": UUID(int=7),
    "address": ip_address("192.0.2.1"),
    "pattern": re.compile("a+"),
}


def describe(subject: str, cache: Cache, value: object, **options: Any) -> None:
    testing.reset()
    computations = 0

    def compute() -> Any:
        nonlocal computations
        computations += 1
        return value

    try:
        miss, hit = (cache.get_or_compute("key", compute, **options) for _ in range(2))
    except Error:
        return
    if computations == 1:
        print(f"{subject} is cached")
    if hit == miss:
        print(f"{subject} is the same in each call")


for serializer, values in [("cbor", FOR_CBOR), ("json", FOR_JSON)]:
    shop = Cache("shop", serializer=serializer)
    for name, value in values.items():
        describe(f"{name} under {serializer}", shop, value)
        describe(f"{name} with its type under {serializer}", shop, value, type=type(value))
        try:
            shop.set("key", value)
            shop.get("key")
        except Error:
            continue
        print(f"{name} under {serializer} can be set")
