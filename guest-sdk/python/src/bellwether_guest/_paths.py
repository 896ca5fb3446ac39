"""Finds the parts of a value, and names their places for messages.

A path such as `rooms.*.members[].note` has the names of fields. It has `*` for the key of a dictionary, because a key can be data.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import repeat
from types import SimpleNamespace
from typing import Any

from . import _models
from ._classes import SCALARS, attributes, field_names

_MAX_PATHS = 8


def step(path: str, name: str) -> str:
    return path + name if name == "[]" or not path else f"{path}.{name}"


def quoted(paths: Iterable[str]) -> str:
    distinct = list(dict.fromkeys(paths))
    return ", ".join(f"`{path}`" if path else "the top level" for path in distinct[:_MAX_PATHS]) + " and more" * (len(distinct) > _MAX_PATHS)


def fields(record: Any) -> dict[str, Any]:
    """The parts of an object that its plain form can have."""
    kind: type = type(record)
    if _models.is_model(kind):
        return _models.entries(record, _models.Unset.ALL)
    return {name: getattr(record, name, None) for name in field_names(kind)}


def all_attributes(record: Any) -> dict[str, Any]:
    """The parts of an object that its exact form can have."""
    kind: type = type(record)
    if _models.is_model(kind):
        return fields(record) | _models.hidden(record)
    return attributes(record) if dataclasses.is_dataclass(kind) or kind is SimpleNamespace else {}


def walk(value: object, parts_of: Callable[[Any], dict[str, Any]] = fields) -> Iterator[tuple[Any, str]]:
    """Each part that is no scalar, once, with its path. `parts_of` takes apart what is no container."""
    # It also keeps the parts alive, so that no others get their ids.
    found: list[tuple[Any, str]] = [] if type(value) in SCALARS else [(value, "")]
    seen = {id(value)}
    for part, path in found:
        yield part, path
        inner: Iterable[tuple[str, Any]]
        if isinstance(part, dict):
            inner = zip(repeat("*"), (*part, *dict.values(part)))
        elif isinstance(part, (list, tuple, set, frozenset, deque)):
            inner = zip(repeat("[]"), part)
        else:
            inner = parts_of(part).items()
        for name, item in inner:
            if type(item) not in SCALARS and id(item) not in seen:
                seen.add(id(item))
                found.append((item, step(path, name)))
