"""Notes what records take from an entry, before their defaults and their `__post_init__` add to it or change it."""

from __future__ import annotations

import copy
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, NamedTuple

_CONTAINERS = (dict, list, tuple, set, deque, bytearray)


class _Note(NamedTuple):
    # It keeps the object alive, so that no other one gets its id.
    value: object
    parts: Any
    record: type | None = None


class Reading:
    def __init__(self) -> None:
        self._notes: dict[int, _Note] = {}

    def as_read(self, value: Any) -> Any:
        """A container with the items that it was read with, the fields that a record has read, or else the value itself."""
        return note.parts if (note := self._notes.get(id(value))) else value

    def record_of(self, value: object) -> type | None:
        return note.record if (note := self._notes.get(id(value))) else None

    def note_containers(self, fields: dict[str, Any]) -> None:
        """Call it before a class gets these fields, because the class can change them in place."""
        pending = list(fields.values())
        for value in pending:
            if isinstance(value, _CONTAINERS) and id(value) not in self._notes:
                self._notes[id(value)] = _Note(value, value if isinstance(value, tuple) else copy.copy(value))
                pending += value.values() if isinstance(value, dict) else value

    def note_record(self, value: object, record: type, fields: dict[str, Any]) -> None:
        self._notes[id(value)] = _Note(value, dict(fields), record)


current: ContextVar[Reading | None] = ContextVar("reading", default=None)


@contextmanager
def noting() -> Iterator[Reading]:
    """Only updates need the notes, so other reads do not pay for them."""
    token = current.set(reading := Reading())
    try:
        yield reading
    finally:
        current.reset(token)
