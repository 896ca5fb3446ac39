"""Notes what records take from an entry, before their defaults and their `__post_init__` add to it or change it."""

from __future__ import annotations

import copy
from collections import deque
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from typing import Any

from ._classes import SCALARS

_CONTAINERS = (dict, list, tuple, set, deque, bytearray)


class Reading:
    """The notes of the reads within its `with` block. Only updates need them, so other reads do not pay for them."""

    def __init__(self) -> None:
        # By the ids of the objects. The first has the keys that a record has ignored, if there are any.
        self.ignored: dict[int, list[object]] = {}
        # What classes have made of stored fields: the record, the field's name, the object that the class got, and the one that it left there.
        self.checked: list[tuple[Any, str, Any, Any]] = []
        # Within keys and sets: the members of enums that have a `_missing_`, each with the text of its stored value.
        self.members: list[tuple[Any, str]] = []
        self.open_keys = 0
        self._parts: dict[int, Any] = {}
        self._records: dict[int, type] = {}
        # It keeps the objects alive, so that no others get their ids.
        self._noted: list[object] = []

    def __enter__(self) -> Reading:  # noqa: PYI034 - Python 3.10 has no `Self`
        self._token = current.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        current.reset(self._token)

    def as_read(self, value: Any) -> Any:
        """A container with the items that it was read with, the fields that a record has read, or else the value itself."""
        return self._parts.get(id(value), value)

    def record_of(self, value: object) -> type | None:
        return self._records.get(id(value))

    def note_containers(self, fields: dict[str, Any]) -> None:
        """Call it before a class gets these fields, because the class can change them in place."""
        pending = list(fields.values())
        for value in pending:
            if type(value) not in SCALARS and isinstance(value, _CONTAINERS) and id(value) not in self._parts:
                self._parts[id(value)] = value.copy() if type(value) is list else value if isinstance(value, tuple) else copy.copy(value)
                self._noted.append(value)
                pending += value.values() if isinstance(value, dict) else value

    def note_member(self, member: object, stored: object) -> None:
        if self.open_keys:
            self.members.append((member, repr(stored)))

    def note_record(self, value: object, record: type, fields: dict[str, Any], entry: Mapping[Any, Any]) -> None:
        self._parts[id(value)], self._records[id(value)] = fields.copy(), record
        if len(fields) < len(entry):
            self.ignored[id(value)] = [key for key in entry if key not in fields]
        self._noted.append(value)


current: ContextVar[Reading | None] = ContextVar("reading", default=None)


def note_checked(record: object, fields: dict[str, Any]) -> None:
    """Call it after a class has checked these stored fields, and before they are restored."""
    if (reading := current.get()) is not None:
        for name, value in fields.items():
            if (made := getattr(record, name, value)) is not value or type(value) not in SCALARS:
                reading.checked.append((record, name, value, made))


def as_key(convert: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """For the converter of the keys of a dictionary, or of the members of a set."""

    def convert_key(value: Any) -> Any:
        if (reading := current.get()) is None:
            return convert(value)
        reading.open_keys += 1
        try:
            return convert(value)
        finally:
            reading.open_keys -= 1

    return convert_key
