"""Takes items of CBOR apart and puts them together, so that each part keeps its bytes.

An item is its bytes. One that is no `Array` and no `Map` changes only as a whole.
"""

from __future__ import annotations

import struct
from operator import add

from ._classes import MAX_DEPTH

# The major types of CBOR.
UNSIGNED, NEGATIVE, BYTES, TEXT, ARRAY, MAP, TAG = range(7)

NO_LENGTH, BREAK = 31, 0xFF
SET_TAG = 258

# The starts of the tagged items that stand for a map: a `Map` of TypeScript, and an object of Python with one part, such as a dataclass.
_TAGGED_MAPS = (bytes.fromhex("d90103"), bytes.fromhex("d81b82"))

_SINGLE_BYTES = [bytes([byte]) for byte in range(256)]
_pack_8, _pack_16, _pack_32, _pack_64 = (struct.Struct(f">B{form}").pack for form in "BHLQ")


class Member(bytes):
    """The value of an enum. `_missing_` may have put it in the place of the stored one."""


class Container(bytes):
    # The collection or the dataclass that was encoded as this item.
    source: object = None


class Array(Container):
    parts: list[bytes]
    # The parts as the function of an update gets them, with their defaults. Only an array that is encoded as it was read has them.
    given: list[bytes]


class Map(Container):
    # By the bytes of their keys.
    parts: dict[bytes, bytes]
    # What comes before the map in one of `_TAGGED_MAPS`.
    prefix = b""
    # The dataclass or `TypedDict` that has read this map.
    record: type | None = None


def major_of(item: bytes) -> int:
    return item[0] >> 5


def parse(data: bytes, start: int) -> bytes:
    """The item at `start`, which has been decoded before. Raises `ValueError` if it is nested too deeply, or has a stray break."""
    (item,), _ = _parse(data, start, 1, 0)
    return item


def array_of(parts: list[bytes]) -> Array:
    item = Array(head(ARRAY, len(parts)) + b"".join(parts))
    item.parts = parts
    return item


def map_of(parts: dict[bytes, bytes], prefix: bytes = b"") -> Map:
    item = Map(prefix + head(MAP, len(parts)) + b"".join(map(add, parts, parts.values())))
    item.parts, item.prefix = parts, prefix
    return item


def head(major: int, argument: int) -> bytes:
    first = major * 32
    if argument < 24:
        return _SINGLE_BYTES[first + argument]
    if argument < 2**16:
        return _pack_8(first + 24, argument) if argument < 2**8 else _pack_16(first + 25, argument)
    return _pack_32(first + 26, argument) if argument < 2**32 else _pack_64(first + 27, argument)


def _head_size(small: int) -> int:
    return 1 + (1 << (small - 24) if 24 <= small < 28 else 0)


def _item_size(major: int, small: int) -> int:
    if major in (BYTES, TEXT):
        return 1 + small if small < 24 else 0
    return 0 if major in (ARRAY, MAP, TAG) or small == NO_LENGTH else _head_size(small)


# The size of an item by its first byte, or 0 if that byte does not tell.
_SIZES = [_item_size(*divmod(first, 32)) for first in range(256)]


def _parse(data: bytes, at: int, count: int | None, depth: int) -> tuple[list[bytes], int]:
    """So many items, or all up to a break, and their end."""
    if depth > MAX_DEPTH and (data[at] != BREAK if count is None else count):
        raise ValueError("it is nested too deeply")
    items: list[bytes] = []
    for _ in range(len(data) if count is None else count):
        first = data[at]
        if size := _SIZES[first]:
            items.append(data[at : (at := at + size)])
            continue
        if first == BREAK:
            # cbor2 takes such a break for an item.
            if count is not None:
                raise ValueError("it has a break that ends nothing")
            return items, at + 1
        start, major, small = at, first >> 5, first & 31
        at += 1 if small < 24 else _head_size(small)
        argument = small if small < 24 else int.from_bytes(data[start + 1 : at], "big")
        if major < ARRAY and small != NO_LENGTH:
            items.append(data[start : (at := at + argument)])
            continue
        inner = None if small == NO_LENGTH else 2 * argument if major == MAP else 1 if major == TAG else argument
        parts, at = _parse(data, at, inner, depth + 1)
        items.append(_with_parts(data[start:at], major, parts))
    return items, at


def _with_parts(item: bytes, major: int, parts: list[bytes]) -> bytes:
    if major == MAP:
        item = Map(item)
        item.parts = dict(zip(parts[::2], parts[1::2]))
    elif major == ARRAY:
        item = Array(item)
        item.parts = parts
    elif item.startswith(_TAGGED_MAPS):
        last = parts[0].parts[-1] if isinstance(parts[0], Array) and parts[0].parts else parts[0]
        if isinstance(last, Map) and not last.prefix:
            item = Map(item)
            item.parts, item.prefix = last.parts, item[: -len(last)]
    return item
