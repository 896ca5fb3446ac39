"""Tells what a value has lost when it is read back."""

from __future__ import annotations

import dataclasses
import enum
from collections import defaultdict, deque
from collections.abc import Iterable
from contextlib import suppress
from itertools import repeat
from typing import Any, NamedTuple

from . import _models
from ._classes import SCALARS, attributes, hidden_attributes, is_same
from ._converters import Source, convert
from ._errors import EncodeError
from ._paths import quoted, step, walk
from ._reading import Reading
from ._types import field_types, named_classes
from ._values import decode, encode_exact, encode_given


class Loss(NamedTuple):
    """The class of a part, and the class that it comes back with. If they are the same, the part has lost data."""

    given: type
    read: type

    def is_equal(self) -> bool:
        """Whether an `IntEnum` or a `StrEnum` has become the value that it equals."""
        return issubclass(self.given, enum.Enum) and self.read in (int, str) and issubclass(self.given, self.read)


# Each with the path of one part that has it.
Losses = dict[Loss, str]

# An attribute or a key that its record does not declare.
UNDECLARED = Loss(object, object)

# Such an attribute of a class with `__post_init__`, which sets its attributes again at each read.
DERIVED = Loss(property, property)

# A part, what it comes back as, and its path.
_Pair = tuple[Any, Any, str]


class Derived:
    """The attributes that a read has given to records. The next read gives them again, so only a change of one is lost."""

    def __init__(self, value: object = None) -> None:
        # With the objects, so that no others get their ids.
        self._found = {_mark(part, name, item): item for part, _ in walk(value) for name, item in _hidden(part).items()}

    @staticmethod
    def may_exist(wanted: Any) -> bool:
        return any(hasattr(kind, "__post_init__") or getattr(kind, "__private_attributes__", None) for kind in named_classes(wanted).values())

    def has(self, record: object, name: str, item: object) -> bool:
        return bool(self._found) and _mark(record, name, item) in self._found


def _hidden(record: Any) -> dict[str, Any]:
    return _models.hidden(record) if _models.is_model(type(record)) else hidden_attributes(record) if dataclasses.is_dataclass(record) else {}


def _mark(record: object, name: str, item: object) -> tuple[type, str, object]:
    try:
        return type(record), name, encode_exact(item)
    except EncodeError:
        return type(record), name, id(item)


def described(found: Losses) -> str:
    """The first loss, for a message."""
    loss, path = next(iter(found.items()))
    if loss in (UNDECLARED, DERIVED):
        return f"{quoted([path])} is no field, and would be lost"
    return f"the {loss.given.__name__} at {quoted([path])} would come back {'changed' if loss.given is loss.read else f'as {loss.read.__name__}'}"


def losses_of(value: Any, data: bytes, wanted: Any, path: str = "", derived: Derived | None = None) -> Losses:
    """What `value` loses if it is stored as `data`. Raises `DecodeError` if the type cannot read that.

    The conversions that the type or a field of a dataclass asks for are no loss. Nor is what `__post_init__` does to the fields.
    """
    with Reading() as reading:
        read = decode(data, wanted)
        return {} if is_same(value, read) else _Comparison(reading, derived).run((_converted(value, wanted), read, path))


class _Comparison:
    def __init__(self, reading: Reading, derived: Derived | None) -> None:
        self._reading, self._derived = reading, derived or Derived()
        self._found: Losses = {}

    def run(self, first: _Pair) -> Losses:
        pairs = [first]
        while pairs:
            value, read, path = pairs.pop()
            if type(value) is int and type(read) is float:
                if value != read:
                    self._found.setdefault(Loss(int, int), path)
            elif type(value) is not type(read):
                self._found.setdefault(Loss(type(value), type(read)), path)
            pairs += self._pair_parts(value, read, path)
        return self._found

    def _pair_parts(self, value: Any, read: Any, path: str) -> Iterable[_Pair]:
        """It notes what is lost besides the parts."""
        kind: Any = type(value)
        reading = self._reading
        if kind not in SCALARS and dataclasses.is_dataclass(value):
            names = [field.name for field in dataclasses.fields(kind)]
            if kind is not type(read):
                return [(getattr(value, name), read[name], step(path, name)) for name in names if isinstance(read, dict) and name in read]
            self._compare_hidden(value, read, DERIVED if hasattr(kind, "__post_init__") else UNDECLARED, path)
            given, taken = (reading.as_read(it) if reading.record_of(it) else attributes(it) for it in (value, read))
            return [_pair_field(given[name], taken.get(name), field_types(read.__class__)[name], step(path, name)) for name in names if name in given]
        if _models.is_model(kind):
            return self._pair_models(value, read, path) if kind is read.__class__ else ()
        # The keys of a `TypedDict` are names, and those of another dictionary data.
        has_names = reading.record_of(read) is not None
        if not dataclasses.is_dataclass(read):
            value, read = reading.as_read(value), reading.as_read(read)
        setting = {deque: "maxlen", defaultdict: "default_factory"}.get(kind)
        if setting and kind is type(read) and getattr(value, setting) != getattr(read, setting):
            self._found.setdefault(Loss(kind, kind), path)
        if isinstance(value, dict) and isinstance(read, dict) and read.keys() < value.keys():
            self._found.setdefault(UNDECLARED, step(path, str(next(key for key in value if key not in read)) if has_names else "*"))
            return [(value[key], read[key], step(path, key if has_names else "*")) for key in read]
        ours, theirs = _parts(value), _parts(read)
        if ours is not None and theirs is not None and len(ours) == len(theirs):
            inner = step(path, "*" if isinstance(value, dict) else "[]")
            return zip(ours, theirs, [step(path, key) for key in read] * 2 if has_names and type(read) is dict else repeat(inner))
        if kind is type(read) and not is_same(value, read):
            self._found.setdefault(Loss(kind, kind), path)
        return ()

    def _pair_models(self, value: Any, read: Any, path: str) -> Iterable[_Pair]:
        """Which fields a model was given is no loss, as with `set`."""
        kind: Any = type(value)
        self._compare_hidden(value, read, DERIVED if value.__pydantic_private__ else UNDECLARED, path)
        fields = [_pair_field(vars(value).get(name), vars(read).get(name), wanted, step(path, name)) for name, wanted in field_types(kind).items()]
        return [*fields, (value.__pydantic_extra__ or {}, read.__pydantic_extra__ or {}, path)]

    def _compare_hidden(self, value: Any, read: Any, loss: Loss, path: str) -> None:
        theirs = _hidden(read)
        for name, item in _hidden(value).items():
            if not (name in theirs and is_same(item, theirs[name])) and not self._derived.has(value, name, item):
                self._found.setdefault(loss, step(path, name))


def _pair_field(value: Any, read: Any, declared: Any, path: str) -> _Pair:
    if is_same(value, read):
        # A default need not have the declared type.
        return None, None, path
    # A `Counter` in a field that is declared as a `dict` is no reason to make the record unreadable for other languages.
    is_dict = isinstance(value, dict) and type(read) is dict and declared not in (Any, object)
    return _converted(dict(value) if is_dict else value, declared), read, path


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
