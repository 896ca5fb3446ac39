"""A guest that writes plain values of `wit/values.json`, or reads those that a language has written. It replaces `app.py` of a new guest."""

import sys
from datetime import datetime, timezone
from typing import Any
from uuid import UUID

from bellwether_guest import MISSING, Cache, exports, lock

VALUES: dict[str, object] = {
    "null": None,
    "boolean": True,
    "zero": 0,
    "negative": -1000,
    "largest-safe-integer": 2**53 - 1,
    "unsafe-integer": 2**53 + 1,
    "largest-i64": 2**63 - 1,
    "smallest-i64": -(2**63),
    "largest-u64": 2**64 - 1,
    "half": 0.5,
    "tenth": 0.1,
    "empty-text": "",
    "text": "Grüß 🐑",
    "empty-bytes": b"",
    "bytes": b"\x00\xff",
    "empty-list": [],
    "list": [1, "a", None, b"\x01"],
    "empty-map": {},
    "record": {"note": None, "id": 7},
    "integer-keys": {1: "a"},
}

# Each language has another form for these.
TYPED = (datetime(2026, 1, 2, 3, 4, tzinfo=timezone.utc), UUID(int=7), {1, 2})

values = Cache("values")


def is_same(found: Any, expected: Any) -> bool:
    """Stricter than `==`, for which 1, 1.0 and True are equal."""
    if type(found) is not type(expected):
        return False
    if isinstance(expected, dict):
        return is_same(*([[key, entries[key]] for key in sorted(entries, key=repr)] for entries in (found, expected)))
    if isinstance(expected, list):
        return len(found) == len(expected) and all(map(is_same, found, expected))
    return bool(found == expected)


def write() -> None:
    values.get_or_compute("python:typed", lambda: TYPED)
    for name, value in VALUES.items():
        values.set(f"python:{name}", value)
        values.set("python", name, content=value)


def read(language: str) -> None:
    if (typed := values.get(f"{language}:typed", type=tuple[datetime, UUID, set[int]])) != TYPED:
        sys.exit(f"the typed values of {language} are {typed!r}")
    for name, value in VALUES.items():
        if not is_same(found := values.get(f"{language}:{name}", MISSING), value):
            sys.exit(f"the value {name} of {language} is {found!r}, and not {value!r}")
        if (found := values.get(language, MISSING, content=value)) != name:
            sys.exit(f"the content {name} of {language} leads to {found!r}")
    print(f"{len(VALUES)} values read")


def count() -> None:
    for _ in range(50):
        values.increment("sum")
        with lock("turns") as guard:
            values.update("sum", lambda total: total + 1, 0, type=int, guard=guard)
            values.set("turns", values.get("turns", 0, type=int) + 1)


def main() -> None:
    match sys.argv[1:]:
        case ["write"]:
            write()
        case ["read", language]:
            read(language)
        case ["count"]:
            count()
        case _:
            sys.exit("give the arguments `write`, `read LANGUAGE` or `count`")


Run = exports.program(main)
