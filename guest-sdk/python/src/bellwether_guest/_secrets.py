"""Keeps out of entries what a class of pydantic marks as secret: a `SecretStr` and its relatives, and a field with `exclude=True`.

A guest cannot see whether the host encrypts a cache, so only the cache's option `secrets` lets these be stored.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from . import _model_tags, _models
from ._classes import CACHED_TYPES
from ._errors import EncodeError, InvalidError
from ._paths import all_attributes, fields, quoted, step, walk
from ._types import choices, named_classes


def may_be_in(classes: Iterable[type]) -> bool:
    """Whether objects of these classes can have a secret. It saves most values the search."""
    return "pydantic" in sys.modules and any(map(_may_have_secret, classes))


def may_be_read_by(wanted: Any) -> bool:
    """Whether the type can make a secret of plain data."""
    if wanted is Any or "pydantic" not in sys.modules:
        return False
    try:
        return _names_secret(wanted)
    except TypeError:
        # Not every type has a hash.
        return _names_secret.__wrapped__(wanted)


def refuse(value: object, *, is_exact: bool) -> None:
    """Raises `EncodeError` if this form of the value has a secret."""
    if "pydantic" in sys.modules and (paths := list(_paths(value, all_attributes if is_exact else fields))):
        remedy = "leave it out of the value, or open the cache with `secrets=True` if the platform encrypts it"
        raise EncodeError(f"{quoted(paths)} is a secret or has `exclude=True`, and would be stored readably: {remedy}")


def left_out(model: Any) -> frozenset[str]:
    """The fields that no form stores, because they have a secret that the reader's class supplies again."""
    kind: type = type(model)
    names = with_secret_default(kind)
    return names and names - _models.given_fields(model)


@functools.lru_cache(CACHED_TYPES)
def with_secret_default(kind: type) -> frozenset[str]:
    def is_secret(name: str, field: Any) -> bool:
        may_be_secret = name in _marked(kind) or any(map(_is_secret, choices(field.annotation)))
        return may_be_secret or bool(list(_paths(field.default, all_attributes)))

    optional = {name: field for name, field in _models.fields_of(kind).items() if not field.is_required() and field.default is not None}
    return frozenset(name for name, field in optional.items() if is_secret(name, field))


def _paths(value: object, parts_of: Callable[[Any], dict[str, Any]]) -> Iterator[str]:
    def stored_parts(record: Any) -> dict[str, Any]:
        kind: type = type(record)
        parts = parts_of(record)
        for name in left_out(record) if _models.is_model(kind) else ():
            parts.pop(_models.keys_of(kind)[name][0], None)
        return parts

    for part, path in walk(value, stored_parts):
        kind: type = type(part)
        if _is_secret(kind):
            yield path
        elif names := _marked(kind):
            names -= left_out(part) if _models.is_model(kind) else frozenset()
            yield from (step(path, name) for name in sorted(names) if getattr(part, name, None) is not None)


@functools.lru_cache(CACHED_TYPES)
def _names_secret(wanted: Any) -> bool:
    try:
        return may_be_in(named_classes(wanted).values())
    except InvalidError:
        return True


@functools.lru_cache(CACHED_TYPES)
def _may_have_secret(kind: type) -> bool:
    return _is_secret(kind) or bool(_marked(kind))


def _is_secret(kind: Any) -> bool:
    return hasattr(kind, "get_secret_value")


@functools.lru_cache(CACHED_TYPES)
def _marked(kind: type) -> frozenset[str]:
    """The fields whose every value is secret. A tag is none, because its type shows its values."""
    found = _models.fields_of(kind) if _models.is_model(kind) or hasattr(kind, "__pydantic_fields__") else {}
    return frozenset(name for name, field in found.items() if _is_secret(field.annotation) or (field.exclude and not _model_tags.is_tag(kind, name)))
