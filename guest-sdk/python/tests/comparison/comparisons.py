"""Gives the same input to the SDK and to `released_guest`, which is its last release. Results and errors have to be the same, to the letter."""

import copy
import dataclasses
import random
import re
from collections import Counter
from contextlib import suppress
from typing import Annotated, Any

import cbor2
import released_guest
from samples import LEAVES, ODD, Color, Page, Tree, damaged, foreign, sample

import bellwether_guest
from bellwether_guest import Error
from bellwether_guest._foreign import TYPESCRIPT
from bellwether_guest._values import EXACT, decode, encode, encode_exact

outcomes = Counter()


def outcome(sdk, function, arguments):
    try:
        kind, result = "result", function(sdk, *arguments)
    except sdk.Error as error:
        kind, result = "refusal", (type(error).__name__, str(error))
    return kind, re.sub(r" at 0x\w+", "", repr(result))


def compare(function, *arguments):
    ours, theirs = (outcome(sdk, function, arguments) for sdk in (bellwether_guest, released_guest))
    assert ours == theirs, f"{arguments!r}\npresent:  {ours}\nreleased: {theirs}"
    outcomes[ours[0]] += 1


def codec(sdk, name, *arguments):
    return getattr(sdk._values, name)(*arguments)


def forms(dice, value):
    found = []
    with suppress(Error):
        found.append(encode_exact(value))
    with suppress(Error):
        found += [plain := encode(value), TYPESCRIPT + plain, foreign(dice, decode(plain))]
    return found


def values(dice):
    (wanted, make), (other, _) = sample(dice, LEAVES | ODD), sample(dice, LEAVES | ODD, 2)
    value = make()
    for name in ("encode", "encode_content", "encode_given", "encode_exact"):
        compare(codec, name, value)
    for kind in (wanted, other, Any):
        compare(codec, "encode_computed", value, kind)
        compare(codec, "encode_simplified", value, kind)
        for data in forms(dice, value):
            compare(codec, "decode", data, kind)


def damage(dice):
    wanted, make = sample(dice, LEAVES)
    for data in forms(dice, make()):
        start = next(start for start in (EXACT, TYPESCRIPT, b"") if data.startswith(start))
        for kind in (wanted, Any) * 3:
            compare(codec, "decode", start + damaged(dice, data[len(start) :]), kind)


def changed(dice, old, new):
    """`old` with a part of `new`.

    The release has other rules for a changed item of a list, and for a record that gets another class. So neither happens here.
    """
    if type(old) is type(new):
        if dataclasses.is_dataclass(old):
            name = dice.choice([field.name for field in dataclasses.fields(old) if field.init])
            return dataclasses.replace(old, **{name: changed(dice, getattr(old, name), getattr(new, name))})
        if isinstance(old, dict):
            old.update({key: changed(dice, old.get(key), new[key]) for key in list(new)[:1]})
            return old
        if isinstance(old, list):
            return old + new
    is_record = [isinstance(value, dict) or dataclasses.is_dataclass(value) for value in (old, new)]
    return old if all(is_record) else new


def update(sdk, data, wanted, new, seed):
    options = {"plain": False, "replace": False}
    attempt = sdk._attempt.Attempt(lambda old: changed(random.Random(seed), old, copy.deepcopy(new)), data, None, wanted, **options)
    return attempt.encode(may_be_exact=seed < 0.8), attempt.result


def updates(dice):
    # No integers as floats, because the release can drop the exact form of an entry in which only such a number changes.
    wanted, make = sample(dice, LEAVES | {float: [float(number) for number in LEAVES[float]]})
    for data in (None, *forms(dice, make())):
        for kind in (wanted, Any):
            compare(update, data, kind, make(), dice.random())


def corners(_):
    for first in range(256):
        for start in (b"", b"\x9f", b"\xa1", b"\xbf"):
            for rest in (b"", b"\xff", b"\x01\xff", bytes(9) + b"\xff"):
                compare(codec, "decode", start + bytes([first]) + rest)
    shared = ["82 d81c80 d81d00", "82 c6d81c01 c682d81c02d81d00", "82 c6d81c01 c682d9001c02d9001d00", "d90100 82 63616263 d81900"]
    keys = [f"{start} {key} 01" for start in ("a1", "d90102 82") for key in ("c68101", "81c68101", "a0", "8101", "818101", "d901028101", "f5")]
    for data in (*shared, *keys, "", "9f d9d9f7ff 01ff", "a2 0101 f502", "9b ffffffffffffffff 01", "7b ffffffffffffffff 61"):
        compare(codec, "decode", bytes.fromhex(data))
    compare(codec, "decode", EXACT + b"\xa1" + cbor2.dumps(cbor2.CBORTag(27, ["builtins.tuple", [1]])) + b"\x01")
    for depth in (49, 50, 99, 100, 101, 102, 127):
        nested, tree = [], Tree([])
        for level in range(depth):
            nested, tree = [nested], Tree([tree]) if level % 2 else tree
        for value, wanted in ((nested, list), (tree, Tree), ([Color.RED, nested], tuple[Color, list])):
            compare(codec, "encode_exact", value)
            compare(codec, "encode_simplified", value, wanted)
    compare(codec, "decode", b"\x81" * 401 + b"\x01")
    circle = [1]
    circle += [circle, Page(circle, circle)]
    for value in (circle, "é" * 2**15, bytes(2**16), [0] * 256, dict.fromkeys(range(24))):
        compare(codec, "encode", value)
        compare(codec, "encode_computed", value, Any)
    # Types that are equal although they read differently, and one without a hash.
    for wanted in (list[set[int] | tuple[int]], list[tuple[int] | set[int]], list[Annotated[set[int], []]]):
        compare(codec, "decode", encode([[1]]), wanted)


def main(name, seeds):
    for seed in range(int(seeds)):
        globals()[name](random.Random(seed))
    assert min(outcomes["result"], outcomes["refusal"]) > outcomes.total() / 20, f"the input is one-sided: {outcomes}"
    print(dict(outcomes))
