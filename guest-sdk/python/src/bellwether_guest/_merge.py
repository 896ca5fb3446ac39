"""Adds to the result of an update the fields that its reader has ignored, and the stored form of what is unchanged.

Unchanged data keeps its stored bytes, even if an enum reads it through `_missing_` or `__post_init__` assigns it again. A change that
`__post_init__` makes in place, such as appending to a list, is stored at every update. `tests/test_value_rules.py` shows the other rules.
"""

from __future__ import annotations

import dataclasses
from collections import Counter, defaultdict, deque
from collections.abc import Iterator
from contextlib import suppress

from ._converters import Source, convert
from ._items import TEXT, Array, Container, Map, Member, array_of, major_of, map_of
from ._models import is_model
from ._types import read_fields
from ._values import decode

# The keys of fields, and what stands for an item of a list or of a dictionary.
Path = tuple[bytes | str, ...]


def merge(stored: bytes, read: bytes, result: bytes, lost: list[Path], path: Path = ()) -> bytes:
    """`read` is what the reader has taken from `stored`. It has no defaults, and nothing that `__post_init__` has done.

    `lost` gets the data that the reader has not seen, and that has no certain place in the result.
    """
    if read == result:
        return stored
    if isinstance(stored, Map) and isinstance(read, Map) and isinstance(result, Map):
        kept, old, new = stored.parts, read.parts, result.parts
        ignored = kept.keys() - old.keys()
        keeps_ignored = ignored and read.record and _is_instance(result, read.record)
        fields = {key: item for key, item in kept.items() if key in new or (keeps_ignored and key in ignored)}
        for key, item in new.items():
            fields[key] = merge(kept[key], old[key], item, lost, (*path, key if read.record else "*")) if key in kept and key in old else item
        # A reader sees the order of a dictionary.
        is_object = dataclasses.is_dataclass(result.source) or is_model(type(result.source))
        if not is_object and [key for key in fields if key in new] != list(new):
            fields = new | fields
        return map_of(fields, stored.prefix if read.prefix == result.prefix else result.prefix)
    if isinstance(stored, Array) and isinstance(read, Array) and isinstance(result, Array) and len(stored.parts) == len(read.parts):
        origins, path = list(_origins(stored.parts, read, result.parts)), (*path, "[]")
        # A new item may be a changed copy, which is written whole.
        for place in sorted(set(range(len(read.parts))).difference(origins)) if None in origins else ():
            lost += unseen(stored.parts[place], read.parts[place], path)
        return array_of(
            [item if at is None else merge(stored.parts[at], read.parts[at], item, lost, path) for item, at in zip(result.parts, origins)]
        )
    return result


def unseen(stored: bytes, read: bytes, path: Path = ()) -> Iterator[Path]:
    """The fields that a record has ignored, and the values that an enum has replaced."""
    if stored == read:
        return
    if isinstance(read, Member):
        yield path
    elif isinstance(stored, Map) and isinstance(read, Map):
        for key, item in stored.parts.items():
            if key in read.parts:
                yield from unseen(item, read.parts[key], (*path, key if read.record else "*"))
            elif read.record:
                yield (*path, key)
    elif isinstance(stored, Array) and isinstance(read, Array):
        for item, taken in zip(stored.parts, read.parts):
            yield from unseen(item, taken, (*path, "[]"))


def text_of(path: Path) -> str:
    """For a message, such as `items[].plan`. Only a text is the name of a field."""
    steps = [step if isinstance(step, str) else decode(bytes(step)) if major_of(step) == TEXT else "*" for step in path]
    return ".".join(steps).replace(".[]", "[]")


def _is_instance(item: Map, record: type) -> bool:
    """A dictionary has no class to tell the members of a union apart, so its fields decide. They can have their classes or their plain form."""
    if isinstance(item.source, dict) and item.source.keys() <= read_fields(record).keys():
        # Any exception, because `__post_init__` can refuse a value in its own way.
        with suppress(Exception):
            convert(item.source, record, Source.EXACT)
            return True
        with suppress(Exception):
            decode(bytes(item), record)
            return True
    return type(item.source) is record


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
