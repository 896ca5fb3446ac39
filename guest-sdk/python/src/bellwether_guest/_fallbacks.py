"""Checks that an update stores no fallback: what a class puts in the place of stored data that it does not know.

A read restores the fields that `__post_init__` or a validator has assigned. But a copy of the record passes these again, and nothing tells
their work from that of the update's function. So the update fails if a new record has just the change that the class made at the read.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from ._classes import is_same
from ._errors import EncodeError
from ._paths import step, walk
from ._reading import Reading, noting
from ._values import decode, encode

_COLLECTIONS = (dict, list, tuple, set, frozenset, deque)


class _Field(NamedTuple):
    """A stored field that its class replaces. The forms are those of `_form`."""

    record: Any
    name: str
    path: str
    fallback: object
    # The items that the class drops, if the field is a collection.
    dropped: set[object]
    # Whether the class has dropped them in place, so that the function never sees them.
    is_hidden: bool

    def is_lost_in(self, record: object) -> bool:
        value = getattr(record, self.name, None)
        if self.dropped:
            return isinstance(value, _COLLECTIONS) and not self.dropped <= _items(value)
        return _form(value) == self.fallback


class Fallbacks:
    """Create it before the function of an update runs, because the function may change `value` in place."""

    def __init__(self, value: object, reading: Reading) -> None:
        self._reading = reading
        self._fields = list(_replaced(value, reading))

    def stored_in(self, data: bytes, wanted: Any, result: object) -> list[str]:
        """The paths of the stored data that has given way to a fallback."""
        return [*self._of_records(result), *self._of_enums(data, wanted, result)]

    def _of_records(self, result: object) -> Iterator[str]:
        if not self._fields:
            return
        parts = {id(part): part for part, _ in walk(result)}
        new = defaultdict(list)
        for part in parts.values():
            if self._reading.record_of(part) is None:
                new[type(part)].append(part)
        for field in self._fields:
            if id(field.record) in parts:
                is_lost = field.is_hidden and field.is_lost_in(field.record)
            else:
                is_lost = any(map(field.is_lost_in, new[type(field.record)])) and not _has_copy(field, new[type(field.record)])
            if is_lost:
                yield field.path

    def _of_enums(self, data: bytes, wanted: Any, result: object) -> Iterator[str]:
        """A merge keeps the other values that enums replace. It cannot pair the members of a set, or two keys that are read as one."""
        fallbacks = {id(member) for member, stored in self._reading.members if stored != repr(member.value)}
        if not fallbacks:
            return
        with noting() as reading:
            decode(data, wanted)
        lost = fallbacks & {id(member) for member, _ in self._reading.members - reading.members}
        for part, path in walk(result) if lost else ():
            if isinstance(part, (set, frozenset, dict)):
                inner = step(path, "*" if isinstance(part, dict) else "[]")
                yield from (step(inner, at) if at else inner for key in part for found, at in walk(key) if id(found) in lost)


def _has_copy(field: _Field, records: list[Any]) -> bool:
    """Whether one of them still has the stored value, as after `copy.deepcopy` or `model_copy`."""
    return not field.is_hidden and any(is_same(getattr(record, field.name), getattr(field.record, field.name)) for record in records)


def _replaced(value: object, reading: Reading) -> Iterator[_Field]:
    # A class that fills an empty field loses nothing.
    changes = [(record, name, stored, made) for record, name, stored, made in reading.checked if not (is_same(stored, made) or _is_empty(stored))]
    paths = {id(part): path for part, path in walk(value)} if changes else {}
    for record, name, stored, made in changes:
        # A union also builds records that it does not choose.
        if id(record) not in paths:
            continue
        is_in_place = getattr(record, name) is made
        # A class migrates a dictionary by moving its items to other fields.
        if is_in_place and isinstance(made, dict):
            continue
        is_collection = isinstance(stored, _COLLECTIONS) and isinstance(made, _COLLECTIONS)
        dropped = _items(stored) - _items(made) if is_collection else set()
        if dropped or (not is_collection and _form(stored) != _form(made)):
            yield _Field(record, name, step(paths[id(record)], name), _form(made), dropped, is_in_place)


def _is_empty(value: object) -> bool:
    return value is None or (type(value) in (str, int, float) and not value)


def _items(collection: Any) -> set[object]:
    return set(map(_form, collection.items() if isinstance(collection, dict) else collection))


def _form(value: object) -> object:
    """Equal for values that are stored alike, so that a mere conversion does not count. Nor does another spelling of a text."""
    if type(value) is str:
        value = value.strip().casefold()
    with suppress(EncodeError):
        return encode(value)
    return id(value)
