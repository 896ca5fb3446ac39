"""Checks that an update stores no fallback: what a class puts in the place of stored data that it does not know.

A read restores the fields that `__post_init__` or a validator has assigned. But a copy of the record passes these again, and nothing tells
their work from that of the update's function. So the update fails if a new record has just the change that the class made at the read.
No read undoes a change in place, such as removing a key. The update fails if its result lacks the data that such a change has dropped.
"""

from __future__ import annotations

import dataclasses
import functools
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from . import _models
from ._classes import CACHED_TYPES, SCALARS, is_same
from ._errors import EncodeError
from ._model_readers import rebuilt
from ._paths import fields, step, walk
from ._reading import Reading
from ._values import decode, encode, encode_exact

_COLLECTIONS = (dict, list, tuple, set, frozenset, deque)

# A part of a value: the forms of the keys that lead to it, with `None` for an item of a list, and its own form.
_Fact = tuple[tuple[object, ...], object]


class _Field(NamedTuple):
    """A stored field that its class replaces. The forms are those of `_form`."""

    record: Any
    name: str
    path: str
    fallback: object
    # The parts that the class drops, if the field keeps others.
    dropped: set[_Fact]
    # Whether the read has kept that change, so that the function never sees the stored data.
    is_hidden: bool

    def is_lost_in(self, record: object) -> bool:
        value = getattr(record, self.name, None)
        if self.dropped:
            return type(value) not in SCALARS and not self.dropped <= set(_facts(value))
        return _form(value) == self.fallback


class Fallbacks:
    """Create it before the function of an update runs, because the function may change `value` in place."""

    def __init__(self, value: object, reading: Reading, *, is_exact: bool) -> None:
        self._reading = reading
        # It also keeps the parts alive, so that no others get their ids.
        self._old = {id(part): (part, path) for part, path in walk(value)} if is_exact else {}
        checked = reading.checked.copy()
        for part, _ in self._old.values():
            checked += () if reading.record_of(part) else _checked_copy(part)
        self._fields: list[_Field] = []
        if changes := [change for change in checked if _may_differ(*change[2:], reading)]:
            self._old = self._old or {id(part): (part, path) for part, path in walk(value)}
            # A union also builds records that it does not choose.
            self._fields = [field for change in changes if id(change[0]) in self._old for field in self._replaced(*change)]

    def stored_in(self, data: bytes, wanted: Any, result: object) -> list[str]:
        """The paths of the stored data that has given way to a fallback."""
        return [*self._of_records(result), *self._of_enums(data, wanted, result)]

    def _replaced(self, record: Any, name: str, given: Any, made: Any) -> Iterator[_Field]:
        path, seen = step(self._old[id(record)][1], name), getattr(record, name)
        for value in (seen,) if made is seen else (seen, made):
            if value is given or (isinstance(given, _COLLECTIONS) and isinstance(value, _COLLECTIONS)):
                if dropped := _dropped(record, name, given, value, self._reading):
                    yield _Field(record, name, path, None, dropped, value is seen)
            elif _form(given) != _form(value):
                yield _Field(record, name, path, _form(value), set(), value is seen)

    def _of_records(self, result: object) -> Iterator[str]:
        if not self._fields:
            return
        parts = {id(part): part for part, _ in walk(result)}
        new = defaultdict(list)
        for part in parts.values():
            if id(part) not in self._old:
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
        with Reading() as reading:
            decode(data, wanted)
        lost = fallbacks & {id(member) for member, _ in Counter(self._reading.members) - Counter(reading.members)}
        for part, path in walk(result) if lost else ():
            if isinstance(part, (set, frozenset, dict)):
                inner = step(path, "*" if isinstance(part, dict) else "[]")
                yield from (step(inner, at) if at else inner for key in part for found, at in walk(key) if id(found) in lost)


def _has_copy(field: _Field, records: list[Any]) -> bool:
    """Whether one of them still has the stored value, as after `copy.deepcopy` or `model_copy`."""
    return not field.is_hidden and any(is_same(getattr(record, field.name), getattr(field.record, field.name)) for record in records)


def _checked_copy(record: Any) -> Iterator[tuple[Any, str, Any, Any]]:
    """As `Reading.checked`, for an object of the exact form. A read does not run the checks of its class, but a copy does."""
    if (made := rebuilt(record)) is not None:
        for name, field in _declared(record.__class__).items():
            if getattr(field, "init", None) is not False:
                yield record, name, getattr(record, name), getattr(made, name)


def _may_differ(given: Any, made: Any, reading: Reading) -> bool:
    # A class that fills in a `None` loses nothing.
    if given is None or not (given is made or is_same(given, made)):
        return given is not None
    return not all(is_same(_parts(part, reading), _parts(part)) for part, _ in walk(given))


def _dropped(record: Any, name: str, given: Any, made: Any, reading: Reading) -> set[_Fact]:
    """The stored parts of a field that `made` lacks. A part that the class has moved to another field or collection is not dropped."""
    left = set(_facts(made))
    filled = {keys for keys, _ in left}
    lacking = {(keys, form) for keys, form in set(_facts(given, reading)) - left if form is not None or keys not in filled}
    places = defaultdict(set)
    for keys, form in set(_facts(record)) - set(_facts(record, reading)) if lacking else ():
        places[form].add(keys[:-1])
    return {(keys, form) for keys, form in lacking if places[form] <= {(_form(name), *keys[:-1])}}


def _facts(value: Any, reading: Reading | None = None, keys: tuple[object, ...] = (), around: tuple[int, ...] = ()) -> Iterator[_Fact]:
    """With `reading`, those that the value was read with."""
    parts = _parts(value, reading)
    if not isinstance(parts, _COLLECTIONS):
        yield keys, None if value is None else _form(value)
    elif id(value) not in around:
        yield keys, _COLLECTIONS
        for key, item in parts.items() if isinstance(parts, dict) else ():
            yield from _facts(item, reading, (*keys, _form(key)), (*around, id(value)))
        for item in () if isinstance(parts, dict) else parts:
            # Also as a whole, because other items can have each of its parts.
            yield (*keys, None), _form(item)
            yield from _facts(item, reading, (*keys, None), (*around, id(value)))


def _parts(value: Any, reading: Reading | None = None) -> Any:
    """The fields of a record, or else the value itself. With `reading`, they are as they were read, along with the defaults."""
    read = reading.as_read(value) if reading else value
    if not (declared := _declared(value.__class__)):
        return read
    now = fields(value)
    # An entry with an `InitVar` has another writer, and the class has yet to move that value into the fields.
    if read is value or not read.keys() <= now.keys():
        return now
    return {key: read.get(key, part) for key, part in now.items() if key in read or (key in declared and part is declared[key].default)}


@functools.lru_cache(CACHED_TYPES)
def _declared(kind: Any) -> Mapping[str, Any]:
    if _models.is_model(kind):
        return _models.fields_of(kind)
    return {field.name: field for field in dataclasses.fields(kind)} if dataclasses.is_dataclass(kind) else {}


def _form(value: object) -> object:
    """Equal for values that are stored alike, so that a mere conversion does not count."""
    for encoder in (encode, encode_exact):
        with suppress(EncodeError):
            return encoder(value)
    return id(value)
