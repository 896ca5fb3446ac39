"""Encodes a value in the forms that an entry already has, so that the entry's writer can read it. `_foreign` reads these forms."""

from __future__ import annotations

import dataclasses
import enum
import functools
import itertools
import typing
from collections import deque
from collections.abc import Callable, Collection
from contextlib import suppress
from datetime import date, datetime, time, timedelta, timezone
from operator import is_
from typing import Any

from . import _models, _secrets
from ._classes import CACHED_TYPES, MAX_DEPTH, OBJECT_TAG, SCALARS, attributes, can_build, field_names, hidden_attributes, is_same, name_of
from ._converters import Source, convert_key
from ._encoder import SCALAR_ENCODERS, encode_text
from ._errors import DecodeError, EncodeError, Error
from ._foreign import TYPESCRIPT
from ._items import ARRAY, BYTES, MAP, SET_TAG, TAG, TEXT, Array, Container, Map, Member, array_of, head, major_of, map_of, parse
from ._merge import Merge, Path
from ._reading import Reading
from ._types import field_types, read_fields
from ._values import EXACT, decode, encode, encode_exact

_NOTHING = b"\xf6"
_UNLIKE_ANY = b""
_TOO_DEEP = "it is nested too deeply, or contains itself"
_COLLECTIONS = (list, tuple, deque, set, frozenset)

# The scalars that have the same form in every entry. Rust can write bytes as an array.
_LEAVES = {kind: function for kind, function in SCALAR_ENCODERS.items() if kind is not bytes}
_LEAF_CLASSES = frozenset(_LEAVES)

# With nothing to keep, an entry that has one of these classes shows that its readers take Python's form of it.
_TAGGED = ("datetime.date", "datetime.datetime", "decimal.Decimal", "uuid.UUID")


class StoredForm:
    """Create it before the function of an update runs, because the function may change `value` in place."""

    def __init__(self, data: bytes, value: object, wanted: object, reading: Reading) -> None:
        self._data, self._wanted = data, wanted
        self._start = next((start for start in (EXACT, TYPESCRIPT) if data.startswith(start)), b"")
        self._is_typed = wanted is not Any
        self._read: bytes | None = None
        # The classes in a value that has all the stored bytes, and so nothing to keep.
        self._classes: set[type] | None = None
        self._merge: Merge | None = None
        # The result of a merge that has kept something.
        self._kept: bytes | None = None
        classes: set[type] = set()
        with suppress(EncodeError):
            is_own = not self._start and not reading.ignored and encode(value, classes=classes) == data
            # Without a type, a value that Python has written has nothing to keep.
            if is_own and (not self._is_typed or all(_has_one_form(kind) or name_of(kind) in _TAGGED for kind in classes)):
                self._classes = classes
                return
        self._take_apart(value, reading)

    def changed_to(self, value: object, encode_plain: Callable[[], tuple[bytes, set[type]]]) -> bytes | None:
        """The entry with the changes that lead to `value`, unless no merge is needed or possible. The caller has to read it back.

        `encode_plain` gives the plain form of `value`, and the classes of its parts.
        """
        if self._classes is not None and self._is_typed:
            with suppress(EncodeError):
                plain, classes = encode_plain()
                if all(_has_one_form(kind) or kind in self._classes for kind in classes):
                    return plain
            # The other classes take their form from the stored items. The function may have changed the first reading.
            with Reading() as reading, suppress(DecodeError):
                self._take_apart(decode(self._data, self._wanted), reading)
        if self._read is None:
            return None
        with suppress(EncodeError, ValueError):
            result = self._encode(value, None)
            merge = Merge(self._stored, self._read)
            merged = merge.run(result)
            whole = encode_exact(value)[len(EXACT) :] if self._start == EXACT else result
            self._merge = merge
            # An exact form of which nothing remains may no longer be needed.
            if not self._start or merged == self._stored or merged != whole:
                data = self._start + bytes(merged)
                self._kept = None if merged == whole else data
                return data
        return None

    def lost_in(self, data: bytes) -> list[Path]:
        """The stored data that the reader has not seen, and that the new entry lacks although the function may not have removed it."""
        if self._merge is None:
            return [] if self._read is None else Merge(self._stored, self._read).all_unseen()
        return self._merge.lost if self._kept in (None, data) else self._merge.all_unseen()

    def merged_records(self) -> tuple[Collection[int], Collection[int]]:
        """The ids of the records that the merge has found in the entry, and of those that it has also found in the result."""
        return ((), ()) if self._merge is None else (self._merge.records, self._merge.staying)

    def _take_apart(self, value: object, reading: Reading) -> None:
        with suppress(EncodeError, ValueError):
            self._stored = parse(self._data, len(self._start))
            self._read = self._encode(value, reading)

    def _encode(self, value: object, reading: Reading | None) -> bytes:
        return _Encoder(self._start == EXACT, reading).item(value, self._stored, 0, is_own=True, is_typed=self._is_typed)


class _Encoder:
    def __init__(self, is_exact: bool, reading: Reading | None, is_within_object: bool = False) -> None:
        self._is_exact = is_exact
        # With it, a value is encoded as it was read.
        self._reading = reading
        # Counts the objects that may no longer be as they were read. Only an item with such an object has to be encoded in both ways.
        self._altered = 0
        # Whether an object around this item has its class in the entry. A type converts nothing within such an object.
        self._is_within_object = is_within_object

    def item(self, value: Any, like: bytes, depth: int, is_own: bool, is_typed: bool) -> bytes:
        """`like` is the stored item in the place of the value if `is_own`, and otherwise a neighbour. Only a type restores the forms of Rust."""
        kind: type = type(value)
        reading = self._reading
        parts = reading.as_read(value) if reading else value
        if (keys := _field_keys(kind)) is not None:
            return self._dataclass(value, parts, keys, like, depth + 1, is_own, is_typed)
        if self._is_exact and kind is not list and not (kind is dict and all(type(key) is str for key in value)):
            self._altered += 1
            # Such a container is not merged, so it counts as changed if it hides a default.
            return _UNLIKE_ANY if reading and not _is_as_read(parts, reading) else encode_exact(parts)[len(EXACT) :]
        if _models.is_model(kind):
            return self._model(value, parts, like, depth + 1, is_own, is_typed)
        if parts is not value and not _has_parts(value, parts):
            self._altered += 1
        item: Container
        if isinstance(value, dict):
            item = map_of(self._entries(parts, None, {}, like, depth + 1, is_own, is_typed))
            item.record = reading.record_of(value) if reading else None
        elif isinstance(value, _COLLECTIONS):
            item = self._collection(parts, like, depth + 1, is_typed)
        else:
            data = encode(_as_rust(parts, major_of(like)) if is_typed else parts)
            return Member(data) if isinstance(value, enum.Enum) else data
        item.source = value
        return item

    def _collection(self, value: Any, like: bytes, depth: int, is_typed: bool) -> Container:
        if depth > MAX_DEPTH and len(value):
            raise ValueError(_TOO_DEEP)
        if type(value) is list and _LEAF_CLASSES.issuperset(map(type, value)):
            array = array_of([_LEAVES[type(part)](part) for part in value])
            array.given = array.parts
            return array
        likes = like.parts if isinstance(like, Array) and like.parts else [_NOTHING]
        if not isinstance(value, tuple) or len(likes) != len(value):
            # An item has to have the same bytes wherever it moves.
            likes = likes[:1] * len(value)
        is_set = isinstance(value, (set, frozenset))
        items, given = [], []
        for part, its in zip(value, likes):
            if encode_leaf := _LEAVES.get(type(part)):
                item = as_given = encode_leaf(part)
            else:
                altered = self._altered
                item = as_given = self.item(part, its, depth, False, is_typed)
                if self._altered != altered and self._reading and not is_set and isinstance(item, Container):
                    as_given = _Encoder(self._is_exact, None, self._is_within_object).item(part, its, depth, False, is_typed)
            items.append(item)
            given.append(as_given)
        if is_set:
            # No parts, because the members have another order than the stored ones.
            tag = b"" if is_typed and major_of(like) == ARRAY else head(TAG, SET_TAG)
            return Container(tag + array_of(sorted(items)))
        array = array_of(items)
        array.given = given
        return array

    def _dataclass(self, value: Any, parts: Any, keys: dict[str, bytes], like: bytes, depth: int, is_own: bool, is_typed: bool) -> Map:
        kind, prefix, was_within = value.__class__, b"", self._is_within_object
        # A dictionary stays one for its other readers, if its fields are enough to restore the object.
        is_object = self._is_exact and (was_within or major_of(like) != MAP or hasattr(kind, "__post_init__") or bool(hidden_attributes(value)))
        if parts is not value:
            fields = {name: parts[name] for name in read_fields(kind) if name in parts}
            if self._is_exact or not _has_fields(value, fields):
                self._altered += 1
        elif not self._is_exact:
            fields = {name: getattr(value, name) for name in keys}
        else:
            # The fields of a later release have become public attributes.
            found = attributes(value)
            fields = {name: part for name, part in found.items() if name in read_fields(kind) or name[:1] == "_"} if self._reading else found
            if len(fields) != len(found):
                self._altered += 1
            if is_object:
                prefix = head(TAG, OBJECT_TAG) + head(ARRAY, 2) + encode_text(name_of(kind))
        self._is_within_object = is_object
        item = map_of(self._entries(fields, kind, keys, like, depth, is_own, is_typed), prefix)
        self._is_within_object = was_within
        item.source, item.record = value, kind
        return item

    def _model(self, value: Any, parts: Any, like: bytes, depth: int, is_own: bool, is_typed: bool) -> bytes:
        kind: type = type(value)
        self._altered += 1
        if _models.is_root(kind):
            return self.item(value.root if parts is value else parts["root"], like, depth, is_own, is_typed)
        likes = like.parts if isinstance(like, Map) else {}
        fields = (
            _models.entries(value, is_stored=lambda key: encode_text(key) in likes, without=_secrets.left_out(value)) if parts is value else parts
        )
        item = map_of(self._entries(fields, kind, {key: encode(key) for key in fields}, like, depth, is_own, is_typed))
        item.source, item.record = value, kind
        return item

    def _entries(
        self, entries: Any, dataclass: type | None, keys: dict[Any, bytes], like: bytes, depth: int, is_own: bool, is_typed: bool
    ) -> dict[bytes, bytes]:
        """`keys` has the bytes of the fields of the dataclass."""
        if depth > MAX_DEPTH and len(entries):
            raise ValueError(_TOO_DEEP)
        likes = like.parts if isinstance(like, Map) else {}
        untyped = _untyped_fields(dataclass) if dataclass and is_typed else ()
        first_key, first = next(iter(likes.items())) if likes and not dataclass else (_NOTHING, _NOTHING)
        if not dataclass or keys.keys() != entries.keys():
            major = major_of(first_key)
            keys = {key: encode_text(key) if type(key) is str else encode(_key_as_rust(key, major) if is_typed else key) for key in entries}
        if is_own and (kinds := {type(key) for key, data in keys.items() if data not in likes}):
            # Another spelling of a stored key, such as a UUID in capitals, must not become a second key.
            keys = keys.copy()
            for data, kind in itertools.product(likes.keys() - keys.values(), kinds):
                with suppress(Error, TypeError, ValueError):
                    keys[convert_key(decode(bytes(data)), kind, Source.PLAIN if is_typed else Source.LITERAL)] = data
        items = {}
        for key, part in entries.items():
            data = keys[key]
            if encode_leaf := _LEAVES.get(type(part)):
                items[data] = encode_leaf(part)
            else:
                items[data] = self.item(part, likes.get(data, first), depth, is_own and data in likes, is_typed and key not in untyped)
        return items


@functools.lru_cache(CACHED_TYPES)
def _field_keys(kind: type) -> dict[str, bytes] | None:
    """Nothing unless the class is encoded as a dataclass."""
    return {name: encode_text(name) for name in field_names(kind)} if can_build(kind) and dataclasses.is_dataclass(kind) else None


@functools.lru_cache(CACHED_TYPES)
def _has_one_form(kind: type) -> bool:
    """Whether the class is written in the same way in the place of any stored item."""
    return _field_keys(kind) is not None or kind in SCALARS or kind in (list, tuple, dict) or issubclass(kind, enum.Enum) or _models.is_model(kind)


def _has_fields(record: Any, fields: dict[str, Any]) -> bool:
    """Whether the fields of a dataclass are these very objects, in this order."""
    return tuple(fields) == field_names(record.__class__) and not [name for name, part in fields.items() if getattr(record, name, record) is not part]


def _has_parts(container: Any, parts: Any) -> bool:
    """Whether a container still has the very objects of its copy."""
    if type(container) is not type(parts) or len(container) != len(parts) or not all(map(is_, container, parts)):
        return False
    return not isinstance(container, dict) or all(map(is_, container.values(), parts.values()))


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
