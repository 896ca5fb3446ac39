"""Reads the forms that only the SDKs of other languages write. `wit/values.json` lists them."""

from __future__ import annotations

import re
from datetime import date, datetime, time, timedelta, timezone
from typing import Any

import cbor2

from ._classes import name_of
from ._decoder import loads

# The start of version 1 of TypeScript's exact form: `[simple(0), 29(0), "typescript", 1, …`, and the value follows.
TYPESCRIPT = bytes.fromhex("85 e0 d81d00 6a") + b"typescript\x01"

_ARRAY_BUFFER, _TYPED_ARRAYS, _MAP = 64, range(65, 88), 259

_DAY, _TIME = r"\d{4}-\d\d-\d\d", r"\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)?"
# What `fromisoformat` takes beyond these depends on the version of Python, and that of the tests need not be the component's.
_ISO: dict[type, str] = {date: _DAY, time: _TIME, datetime: f"{_DAY}[T ]{_TIME}"}


def load_typescript(data: bytes) -> Any:
    return _plain(loads(data[len(TYPESCRIPT) :]))


def restore(value: Any, kind: Any) -> Any:
    """The object that Rust writes as this plain item, or else the item itself."""
    try:
        return _restored(value, kind)
    except (ArithmeticError, ValueError):
        # Its own text can have the value.
        raise ValueError(f"expected {kind.__name__}, found another {'text' if isinstance(value, str) else type(value).__name__}") from None


def _restored(value: Any, kind: Any) -> Any:
    name = name_of(kind)
    if isinstance(value, str):
        if kind in _ISO and re.fullmatch(_ISO[kind], value):
            # Python has no nanoseconds.
            return kind.fromisoformat(re.sub(r"\.\d+", lambda digits: digits[0].ljust(7, "0")[:7], value).replace("Z", "+00:00"))
        if name in ("uuid.UUID", "decimal.Decimal") or name.startswith(("ipaddress.", "pathlib.")):
            return kind(value)
    if name == "uuid.UUID" and isinstance(value, bytes):
        return kind(bytes=value)
    if kind in (bytes, bytearray) and isinstance(value, (bytes, list, tuple)) and set(map(type, value)) <= {int}:
        return kind(value)
    if isinstance(value, dict):
        if kind is timedelta and value.keys() == {"secs", "nanos"}:
            return timedelta(0, value["secs"], value["nanos"] // 1000)
        if kind is datetime and value.keys() == {"secs_since_epoch", "nanos_since_epoch"}:
            return datetime(1970, 1, 1, tzinfo=timezone.utc) + timedelta(0, value["secs_since_epoch"], value["nanos_since_epoch"] // 1000)
    return value


def unquote(key: str) -> object:
    """The number or truth value that Rust writes as this key under `json`, or else the key itself."""
    if number := re.fullmatch(r"-?(?:0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?", key):
        return float(key) if number.lastindex else int(key)
    return {"true": True, "false": False}.get(key, key)


def _plain(item: Any) -> Any:
    kind = type(item)
    if kind in (list, tuple, set, frozenset):
        return kind(map(_plain, item))
    if kind in (dict, cbor2.FrozenDict):
        entries = {_plain(key): _plain(value) for key, value in item.items()}
        if len(entries) != len(item):
            raise ValueError("it has a Map with keys that are equal in Python, such as null and undefined: store other keys in TypeScript")
        return kind(entries)
    if kind is not cbor2.CBORTag:
        return None if item is cbor2.undefined else item
    if item.tag in _TYPED_ARRAYS:
        raise ValueError("it has a typed array of TypeScript: store an ordinary array or a Uint8Array there")
    return _plain(item.value) if item.tag in (_ARRAY_BUFFER, _MAP) else cbor2.CBORTag(item.tag, _plain(item.value))
