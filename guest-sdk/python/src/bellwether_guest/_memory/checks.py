"""What a host with the default settings refuses. `tests/languages/refusals.json` keeps both alike."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from .._errors import DeniedError, InvalidError, LimitError, StageError

MAX_TIME = 100 * 366 * 86_400_000
MAX_VALUE = 16 << 20

_MAX_DEPTH = 128

# The major types of CBOR.
_NEGATIVE, _BYTES, _TEXT, _ARRAY, _MAP, _TAG, _SIMPLE = range(1, 8)

# For each size of a float, the bits of its exponent. NaN and the infinities have all of them.
_EXPONENTS = {2: 0x1F << 10, 4: 0xFF << 23, 8: 0x7FF << 52}


def check_size(size: int, most: int, what: str) -> None:
    if size > most:
        raise LimitError(f"the {what} has {size} bytes: give at most {most}")


def check_count(count: int, most: int, what: str) -> None:
    if count > most:
        raise LimitError(f"there are {count} {what}: give at most {most}")


def check_time(time: int | None, what: str) -> None:
    if time == 0:
        raise InvalidError(f"the {what} is less than 1 ms: give a longer one")
    if time is not None and time > MAX_TIME:
        raise InvalidError(f"the {what} is over 100 years: give a shorter one")


def check_lease(time: int | None) -> None:
    if time is not None and time > 30 * 86_400_000:
        raise DeniedError("a lease of over 30 days, the default `max_lease` of a platform, is not granted: give a shorter one, which is renewed")


def check_name(name: str, what: str) -> None:
    _check_text(name, 512, what)
    if re.search(r"[\x00-\x1f\x7f-\x9f]", name):
        raise InvalidError(f"the {what} {name!r} has a control character: leave that out")


def check_lock_name(name: str) -> None:
    check_name(name, "lock name")
    if reserved := re.search("^cache:|:bellwether:", name):
        raise InvalidError(f"the lock name {name!r} has `{reserved[0]}`, which is reserved: choose another name")
    if "}" in name and not re.match(r"[^{]*\{[^}]+\}", name):
        raise InvalidError(f"the lock name {name!r} has a `}}` but no hash tag, so its keys cannot share a slot: leave out the brace")


def check_key(key: str) -> None:
    _check_text(key, 16 << 10, "key")


def check_tags(tags: Sequence[str]) -> None:
    for tag in tags:
        _check_text(tag, 128, "tag")
    check_count(len(set(tags)), 16, "tags of one entry")


def check_cbor(data: bytes, most: int, what: str) -> None:
    if not data:
        raise InvalidError(f"the {what} is no item of CBOR")
    check_size(len(data), most, what)
    if any(depth > _MAX_DEPTH for _, _, _, depth, _ in _heads(data)):
        raise InvalidError(f"the {what} is nested over {_MAX_DEPTH} deep: flatten it")


def check_bytes(data: bytes) -> None:
    if data[0] >> 5 != _BYTES:
        raise InvalidError("a cache without a serializer stores only bytes: give bytes, or choose a serializer")


def check_json(data: bytes) -> None:
    for major, size, argument, depth, is_key in _heads(data):
        faults = {
            "map key that is not text": is_key and major != _TEXT,
            "integer under -2^63": major == _NEGATIVE and argument >= 2**63,
            "byte string": major == _BYTES,
            "tag": major == _TAG,
            "item nested over 127 deep": major in (_ARRAY, _MAP) and depth >= 127,
            "simple value": major == _SIMPLE and size < 2 and argument not in (20, 21, 22),
            "NaN or infinity": major == _SIMPLE and size >= 2 and argument & _EXPONENTS[size] == _EXPONENTS[size],
        }
        for what, is_found in faults.items():
            if is_found:
                raise StageError(f"JSON cannot hold the {what} in the value: turn it into something that JSON has, or choose serializer `cbor`")


def _check_text(text: str, most: int, what: str) -> None:
    if not text:
        raise InvalidError(f"the {what} is empty: give at least one character")
    check_size(len(text.encode()), most, what)


def _heads(data: bytes) -> Iterator[tuple[int, int, int, int, bool]]:
    """For each item that the SDK has encoded: its major type, the size of its argument, that argument, its depth, and whether it is a key.

    cbor2 would hide the tags that it knows.
    """
    at, expected = 0, [(0, False)]
    while expected:
        depth, is_key = expected.pop()
        major, small = divmod(data[at], 32)
        size = 0 if small < 24 else 1 << (small - 24)
        argument = int.from_bytes(data[at + 1 : at + 1 + size], "big") if size else small
        at += 1 + size + (argument if major in (_BYTES, _TEXT) else 0)
        yield major, size, argument, depth, is_key
        if major == _MAP:
            expected += [(depth + 1, False), (depth + 1, True)] * argument
        elif major in (_ARRAY, _TAG):
            expected += [(depth + 1, False)] * (argument if major == _ARRAY else 1)
