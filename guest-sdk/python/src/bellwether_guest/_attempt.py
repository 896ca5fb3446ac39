"""Runs the function of an update once, and chooses the form in which its result is stored."""

from __future__ import annotations

import copy
import dataclasses
import enum
import functools
import inspect
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, MutableMapping, MutableSequence, MutableSet
from contextlib import suppress
from typing import Any

from ._errors import DecodeError, EncodeError, Error, InvalidError
from ._foreign import TYPESCRIPT
from ._losses import DERIVED, UNDECLARED, Loss, losses
from ._merge import text_of
from ._models import is_model
from ._reading import noting
from ._stored_form import StoredForm
from ._types import annotation, label, named_classes
from ._values import EXACT, MISSING, decode, encode, encode_computed, encode_given, is_exact, read_back


class Attempt:
    def __init__(self, function: Callable[[Any], Any], stored: bytes | None, default: object, wanted: Any, *, plain: bool, replace: bool) -> None:
        self.stored = stored
        self._function, self._default, self._wanted = function, default, wanted
        self._plain = plain
        with noting() as reading:
            old = _fresh(default) if stored is None else decode(stored, wanted)
        self._form = None
        if stored is not None and not replace and not (plain and stored.startswith((EXACT, TYPESCRIPT))):
            self._form = StoredForm(stored, old, wanted, reading)
        self._was_plain = (default is not None and default is not MISSING) if stored is None else not is_exact(stored)
        self.result = function(old)
        # The function makes a `defaultdict` of its argument itself, and other languages could not read one.
        self._value = dict(self.result) if type(old) is dict and type(self.result) is defaultdict else self.result

    def encode(self, *, may_be_exact: bool) -> tuple[bytes, bool]:
        """The bytes to store, and whether the result comes back changed. Raises `EncodeError` if that would mislead the next update."""
        if (data := self._first_form(self._is_equal)) is not None:
            return data, False
        # The exact form would freeze what `__post_init__` derives. An entry that has this form may keep data in such attributes.
        may_derive = self._plain or not is_exact(self.stored or b"")
        if may_derive and (data := self._first_form(lambda loss: loss == DERIVED or self._is_equal(loss))) is not None:
            return data, not self._plain
        if self._plain:
            return self._plain_form(), False
        try:
            data, _ = encode_computed(self._value, self._wanted)
            if may_be_exact or not is_exact(data):
                return data, False
            problem = "returned classes that the cache's serializer cannot keep: give a `type=` that restores them, or choose serializer `cbor`"
        except DecodeError as error:
            problem = f"has to return a {label(self._wanted)}: {error.__cause__}"
        except InvalidError:
            problem = f"returned a {type(self.result).__name__} that would come back with other classes: name all its classes in `type=`"
        except EncodeError as error:
            problem = f"returned what cannot be stored: {error}"
        # A reader that names the type can still restore such a value, as after a `set`.
        if (data := self._first_form(self._is_harmless)) is not None:
            return data, True
        raise EncodeError(f"the function of `update` {problem}")

    def lost_in(self, data: bytes) -> list[str]:
        """The paths of the stored data that these bytes should have kept."""
        return [] if self._form is None else [text_of(path) for path in dict.fromkeys(self._form.lost_in(data))]

    def differs_from_set(self) -> bool:
        """Whether `set` would store plain data that the type reads as another value."""
        with suppress(Error), noting() as reading:
            return bool(losses(self._value, decode(encode(self._value), self._wanted), self._wanted, reading))
        return False

    def _plain_form(self) -> bytes:
        """It may lose what `set` loses."""
        data = encode_given(self._value, plain=True)
        try:
            with noting() as reading:
                accepted = losses(self._value, decode(data, self._wanted), self._wanted, reading)
        except DecodeError as error:
            raise EncodeError(f"the function of `update` has to return a {label(self._wanted)}: {error.__cause__}") from None
        return self._first_form(accepted.__contains__) or data

    def _first_form(self, allows: Callable[[Loss], bool]) -> bytes | None:
        with noting() as reading:
            found = read_back(self._forms(), self._wanted, lambda read: all(map(allows, losses(self._value, read, self._wanted, reading))))
        return None if found is None else found[0]

    @functools.cached_property
    def _merged(self) -> bytes | None:
        return None if self._form is None else self._form.changed_to(self._value)

    def _forms(self) -> Iterator[bytes]:
        if self._merged is not None:
            yield self._merged
        with suppress(EncodeError):
            yield encode(self._value)

    def _is_equal(self, loss: Loss) -> bool:
        """An `IntEnum` or a `StrEnum` equals its value, so it does not make a plain entry unreadable for other languages."""
        is_value = issubclass(loss.given, enum.Enum) and loss.read in (int, str) and issubclass(loss.given, loss.read)
        return is_value and self._was_plain and not self._is_expected(loss)

    def _is_harmless(self, loss: Loss) -> bool:
        if loss.given is loss.read:
            return loss in (UNDECLARED, DERIVED) or (loss.given in (deque, defaultdict) and loss not in self._losses_of_default)
        if all(dataclasses.is_dataclass(kind) or is_model(kind) or issubclass(kind, enum.Enum) or hasattr(kind, "_fields") for kind in loss):
            # A member of a union has become its sibling, or a class its base.
            return False
        return loss.given.__module__ == "builtins" or issubclass(loss.given, (int, float, str)) or not self._is_expected(loss)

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
    def _losses_of_default(self) -> set[Loss]:
        try:
            with noting() as reading:
                return losses(self._default, decode(encode(self._default), self._wanted), self._wanted, reading)
        except Error:
            return set()


def _fresh(default: object) -> object:
    """The function may change its argument, and then run again. Other objects are not copied, so that `is` recognizes a sentinel."""
    is_mutable = isinstance(default, (MutableMapping, MutableSequence, MutableSet)) or dataclasses.is_dataclass(default) or is_model(type(default))
    return copy.deepcopy(default) if is_mutable else default
