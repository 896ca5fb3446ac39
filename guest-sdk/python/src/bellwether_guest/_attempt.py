"""Runs the function of an update once, and chooses the form in which its result is stored."""

from __future__ import annotations

import copy
import dataclasses
import functools
import inspect
from collections import defaultdict
from collections.abc import Callable, Iterator, MutableMapping, MutableSequence, MutableSet
from contextlib import suppress
from typing import Any

from . import _secrets
from ._classes import UnnamedClass
from ._errors import DecodeError, EncodeError, Error, InvalidError
from ._fallbacks import Fallbacks
from ._foreign import TYPESCRIPT
from ._given import encode_set
from ._losses import DERIVED, Derived, Loss, Losses, described, losses_of
from ._merge import text_of
from ._models import is_model
from ._paths import quoted
from ._reading import Reading
from ._stored_form import StoredForm
from ._types import annotation, label, named_classes
from ._unknown_fields import UnknownFields
from ._values import EXACT, MISSING, converted, decode, encode, encode_computed, is_exact

_ACCEPT = "or accept the change with the cache's `plain=True`"


class Attempt:
    def __init__(self, function: Callable[[Any], Any], stored: bytes | None, default: object, wanted: Any, *, plain: bool, replace: bool) -> None:
        self.stored = stored
        self._function, self._default, self._wanted = function, default, wanted
        self._plain = plain
        with Reading() as reading:
            old = _fresh(default) if stored is None else decode(stored, wanted)
        self._derived = self._derived_in(old)
        was_exact = is_exact(stored or b"")
        self._unknown = UnknownFields(old, reading) if reading.ignored and not replace else None
        may_have_fallbacks = reading.checked or reading.members or was_exact
        self._fallbacks = Fallbacks(old, reading, is_exact=was_exact) if may_have_fallbacks and not replace else None
        self._form = None
        if stored is not None and not replace and not (plain and stored.startswith((EXACT, TYPESCRIPT))):
            self._form = StoredForm(stored, old, wanted, reading)
        self._was_plain = (default is not None and default is not MISSING) if stored is None else not was_exact
        # Those of the parts of the result, once it has been encoded in the plain form.
        self._classes: set[type] | None = None
        self.result = function(old)
        # The function makes a `defaultdict` of its argument itself, and other languages could not read one.
        self._value = dict(self.result) if type(old) is dict and type(self.result) is defaultdict else self.result

    def encode(self, *, may_be_exact: bool, secrets: bool) -> bytes:
        """The bytes to store. Raises `EncodeError` if the result would come back changed, or the entry would lose data."""
        data = self._best_form(may_be_exact)
        if not secrets and (self._classes is None or is_exact(data) or _secrets.may_be_in(self._classes)):
            _secrets.refuse(self._value, is_exact=is_exact(data))
        if not secrets and _secrets.may_be_read_by(self._wanted):
            # The type can make a model of a dictionary.
            with suppress(DecodeError):
                _secrets.refuse(converted(self._value, self._wanted), is_exact=is_exact(data))
        if paths := self._lost_in(data):
            remedy = "Declare it in `type=`, change the items of a list in place, or drop it with `replace=True`"
            raise EncodeError(f"`update` would lose the stored data at {quoted(paths)}, which has no certain place in the result. {remedy}")
        if self._fallbacks is not None and (paths := self._fallbacks.stored_in(data, self._wanted, self._value)):
            remedy = "Let the class accept that data, change a record in place instead of copying it, or store the fallback with `replace=True`"
            raise EncodeError(f"`update` would lose the stored data at {quoted(paths)}, which its class replaces or filters. {remedy}")
        return data

    def differs_from_set(self) -> bool:
        """Whether `set` would store plain data that the type reads as another value."""
        with suppress(Error):
            return bool(self._losses(encode(self._value)))
        return False

    def _best_form(self, may_be_exact: bool) -> bytes:
        if self._wanted is Any and self._merged is None:
            with suppress(EncodeError):
                plain, classes = self._encode_plain()
                if not classes:
                    return plain
        if (data := self._first_form(self._is_equal)) is not None:
            return data
        if self._plain:
            return self._plain_form()
        # The exact form would freeze what `__post_init__` derives. An entry that has this form may keep data in such attributes.
        if not is_exact(self.stored or b"") and (data := self._first_form(lambda loss: loss == DERIVED or self._is_equal(loss))) is not None:
            raise self._changed(data, f"declare it as a field, {_ACCEPT}")
        try:
            data, _ = encode_computed(self._value, self._wanted)
        except DecodeError as error:
            if not isinstance(error.__cause__, UnnamedClass):
                raise self._misfit(error) from None
        except EncodeError as error:
            raise self._changed(None, f"convert it to plain data, {_ACCEPT}", f"returned what cannot be stored: {error}") from None
        else:
            if may_be_exact or not is_exact(data):
                return data
            remedy = f"give a `type=` that restores it, choose the serializer `cbor`, {_ACCEPT}"
            raise self._changed(None, remedy, "returned classes that the cache's serializer cannot keep: choose the serializer `cbor`")
        remedy = "name all its classes in `type=`"
        raise self._changed(None, f"{remedy}, {_ACCEPT}", f"returned a {type(self.result).__name__} that cannot be read back: {remedy}")

    def _changed(self, data: bytes | None, remedy: str, otherwise: str = "") -> EncodeError:
        """Names what the plain form would change. The problem is `otherwise` if that form cannot be read at all."""
        with suppress(EncodeError, DecodeError):
            if found := {loss: path for loss, path in self._losses(data or encode(self._value)).items() if not self._is_equal(loss)}:
                return EncodeError(f"the result of `update` cannot be stored, because {described(found)}: {remedy}")
        return EncodeError(f"the function of `update` {otherwise}")

    def _misfit(self, error: DecodeError) -> EncodeError:
        """The type may still read the plain form, as `Decimal` reads a text."""
        return self._changed(None, f"return the class that `type=` names, {_ACCEPT}", f"has to return a {label(self._wanted)}: {error.__cause__}")

    def _lost_in(self, data: bytes) -> list[str]:
        """The paths of the stored data that these bytes should have kept."""
        if self._form is not None and (paths := self._form.lost_in(data)):
            return list(map(text_of, dict.fromkeys(paths)))
        if self._unknown is None:
            return []
        merged, placed = ((), ()) if self._form is None else self._form.merged_records()
        return list(self._unknown.lost_in(data, self._wanted, self._value, merged, placed))

    def _derived_in(self, old: object) -> Derived | None:
        """The exact form has stored these attributes, and a default can have its own."""
        if self._wanted is Any or is_exact(self.stored or b""):
            return None
        with suppress(Error):
            if Derived.may_exist(self._wanted):
                return Derived(decode(encode(old), self._wanted) if self.stored is None else old)
        return None

    def _plain_form(self) -> bytes:
        """It may lose what `set` loses."""
        data = encode_set(self._value, plain=True, secrets=True)
        try:
            accepted = self._losses(data)
        except DecodeError as error:
            raise EncodeError(f"the function of `update` has to return a {label(self._wanted)}: {error.__cause__}") from None
        return self._first_form(accepted.__contains__) or data

    def _first_form(self, allows: Callable[[Loss], bool]) -> bytes | None:
        for data in self._forms():
            with suppress(EncodeError, DecodeError):
                if all(map(allows, self._losses(data))):
                    return data
        return None

    def _losses(self, data: bytes) -> Losses:
        return losses_of(self._value, data, self._wanted, derived=self._derived)

    @functools.cached_property
    def _merged(self) -> bytes | None:
        return None if self._form is None else self._form.changed_to(self._value, self._encode_plain)

    def _forms(self) -> Iterator[bytes]:
        if self._merged is not None:
            yield self._merged
        with suppress(EncodeError):
            yield self._encode_plain()[0]

    def _encode_plain(self) -> tuple[bytes, set[type]]:
        classes: set[type] = set()
        data = encode(self._value, classes=classes)
        self._classes = classes
        return data, classes

    def _is_equal(self, loss: Loss) -> bool:
        """An `IntEnum` or a `StrEnum` equals its value, so it does not make a plain entry unreadable for other languages."""
        return loss.is_equal() and self._was_plain and not self._is_expected(loss)

    def _is_expected(self, loss: Loss) -> bool:
        """Whether the call shows that the function needs this class in its argument."""
        declared = [self._wanted]
        # Any exception, because an annotation is code, and not every callable has a signature.
        with suppress(Exception):
            declared.append(annotation(self._function, next(iter(inspect.signature(self._function).parameters))))
        with suppress(InvalidError):
            if any(loss.given in named_classes(wanted).values() for wanted in declared):
                return True
        return loss in self._losses_of_default

    @functools.cached_property
    def _losses_of_default(self) -> Losses:
        try:
            return losses_of(self._default, encode(self._default), self._wanted)
        except Error:
            return {}


def _fresh(default: object) -> object:
    """The function may change its argument, and then run again. Other objects are not copied, so that `is` recognizes a sentinel."""
    is_mutable = isinstance(default, (MutableMapping, MutableSequence, MutableSet)) or dataclasses.is_dataclass(default) or is_model(type(default))
    return copy.deepcopy(default) if is_mutable else default
