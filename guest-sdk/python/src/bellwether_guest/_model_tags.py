"""The fields that decide the class of a model in a union. A computed model stores them, although it leaves out its other defaults.

A *tag* is a field whose type is a `Literal`. In a union of several records without a common tag, any field can decide.

A `Literal` with one value besides `None` always decides. In a union, each `Literal` does. A model that is alone needs a tag to stay itself in
a later union. These defaults never decide: `None`, a secret, a field with `exclude=True` that is no tag, and a value that a read would
change, such as a tuple in a field for a list.

An entry without a tag can fit several members of a union. A lookup then computes it again. `_rivals` says what other calls do.
"""

from __future__ import annotations

import enum
import functools
import types
import typing
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from ._classes import CACHED_TYPES
from ._models import fields_of, is_model, is_root, keys_of
from ._types import choices, field_types, is_record, named_classes, named_types

# Says whether a field, given by its model's class and its name, is stored although it has its default.
Choice = Callable[[type, str], bool]

# While a lookup reads an entry, this gets each model that may have been guessed, with the fields that the entry lacks.
guesses: ContextVar[list[tuple[type, list[str]]] | None] = ContextVar("guesses", default=None)


def is_tag(kind: type, name: str) -> bool:
    return name in _tags(kind)


def decides(wanted: Any) -> Choice:
    # A large type takes long to walk through, and most models have no default that needs it.
    @functools.cache
    def members() -> tuple[frozenset[type], frozenset[type]]:
        try:
            hash(wanted)
        except TypeError:
            return _members.__wrapped__(wanted)
        return _members(wanted)

    def choice(kind: type, name: str) -> bool:
        values = _tags(kind).get(name, ())
        # Outside a union, a `Literal` with several values is an option. One with a single value can be the tag of a later union.
        if len(values) == 1:
            return True
        by_tags, by_all = members()
        return kind in by_all or (bool(values) and kind in by_tags)

    return choice


@contextmanager
def counting_as_given(is_stored: Choice) -> Iterator[Callable[[Any], None]]:
    """A reader takes each stored field for a given one. So a model is written and compared as if it had been given these.

    It yields the function that has to get each model before that is written. A model within a default that is left out stays as it is.
    """
    originals: list[tuple[Any, str, Any]] = []

    def prepare(model: Any) -> None:
        kind: Any = type(model)
        values, given = vars(model), model.__pydantic_fields_set__
        for name, field in fields_of(kind).items():
            if name not in given and name in values and not values[name] is field.default is None and is_stored(kind, name):
                originals.append((model, name, values[name]))
                given.add(name)
                if becomes_its_value(kind, values[name]):
                    values[name] = values[name].value

    try:
        yield prepare
    finally:
        for model, name, value in originals:
            model.__pydantic_fields_set__.discard(name)
            vars(model)[name] = value


def becomes_its_value(kind: Any, part: object) -> bool:
    """Whether it is a member of an enum that the model replaces with an equal value, if it is given."""
    return isinstance(part, enum.Enum) and part == part.value and bool(kind.model_config.get("use_enum_values"))


def missing_fields(kind: type, entry: Mapping[Any, Any]) -> list[str]:
    """The fields that a model of this class would take from its defaults, unless those are `None`."""
    if not is_model(kind) or is_root(kind):
        return []
    return [name for name, keys in keys_of(kind).items() if fields_of(kind)[name].default is not None and entry.keys().isdisjoint(keys)]


def lacks_tag(kind: type, entry: Mapping[Any, Any]) -> bool:
    """Whether a model of this class was read from an entry that does not have all its tags."""
    names = _tags(kind) if is_model(kind) and not is_root(kind) else ()
    return any(entry.keys().isdisjoint(keys_of(kind)[name]) for name in names if fields_of(kind)[name].default is not None)


def tag_keys(kind: type) -> list[str]:
    return [keys_of(kind)[name][0] for name in _tags(kind)]


def tag_values(kind: Any) -> dict[str, list[Any]]:
    """For the key of each tag of a model or a record, the values that an entry can have there."""
    if is_model(kind):
        tags = {} if is_root(kind) else {keys_of(kind)[name][0]: values for name, values in _tags(kind).items()}
    else:
        tags = {name: _literals(wanted) for name, wanted in field_types(kind).items()} if is_record(kind) else {}
    return {key: [None, *(value.value if isinstance(value, enum.Enum) else value for value in values)] for key, values in tags.items() if values}


def ignores(kind: Any, key: Any) -> bool:
    """Whether a model of this class leaves out a key of an entry."""
    return not is_root(kind) and kind.model_config.get("extra") != "allow" and not any(key in keys for keys in keys_of(kind).values())


@functools.lru_cache(CACHED_TYPES)
def _members(wanted: Any) -> tuple[frozenset[type], frozenset[type]]:
    """The models whose tags decide between the members of a union, and those whose other fields do too."""
    by_tags, by_all = set[type](), set[type]()
    for part in named_types(wanted):
        members = [member for member in choices(part) if member is not type(None)]
        if len(members) < 2:
            continue
        records = [member for member in members if is_model(member) or is_record(typing.get_origin(member) or member)]
        models = list(filter(is_model, records))
        by_tags.update(models)
        if len(records) > 1 and not (models == records and _have_a_tag(models)):
            by_all.update(models)
        # Only a tag makes a member refuse an entry because of a model within it.
        if not (models == members and _have_a_tag(models)) and len(holders := list(filter(None, map(_models_in, members)))) > 1:
            by_tags.update(*holders)
    return frozenset(by_tags), frozenset(by_all)


def _models_in(wanted: Any) -> list[type]:
    return list(filter(is_model, named_classes(wanted).values()))


def _have_a_tag(kinds: list[type]) -> bool:
    """Whether one field has other values in each class."""

    def differs(name: str) -> bool:
        values = [value for kind in kinds for value in _tags(kind)[name]]
        return len(set(values)) == len(values)

    return bool(kinds) and any(all(name in _tags(kind) for kind in kinds) and differs(name) for name in _tags(kinds[0]))


@functools.lru_cache(CACHED_TYPES)
def _tags(kind: type) -> Mapping[str, tuple[Any, ...]]:
    """The values of each tag."""
    return {name: values for name, field in fields_of(kind).items() if (values := _literals(field.annotation))}


def _literals(wanted: Any) -> tuple[Any, ...]:
    """The values besides `None`, if the type has only those of a `Literal`. `__value__` is that of a `type` statement."""
    wanted = getattr(wanted, "__value__", wanted)
    origin, arguments = typing.get_origin(wanted), typing.get_args(wanted)
    if origin is typing.Literal:
        return tuple(value for value in arguments if value is not None)
    if origin is typing.Annotated:
        return _literals(arguments[0])
    if origin is typing.Union or origin is types.UnionType:
        parts = [_literals(member) for member in arguments if member is not type(None)]
        return sum(parts, ()) if all(parts) else ()
    return ()
