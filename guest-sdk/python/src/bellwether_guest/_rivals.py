"""The members of a union that the plain form cannot tell apart, such as `Paid | Refunded` with the same fields.

The plain form has no classes, so one side has to notice the rivals. If a field of a dataclass or of a model declares the union, the writer
knows it: it stores a form that comes back, and a reader takes the first member that fits. Any other union is known only to the reader, which
refuses an entry that fits two members.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import typing
from contextlib import suppress
from typing import Any

from ._classes import CACHED_TYPES
from ._errors import InvalidError
from ._models import fields_of, is_model
from ._types import choices, named_classes, named_types


class Ambiguous(LookupError):
    """An entry fits two members of a union. It is no `TypeError`, after which a reader would try another way."""


def is_own_class(kind: Any) -> bool:
    """Whether the class says what its data means."""
    return dataclasses.is_dataclass(kind) or is_model(kind) or issubclass(kind, enum.Enum) or hasattr(kind, "_fields")


def names_own_class(wanted: Any) -> bool:
    # A mistake in a type is an error only when a value reaches it.
    with suppress(InvalidError):
        return any(map(is_own_class, named_classes(wanted).values()))
    return False


@functools.lru_cache(CACHED_TYPES)
def declares_rivals(kind: type) -> bool:
    """Whether it is a dataclass or a model with such a union, at any depth."""
    with suppress(InvalidError):
        if dataclasses.is_dataclass(kind) or is_model(kind):
            return any(len(members := choices(part)) > 1 and sum(map(names_own_class, members)) > 1 for part in named_types(kind))
    return False


@functools.lru_cache(CACHED_TYPES)
def declaring_bases(classes: frozenset[type]) -> frozenset[type]:
    """Those of the classes of a value whose fields declare, at any depth, a base of one of them. Such a field reads a subclass as its base."""
    bases = {base for kind in classes for base in kind.__mro__[1:] if is_own_class(base)}
    found = set()
    for kind in filter(is_own_class, classes if bases else ()):
        with suppress(InvalidError):
            if not bases.isdisjoint(named_classes(kind).values()):
                found.add(kind)
    return frozenset(found)


def writer_knows(record: Any, name: str, declared: Any) -> bool:
    """Whether each object of the class has this type for the field. The arguments of a generic class can be the reader's own."""
    if is_model(record) and (generic := record.__pydantic_generic_metadata__["origin"]):
        declared = fields_of(generic)[name].annotation
    is_generic = isinstance(declared, typing.TypeVar) or bool(getattr(declared, "__parameters__", ()))
    return not is_generic and (dataclasses.is_dataclass(record) or is_model(record))


def misfit(entry: Any, written: Any) -> tuple[int, bool]:
    """How far a reading is from the entry: the number of keys that it has ignored, and whether it has added some."""
    ignored, has_added, pairs = 0, False, [(entry, written)]
    for one, other in pairs:
        if type(one) is type(other) is dict:
            ignored += len(one.keys() - other.keys())
            has_added |= not other.keys() <= one.keys()
            pairs += [(item, other[key]) for key, item in one.items() if key in other]
        elif type(one) is type(other) is list:
            pairs += zip(one, other)
    return ignored, has_added
