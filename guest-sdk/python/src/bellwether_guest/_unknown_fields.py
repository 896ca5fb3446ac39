"""Checks that an update keeps the unknown fields of the records that no merge reaches, such as the members of a set."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Any

from ._classes import hidden_attributes
from ._paths import step, walk
from ._reading import Reading
from ._values import decode, is_exact

# An unknown field: the id of its record, the record's class with the field's key, and its path.
_Field = tuple[int, tuple[type, object], str]


class UnknownFields:
    """Create it before the function of an update runs, because the function may change `value` in place."""

    def __init__(self, value: object, reading: Reading) -> None:
        self._reading = reading
        self._fields = list(_ignored(value, reading))

    def lost_in(self, data: bytes, wanted: Any, result: object, merged: Collection[int], placed: Collection[int]) -> Iterator[str]:
        """The paths of those that `data` lacks, unless the function has removed their record.

        `merged` has the ids of the records that a merge has found in the entry, and `placed` those that it has also found in the result.
        """
        if not self._fields:
            return
        parts = {id(part): part for part, _ in walk(result)}
        if all(at in merged and (at in placed or at not in parts) for at, *_ in self._fields):
            return
        with Reading() as reading:
            value = decode(data, wanted)
        now = [*_ignored(value, reading), *(_attributes(value) if is_exact(data) else ())]
        kept, before = (Counter(field for _, field, _ in fields) for fields in (now, self._fields))
        if before <= kept:
            return
        # A merge decides whether a dictionary still is the record that it was.
        staying = Counter(field for at, field, _ in self._fields if at in parts and not (at in merged and type(parts[at]) is dict))
        new_classes = {type(part) for at, part in parts.items() if self._reading.record_of(part) is None}
        emptier = Counter(path for *_, path in self._fields) - Counter(path for *_, path in now)
        for at, field, path in (found for found in self._fields if found[2] in emptier):
            # A new record may be a changed copy.
            may_be_copied = at not in parts and at not in merged and (field[0] if not hasattr(field[0], "__required_keys__") else dict) in new_classes
            if kept[field] < staying[field] or (may_be_copied and kept[field] < before[field]):
                yield path


def _attributes(value: object) -> Iterator[_Field]:
    """A dataclass that has its class in the exact form gets its unknown fields as attributes."""
    for part, path in walk(value):
        for name in hidden_attributes(part) if dataclasses.is_dataclass(part) else ():
            yield id(part), (type(part), name), step(path, name)


def _ignored(value: object, reading: Reading) -> Iterator[_Field]:
    for part, path in walk(value) if reading.ignored else ():
        for key in reading.ignored.get(id(part), ()):
            yield id(part), (reading.record_of(part) or dict, key), step(path, key if isinstance(key, str) else "*")
