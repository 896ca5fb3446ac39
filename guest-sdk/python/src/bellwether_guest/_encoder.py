"""Writes CBOR in one pass, with one function for each class.

The bytes are those of cbor2, which is slow in a component. It still writes the classes that have a tag, such as dates, and canonical values.
The compiled codec writes the plain data around those.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import io
import math
import re
import struct
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast

import cbor2

from . import _compiled
from ._classes import CACHED_TYPES, MAX_DEPTH, OBJECT_TAG, PLAIN, name_of
from ._items import ARRAY, BYTES, MAP, NEGATIVE, SET_TAG, TAG, TEXT, UNSIGNED, head
from ._models import is_model

_TEXT_HEADS = [head(TEXT, size) for size in range(256)]
_SMALL_INTEGERS = [head(UNSIGNED, number) for number in range(256)]
_pack_float = struct.Struct(">Bd").pack


def dumps(
    value: object,
    simplify: Callable[[Any], object],
    *,
    canonical: bool = False,
    classes: set[type] | None = None,
) -> bytes:
    """`simplify` replaces an object that CBOR has no form for.

    `classes` collects the classes of the parts that are no plain data, unless the value is canonical. A value that is nested too deeply
    adds `list` in place of them. So the set stays empty only for a value that reads back as it is.
    """
    if not canonical:
        if encode := SCALAR_ENCODERS.get(type(value)):
            return encode(value)
        classes = set() if classes is None else classes
        encoder = _Encoder(simplify, classes)
        with suppress(_TooDeep):
            data: bytes = _compiled.codec.dumps(value, encoder.replace_other) if _compiled.codec else encoder.encode(value, 0)
            if data is not NotImplemented:
                return data
        classes.add(list)
    return cbor2.dumps(value, default=_default(simplify), canonical=canonical)


def encode_text(text: str) -> bytes:
    data = text.encode()
    size = len(data)
    return (_TEXT_HEADS[size] if size < 256 else head(TEXT, size)) + data


def _encode_integer(number: int) -> bytes:
    if 0 <= number < 256:
        return _SMALL_INTEGERS[number]
    major, argument = (UNSIGNED, number) if number > 0 else (NEGATIVE, -1 - number)
    if argument < 2**64:
        return head(major, argument)
    # Big numbers have the tag 2, and negative ones 3.
    return head(TAG, 2 + major) + _encode_bytes(argument.to_bytes((argument.bit_length() + 7) // 8, "big"))


def _encode_float(number: float) -> bytes:
    if math.isfinite(number):
        return _pack_float(0xFB, number)
    return b"\xf9\x7e\x00" if math.isnan(number) else b"\xf9\x7c\x00" if number > 0 else b"\xf9\xfc\x00"


def _encode_bytes(data: bytes) -> bytes:
    return head(BYTES, len(data)) + data


_encode_constant = {False: b"\xf4", True: b"\xf5", None: b"\xf6"}.__getitem__

SCALAR_ENCODERS: dict[type, Callable[[Any], bytes]] = {
    str: encode_text,
    int: _encode_integer,
    float: _encode_float,
    bytes: _encode_bytes,
    bool: _encode_constant,
    type(None): _encode_constant,
}


class _TooDeep(Exception):
    """The value is nested deeply, or contains itself. cbor2 decides whether it has a form."""


class _Encoder:
    def __init__(self, simplify: Callable[[Any], object], classes: set[type]) -> None:
        self.file = io.BytesIO()
        self._simplify = simplify
        self._classes = classes
        # Records repeat their keys.
        self._keys: dict[str, bytes] = {}
        # The ids of the objects around the one that is being written.
        self._open: set[int] = set()
        # How many further objects are around those.
        self._depth = 0

    @functools.cached_property
    def library(self) -> cbor2.CBOREncoder:
        return cbor2.CBOREncoder(self.file, default=_default(self._simplify))

    def encode(self, value: object, depth: int) -> bytes:
        self._depth = depth
        self.file.seek(0)
        self.write_other(value)
        self.file.truncate()
        return self.file.getvalue()

    def replace_other(self, value: Any, depth: int) -> object:
        """For the compiled codec: a list or a dictionary in place of a part that is no plain data, or else its bytes."""
        kind: type = type(value)
        if kind is tuple:
            self._classes.add(kind)
            return list(value)
        if _writer(kind) is _Encoder.write_simplified:
            self._classes.add(kind)
            simple = self._simplify(value)
            return simple if type(simple) is dict else self.encode(simple, depth + 1)
        return encode(value) if (encode := SCALAR_ENCODERS.get(kind)) else self.encode(value, depth)

    def write_other(self, value: Any) -> None:
        """It takes scalars too, but loops save the calls."""
        around, own = self._open, id(value)
        if own in around or self._depth + len(around) > MAX_DEPTH:
            raise _TooDeep
        around.add(own)
        kind: type = type(value)
        if kind not in PLAIN:
            self._classes.add(kind)
        _writer(kind)(self, value)
        around.remove(own)

    def write_array(self, items: Any) -> None:
        write = self.file.write
        write(head(ARRAY, len(items)))
        for item in items:
            if encode := SCALAR_ENCODERS.get(type(item)):
                write(encode(item))
            else:
                self.write_other(item)

    def write_map(self, entries: Any) -> None:
        write, keys = self.file.write, self._keys
        write(head(MAP, len(entries)))
        for key, item in entries.items():
            if type(key) is str:
                write(keys.get(key) or keys.setdefault(key, encode_text(key)))
            elif encode := SCALAR_ENCODERS.get(type(key)):
                write(encode(key))
            else:
                self.write_other(key)
            if encode := SCALAR_ENCODERS.get(type(item)):
                write(encode(item))
            else:
                self.write_other(item)

    def write_set(self, members: Any) -> None:
        self.file.write(head(TAG, SET_TAG))
        self.write_array(tuple(members))

    def write_tag(self, tag: cbor2.CBORTag) -> None:
        if tag.tag == OBJECT_TAG:
            self.file.write(head(TAG, OBJECT_TAG))
            self.write_other(tag.value)
        else:
            self.library.encode(tag)

    def write_if_whole(self, value: Any) -> None:
        """For the classes of which the plain form can have only a part."""
        if isinstance(value, dict):
            part = "further values of a key" if any(len(values) > 1 for _, values in cast(Any, value).lists()) else None
        elif isinstance(value, re.Pattern):
            part = "flags" if value.flags != re.compile(value.pattern).flags else None
        else:
            part = "network" if hasattr(value, "with_netmask") else "scope" if value.scope_id else None
        if part:
            raise ValueError(f"a {type(value).__name__} would lose its {part}")
        (self.write_map if isinstance(value, dict) else self.library.encode)(value)

    def write_simplified(self, value: object) -> None:
        simple = self._simplify(value)
        (self.write_map if type(simple) is dict else self.write_other)(simple)


_Writer = Callable[[_Encoder, Any], object]

# These write the subclasses too.
_WRITERS: dict[type, _Writer] = {
    dict: _Encoder.write_map,
    list: _Encoder.write_array,
    tuple: _Encoder.write_array,
    set: _Encoder.write_set,
    frozenset: _Encoder.write_set,
    str: lambda encoder, text: encoder.file.write(encode_text(text)),
    int: lambda encoder, number: encoder.file.write(_encode_integer(int.__int__(number))),
    cbor2.CBORTag: _Encoder.write_tag,
}

# cbor2's `encode` costs as much again as the method that it would choose.
_LIBRARY_METHODS = {
    "datetime.date": "encode_date",
    "datetime.datetime": "encode_datetime",
    "decimal.Decimal": "encode_decimal",
    "uuid.UUID": "encode_uuid",
}

_MAY_LOSE_DATA = {
    "ipaddress.IPv4Interface",
    "ipaddress.IPv6Address",
    "re.Pattern",
    "werkzeug.datastructures.structures.MultiDict",
}

# cbor2 has forms only for classes of these modules, and for their subclasses.
_LIBRARY_MODULES = (sys.stdlib_module_names | {"cbor2", "_cbor2"}) - {"abc", "enum", "types", "typing"}


@functools.lru_cache(CACHED_TYPES)
def _writer(kind: type) -> _Writer:
    if encode := SCALAR_ENCODERS.get(kind):
        return lambda encoder, value: encoder.file.write(encode(value))
    if not _MAY_LOSE_DATA.isdisjoint(map(name_of, kind.__mro__)):
        return _Encoder.write_if_whole
    for base, writer in _WRITERS.items():
        # A simple value is a tuple, but no array.
        if issubclass(kind, base) and kind is not cbor2.CBORSimpleValue:
            return writer
    may_have_form = any(str(base.__module__).partition(".")[0] in _LIBRARY_MODULES for base in kind.__mro__[:-1])
    if not may_have_form and (dataclasses.is_dataclass(kind) or issubclass(kind, enum.Enum) or is_model(kind)):
        return _Encoder.write_simplified
    method = getattr(cbor2.CBOREncoder, _LIBRARY_METHODS.get(name_of(kind), "encode"))
    return lambda encoder, value: method(encoder.library, value)


def _default(simplify: Callable[[Any], object]) -> Callable[[cbor2.CBOREncoder, Any], None]:
    return lambda encoder, value: encoder.encode(simplify(value))
