"""The fields that decide the class of a model in a union. A computed model stores them, although it leaves out its other defaults.

A *tag* is a field whose type is a `Literal`. In a union without tags, any field can decide.
"""

from __future__ import annotations

import functools
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from ._classes import CACHED_TYPES
from ._models import fields_of, is_model, is_root, keys_of
from ._types import choices, named_classes, named_types

# For the class of a model, the names of some of its fields.
Fields = Callable[[type], Iterable[str]]

# While a lookup reads an entry, this gets each model that has only been guessed.
guesses: ContextVar[list[type] | None] = ContextVar("guesses", default=None)


def deciding_fields(wanted: Any) -> Fields:
    try:
        hash(wanted)
    except TypeError:
        tagged, untagged = _members.__wrapped__(wanted)
    else:
        tagged, untagged = _members(wanted)

    def names(kind: type) -> Iterable[str]:
        # Outside a union, a `Literal` with several values is an option. One with a single value can be the tag of a later union.
        return fields_of(kind) if kind in untagged else [name for name, values in _tags(kind).items() if len(values) == 1 or kind in tagged]

    return names


@contextmanager
def counting_as_given(models: Iterable[Any], stored: Fields) -> Iterator[None]:
    """A reader takes each stored field for a given one. So the models are written and compared as if they had been given these."""
    added = []
    try:
        for model in models:
            kind: type = type(model)
            values, given, fields = vars(model), model.__pydantic_fields_set__, fields_of(kind)
            names = {name for name in stored(kind) if name not in given and name in values and not values[name] is fields[name].default is None}
            added.append((given, names))
            given.update(names)
        yield
    finally:
        for given, names in added:
            given.difference_update(names)


def lacks_tag(kind: type, entry: Mapping[Any, Any]) -> bool:
    """Whether a model of this class was read from an entry that does not have all its tags."""
    names = _tags(kind) if is_model(kind) and not is_root(kind) else ()
    return any(entry.keys().isdisjoint(keys_of(kind)[name]) for name in names if fields_of(kind)[name].default is not None)


@functools.lru_cache(CACHED_TYPES)
def _members(wanted: Any) -> tuple[frozenset[type], frozenset[type]]:
    """The models that a tag tells from the other members of their unions, and the models of all other unions."""
    tagged, untagged = set[type](), set[type]()
    for part in named_types(wanted):
        members = [member for member in choices(part) if member is not type(None)]
        holders = [member for member in members if _models_in(member)] if len(members) > 1 else []
        if all(map(is_model, holders)) and _have_a_tag(holders):
            tagged.update(holders)
        elif len(holders) > 1 or any(map(is_model, holders)):
            untagged.update(kind for member in holders for kind in _models_in(member))
    return frozenset(tagged), frozenset(untagged)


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
    """The values of each tag. `__value__` is that of a `type` statement."""
    types = {name: getattr(field.annotation, "__value__", field.annotation) for name, field in fields_of(kind).items()}
    return {name: typing.get_args(wanted) for name, wanted in types.items() if typing.get_origin(wanted) is typing.Literal}
