"""Values of all ordinary types, for hypothesis. The `repr` of each shows its classes and its data."""

import enum
import re
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass
from datetime import timedelta, timezone
from pathlib import PurePosixPath
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

from hypothesis import strategies as st


class Color(enum.Enum):
    RED = "a"
    ONE = 1


class Level(enum.IntEnum):
    ONE = 1


class Rights(enum.Flag):
    READ = 1
    WRITE = 2


class Pair(NamedTuple):
    a: Any
    b: Any


@dataclass(frozen=True)
class Payment:
    a: Any


@dataclass(frozen=True, slots=True)
class Refund:
    a: Any


ZONES = st.sampled_from([None, timezone.utc, timezone(timedelta(hours=1)), timezone(timedelta(hours=1), "CET"), ZoneInfo("Europe/Oslo")])

# Few, and equal or of one form in CBOR, so that two generated values often differ in one class only.
ALIKE = st.sampled_from(
    [None, 0, 1, 0.0, -0.0, 1.0, True, False, "a", b"a", *Color, *Level, Rights.READ, Rights.READ | Rights.WRITE, (), frozenset()]
)

LEAVES = st.one_of(
    ALIKE,
    st.integers() | st.integers(2**63, 2**70) | st.floats() | st.complex_numbers() | st.fractions(),
    st.decimals(allow_nan=False),
    st.text(max_size=3) | st.binary(max_size=3),
    st.dates() | st.datetimes(timezones=ZONES) | st.times(timezones=ZONES) | st.timedeltas(),
    st.uuids() | st.ip_addresses() | st.sampled_from([PurePosixPath("a"), re.compile("a"), re.compile("a", re.IGNORECASE), range(3)]),
)


def nested(leaves, *records):
    def containers(items):
        lists, maps = st.lists(items, max_size=2), st.dictionaries(ALIKE, items, max_size=1)
        return st.one_of(
            *(lists.map(kind) for kind in (list, tuple, deque)),
            *(maps.map(kind) for kind in (dict, OrderedDict, lambda entries: defaultdict(list, entries))),
            *(st.lists(ALIKE, max_size=1).map(kind) for kind in (set, frozenset, Counter)),
            st.builds(Pair, items, items),
            st.builds(lambda item: {"a": item}, items),
            *(st.builds(record, items) for record in records),
        )

    return st.recursive(leaves | st.just(b"a").map(bytearray), containers, max_leaves=5)
