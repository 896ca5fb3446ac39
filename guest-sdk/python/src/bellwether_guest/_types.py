"""Reads annotations, and checks and converts values by them."""

from __future__ import annotations

import dataclasses
import enum
import functools
import inspect
import types
import typing
from collections import Counter, OrderedDict, abc, defaultdict, deque
from contextlib import suppress
from typing import Any, Final

from . import _reading
from ._classes import FACTORIES, has_own_factory, is_same, name_of
from ._errors import InvalidError
from ._foreign import restore, unquote

_CONTAINERS = (list, tuple, set, frozenset, dict)
MAPS = (dict, abc.Mapping, abc.MutableMapping)
LISTS = (list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable)
SETS = (set, frozenset, abc.Set)


class Source(enum.Enum):
    """Where a value comes from. That decides what a type may make of it."""

    # It has its own classes, and keeps them wherever the type allows them.
    EXACT = enum.auto()
    # Plain CBOR in which a text is a text, and nothing that a text can stand for.
    LITERAL = enum.auto()
    # Plain CBOR of any language.
    PLAIN = enum.auto()


def return_type(function: abc.Callable[..., Any]) -> Any:
    """What a function is annotated to return; `Any` without an annotation."""
    while isinstance(function, functools.partial):
        function = function.func
    if isinstance(function, type):
        return function
    try:
        return annotation(function, "return")
    except NameError as why:
        # Flask's type for all that a view can return names classes that it imports for the type checker only.
        if why.name in ("Response", "ResponseReturnValue"):
            return Any
        raise InvalidError(f"the annotations of {label(function)} cannot be resolved ({why}): give `type=`") from why


def annotation(function: abc.Callable[..., Any], name: str) -> Any:
    """One annotation without the others, whose types may be imported for the type checker only."""

    def only() -> None: ...

    # From Python 3.14 on, an object that wraps a function has no copy of its annotations.
    annotations = getattr(function, "__annotations__", None) or getattr(inspect.unwrap(function), "__annotations__", {})
    if name not in annotations:
        return Any
    only.__annotations__ = {name: annotations[name]}
    return typing.get_type_hints(only, getattr(inspect.unwrap(function), "__globals__", {}))[name]


def item_type(sequence: Any) -> Any:
    """`T` of `list[T]`, of `dict[str, T]`, and of similar types."""
    is_map = typing.get_origin(sequence) in MAPS
    return next(iter(typing.get_args(sequence)[is_map:]), Any)


def choices(wanted: Any) -> list[Any]:
    """The types that a value of this type can have, without unions, aliases and literals."""
    origin, arguments = typing.get_origin(wanted) or wanted, typing.get_args(wanted)
    if origin is typing.Union or origin is types.UnionType:
        return [choice for argument in arguments for choice in choices(argument)]
    if origin is typing.Literal:
        return list(dict.fromkeys(map(type, arguments)))
    if origin is typing.Annotated or origin is Final:
        return choices(item_type(wanted))
    if isinstance(origin, type):
        return [] if wanted is Any or wanted is object else [wanted]
    return next((choices(getattr(origin, name)) for name in ("__supertype__", "__value__") if hasattr(origin, name)), [])


def named_classes(wanted: Any) -> dict[str, type]:
    """The classes that a type names, at any depth."""
    found: dict[str, type] = {}
    seen = [wanted]
    for current in seen:
        inner = list(typing.get_args(current))
        for choice in choices(current):
            kind = typing.get_origin(choice) or choice
            found[name_of(kind)] = kind
            inner += [*typing.get_args(choice), *(field_types(kind).values() if is_record(kind) or hasattr(kind, "_fields") else ())]
        seen.extend(item for item in inner if item not in seen)
    return found


def is_record(kind: Any) -> bool:
    """Whether it is a dataclass or a `TypedDict`."""
    return dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__")


def label(thing: Any) -> str:
    return str(thing) if typing.get_origin(thing) else getattr(thing, "__qualname__", str(thing))


@functools.cache
def field_types(record: type) -> dict[str, Any]:
    try:
        return typing.get_type_hints(record, localns={record.__name__: record})
    except NameError as why:
        raise InvalidError(f"the annotations of {label(record)} cannot be resolved ({why}): define their types in the module") from why


@functools.cache
def read_fields(record: type) -> dict[str, Any]:
    """The fields that a record takes from an entry. An `InitVar` is one, although it is never written, and a `ClassVar` is none."""
    hints = field_types(record)
    if not dataclasses.is_dataclass(record):
        return hints
    written = {field.name for field in dataclasses.fields(record)}
    only_read = {name: getattr(hint, "type", Any) for name, hint in hints.items() if dataclasses.InitVar in (hint, type(hint))}
    return {name: hint for name, hint in hints.items() if name in written} | only_read


def _expect(value: Any, *kinds: type) -> Any:
    if not isinstance(value, kinds) or (isinstance(value, bool) and int in kinds):
        raise TypeError(f"expected {kinds[0].__name__}, found {type(value).__name__}")
    return value


def convert(value: Any, wanted: Any, source: Source = Source.PLAIN) -> Any:
    """Checks a value against a type, and builds the classes that the type names."""
    if wanted is Any or wanted is object or isinstance(wanted, typing.TypeVar):
        return value
    origin, arguments = typing.get_origin(wanted) or wanted, typing.get_args(wanted)
    if origin is typing.Union or origin is types.UnionType:
        return _convert_union(value, arguments, source)
    if origin is typing.Literal:
        for choice in arguments:
            plain = choice.value if isinstance(choice, enum.Enum) else choice
            if choice is value or (type(plain) is type(value) and plain == value):
                return choice
        raise ValueError(f"expected one of {arguments}")
    if origin is typing.Annotated or origin is Final:
        return convert(value, item_type(wanted), source)
    if wanted is None:
        return _expect(value, type(None))
    if not isinstance(origin, type):
        # A `NewType`, or the alias of a `type` statement.
        for attribute in ("__supertype__", "__value__"):
            if hasattr(origin, attribute):
                return convert(value, getattr(origin, attribute), source)
        raise InvalidError(f"{wanted!r} is no type that a value can be read as: give another `type=`")
    is_exact = source is Source.EXACT
    is_special = is_exact and type(value) not in (bool, *_CONTAINERS) and not (origin in MAPS and has_own_factory(value))
    if is_special and not hasattr(origin, "__required_keys__") and isinstance(value, origin):
        return value
    if origin is float:
        # Languages with one type of number write 2.0 as 2.
        number = float(_expect(value, float, int))
        return value if is_exact and number != value else number
    if issubclass(origin, enum.Enum):
        return origin(value)
    if is_record(origin):
        return _convert_record(_expect(value, dict, abc.Mapping), origin, arguments, source)
    if issubclass(origin, tuple):
        return _convert_tuple(_expect(value, list, tuple), origin, arguments, source)
    if origin in MAPS:
        keys, values = arguments or (Any, Any)
        return {convert_key(key, keys, source): convert(item, values, source) for key, item in _expect(value, dict, abc.Mapping).items()}
    if origin in LISTS:
        # A set has no order to give to a list.
        kinds = (list, tuple, *(kind for kind in (set, frozenset) if issubclass(kind, origin))) if is_exact else (list,)
        items = [convert(item, item_type(wanted), source) for item in _expect(value, *kinds)]
        kind: Any = type(value)
        return kind(items) if is_exact and issubclass(kind, origin) else items
    if origin in SETS:
        items = [convert(item, item_type(wanted), source) for item in _expect(value, set, frozenset, list)]
        return frozenset(items) if origin is frozenset or (is_exact and origin is abc.Set and type(value) is frozenset) else set(items)
    if source is Source.PLAIN and type(value) is not origin:
        value = _convert_collection(value, origin, arguments) if origin in (Counter, OrderedDict, defaultdict, deque) else restore(value, origin)
    return _expect(value, origin)


def convert_key(key: Any, wanted: Any, source: Source) -> Any:
    try:
        return convert(key, wanted, source)
    except (TypeError, ValueError):
        if source is not Source.PLAIN or not isinstance(key, str):
            raise
    return convert(unquote(key), wanted, source)


def _convert_collection(value: Any, kind: Any, arguments: tuple[Any, ...]) -> Any:
    first, second, *_ = (*arguments, Any, Any)
    if kind is deque:
        return deque(convert(value, types.GenericAlias(list, first)))
    entries = convert(value, types.GenericAlias(dict, (first, second)))
    if kind is not defaultdict:
        return kind(entries)
    factory = typing.get_origin(second) or second
    return defaultdict(factory, entries) if factory in FACTORIES.values() else entries


def _convert_union(value: Any, members: tuple[Any, ...], source: Source) -> Any:
    if type(value) in members:
        return value
    for member in members if source is Source.EXACT else ():
        with suppress(TypeError, ValueError):
            if is_same(convert(value, member, source), value):
                return value
    if source is Source.PLAIN and sum(member is not type(None) for member in members) > 1:
        # A list of numbers stays one under `bytes | list[int]`.
        with suppress(TypeError):
            return _convert_union(value, members, Source.LITERAL)
    problems = []
    # A record ignores unknown fields, so one with fewer fields would take the value of a later member.
    for member in sorted(members, key=lambda member: not _has_exactly(member, value)):
        try:
            return convert(value, member, source)
        except (TypeError, ValueError) as why:
            problems.append(str(why))
    raise TypeError("; ".join(problems))


def _has_exactly(record: Any, value: Any) -> bool:
    record = typing.get_origin(record) or record
    return is_record(record) and isinstance(value, dict) and value.keys() == field_types(typing.cast(type, record)).keys()


def tuple_types(kind: Any, arguments: tuple[Any, ...], length: int) -> tuple[Any, ...]:
    """The types of the items of a tuple. There can be more or fewer of them than `length`."""
    if hasattr(kind, "_fields"):
        return tuple(field_types(kind).get(name, Any) for name in kind._fields)
    return (arguments[:1] or (Any,)) * length if not arguments or arguments[-1] is ... else arguments


def _convert_tuple(items: abc.Sequence[Any], kind: Any, arguments: tuple[Any, ...], source: Source) -> Any:
    wanted = tuple_types(kind, arguments, len(items))
    if len(items) != len(wanted):
        raise ValueError(f"expected {len(wanted)} items, found {len(items)}")
    converted = [convert(item, its_type, source) for item, its_type in zip(items, wanted)]
    return kind._make(converted) if hasattr(kind, "_fields") else tuple(converted)


def _convert_record(found: abc.Mapping[Any, Any], record: Any, arguments: tuple[Any, ...], source: Source) -> Any:
    """A dataclass or a `TypedDict`. Unknown fields are left out, so that a release can read what a later one has written."""
    variables, wanted = dict(zip(getattr(record, "__parameters__", ()), arguments)), read_fields(record)
    is_dataclass, is_exact = dataclasses.is_dataclass(record), source is Source.EXACT
    values = {}
    for name, item in found.items():
        if name in wanted or (is_exact and not is_dataclass):
            try:
                values[name] = convert(item, substitute(wanted.get(name, Any), variables), source)
            except (TypeError, ValueError) as why:
                raise TypeError(f"field `{name}`: {why}") from why
    if reading := _reading.current.get():
        reading.note_containers(values)
    instance = _build_record(record, values, is_exact)
    if reading:
        reading.note_record(instance, record, values)
    return instance


def _build_record(record: Any, values: dict[str, Any], is_exact: bool) -> Any:
    if hasattr(record, "__required_keys__"):
        for name in sorted(record.__required_keys__ - values.keys()):
            # With `from __future__ import annotations`, Python counts a `NotRequired` field as required.
            if "NotRequired[" not in str(record.__annotations__[name]):
                raise TypeError(f"field `{name}` is missing")
        return values
    fields = dataclasses.fields(record)
    later = [field.name for field in fields if not field.init and field.name in values]
    instance = record(**{name: item for name, item in values.items() if name not in later})
    if hasattr(record, "__post_init__") and not is_exact and values.keys() <= {field.name for field in fields}:
        # The stored fields have passed `__post_init__` before. It may check them again, but not change them again.
        # An entry with an `InitVar` has another writer, and `__post_init__` has yet to move that value into the fields.
        later = [field.name for field in fields if field.name in values]
    for name in later:
        # The class can be frozen.
        object.__setattr__(instance, name, values[name])
    return instance


def substitute(wanted: Any, variables: dict[Any, Any]) -> Any:
    """Puts the arguments of a generic class into the type of one of its fields."""
    if isinstance(wanted, typing.TypeVar):
        return variables.get(wanted, Any)
    if variables and typing.get_origin(wanted) and wanted.__parameters__:
        return wanted[tuple(variables.get(variable, Any) for variable in wanted.__parameters__)]
    return wanted
