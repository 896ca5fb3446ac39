"""Reads annotations."""

from __future__ import annotations

import dataclasses
import functools
import inspect
import types
import typing
from collections import abc
from typing import Any, Final

from ._classes import CACHED_TYPES, name_of
from ._errors import InvalidError
from ._models import fields_of, is_model

MAPS = (dict, abc.Mapping, abc.MutableMapping)
LISTS = (list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable)
SETS = (set, frozenset, abc.Set)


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


def named_classes(wanted: Any) -> abc.Mapping[str, type]:
    """The classes that a type names, at any depth."""
    try:
        hash(wanted)
    except TypeError:
        return _named_classes.__wrapped__(wanted)
    return _named_classes(wanted)


@functools.lru_cache(CACHED_TYPES)
def _named_classes(wanted: Any) -> dict[str, type]:
    kinds = (typing.get_origin(choice) or choice for part in named_types(wanted) for choice in choices(part))
    return {name_of(kind): kind for kind in kinds}


def named_types(wanted: Any) -> list[Any]:
    """A type, its arguments and the types of its fields, at any depth."""
    # By their ids, because a large model names thousands of types, and not all have a hash.
    seen, ids = [wanted], {id(wanted)}
    for current in seen:
        inner = list(typing.get_args(current))
        for choice in choices(current):
            kind = typing.get_origin(choice) or choice
            has_fields = is_record(kind) or hasattr(kind, "_fields") or is_model(kind)
            inner += [*typing.get_args(choice), *(field_types(kind).values() if has_fields else ())]
        seen += {id(item): item for item in inner if id(item) not in ids}.values()
        ids.update(map(id, inner))
    return seen


def is_record(kind: Any) -> bool:
    """Whether it is a dataclass or a `TypedDict`."""
    return dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__")


def label(thing: Any) -> str:
    return str(thing) if typing.get_origin(thing) else getattr(thing, "__qualname__", str(thing))


@functools.cache
def field_types(record: type) -> dict[str, Any]:
    if is_model(record):
        return {name: field.annotation for name, field in fields_of(record).items()}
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


def tuple_types(kind: Any, arguments: tuple[Any, ...], length: int) -> tuple[Any, ...]:
    """The types of the items of a tuple. There can be more or fewer of them than `length`."""
    if hasattr(kind, "_fields"):
        return tuple(field_types(kind).get(name, Any) for name in kind._fields)
    return (arguments[:1] or (Any,)) * length if not arguments or arguments[-1] is ... else arguments


def substitute(wanted: Any, variables: dict[Any, Any]) -> Any:
    """Puts the arguments of a generic class into the type of one of its fields."""
    if isinstance(wanted, typing.TypeVar):
        return variables.get(wanted, Any)
    if variables and typing.get_origin(wanted) and wanted.__parameters__:
        return wanted[tuple(variables.get(variable, Any) for variable in wanted.__parameters__)]
    return wanted
