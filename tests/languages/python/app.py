"""A guest that writes the values of `values.tsv`, or reads those that a language has written. It replaces `app.py` of a new guest."""

import sys
from typing import Any

from bellwether_guest import MISSING, Cache, exports, lock

VALUES: dict[str, object] = {
    "null": None,
    "true": True,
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
    "bytes": b"\x00\xff\x80",
    "empty-list": [],
    "list": [1, "a", None, b"\x01"],
    "empty-map": {},
    "record": {"id": 2**53 + 1, "tags": ["a", "b"], "blob": b"\x01\x02", "note": None},
    "integer-keys": {2: "b", 1: "a"},
}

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
    for name, value in VALUES.items():
        values.set(f"python:{name}", value)
        values.set("python", name, content=value)


def read(language: str) -> None:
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
