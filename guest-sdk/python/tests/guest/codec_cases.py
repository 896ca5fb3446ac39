"""The SDK's own decoder and encoder beside cbor2, on unusual and damaged input. A component runs them too, because its stack is small."""

import io
import random
import re
from contextlib import redirect_stdout, suppress
from dataclasses import dataclass
from typing import Annotated, Any

import cbor2
from cases import fails
from stored_samples import VALUES, Page, Size

from bellwether_guest import DecodeError, EncodeError
from bellwether_guest._classes import MAX_DEPTH
from bellwether_guest._decoder import loads
from bellwether_guest._foreign import TYPESCRIPT
from bellwether_guest._values import EXACT, decode, encode, encode_computed, encode_exact

CODEC_CASES = {}

HEADS = "18 1b 1c 5f 7f 7b 9b 9f bf a1 81 ff f7 f8 f9 fa fc c2 d81b d81c d81d00 d819 d90100 d90102 d9d9f7"


@dataclass
class Tree:
    children: "list[Tree]"


def case(function):
    CODEC_CASES[function.__name__] = function
    return function


def outcome(function, data):
    try:
        return re.sub(r" at 0x\w+", "", repr(function(data)))
    except Exception:  # noqa: BLE001 - cbor2 has no common class for its refusals
        return "refused"


def is_read_as_by_cbor2(data):
    """Returns whether the bytes are read at all."""
    expected = outcome(cbor2.loads, data)
    assert outcome(loads, data) == expected, data.hex()
    if expected == "refused":
        fails(DecodeError, decode, data)
    return expected != "refused"


def damaged(dice, data):
    at = dice.randrange(len(data))
    new = dice.choice([b"", dice.randbytes(1), bytes([data[at] ^ 1 << dice.randrange(8)]), bytes.fromhex(dice.choice(HEADS.split()))])
    return data[:at] + new + dice.choice([b"", data[at:], data[at + 1 :], data[at + 1 :], data[at + 1 :] + b"\xff"])


@case
def decoder_agrees_with_cbor2_on_each_first_byte(_):
    for first in range(256):
        for start in (b"", b"\x9f", b"\xa1", b"\xbf"):
            for rest in (b"", b"\xff", b"\x01\xff", bytes(9) + b"\xff"):
                is_read_as_by_cbor2(start + bytes([first]) + rest)


@case
def decoder_agrees_with_cbor2_on_shared_values_and_unusual_keys(_):
    shared = ["82 d81c80 d81d00", "82 c6d81c01 c682d81c02d81d00", "82 c6d81c01 c682d9001c02d9001d00", "d90100 82 63616263 d81900"]
    keys = [f"{start} {key} 01" for start in ("a1", "d90102 82") for key in ("c68101", "81c68101", "a0", "8101", "818101", "d901028101", "f5")]
    for data in (*shared, *keys, "", "9f d9d9f7ff 01ff", "a2 0101 f502", "9b ffffffffffffffff 01", "7b ffffffffffffffff 61"):
        is_read_as_by_cbor2(bytes.fromhex(data))
    assert decode(EXACT + b"\xa1" + cbor2.dumps(cbor2.CBORTag(27, ["builtins.tuple", [1]])) + b"\x01") == {((1,),): 1}


@case
def damaged_bytes_are_read_as_by_cbor2_or_refused(_):
    dice, are_read = random.Random(0), []
    for value, wanted in VALUES.values():
        forms = []
        with suppress(EncodeError):
            forms.append((EXACT, encode_exact(value)[len(EXACT) :]))
        with suppress(EncodeError):
            forms += [(b"", encode(value)), (TYPESCRIPT, encode(value))]
        for start, whole in forms * 10:
            data = damaged(dice, whole)
            are_read.append(is_read_as_by_cbor2(data))
            for kind in (wanted, Any):
                # A damaged pattern can get the flag `re.DEBUG`, which prints.
                with suppress(DecodeError), redirect_stdout(io.StringIO()):
                    decode(start + data, kind)
    assert 0.1 < sum(are_read) / len(are_read) < 0.9


@case
def encoder_agrees_with_cbor2_on_long_values(_):
    for value in ("x" * 255, "x" * 256, "é" * 2**15, bytes(2**16), [0] * 256, dict.fromkeys(range(24))):
        assert encode_computed(value, Any) == (cbor2.dumps(value), value)


@case
def deep_or_circular_value_is_kept_or_refused(_):
    for depth in (49, 50, 99, 100, 101, 102, 127):
        nested, tree = [], Tree([])
        for level in range(depth):
            nested, tree = [nested], Tree([tree]) if level % 2 else tree
        assert encode(nested) == cbor2.dumps(nested)
        for value, wanted in ((nested, list), (tree, Tree), ([Size.SMALL, nested], list[Size | list])):
            assert decode(encode(value), wanted) == value
        if depth <= MAX_DEPTH:
            assert decode(encode_exact(nested)) == nested
        else:
            fails(EncodeError, encode_exact, nested)
    fails(DecodeError, decode, b"\x81" * 401 + b"\x01")
    circle = [1]
    circle += [circle, Page(circle, circle)]
    fails(EncodeError, encode, circle)
    fails(EncodeError, encode_computed, circle, Any)


@case
def types_that_are_equal_or_have_no_hash_keep_their_own_readers(_):
    types = (list[set[int] | tuple[int]], list[tuple[int] | set[int]], list[Annotated[set[int], []]])
    assert [decode(encode([[1]]), wanted) for wanted in types] == [[{1}], [(1,)], [{1}]]
