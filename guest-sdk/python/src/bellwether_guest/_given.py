"""Encodes the value of a call that does not know the type of its readers, such as `set`."""

from __future__ import annotations

from collections.abc import Collection

from . import _secrets
from ._errors import DecodeError, EncodeError
from ._losses import DERIVED, Losses, described, losses_of
from ._models import is_model
from ._paths import walk
from ._rivals import declares_rivals, declaring_bases, is_own_class
from ._types import named_classes
from ._values import encode, encode_exact, encode_given, is_exact


def encode_set(value: object, *, plain: bool, secrets: bool) -> bytes:
    """The plain form, unless a part of the value would then come back as another class that its field declares."""
    classes: set[type] = set()
    data = encode_given(value, plain=plain, classes=classes)
    # `plain` accepts that a subclass becomes its base, but not that a class becomes its rival.
    holders = declaring_bases(frozenset(classes)) if classes and not plain else ()
    if not is_exact(data) and (holders or any(map(declares_rivals, classes))) and (swaps := _swaps(value, holders, exact=False)):
        if plain or _swaps(value, holders, exact=True) is not None:
            raise EncodeError(_refusal(swaps))
        data = encode_exact(value)
    if not secrets and (is_exact(data) or _secrets.may_be_in(classes)):
        _secrets.refuse(value, is_exact=is_exact(data))
    return data


def without_classes(value: object, exact: bytes) -> bytes:
    """For a serializer that refuses the exact form: the plain form, if each record reads it as equal data.

    A value without a plain form stays `exact`, so that the host names what it cannot store.
    """
    classes: set[type] = set()
    try:
        data = encode(value, classes=classes)
    except EncodeError:
        return exact
    if swaps := _swaps(value, declaring_bases(frozenset(classes)), exact=False):
        raise EncodeError(f"{_refusal(swaps)}, or choose the serializer `cbor`")
    for record, path in walk(value):
        if is_model(type(record)) and (found := _changes(record, path)):
            raise EncodeError(f"{described(found)}: choose the serializer `cbor`, or accept the change with the cache's `plain=True`")
    return data


def _changes(model: object, path: str) -> Losses:
    try:
        found = losses_of(model, encode(model), type(model), path)
    except DecodeError as error:
        raise EncodeError(f"a {type(model).__name__} would not read its own plain form ({error.__cause__}): choose the serializer `cbor`") from None
    return {loss: at for loss, at in found.items() if not loss.is_equal() and loss != DERIVED}


def _refusal(swaps: Losses) -> str:
    if issubclass(*next(iter(swaps))):
        return f"{described(swaps)}: add its class to the field's type, or accept the change with the cache's `plain=True`"
    return f"{described(swaps)}: give each member of the union a field with its own `Literal`"


def _swaps(value: object, holders: Collection[type], *, exact: bool) -> Losses | None:
    """The parts that would come back with another of the declared classes. Nothing if there are none. Subclasses count within `holders`."""
    covered: set[int] = set()
    for record, path in walk(value):
        kind: type = type(record)
        if id(record) in covered or not (kind in holders or declares_rivals(kind)):
            continue
        try:
            found = losses_of(record, encode_exact(record) if exact else encode(record), kind, path)
        except (DecodeError, EncodeError):
            if exact:
                return {}
            # Its reader gets an error, and no wrong class.
            continue
        declared = named_classes(kind).values()
        changed = {loss: at for loss, at in found.items() if loss.given is not loss.read and all(map(is_own_class, loss))}
        if swaps := {loss: at for loss, at in changed.items() if kind in holders or loss.given in declared}:
            return swaps
        covered.update(id(part) for part, _ in walk(record) if type(part) in declared)
    return None
