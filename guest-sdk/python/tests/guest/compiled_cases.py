"""The compiled codec beside that in Python: the same bytes, values and errors. A component runs these cases too, because its library differs."""

import enum
import gc
import random
import re
import struct
import sys
from collections import OrderedDict
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any

from codec_cases import damaged
from stored_samples import VALUES

from bellwether_guest import _compiled
from bellwether_guest._values import decode, encode

COMPILED_CASES = {}

EDGES = [sign * (2**bits + step) for bits in (0, 8, 16, 32, 63, 64) for step in (-1, 0, 1) for sign in (1, -1)]
FLOATS = [0.0, -0.0, 0.5, 1e300, 5e-324, float("inf"), float("-inf"), float("nan")]
TEXTS = ["", "id", "di", "é", "\ufeff", "\0", "😀" * 7, "x" * 23, "x" * 24, "x" * 256, "half \ud800"]


class Color(enum.Enum):
    RED = "red"
    BYTES = b"\x01"
    PAIR = (1, 2)


class Name(str):
    __slots__ = ()


@dataclass
class Box:
    content: Any


def case(function):
    COMPILED_CASES[function.__name__] = function
    return function


@contextmanager
def in_python():
    assert _compiled.codec, "the compiled codec is missing: `cargo xtask release-check python` builds it for this machine"
    codec, _compiled.codec = _compiled.codec, None
    try:
        yield
    finally:
        _compiled.codec = codec


def outcome(function, *arguments):
    try:
        return re.sub(r" at 0x\w+", "", repr(function(*arguments)))
    except Exception as error:  # noqa: BLE001 - the errors are compared too
        return type(error), str(error)


def agree(function, *arguments):
    """Returns whether both have a result."""
    with in_python():
        expected = outcome(function, *arguments)
    assert outcome(function, *arguments) == expected, arguments
    return isinstance(expected, str)


def with_classes(value):
    classes = set()
    return encode(value, classes=classes), sorted(map(repr, classes))


def leaf(dice):
    usual = [None, True, False, dice.choice(EDGES), dice.randrange(-300, 300), dice.choice(FLOATS), struct.unpack("d", dice.randbytes(8))[0]]
    usual += [dice.choice(TEXTS), f"key{dice.randrange(200)}", dice.randbytes(dice.randrange(30))]
    return dice.choice(usual if dice.random() < 0.9 else [*Color, Name("a"), date(2026, 1, 2), Decimal("1.50"), (1, "a"), frozenset([1]), len])


def generated(dice, depth=3):
    if depth == 0 or dice.random() < 0.2:
        return leaf(dice)
    parts = [generated(dice, depth - 1) for _ in range(dice.choice([0, 1, 2, 3, 25 if depth == 1 else 4]))]
    kind = dice.choice([list, list, list, dict, dict, dict, tuple, OrderedDict, Box])
    return kind((leaf(dice), part) for part in parts) if kind in (dict, OrderedDict) else kind(parts)


@case
def compiled_codec_agrees_on_generated_values_and_their_damaged_bytes(_):
    dice, are_written, are_read = random.Random(1), [], []
    for value in [*(value for value, _ in VALUES.values()), *(generated(dice) for _ in range(1500))]:
        are_written.append(agree(with_classes, value))
        if are_written[-1]:
            data = encode(value)
            agree(decode, data)
            are_read += [agree(decode, damaged(dice, data)) for _ in range(3)]
    assert 0.5 < sum(are_written) / len(are_written) < 0.95 and 0.1 < sum(are_read) / len(are_read) < 0.9


def agree_on_vector(data):
    for whole in (data, b"\x81" + data, b"\x9f" + data + b"\xff", b"\xbf\x61a" + data + b"\xff", b"\xa1" + data + b"\x01"):
        if agree(decode, whole):
            agree(with_classes, decode(whole))


@case
def compiled_codec_agrees_on_each_short_float(_):
    assert agree(decode, b"\x9f" + b"".join(b"\xf9" + struct.pack(">H", bits) for bits in range(2**16)) + b"\xff")


@case
def compiled_codec_agrees_on_deep_and_circular_values(_):
    for wrap in (lambda part: [part], lambda part: {"a": part}, lambda part: (part,), Box, lambda part: [OrderedDict(a=part)]):
        for innermost in (1, [], 2**70, date(2026, 1, 2), Color.PAIR):
            value = innermost
            for depth in range(104):
                value = wrap(value)
                if depth in (48, 49, 50) or depth > 97:
                    agree(encode, value)
                    with suppress(Exception):
                        data = encode(value)
                    agree(decode, data)
    assert not agree(decode, b"\x81" * 1_000_000 + b"\x01")
    # A hundred laps would take 1 GB.
    circle = ["x" * 10_000_000]
    circle.append(Box({"again": circle}))
    assert not agree(encode, circle)


@case
def compiled_codec_survives_a_value_that_changes_meanwhile(_):
    @dataclass
    class Meddler:
        part: Any

        def __getattribute__(self, name):
            if name == "part":
                change(around)
                gc.collect()
            return object.__getattribute__(self, name)

    changes = [lambda it: it.clear(), lambda it: it.update({len(it): 1}) if isinstance(it, dict) else it.append(1)]
    for change in changes:
        for make in (lambda: [["a" * 99], Meddler(1), ["b" * 99]], lambda: {"a": ["a" * 99], "b": Meddler(1), "c": ["b" * 99]}):
            around = make()
            with suppress(Exception):
                data = encode(around)
                assert _compiled.codec.loads(data, None) is not NotImplemented


@case
def compiled_codec_leaks_nothing(_):
    shared = ["é" * 9, 2**40, 0.25, b"bytes", {"key": [None]}, date(2026, 1, 2), Box(1), (1,)]
    circle = [shared]
    circle.append(circle)
    data = encode({"a": shared, "b": [{"key": 1}] * 3})

    def run():
        for value in (shared, [shared, len], [shared, "\ud800"], circle):
            outcome(encode, value)
        for end in range(len(data) + 1):
            outcome(decode, data[:end])
        outcome(decode, b"\xa2\x63key\x81\x01\x81\x01\x62\xff\xff")
        gc.collect()
        return sys.getallocatedblocks(), len(gc.get_objects()), [sys.getrefcount(part) for part in (shared, *shared)]

    for _ in range(20):
        before = run()
    for _ in range(100):
        after = run()
    # A leak would add at least one for each run.
    assert after[0] - before[0] < 50 and after[1] - before[1] < 50 and after[2] == before[2], (before, after)
