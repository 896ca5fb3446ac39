"""Turns the arguments of a cached function into the content of its entry, so that different arguments are different contents.

An argument has the plain form of CBOR if no other argument can have that form: its class is the only one of its shape that the annotation
names, or there is none such and it is the built-in class of that shape. All others are marked with their class, and have all their data.
"""

from __future__ import annotations

import dataclasses
import enum
import re
import typing
from collections import Counter, OrderedDict, defaultdict
from contextlib import suppress
from datetime import datetime, timezone, tzinfo
from typing import Any

import cbor2

from ._classes import MAX_DEPTH, OBJECT_TAG, PLAIN, SCALARS, attributes, hidden_attributes, is_plain, name_of, split
from ._errors import InvalidError
from ._types import LISTS, MAPS, SETS, choices, field_types, is_record, named_classes, substitute, tuple_types
from ._values import encode

# For each class, the built-in one that has the same form in CBOR.
_SHAPES: dict[type, type] = {bool: bool, int: int, float: float, str: str, bytes: bytes, bytearray: bytes, type(None): type(None)}
_SHAPES |= {list: list, tuple: list, dict: dict, set: set, frozenset: set}

# Each of these has a tag of CBOR to itself, which holds all its data.
_TAGGED = {"builtins.complex", "datetime.date", "fractions.Fraction", "ipaddress.IPv4Address", "ipaddress.IPv4Network", "uuid.UUID"}


def describe(value: Any, declared: Any = Any, depth: int = 0) -> Any:
    """What `encode_described` is to encode for an argument. It is hashable where it can be within a key of a map."""
    kind = type(value)
    if kind in SCALARS and (declared is kind or declared is Any):
        return value
    if depth > MAX_DEPTH:
        raise ValueError("it is nested too deeply, or contains itself")
    # A search at each level would repeat the work. Level 1 has the members of `*args` and `**kwargs`.
    if (depth <= 1 and kind in PLAIN and is_plain(value) and _is_plain_type(declared)) or _has_own_tag(value):
        return value
    shape = _shape_of(value)
    rivals = [choice for choice in choices(declared) if shape in _shapes(choice)]
    classes = {_class(choice) for choice in rivals}
    # A factory makes many classes of one name, and as many functions with that annotation.
    is_local = "<locals>" in kind.__qualname__
    if shape is not None and kind is (classes.pop() if len(classes) == 1 else shape) and not is_local and not _hides_data(value):
        return _plain(value, shape, rivals[0] if len(rivals) == 1 else Any, depth + 1)
    return cbor2.CBORTag(OBJECT_TAG, (kind, _parts(value, depth + 1)))


def _is_plain_type(declared: Any) -> bool:
    """Whether it names no class that could claim the form of a built-in one."""
    try:
        return declared is Any or PLAIN.issuperset(map(_class, named_classes(declared).values()))
    except InvalidError:
        return False


def _has_own_tag(value: Any) -> bool:
    name = name_of(type(value))
    if name == "datetime.datetime":
        return type(value.tzinfo) is timezone and len(split(value.tzinfo) or ()) == 1 and not value.fold
    if name == "decimal.Decimal":
        return bool(value.is_finite() and not (value.is_zero() and value.is_signed()))
    if name == "re.Pattern":
        return isinstance(value.pattern, str) and value.flags == re.UNICODE
    return name in _TAGGED or (name in ("ipaddress.IPv6Address", "ipaddress.IPv6Network") and "%" not in str(value))


def _class(choice: Any) -> Any:
    """The class that stands for a type. A protocol such as `Sequence`, and a `TypedDict`, stand for a built-in class."""
    origin = typing.get_origin(choice) or choice
    if origin in MAPS or hasattr(origin, "__required_keys__"):
        return dict
    return list if origin in LISTS else set if origin in SETS and origin is not frozenset else origin


def _shape(kind: type) -> type | None:
    return next((_SHAPES[base] for base in kind.__mro__ if base in _SHAPES), dict if dataclasses.is_dataclass(kind) else None)


def _shape_of(value: Any) -> type | None:
    if isinstance(value, enum.Enum):
        return type(value.value) if type(value.value) in SCALARS else None
    return _shape(type(value))


def _shapes(choice: Any) -> set[type | None]:
    kind = _class(choice)
    return set(map(_shape_of, kind.__members__.values())) if issubclass(kind, enum.Enum) else {_shape(kind)}


def _hides_data(value: Any) -> bool:
    """Whether the plain form lacks more than the class."""
    kind = type(value)
    if kind in _SHAPES or issubclass(kind, enum.Enum):
        return False
    if dataclasses.is_dataclass(kind):
        return issubclass(kind, tuple(_SHAPES)) or bool(hidden_attributes(value))
    return isinstance(value, (OrderedDict, defaultdict)) or bool(attributes(value))


def _plain(value: Any, shape: type, declared: Any, depth: int) -> Any:
    origin, arguments = typing.get_origin(declared) or declared, typing.get_args(declared)
    if isinstance(value, enum.Enum):
        return value.value
    if shape is dict:
        return _plain_map(value, origin, arguments, depth)
    if shape is set:
        return _whole(frozenset(describe(item, arguments[0] if arguments else Any, depth) for item in value), value)
    if shape is list:
        wanted: tuple[Any, ...] = ()
        with suppress(InvalidError):
            wanted = tuple_types(origin, arguments, len(value)) if isinstance(value, tuple) else arguments[:1] * len(value)
        return tuple(describe(item, wanted[index] if index < len(wanted) else Any, depth) for index, item in enumerate(value))
    # cbor2 encodes a subclass of a scalar as the scalar.
    return bytes(value) if isinstance(value, bytearray) else value


def _plain_map(value: Any, origin: Any, arguments: tuple[Any, ...], depth: int) -> Any:
    entries = dict.items(value) if isinstance(value, dict) else [(field.name, getattr(value, field.name)) for field in dataclasses.fields(value)]
    keys, items = arguments if len(arguments) == 2 and not is_record(origin) else (Any, Any)
    fields: dict[str, Any] = {}
    if is_record(origin):
        variables = dict(zip(getattr(origin, "__parameters__", ()), arguments))
        with suppress(InvalidError):
            fields = {name: substitute(wanted, variables) for name, wanted in field_types(origin).items()}
    return _whole(cbor2.FrozenDict({describe(key, keys, depth): describe(item, fields.get(key, items), depth) for key, item in entries}), entries)


def _whole(described: Any, original: Any) -> Any:
    if len(described) != len(original):
        raise ValueError("it has keys or members that only their identity tells apart")
    return described


def _parts(value: Any, depth: int) -> Any:
    if isinstance(value, type):
        return value
    if name_of(type(value)) in ("logging.Logger", "logging.RootLogger"):
        return value.name
    if type(value) in _SHAPES or type(value) is Counter:
        # With `split`, the order of a dictionary would count.
        return _plain(value, _SHAPES.get(type(value), dict), Any, depth)
    parts = split(value)
    if parts is None:
        # The time zones of other libraries have no data in common. cbor2 knows some more classes, and refuses the rest.
        return repr(value) if isinstance(value, tzinfo) else encode(value, canonical=True)
    return describe([*parts, value.utcoffset()] if isinstance(value, datetime) else parts, Any, depth)
