"""Reads CBOR in one pass.

A component has cbor2 without its compiled code, where each item costs five calls. So this module reads the items that most values consist
of. cbor2 gives tags their meaning, and judges whatever is damaged or unusual.
"""

from __future__ import annotations

import io
import re
import struct
from collections.abc import Callable
from typing import Any

import cbor2

from ._classes import MAX_DEPTH, OBJECT_TAG, SCALARS
from ._items import ARRAY, BREAK, BYTES, MAP, NEGATIVE, NO_LENGTH, SET_TAG, TAG, TEXT, UNSIGNED

_CONSTANTS = (False, True, None)
# By their first byte: the function that reads the rest, and its size.
_FLOATS = {first: (struct.Struct(form).unpack_from, struct.calcsize(form)) for first, form in ((0xF9, ">e"), (0xFA, ">f"), (0xFB, ">d"))}

# cbor2 has methods for the contents of these tags, which saves it from reading the head again.
_TAGGED_STRINGS = {0: cbor2.CBORDecoder.decode_datetime_string, 37: cbor2.CBORDecoder.decode_uuid}

# A shared value, a namespace of texts, and the mark of CBOR itself. They only wrap an item, which can even be the end of their container.
_WRAPPING_TAGS = (28, 256, 55799)
# The ends of the heads of a shared value and of a reference to one. References count from the start of the whole value.
_SHARED, _REFERENCE = re.compile(rb"[\0\xd8]\x1c"), re.compile(rb"[\0\xd8]\x1d")


def loads(data: bytes, build: Callable[[Any], Any] | None = None) -> Any:
    """The first item. `build` makes an object of the content of each tag that cbor2 does not know."""
    decoder = _Decoder(data, build)
    try:
        (value,), end = decoder.read(0, 1, 0)
    except Exception:  # noqa: BLE001, S110 - cbor2 raises its own error below, or reads the value, such as a map with maps as keys
        pass
    else:
        # A slice does not notice the end of the data.
        if end <= len(data):
            return value
    return cbor2.loads(data, tag_hook=decoder.tag_hook())


class _Decoder:
    def __init__(self, data: bytes, build: Callable[[Any], Any] | None) -> None:
        self._data, self._build = data, build
        self._library: tuple[io.BytesIO, cbor2.CBORDecoder] | None = None

    def read(self, at: int, count: int | None, depth: int) -> tuple[list[Any], int]:
        """So many items, or all up to a break, and their end. Only a container or a tag costs a call, and the most frequent items come first."""
        if depth > MAX_DEPTH:
            raise ValueError("it is nested deeply")
        data = self._data
        items: list[Any] = []
        for _ in range(len(data) if count is None else count):
            first = data[at]
            at += 1
            # A text of under 24 bytes.
            if 0x60 <= first < 0x78:
                items.append(data[at : (at := at + (first - 0x60))].decode())
                continue
            if first < 24:
                items.append(first)
                continue
            if first >= 0xF4:
                if first <= 0xF6:
                    items.append(_CONSTANTS[first - 0xF4])
                    continue
                if first in _FLOATS:
                    unpack, size = _FLOATS[first]
                    items += unpack(data, at)
                    at += size
                    continue
                if first == BREAK and count is None:
                    break

            start, major = at, first >> 5
            argument: Any = first & 31
            if argument >= 24:
                if argument == 24:
                    argument = data[at]
                    at += 1
                elif argument == 25:
                    argument = data[at] * 256 + data[at + 1]
                    at += 2
                elif argument < 28:
                    argument = int.from_bytes(data[at : (at := at + (4 if argument == 26 else 8))], "big")
                elif argument == NO_LENGTH and major in (ARRAY, MAP):
                    argument = None
                else:
                    raise ValueError("it has an unusual head")

            if major == UNSIGNED:
                item = argument
            elif major == MAP:
                parts, at = self.read(at, argument and 2 * argument, depth + 1)
                if argument is None and len(parts) % 2:
                    raise ValueError("a key has no value")
                if self._build or self._library:
                    self._check_keys(parts[::2])
                item, rest = {}, iter(parts)
                for key in rest:
                    item[key if type(key) is not list else _as_key(key)] = next(rest)
            elif major == ARRAY:
                item, at = self.read(at, argument, depth + 1)
            elif major == TEXT:
                item = data[at : (at := at + argument)].decode()
            elif major == NEGATIVE:
                item = -1 - argument
            elif major == BYTES:
                item = data[at : (at := at + argument)]
            elif major == TAG:
                item, at = self._read_tagged(argument, start - 1, at, depth + 1)
            else:
                item, at = self._read_other(start - 1)
            items.append(item)
        return items, at

    def tag_hook(self) -> Callable[[object, cbor2.CBORTag], Any] | None:
        build = self._build
        return None if build is None else lambda _, tag: build(tag.value)

    def _check_keys(self, keys: list[Any]) -> None:
        """cbor2 makes the parts of a key immutable. A map or a set as a key fails by itself, but an object or a tag can hide one."""
        kinds = set(map(type, keys))
        if cbor2.CBORTag in kinds or (self._build and not kinds <= SCALARS):
            raise ValueError("a key may have mutable parts")

    def _read_tagged(self, tag: int, start: int, content: int, depth: int) -> tuple[Any, int]:
        if tag == OBJECT_TAG and self._build:
            (parts,), end = self.read(content, 1, depth)
            return self._build(parts), end
        major = self._data[content] >> 5
        if tag in _TAGGED_STRINGS and major in (BYTES, TEXT):
            return self._ask_library(_TAGGED_STRINGS[tag], content)
        if tag == SET_TAG and major == ARRAY:
            (members,), end = self.read(content, 1, depth)
            self._check_keys(members)
            return {member if type(member) is not list else _as_key(member) for member in members}, end
        if tag in _WRAPPING_TAGS:
            raise ValueError("it has a tag that cannot be read by itself")
        return self._read_other(start)

    def _read_other(self, start: int) -> tuple[Any, int]:
        item, end = self._ask_library(cbor2.CBORDecoder.decode, start)
        if _REFERENCE.search(self._data, start, end) and _SHARED.search(self._data, start, end):
            raise ValueError("it may refer to a shared value")
        return item, end

    def _ask_library(self, method: Callable[[cbor2.CBORDecoder], Any], at: int) -> tuple[Any, int]:
        if self._library is None:
            file = io.BytesIO(self._data)
            self._library = file, cbor2.CBORDecoder(file, tag_hook=self.tag_hook(), read_size=1, max_depth=MAX_DEPTH)
        file, decoder = self._library
        file.seek(at)
        return method(decoder), file.tell()


def _as_key(items: list[Any]) -> tuple[Any, ...]:
    if not SCALARS.issuperset(map(type, items)):
        raise ValueError("a key may have mutable parts")
    return tuple(items)
