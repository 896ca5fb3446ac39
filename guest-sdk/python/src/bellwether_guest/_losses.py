"""Tells what a value has lost when it is read back."""

from __future__ import annotations

import dataclasses
from collections import defaultdict, deque
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, NamedTuple

from . import _models
from ._classes import SCALARS, attributes, hidden_attributes, is_same
from ._converters import Source, convert
from ._reading import Reading
from ._types import field_types
from ._values import encode_given


class Loss(NamedTuple):
    """The class of a part, and the class that it comes back with. If they are the same, the part has lost data."""

    given: type
    read: type


# An attribute or a key that its record does not declare.
UNDECLARED = Loss(object, object)

# Such an attribute of a class with `__post_init__`, which sets its attributes again at each read.
DERIVED = Loss(property, property)


def losses(value: Any, read: Any, wanted: Any, reading: Reading) -> set[Loss]:
    """The conversions that the type or a field of a dataclass asks for are no loss. Nor is what `__post_init__` does to the fields."""
    found: set[Loss] = set()
    pairs = [] if is_same(value, read) else [(_converted(value, wanted), read)]
    while pairs:
        value, read = pairs.pop()
        if type(value) is int and type(read) is float:
            if value != read:
                found.add(Loss(int, int))
        elif type(value) is not type(read):
            found.add(Loss(type(value), type(read)))
        pairs += _pair_parts(value, read, found, reading)
    return found


def _pair_parts(value: Any, read: Any, found: set[Loss], reading: Reading) -> Iterable[tuple[Any, Any]]:
    """Adds to `found` what is lost besides the parts."""
    kind: Any = type(value)
    if kind not in SCALARS and dataclasses.is_dataclass(value):
        names = [field.name for field in dataclasses.fields(kind)]
        if kind is not type(read):
            return [(getattr(value, name), read[name]) for name in names if isinstance(read, dict) and name in read]
        if not all(hasattr(read, name) and is_same(part, getattr(read, name)) for name, part in hidden_attributes(value).items()):
            found.add(DERIVED if hasattr(kind, "__post_init__") else UNDECLARED)
        given, taken = (reading.as_read(it) if reading.record_of(it) else attributes(it) for it in (value, read))
        return [_pair_field(given[name], taken.get(name), field_types(read.__class__)[name]) for name in names if name in given]
    if _models.is_model(kind):
        return _pair_models(value, read, found)
    if not dataclasses.is_dataclass(read):
        value, read = reading.as_read(value), reading.as_read(read)
    setting = {deque: "maxlen", defaultdict: "default_factory"}.get(kind)
    if setting and kind is type(read) and getattr(value, setting) != getattr(read, setting):
        found.add(Loss(kind, kind))
    if isinstance(value, dict) and isinstance(read, dict) and read.keys() < value.keys():
        found.add(UNDECLARED)
        return [(value[key], read[key]) for key in read]
    ours, theirs = _parts(value), _parts(read)
    if ours is not None and theirs is not None and len(ours) == len(theirs):
        return zip(ours, theirs)
    if kind is type(read) and not is_same(value, read):
        found.add(Loss(kind, kind))
    return ()


def _pair_models(value: Any, read: Any, found: set[Loss]) -> Iterable[tuple[Any, Any]]:
    """Which fields a model was given is no loss, as with `set`."""
    kind: Any = type(value)
    if kind is not read.__class__:
        return ()
    if not is_same(_models.hidden(value), _models.hidden(read)):
        found.add(DERIVED if value.__pydantic_private__ else UNDECLARED)
    fields = [_pair_field(vars(value).get(name), vars(read).get(name), declared) for name, declared in field_types(kind).items()]
    return [*fields, (value.__pydantic_extra__ or {}, read.__pydantic_extra__ or {})]


def _pair_field(value: Any, read: Any, declared: Any) -> tuple[Any, Any]:
    # A `Counter` in a field that is declared as a `dict` is no reason to make the record unreadable for other languages.
    is_dict = isinstance(value, dict) and type(read) is dict and declared not in (Any, object)
    return _converted(dict(value) if is_dict else value, declared), read


def _parts(value: Any) -> list[Any] | None:
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, (set, frozenset)):
        return sorted(value, key=encode_given)
    return list(value) if isinstance(value, (list, tuple, deque)) else None


def _converted(value: Any, wanted: Any) -> Any:
    # Any exception, because `__post_init__` can refuse a value in its own way.
    with suppress(Exception):
        return convert(value, wanted, Source.EXACT)
    return value
