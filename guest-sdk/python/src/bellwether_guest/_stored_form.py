"""Encodes a value in the forms that an entry already has, so that the entry's writer can read it. `_foreign` reads these forms."""

from __future__ import annotations

import dataclasses
import functools
import itertools
import typing
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from datetime import date, datetime, time, timedelta, timezone
from typing import Any

from ._classes import MAX_DEPTH, SCALARS, name_of
from ._errors import EncodeError, Error
from ._foreign import TYPESCRIPT
from ._merge import ARRAY, BYTES, MAP, TAG, TEXT, UNSIGNED, Item, array_of, head, map_of, merge, parse
from ._types import Source, convert_key, field_types
from ._values import EXACT, decode, encode, encode_exact

_NOTHING = Item(b"\xf6")
_SET_TAG = 258


class StoredForm:
    """Create it before the function of an update runs, because the function may change `value` in place."""

    def __init__(self, data: bytes, value: object, wanted: object) -> None:
        self._start = next((start for start in (EXACT, TYPESCRIPT) if data.startswith(start)), b"")
        self._before: Item | None = None
        self._wanted = wanted
        with suppress(EncodeError, ValueError):
            # Without a type, a value that Python has written has nothing to keep.
            if wanted is not Any or self._start or encode(value) != data:
                self._stored = parse(data, len(self._start))
                self._before = self._encode(value, is_old=True)

    def changed_to(self, value: object) -> Iterator[bytes]:
        """The entry with the changes that lead to `value`. The caller has to read it back."""
        if self._before is None:
            return
        with suppress(EncodeError, ValueError):
            after = self._encode(value, is_old=False)
            # A default that the reader has filled in is stored only if it would not come back, as a random one.
            for with_defaults in (False, True):
                merged = merge(self._stored, self._before, after, with_defaults=with_defaults)
                # An exact form of which nothing remains may no longer be needed.
                if not self._start or merged is self._stored or merged.data != after.data:
                    yield self._start + merged.data

    def _encode(self, value: object, *, is_old: bool) -> Item:
        if self._start == EXACT:
            return parse(encode_exact(value, has_unknown_fields=is_old), len(EXACT))
        return _item(value, self._stored, 0, is_own=True, is_typed=self._wanted is not Any)


def _item(value: Any, like: Item, depth: int, *, is_own: bool, is_typed: bool) -> Item:
    """`like` is the stored item in the place of the value if `is_own`, and otherwise a neighbour. Only a type restores the forms of Rust."""
    if depth > MAX_DEPTH:
        raise ValueError("it is nested too deeply, or contains itself")
    if isinstance(value, dict) or (type(value) not in SCALARS and dataclasses.is_dataclass(type(value))):
        return _map(value, like.parts if isinstance(like.parts, dict) else {}, depth + 1, is_own=is_own, is_typed=is_typed)
    if not isinstance(value, (list, tuple, deque, set, frozenset)):
        return Item(_encode_leaf(_as_rust(value, like.major) if is_typed else value))
    likes = like.parts if isinstance(like.parts, list) and like.parts else [_NOTHING]
    if not isinstance(value, tuple) or len(likes) != len(value):
        # An item has to have the same bytes wherever it moves.
        likes = likes[:1] * len(value)
    items = [_item(part, its, depth + 1, is_own=False, is_typed=is_typed) for part, its in zip(value, likes)]
    if not isinstance(value, (set, frozenset)):
        return array_of(items)
    # No parts, because the members have another order than the stored ones.
    return Item((b"" if is_typed and like.major == ARRAY else head(TAG, _SET_TAG)) + array_of(sorted(items, key=lambda item: item.data)).data)


def _map(value: Any, likes: dict[bytes, Item], depth: int, *, is_own: bool, is_typed: bool) -> Item:
    is_record = not isinstance(value, dict)
    entries = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)} if is_record else value
    untyped = _untyped_fields(value.__class__) if is_record and is_typed else ()
    first_key, first = next(iter(() if is_record else likes.items()), (_NOTHING.data, _NOTHING))
    keys = {key: _encode_leaf(_key_as_rust(key, Item(first_key).major) if is_typed else key) for key in entries}
    if is_own:
        # Another spelling of a stored key, such as a UUID in capitals, must not become a second key.
        kinds = {type(key) for key, data in keys.items() if data not in likes}
        for data, kind in itertools.product(likes.keys() - keys.values(), kinds):
            with suppress(Error, TypeError, ValueError):
                keys[convert_key(decode(data), kind, Source.PLAIN if is_typed else Source.LITERAL)] = data
    items = {}
    for key, part in entries.items():
        data = keys[key]
        items[data] = _item(part, likes.get(data, first), depth, is_own=is_own and data in likes, is_typed=is_typed and key not in untyped)
    return map_of(items)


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
