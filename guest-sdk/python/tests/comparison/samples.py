"""Seeded types with their values. hypothesis does not run in a component."""

import dataclasses
import enum
import math
from collections import Counter, OrderedDict, abc, defaultdict, deque
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from ipaddress import IPv4Address
from pathlib import PurePosixPath
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, TypedDict, TypeVar, Union
from uuid import UUID

import cbor2

T = TypeVar("T")


class Color(enum.Enum):
    RED = "a"
    ONE = 1


class Rights(enum.IntFlag):
    READ = 1
    ALL = 512


class Word(str, enum.Enum):
    A = "a"


class Point(NamedTuple):
    x: int
    y: float


@dataclass
class Page(Generic[T]):
    first: T
    rest: list[T]


@dataclass
class Tree:
    children: "list[Tree]"


@dataclass
class Checked:
    number: int
    double: int = field(init=False)

    def __post_init__(self):
        assert self.number > 0, "it is not positive"
        self.double = 2 * self.number


@dataclass
class Unresolved:
    part: "Unknown"  # noqa: F821


@dataclass(init=False, repr=False, unsafe_hash=True)
class Price(float):
    """cbor2 writes it as its base."""


KEYS = {
    int: [sign * limit + step for limit in (0, 24, 2**8, 2**16, 2**32, 2**64) for sign in (1, -1) for step in (-1, 0)],
    str: ["", "a", "1", "true", "Grüß 🐑", "2026-01-02", *("x" * size for size in (23, 24, 255, 256))],
    bytes: [b"", b"\xff", b"\xd8\x1c\xd8\x1d" * 6],
    bool: [False, True],
    date: [date(2026, 1, 2), date(1, 1, 1)],
    UUID: [UUID(int=7), UUID(int=0xD81CD81DFF)],
    Color: [*Color],
    Word: [*Word],
    Rights: [Rights.READ, Rights.READ | Rights.ALL],
    Point: [Point(1, 2.0), Point(-1, 0.5)],
}
LEAVES = KEYS | {
    type(None): [None],
    float: [0.0, -0.0, 1.0, 0.1, 65504.0, 100000.0, 1e300, 2, 2**53 + 1, math.inf, -math.inf, math.nan],
    datetime: [datetime(2026, 1, 2, 3, 4, 5, 6, zone) for zone in (None, timezone.utc, timezone(timedelta(hours=1)))],
    time: [time(3, 4)],
    timedelta: [timedelta(1, 2, 3)],
    Decimal: [Decimal("1.50"), Decimal("-1e30")],
    Fraction: [Fraction(1, 3)],
    IPv4Address: [IPv4Address("192.0.2.1")],
    PurePosixPath: [PurePosixPath("a/b")],
    bytearray: [bytearray(b"ab")],
    Literal["a", 1, Color.RED]: ["a", 1, Color.RED],
    NewType("Id", int): [7],
    Tree: [Tree([]), Tree([Tree([Tree([])]), Tree([])])],
    Checked: [Checked(1), Checked(2)],
}
# Types and values that are refused, or that only cbor2 knows.
ODD = {
    Unresolved: [Unresolved(1)],
    dict[str]: [{}],
    list[7]: [[], [1]],
    object: [len, "\ud800", 1j, Price(1), cbor2.undefined, cbor2.CBORSimpleValue(3), *(cbor2.CBORTag(tag, ["abc", "abc"]) for tag in (27, 256, 999))],
}


def sample(dice, leaves, depth=3):
    """A type, and a function that makes values of it."""
    if depth == 0 or dice.random() < 0.2:
        kind = dice.choice(dice.choice([[int, str], list(leaves)]))
        return kind, lambda: dice.choice(leaves[kind])
    (first, one), (second, other), (key, a_key) = sample(dice, leaves, depth - 1), sample(dice, leaves, depth - 1), sample(dice, KEYS, 0)

    def some(make):
        return [make() for _ in range(dice.randrange(4))]

    def pairs():
        return some(lambda: (a_key(), one()))

    if dice.random() < 0.3:
        options = {"frozen": dice.random() < 0.2, "slots": dice.random() < 0.2}
        record = dataclasses.make_dataclass(f"Record{dice.getrandbits(24)}", [("b", first), ("a", second)], **options)
        return record, lambda: record(one(), other())
    return dice.choice(
        [
            *[(kind[first], lambda: some(one)) for kind in (list, list, list, abc.Sequence, abc.Iterable)],
            *[(kind[key, first], lambda: dict(pairs())) for kind in (dict, abc.Mapping)],
            *[(kind[key], lambda: frozenset(some(a_key))) for kind in (frozenset, abc.Set)],
            *[(Union[members], lambda: dice.choice([one, other])()) for members in ((first, second), (second, None, first))],  # noqa: UP007
            (set[key], lambda: set(some(a_key))),
            (tuple[first, second], lambda: (one(), other())),
            (tuple[first, ...], lambda: tuple(some(one))),
            (deque[first], lambda: deque(some(one))),
            (OrderedDict[key, first], lambda: OrderedDict(pairs())),
            (defaultdict[key, list[first]], lambda: defaultdict(list, {a_key(): some(one)})),
            (Counter[key], lambda: Counter(some(a_key))),
            (TypedDict("Row", {"a": first, "b": second}), lambda: {"a": one(), "b": other()}),
            (Page[first], lambda: Page(one(), some(one))),
            (Annotated[first, "note"], one),
            (Any, one),
        ]
    )


def damaged(dice, data):
    at = dice.randrange(len(data))
    heads = "18 1b 1c 5f 7f 7b 9b 9f bf a1 81 ff f7 f8 f9 fa fc c2 d81b d81c d81d00 d819 d90100 d90102 d9d9f7"
    new = dice.choice([b"", dice.randbytes(1), bytes([data[at] ^ 1 << dice.randrange(8)]), bytes.fromhex(dice.choice(heads.split()))])
    return data[:at] + new + dice.choice([b"", data[at:], data[at + 1 :], data[at + 1 :], data[at + 1 :] + b"\xff"])


def foreign(dice, value):
    """A plain value as another program can write it: with unknown fields, the forms of Rust, longer heads, and no lengths."""
    if isinstance(value, (dict, list, set)):
        if isinstance(value, dict):
            entries = value | ({"later": dice.randrange(9)} if value.keys() == {"a", "b"} else {})
            first, parts = 0xA0, [cbor2.dumps(key) + foreign(dice, item) for key, item in entries.items()]
        else:
            first, parts = 0x80, [foreign(dice, item) for item in value]
        start, end = dice.choice([([first + len(parts)], b""), ([first + 25, 0, len(parts)], b""), ([first + 31], b"\xff")])
        return bytes(start) + b"".join(parts) + end
    as_rust = {bytes: list, date: date.isoformat, datetime: datetime.isoformat, Decimal: str, UUID: lambda uuid: uuid.bytes}
    return cbor2.dumps(as_rust.get(type(value), lambda same: same)(value), canonical=True)
