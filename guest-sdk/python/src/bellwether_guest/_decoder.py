"""Reads CBOR in one pass.

A component has cbor2 without its compiled code, where each item costs five calls. So this module reads the items that most values consist
of, unless the compiled codec has read them. cbor2 gives tags their meaning, and judges whatever is damaged or unusual.
"""

from __future__ import annotations

import io
import re
import struct
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import cbor2

from . import _compiled
from ._classes import MAX_DEPTH, OBJECT_TAG, SCALARS
from ._items import ARRAY, BREAK, BYTES, MAP, NEGATIVE, NO_LENGTH, SET_TAG, TAG, TEXT, UNSIGNED

# By the first byte: the length of a text of 1 to 23 bytes, and otherwise 0. A look-up costs less than two comparisons and a subtraction.
_SHORT_TEXTS = [first - 0x60 if 0x60 <= first < 0x78 else 0 for first in range(256)]
_CONSTANTS = (False, True, None)
# By their first byte: the function that reads the rest, and its size.
_FLOATS = {first: (struct.Struct(form).unpack, struct.calcsize(form)) for first, form in ((0xF9, ">e"), (0xFA, ">f"), (0xFB, ">d"))}

# By their first byte: the major type, the argument if that byte has it, and otherwise its size. Other bytes start nothing that is read here.
_HEADS: dict[int, tuple[int, Any, int]] = {
    **{major << 5 | small: (major, small, 0) for major in range(8) for small in range(24)},
    **{major << 5 | 24 + power: (major, None, 1 << power) for major in range(8) for power in range(4)},
    **{major << 5 | NO_LENGTH: (major, None, 0) for major in (ARRAY, MAP)},
}
_ARGUMENTS = {struct.calcsize(form): struct.Struct(form).unpack for form in (">B", ">H", ">L", ">Q")}

# cbor2 has methods for the contents of these tags, which saves it from reading the head again.
_TAGGED_STRINGS = {0: cbor2.CBORDecoder.decode_datetime_string, 37: cbor2.CBORDecoder.decode_uuid}

# A shared value, a namespace of texts, and the mark of CBOR itself. They only wrap an item, which can even be the end of their container.
_WRAPPING_TAGS = (28, 256, 55799)
# The ends of the heads of a shared value and of a reference to one. References count from the start of the whole value.
_SHARED, _REFERENCE = re.compile(rb"[\0\xd8]\x1c"), re.compile(rb"[\0\xd8]\x1d")


def loads(data: bytes, build: Callable[[Any], Any] | None = None) -> Any:
    """The first item. `build` makes an object of the content of each tag that cbor2 does not know."""
    decoder = _Decoder(data, build)
    # Any exception, because cbor2 then raises its own error, or reads the value, such as a map with maps as keys.
    with suppress(Exception):
        if build is None and _compiled.codec and (value := _compiled.codec.loads(data, decoder.read_at)) is not NotImplemented:
            return value
        return decoder.read_at(0, 0)[0]
    return cbor2.loads(data, tag_hook=decoder.tag_hook())


class _Decoder:
    def __init__(self, data: bytes, build: Callable[[Any], Any] | None) -> None:
        self._data, self._build = data, build
        # A file counts its position without allocating numbers.
        self._file = io.BytesIO(data)
        self._library: cbor2.CBORDecoder | None = None

    def read_at(self, position: int, depth: int) -> tuple[Any, int]:
        """One item, and its end."""
        self._file.seek(position)
        return self.read(1, depth)[0], self._file.tell()

    def read(self, count: int | None, depth: int) -> list[Any]:
        """So many items, or all up to a break. Only a container or a tag costs a call, and the most frequent items come first."""
        if depth > MAX_DEPTH:
            raise ValueError("it is nested deeply")
        file = self._file
        items: list[Any] = []
        string, length = b"", 0
        for _ in range(sys.maxsize if count is None else count):
            first = ord(file.read(1))
            if size := _SHORT_TEXTS[first]:
                string = file.read(length := size)
                items.append(string.decode())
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
                    items += unpack(file.read(size))
                    continue
                if first == BREAK and count is None:
                    break

            major, argument, size = _HEADS[first]
            if size:
                (argument,) = _ARGUMENTS[size](file.read(size))

            if major == UNSIGNED:
                item = argument
            elif major == MAP:
                parts = self.read(argument and 2 * argument, depth + 1)
                if argument is None and len(parts) % 2:
                    raise ValueError("a key has no value")
                if self._build or self._library:
                    self._check_keys(parts[::2])
                rest = iter(parts)
                item = {key if type(key) is not list else _as_key(key): next(rest) for key in rest}
            elif major == ARRAY:
                item = self.read(argument, depth + 1)
            elif major == TEXT or major == BYTES:
                string = file.read(length := argument)
                item = string.decode() if major == TEXT else string
            elif major == NEGATIVE:
                item = -1 - argument
            elif major == TAG:
                item = self._read_tagged(argument, 1 + size, depth + 1)
            else:
                item = self._read_other(1 + size)
            items.append(item)
        # Only the last string can be cut unnoticed, because every other read fails at the end of the file.
        if len(string) != length:
            raise ValueError("it ends within a string")
        return items

    def tag_hook(self) -> Callable[[object, cbor2.CBORTag], Any] | None:
        build = self._build
        return None if build is None else lambda _, tag: build(tag.value)

    def _check_keys(self, keys: list[Any]) -> None:
        """cbor2 makes the parts of a key immutable. A map or a set as a key fails by itself, but an object or a tag can hide one."""
        kinds = set(map(type, keys))
        if cbor2.CBORTag in kinds or (self._build and not kinds <= SCALARS):
            raise ValueError("a key may have mutable parts")

    def _read_tagged(self, tag: int, head_size: int, depth: int) -> Any:
        if tag == OBJECT_TAG and self._build:
            return self._build(self.read(1, depth)[0])
        major = self._data[self._file.tell()] >> 5
        if tag in _TAGGED_STRINGS and major in (BYTES, TEXT):
            return _TAGGED_STRINGS[tag](self._library or self._open_library())
        if tag == SET_TAG and major == ARRAY:
            (members,) = self.read(1, depth)
            self._check_keys(members)
            return set(map(_as_key, members))
        if tag in _WRAPPING_TAGS:
            raise ValueError("it has a tag that cannot be read by itself")
        return self._read_other(head_size)

    def _read_other(self, head_size: int) -> Any:
        start = self._file.seek(-head_size, io.SEEK_CUR)
        item, end = (self._library or self._open_library()).decode(), self._file.tell()
        if _REFERENCE.search(self._data, start, end) and _SHARED.search(self._data, start, end):
            raise ValueError("it may refer to a shared value")
        return item

    def _open_library(self) -> cbor2.CBORDecoder:
        self._library = cbor2.CBORDecoder(self._file, tag_hook=self.tag_hook(), read_size=1, max_depth=MAX_DEPTH)
        return self._library


def _as_key(item: Any) -> Any:
    if type(item) is not list:
        return item
    if not SCALARS.issuperset(map(type, item)):
        raise ValueError("a key may have mutable parts")
    return tuple(item)
