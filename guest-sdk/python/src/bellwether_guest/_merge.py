"""Adds to the result of an update the fields that its reader has ignored, and the stored form of what is unchanged."""

from __future__ import annotations

import dataclasses
from collections import Counter, defaultdict, deque
from collections.abc import Iterator
from contextlib import suppress

from ._items import Item, array_of, map_of
from ._types import Source, convert, read_fields
from ._values import decode


def merge(stored: Item, read: Item, result: Item) -> Item:
    """`read` is what the reader has taken from `stored`. It has no defaults, and nothing that `__post_init__` has done."""
    if read.data == result.data:
        return stored
    kept, old, new = stored.parts, read.parts, result.parts
    if isinstance(kept, dict) and isinstance(old, dict) and isinstance(new, dict):
        ignored = kept.keys() - old.keys()
        keeps_ignored = ignored and read.record and _is_instance(result, read.record)
        fields = {key: item for key, item in kept.items() if key in new or (keeps_ignored and key in ignored)}
        fields |= {key: merge(kept[key], old[key], item) if key in kept and key in old else item for key, item in new.items()}
        # A reader sees the order of a dictionary.
        if not dataclasses.is_dataclass(result.source) and [key for key in fields if key in new] != list(new):
            fields = new | fields
        return map_of(fields, stored.prefix if read.prefix == result.prefix else result.prefix)
    if isinstance(kept, list) and isinstance(old, list) and isinstance(new, list) and len(kept) == len(old):
        return array_of([item if at is None else merge(kept[at], old[at], item) for item, at in zip(new, _origins(kept, old, new))])
    return result


def _is_instance(item: Item, record: type) -> bool:
    """A dictionary has no class to tell the members of a union apart, so its fields decide. They can have their classes or their plain form."""
    if isinstance(item.source, dict) and item.source.keys() <= read_fields(record).keys():
        # Any exception, because `__post_init__` can refuse a value in its own way.
        with suppress(Exception):
            convert(item.source, record, Source.EXACT)
            return True
        with suppress(Exception):
            decode(item.data, record)
            return True
    return type(item.source) is record


def _origins(kept: list[Item], old: list[Item], new: list[Item]) -> Iterator[int | None]:
    """For each new item of a list, the former place of the same object, or else of an equal one."""
    places = {id(item.source): at for at, item in enumerate(old) if item.source is not None}
    same = [places.pop(id(item.source), None) for item in new]
    equal: defaultdict[bytes, deque[int]] = defaultdict(deque)
    for place in sorted(set(range(len(old))).difference(same)):
        equal[old[place].given].append(place)
    # Of items that look the same to the reader, nothing tells which one the function has removed.
    for data, count in Counter(item.data for item, at in zip(new, same) if at is None).items():
        if count < len(equal[data]) and len({kept[at].data for at in equal[data]}) > 1:
            del equal[data]
    return (equal[item.data].popleft() if at is None and equal[item.data] else at for item, at in zip(new, same))
