"""Adds to the result of an update the fields that its reader has ignored, and the stored form of what is unchanged.

Unchanged data keeps its stored bytes, even if an enum reads it through `_missing_` or `__post_init__` assigns it again. What
`__post_init__` adds or moves in place is stored. `_fallbacks` refuses an update if it drops or replaces stored data.
`tests/test_value_rules.py` shows the other rules.
"""

from __future__ import annotations

import dataclasses
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterator
from contextlib import suppress

from ._converters import Source, convert
from ._items import TEXT, Array, Container, Map, Member, array_of, major_of, map_of
from ._models import is_model
from ._types import read_fields
from ._values import decode

# The keys of fields, and what stands for an item of a list or of a dictionary.
Path = tuple[bytes | str, ...]


class Merge:
    """`read` is what the reader has taken from `stored`. It has no defaults, and nothing that `__post_init__` has done."""

    def __init__(self, stored: bytes, read: bytes) -> None:
        self._stored, self._read = stored, read
        # By their ids: the records, each as it is stored and as it was read. It is empty if the reader has seen everything.
        self.records: dict[int, tuple[bytes, Map]] = {}
        # The data that the reader has not seen, and that has no certain place in the result.
        self.lost: list[Path] = []
        # The ids of those records that the result still has. Each takes its data along, wherever it moves.
        self.staying: set[int] = set()
        if any(_unseen(stored, read, (), ())):
            self._find_records(stored, read)

    def run(self, result: bytes) -> bytes:
        parts = [result] if self.records else []
        for part in parts:
            parts += part.parts.values() if isinstance(part, Map) else part.parts if isinstance(part, Array) else ()
        self.staying = {id(part.source) for part in parts if isinstance(part, Map)} & self.records.keys()
        return self._merge(self._stored, self._read, result, ())

    def all_unseen(self) -> list[Path]:
        return list(_unseen(self._stored, self._read, (), ()))

    def _find_records(self, stored: bytes, read: bytes) -> None:
        if isinstance(stored, Map) and isinstance(read, Map):
            if read.record:
                self.records[id(read.source)] = stored, read
            for key in stored.parts.keys() & read.parts.keys():
                self._find_records(stored.parts[key], read.parts[key])
        elif isinstance(stored, Array) and isinstance(read, Array) and len(stored.parts) == len(read.parts):
            for item, taken in zip(stored.parts, read.parts):
                self._find_records(item, taken)

    def _merge(self, stored: bytes, read: bytes, result: bytes, path: Path) -> bytes:
        if isinstance(result, Map) and id(result.source) in self.staying:
            stored, read = self.records[id(result.source)]
        if read == result:
            return stored
        if isinstance(stored, Map) and isinstance(read, Map) and isinstance(result, Map):
            return self._merge_maps(stored, read, result, path)
        if isinstance(stored, Array) and isinstance(read, Array) and isinstance(result, Array) and len(stored.parts) == len(read.parts):
            origins, path = list(_origins(stored.parts, read, result.parts)), (*path, "[]")
            # A new item may be a changed copy, which is written whole.
            if any(at is None and not self._is_known(item) for item, at in zip(result.parts, origins)):
                for place in sorted(set(range(len(read.parts))).difference(origins)):
                    self.lost += _unseen(stored.parts[place], read.parts[place], path, self.staying)
            pairs = zip(result.parts, origins)
            return array_of(
                [self._placed(item, path) if at is None else self._merge(stored.parts[at], read.parts[at], item, path) for item, at in pairs]
            )
        return self._placed(result, path)

    def _merge_maps(self, stored: Map, read: Map, result: Map, path: Path) -> bytes:
        kept, old, new = stored.parts, read.parts, result.parts
        ignored = kept.keys() - old.keys()
        keeps_ignored = ignored and read.record and _is_instance(result, read.record)
        if ignored and read.record and not keeps_ignored and isinstance(result.source, dict) and _converts(result.source, read.record):
            # It has further keys, so it may be the same record or another member of a union.
            self.lost += [(*path, key) for key in kept if key in ignored and key not in new]
        fields = {key: item for key, item in kept.items() if key in new or (keeps_ignored and key in ignored)}
        for key, item in new.items():
            inner = (*path, key if read.record else "*")
            fields[key] = self._merge(kept[key], old[key], item, inner) if key in kept and key in old else self._placed(item, inner)
        if self.records and not read.record and (added := {item for key, item in new.items() if key not in old and not self._is_known(item)}):
            # An equal item under a new key may be a copy that has moved.
            for key in (key for key, item in old.items() if key in kept and key not in new and item in added):
                self.lost += _unseen(kept[key], old[key], (*path, "*"), self.staying)
        # A reader sees the order of a dictionary.
        is_object = dataclasses.is_dataclass(result.source) or is_model(type(result.source))
        if not is_object and [key for key in fields if key in new] != list(new):
            fields = new | fields
        return map_of(fields, stored.prefix if read.prefix == result.prefix else result.prefix)

    def _placed(self, item: bytes, path: Path) -> bytes:
        """An item that has no stored one in its place. Records can have moved into it."""
        if self._is_known(item):
            return self._merge(b"", b"", item, path)
        if self.staying and isinstance(item, Map):
            return map_of({key: self._placed(part, (*path, key if item.record else "*")) for key, part in item.parts.items()}, item.prefix)
        if self.staying and isinstance(item, Array):
            return array_of([self._placed(part, (*path, "[]")) for part in item.parts])
        return item

    def _is_known(self, item: bytes) -> bool:
        return isinstance(item, Map) and id(item.source) in self.staying


def _unseen(stored: bytes, read: bytes, path: Path, staying: Collection[int]) -> Iterator[Path]:
    """The fields that a record has ignored, and the values that an enum has replaced. Those within the records `staying` do not count."""
    if stored == read:
        return
    if isinstance(read, Member):
        yield path
    elif isinstance(stored, Map) and isinstance(read, Map) and id(read.source) not in staying:
        for key, item in stored.parts.items():
            if key in read.parts:
                yield from _unseen(item, read.parts[key], (*path, key if read.record else "*"), staying)
            elif read.record:
                yield (*path, key)
    elif isinstance(stored, Array) and isinstance(read, Array):
        for item, taken in zip(stored.parts, read.parts):
            yield from _unseen(item, taken, (*path, "[]"), staying)


def text_of(path: Path) -> str:
    """For a message, such as `items[].plan`. Only a text is the name of a field."""
    steps = [step if isinstance(step, str) else decode(bytes(step)) if major_of(step) == TEXT else "*" for step in path]
    return ".".join(steps).replace(".[]", "[]")


def _is_instance(item: Map, record: type) -> bool:
    """A dictionary has no class to tell the members of a union apart, so its fields decide. They can have their classes or their plain form."""
    if isinstance(item.source, dict) and item.source.keys() <= read_fields(record).keys():
        if _converts(item.source, record):
            return True
        with suppress(Exception):
            decode(bytes(item), record)
            return True
    return type(item.source) is record


def _converts(fields: dict[object, object], record: type) -> bool:
    # Any exception, because `__post_init__` can refuse a value in its own way.
    with suppress(Exception):
        convert(fields, record, Source.EXACT)
        return True
    return False


def _origins(kept: list[bytes], old: Array, new: list[bytes]) -> Iterator[int | None]:
    """For each new item of a list, the former place of the same object, or else of an equal one."""
    places = {id(item.source): at for at, item in enumerate(old.parts) if isinstance(item, Container)}
    same = [places.pop(id(item.source), None) if isinstance(item, Container) else None for item in new]
    equal: defaultdict[bytes, deque[int]] = defaultdict(deque)
    for place in sorted(set(range(len(kept))).difference(same)):
        equal[old.given[place]].append(place)
    # Of items that look the same to the reader, nothing tells which one the function has removed.
    for data, count in Counter(item for item, at in zip(new, same) if at is None).items():
        if count < len(equal[data]) and len({kept[at] for at in equal[data]}) > 1:
            del equal[data]
    return (equal[item].popleft() if at is None and equal[item] else at for item, at in zip(new, same))
