"""Converts values to CBOR, the format in which guest, host and stages exchange them, and back to the requested type."""

from __future__ import annotations

import dataclasses
import enum
import functools
import inspect
import types
import typing
from collections import abc
from typing import Any, Final

import cbor2

from ._errors import DecodeError, EncodeError, InvalidError


class Missing(enum.Enum):
    """The type of `MISSING`."""

    MISSING = enum.auto()

    def __repr__(self) -> str:
        return "MISSING"


MISSING: Final = Missing.MISSING
"""No value, where `None` is one: `cache.get(key, MISSING)` tells a stored `None` from a missing entry."""


def encode(value: object, *, canonical: bool = False, met: list[type] | None = None) -> bytes:
    """A dictionary keeps its order unless `canonical`. `met` collects the classes that only a type can restore."""

    def encode_other(encoder: cbor2.CBOREncoder, other: Any) -> None:
        if dataclasses.is_dataclass(type(other)):
            encoder.encode({field.name: getattr(other, field.name) for field in dataclasses.fields(other)})
        elif isinstance(other, enum.Enum) and other is not MISSING:
            encoder.encode(other.value)
        else:
            raise TypeError(f"{type(other).__name__} has no form in CBOR: convert it to a dictionary or a dataclass")
        if met is not None:
            met.append(type(other))

    try:
        return cbor2.dumps(value, default=encode_other, canonical=canonical)
    except Exception as why:
        raise EncodeError(f"a value of type {type(value).__name__} could not be encoded: {why}") from why


def encode_content(content: object) -> bytes | None:
    """Canonical, so that equal contents have equal bytes in the guest too."""
    return None if content is MISSING else encode(content, canonical=True)


def decode(data: bytes, wanted: Any = Any) -> Any:
    try:
        return _convert(cbor2.loads(data), wanted)
    except InvalidError:
        raise
    # Any exception, because `__post_init__` can refuse a value in its own way.
    except Exception as why:
        raise DecodeError(f"the entry's value is not a {_name(wanted)}: {why}") from why


def return_type(function: abc.Callable[..., Any]) -> Any:
    """What a function is annotated to return; `Any` without an annotation."""
    while isinstance(function, functools.partial):
        function = function.func
    if isinstance(function, type):
        return function

    # Without the annotations of the parameters, whose types may be imported for the type checker only.
    def result_only() -> None: ...

    try:
        annotations = getattr(function, "__annotations__", {})
        if "return" not in annotations:
            return Any
        result_only.__annotations__ = {"return": annotations["return"]}
        return typing.get_type_hints(result_only, getattr(inspect.unwrap(function), "__globals__", {}))["return"]
    except NameError as why:
        raise InvalidError(f"the annotations of {_name(function)} cannot be resolved ({why}): give `type=`") from why


def item_type(sequence: Any) -> Any:
    """`T` of `list[T]`, of `dict[str, T]`, and of similar types."""
    is_map = typing.get_origin(sequence) in (dict, abc.Mapping, abc.MutableMapping)
    return next(iter(typing.get_args(sequence)[is_map:]), Any)


def _name(thing: Any) -> str:
    return str(thing) if typing.get_origin(thing) else getattr(thing, "__qualname__", str(thing))


@functools.cache
def _field_types(record: type) -> dict[str, Any]:
    try:
        return typing.get_type_hints(record, localns={record.__name__: record})
    except NameError as why:
        raise InvalidError(f"the annotations of {_name(record)} cannot be resolved ({why}): define their types in the module") from why


def _expect(value: Any, *kinds: type) -> Any:
    if not isinstance(value, kinds) or (isinstance(value, bool) and int in kinds):
        raise TypeError(f"expected {kinds[0].__name__}, found {type(value).__name__}")
    return value


def _convert(value: Any, wanted: Any) -> Any:
    """Checks a decoded value against a type, and builds the classes that the type names."""
    if wanted is Any or wanted is object or isinstance(wanted, typing.TypeVar):
        return value
    origin, arguments = typing.get_origin(wanted) or wanted, typing.get_args(wanted)
    if origin is typing.Union or origin is types.UnionType:
        return _convert_union(value, arguments)
    if origin is typing.Literal:
        for choice in arguments:
            plain = choice.value if isinstance(choice, enum.Enum) else choice
            if type(plain) is type(value) and plain == value:
                return choice
        raise ValueError(f"expected one of {arguments}")
    if origin is typing.Annotated or origin is Final:
        return _convert(value, item_type(wanted))
    if wanted is None:
        return _expect(value, type(None))
    if not isinstance(origin, type):
        # A `NewType`, or the alias of a `type` statement.
        for attribute in ("__supertype__", "__value__"):
            if hasattr(origin, attribute):
                return _convert(value, getattr(origin, attribute))
        raise InvalidError(f"{wanted!r} is no type that a value can be read as: give another `type=`")
    if origin is float:
        # Languages with one type of number write 2.0 as 2.
        return float(_expect(value, float, int))
    if issubclass(origin, enum.Enum):
        return origin(value)
    if dataclasses.is_dataclass(origin) or hasattr(origin, "__required_keys__"):
        return _convert_record(_expect(value, dict, abc.Mapping), origin, arguments)
    if issubclass(origin, tuple):
        return _convert_tuple(_expect(value, list, tuple), origin, arguments)
    if origin in (dict, abc.Mapping, abc.MutableMapping):
        keys, values = arguments or (Any, Any)
        return {_convert(key, keys): _convert(item, values) for key, item in _expect(value, dict, abc.Mapping).items()}
    if origin in (list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable):
        return [_convert(item, item_type(wanted)) for item in _expect(value, list)]
    if origin in (set, frozenset, abc.Set):
        items = {_convert(item, item_type(wanted)) for item in _expect(value, set, frozenset, list)}
        return frozenset(items) if origin is frozenset else items
    return _expect(value, origin)


def _convert_union(value: Any, choices: tuple[Any, ...]) -> Any:
    if type(value) in choices:
        return value
    problems = []
    # A record ignores unknown fields, so one with fewer fields would take the value of a later choice.
    for choice in sorted(choices, key=lambda choice: not _has_exactly(choice, value)):
        try:
            return _convert(value, choice)
        except (TypeError, ValueError) as why:
            problems.append(str(why))
    raise TypeError("; ".join(problems))


def _has_exactly(record: Any, value: Any) -> bool:
    record = typing.get_origin(record) or record
    is_record = dataclasses.is_dataclass(record) or hasattr(record, "__required_keys__")
    return is_record and isinstance(value, dict) and value.keys() == _field_types(typing.cast(type, record)).keys()


def _convert_tuple(items: abc.Sequence[Any], kind: Any, arguments: tuple[Any, ...]) -> Any:
    names = getattr(kind, "_fields", None)
    if names is not None:
        arguments = tuple(_field_types(kind).get(name, Any) for name in names)
    elif not arguments or arguments[-1] is ...:
        arguments = (arguments[:1] or (Any,)) * len(items)
    if len(items) != len(arguments):
        raise ValueError(f"expected {len(arguments)} items, found {len(items)}")
    converted = map(_convert, items, arguments)
    return tuple(converted) if names is None else kind(*converted)


def _convert_record(found: abc.Mapping[Any, Any], record: Any, arguments: tuple[Any, ...]) -> Any:
    """A dataclass or a `TypedDict`. Unknown fields are left out, so that a release can read what a later one has written."""
    variables = dict(zip(getattr(record, "__parameters__", ()), arguments))
    values = {}
    for name, wanted in _field_types(record).items():
        if name in found:
            try:
                values[name] = _convert(found[name], _substitute(wanted, variables))
            except (TypeError, ValueError) as why:
                raise TypeError(f"field `{name}`: {why}") from why
    if not dataclasses.is_dataclass(record):
        for name in sorted(record.__required_keys__ - values.keys()):
            # With `from __future__ import annotations`, Python counts a `NotRequired` field as required.
            if "NotRequired[" not in str(record.__annotations__[name]):
                raise TypeError(f"field `{name}` is missing")
        return values
    later = {field.name: values.pop(field.name) for field in dataclasses.fields(record) if not field.init and field.name in values}
    instance = typing.cast(Any, record)(**values)
    for name, value in later.items():
        # The class can be frozen.
        object.__setattr__(instance, name, value)
    return instance


def _substitute(wanted: Any, variables: dict[Any, Any]) -> Any:
    """Puts the arguments of a generic class into the type of one of its fields."""
    if isinstance(wanted, typing.TypeVar):
        return variables.get(wanted, Any)
    if variables and typing.get_origin(wanted) and wanted.__parameters__:
        return wanted[tuple(variables.get(variable, Any) for variable in wanted.__parameters__)]
    return wanted
