"""Encodes the value of a call that does not know the type of its readers, such as `set`."""

from __future__ import annotations

from . import _secrets
from ._errors import DecodeError, EncodeError
from ._losses import DERIVED, Losses, described, losses_of
from ._models import is_model
from ._paths import walk
from ._rivals import declares_rivals, is_own_class
from ._types import named_classes
from ._values import encode, encode_exact, encode_given, is_exact


def encode_set(value: object, *, plain: bool, secrets: bool) -> bytes:
    """The plain form, unless a part of the value would then come back as another member of the union that its field declares."""
    classes: set[type] = set()
    data = encode_given(value, plain=plain, classes=classes)
    if not is_exact(data) and any(map(declares_rivals, classes)) and (swaps := _swaps(value, exact=False)):
        if plain or _swaps(value, exact=True) is not None:
            raise EncodeError(f"{described(swaps)}: give each member of the union a field with its own `Literal`")
        data = encode_exact(value)
    if not secrets and (is_exact(data) or _secrets.may_be_in(classes)):
        _secrets.refuse(value, is_exact=is_exact(data))
    return data


def without_classes(value: object, exact: bytes) -> bytes:
    """For a serializer that refuses the exact form: the plain form, if each record reads it as equal data.

    A value without a plain form stays `exact`, so that the host names what it cannot store.
    """
    try:
        data = encode(value)
    except EncodeError:
        return exact
    if swaps := _swaps(value, exact=False):
        raise EncodeError(f"{described(swaps)}: give each member of the union a field with its own `Literal`, or choose the serializer `cbor`")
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


def _swaps(value: object, *, exact: bool) -> Losses | None:
    """The parts that would come back with another of the declared classes. Nothing if there are none."""
    covered: set[int] = set()
    for record, path in walk(value):
        kind: type = type(record)
        if id(record) in covered or not declares_rivals(kind):
            continue
        try:
            found = losses_of(record, encode_exact(record) if exact else encode(record), kind, path)
        except (DecodeError, EncodeError):
            if exact:
                return {}
            # Its reader gets an error, and no wrong class.
            continue
        declared = named_classes(kind).values()
        if swaps := {
            loss: at for loss, at in found.items() if loss.given is not loss.read and loss.given in declared and all(map(is_own_class, loss))
        }:
            return swaps
        covered.update(id(part) for part, _ in walk(record) if type(part) in declared)
    return None
