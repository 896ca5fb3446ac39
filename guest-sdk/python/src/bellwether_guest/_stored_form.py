"""Encodes a value in the forms that an entry already has, so that the entry's writer can read it. `_foreign` reads these forms."""

from __future__ import annotations

import dataclasses
import functools
import itertools
import typing
from collections import deque
from contextlib import suppress
from datetime import date, datetime, time, timedelta, timezone
from typing import Any, NamedTuple

from ._classes import MAX_DEPTH, OBJECT_TAG, SCALARS, attributes, can_build, hidden_attributes, is_same, name_of
from ._errors import EncodeError, Error
from ._foreign import TYPESCRIPT
from ._items import ARRAY, BYTES, MAP, TAG, TEXT, UNSIGNED, Item, array_of, head, map_of, parse
from ._merge import merge
from ._reading import Reading
from ._types import Source, convert_key, field_types, read_fields
from ._values import EXACT, decode, encode, encode_exact

_NOTHING = Item(b"\xf6")
_UNLIKE_ANY = Item(b"")
_COLLECTIONS = (list, tuple, deque, set, frozenset)
_SET_TAG = 258


class StoredForm:
    """Create it before the function of an update runs, because the function may change `value` in place."""

    def __init__(self, data: bytes, value: object, wanted: object, reading: Reading) -> None:
        self._start = next((start for start in (EXACT, TYPESCRIPT) if data.startswith(start)), b"")
        self._encoder = _Encoder(is_exact=self._start == EXACT, is_typed=wanted is not Any)
        self._read: Item | None = None
        with suppress(EncodeError, ValueError):
            # Without a type, a value that Python has written has nothing to keep.
            if wanted is not Any or self._start or encode(value) != data:
                self._stored = parse(data, len(self._start))
                self._read = self._encoder._replace(reading=reading).item(value, self._stored, 0, is_own=True)

    def changed_to(self, value: object) -> bytes | None:
        """The entry with the changes that lead to `value`, if it has anything to keep. The caller has to read it back."""
        if self._read is None:
            return None
        with suppress(EncodeError, ValueError):
            result = self._encoder.item(value, self._stored, 0, is_own=True)
            merged = merge(self._stored, self._read, result).data
            whole = encode_exact(value)[len(EXACT) :] if self._start == EXACT else result.data
            # An exact form of which nothing remains may no longer be needed.
            if not self._start or merged == self._stored.data or merged != whole:
                return self._start + merged
        return None


class _Encoder(NamedTuple):
    is_exact: bool
    # Only a type restores the forms of Rust.
    is_typed: bool
    # With it, a value is encoded as it was read.
    reading: Reading | None = None

    def item(self, value: Any, like: Item, depth: int, *, is_own: bool) -> Item:
        """`like` is the stored item in the place of the value if `is_own`, and otherwise a neighbour."""
        if depth > MAX_DEPTH:
            raise ValueError("it is nested too deeply, or contains itself")
        kind = type(value)
        parts = self.reading.as_read(value) if self.reading else value
        if kind not in SCALARS and dataclasses.is_dataclass(kind) and can_build(kind):
            return self._dataclass(value, parts, like, depth + 1, is_own)
        if self.is_exact and kind is not list and not (kind is dict and all(type(key) is str for key in value)):
            # Such a container is not merged, so it counts as changed if it hides a default.
            return _UNLIKE_ANY if self.reading and not _is_as_read(parts, self.reading) else Item(encode_exact(parts)[len(EXACT) :])
        if isinstance(value, dict):
            record = self.reading.record_of(value) if self.reading else None
            return map_of(self._entries(parts, None, like, depth + 1, is_own))._replace(source=value, record=record)
        if isinstance(value, _COLLECTIONS):
            return self._collection(parts, like, depth + 1)._replace(source=value)
        return Item(_encode_leaf(_as_rust(parts, like.major) if self.is_typed else parts))

    def _collection(self, value: Any, like: Item, depth: int) -> Item:
        likes = like.parts if isinstance(like.parts, list) and like.parts else [_NOTHING]
        if not isinstance(value, tuple) or len(likes) != len(value):
            # An item has to have the same bytes wherever it moves.
            likes = likes[:1] * len(value)
        items = [self.item(part, its, depth, is_own=False) for part, its in zip(value, likes)]
        if isinstance(value, (set, frozenset)):
            # No parts, because the members have another order than the stored ones.
            tag = b"" if self.is_typed and like.major == ARRAY else head(TAG, _SET_TAG)
            return Item(tag + array_of(sorted(items, key=lambda item: item.data)).data)
        if self.reading:
            as_given = self._replace(reading=None)
            given = (item if item.source is None else as_given.item(item.source, its, depth, is_own=False) for item, its in zip(items, likes))
            items = [item._replace(given=its.data) for item, its in zip(items, given)]
        return array_of(items)

    def _dataclass(self, value: Any, parts: Any, like: Item, depth: int, is_own: bool) -> Item:
        kind, prefix = value.__class__, b""
        if parts is not value:
            fields = {name: parts[name] for name in read_fields(kind) if name in parts}
        elif not self.is_exact:
            fields = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        else:
            # The fields of a later release have become public attributes.
            fields = {name: part for name, part in attributes(value).items() if not self.reading or name in read_fields(kind) or name[:1] == "_"}
            # A dictionary stays one for its other readers, if its fields are enough to restore the object.
            if like.major != MAP or hasattr(kind, "__post_init__") or hidden_attributes(value):
                prefix = head(TAG, OBJECT_TAG) + head(ARRAY, 2) + _encode_leaf(name_of(kind))
        return map_of(self._entries(fields, kind, like, depth, is_own), prefix)._replace(source=value, record=kind)

    def _entries(self, entries: Any, dataclass: type | None, like: Item, depth: int, is_own: bool) -> dict[bytes, Item]:
        likes: dict[bytes, Item] = like.parts if isinstance(like.parts, dict) else {}
        untyped = _untyped_fields(dataclass) if dataclass and self.is_typed else ()
        first_key, first = next(iter(likes.items())) if likes and not dataclass else (_NOTHING.data, _NOTHING)
        keys = {key: _encode_leaf(_key_as_rust(key, Item(first_key).major) if self.is_typed else key) for key in entries}
        if is_own:
            # Another spelling of a stored key, such as a UUID in capitals, must not become a second key.
            kinds = {type(key) for key, data in keys.items() if data not in likes}
            for data, kind in itertools.product(likes.keys() - keys.values(), kinds):
                with suppress(Error, TypeError, ValueError):
                    keys[convert_key(decode(data), kind, Source.PLAIN if self.is_typed else Source.LITERAL)] = data
        items = {}
        for key, part in entries.items():
            data, encoder = keys[key], self._replace(is_typed=False) if key in untyped else self
            items[data] = encoder.item(part, likes.get(data, first), depth, is_own=is_own and data in likes)
        return items


def _is_as_read(value: Any, reading: Reading) -> bool:
    """Whether no default and no `__post_init__` has changed a part of it."""
    parts = reading.as_read(value)
    if dataclasses.is_dataclass(value):
        if parts is value:
            return False
        value, parts = attributes(value), dict(sorted(parts.items()))
    inner = [*value, *value.values()] if isinstance(value, dict) else value if isinstance(value, _COLLECTIONS) else ()
    return (parts is value or is_same(parts, value)) and all(_is_as_read(part, reading) for part in inner)


@functools.cache
def _untyped_fields(record: type) -> set[str]:
    with suppress(Error):
        return {
            name for name, kind in field_types(record).items() if any(part in (Any, object, dict, list) for part in (kind, *typing.get_args(kind)))
        }
    return set()


def _encode_leaf(value: object) -> bytes:
    """cbor2 takes long to set up an encoder, so the most frequent values do without one."""
    if type(value) is str:
        data = value.encode()
        return head(TEXT, len(data)) + data
    return head(UNSIGNED, value) if type(value) is int and 0 <= value < 2**64 else encode(value)


def _key_as_rust(key: Any, major: int) -> object:
    return str(key).lower() if major == TEXT and type(key) in (bool, int, float) else _as_rust(key, major)


def _as_rust(value: Any, major: int) -> object:
    """The form of Rust, if it has this major type or Python has no plain form. Otherwise the value itself."""
    kind = type(value)
    if kind in (bytes, bytearray) and major == ARRAY:
        return list(value)
    if kind in SCALARS:
        return value
    if kind is timedelta and value.days >= 0:
        return _duration(value, "")
    if kind is time or (kind is datetime and value.tzinfo is None) or (kind in (date, datetime) and major == TEXT):
        return value.isoformat().replace("+00:00", "Z")
    if kind is datetime and major == MAP:
        return _duration(value - datetime(1970, 1, 1, tzinfo=timezone.utc), "_since_epoch")
    name = name_of(kind)
    if name == "uuid.UUID" and major == BYTES:
        return value.bytes
    has_text = name in ("uuid.UUID", "decimal.Decimal") or name.startswith("ipaddress.")
    return str(value) if name.startswith("pathlib.") or (has_text and major == TEXT) else value


def _duration(span: timedelta, suffix: str) -> dict[str, int]:
    return {f"secs{suffix}": span // timedelta(seconds=1), f"nanos{suffix}": span.microseconds * 1000}
