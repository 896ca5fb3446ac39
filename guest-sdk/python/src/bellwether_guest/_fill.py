"""Stores computed values, each in the best form that the cache's serializer takes."""

from __future__ import annotations

import warnings
from dataclasses import dataclass
from typing import Any

from . import _host
from ._errors import DecodeError, EncodeError, Error, InvalidError, StageError
from ._host import call, error_of
from ._values import decode, encode_computed, encode_given, encode_simplified, is_exact, is_guessed

# The caches that have warned, each with what has happened. Once is enough, because the program may well expect it.
warned: set[tuple[str, str]] = set()


@dataclass
class _Computed:
    vacancy: Any
    wanted: Any
    # What the caller gets, unless it is `simplified`.
    value: Any
    # No bytes for a value that nobody could read. The host counts that as not stored.
    data: bytes = b""
    # What a hit returns, if the value has to do with a plain form that changes it.
    simplified: tuple[Any] | None = None
    error: Error | None = None

    def encode(self, handle: Any, plain: bool) -> None:
        if plain:
            data = encode_given(self.value, plain=True)
            self.data, self.value = data, decode(data, self.wanted)
            # A dictionary lacks the tag of its model, so each lookup would compute it again.
            if is_guessed(data, self.wanted):
                self.data = encode_given(self.value, plain=True)
            return
        try:
            self.data, self.value = encode_computed(self.value, self.wanted)
        except InvalidError:
            # A named tuple that a function defines has no name to be found by.
            if not self.simplify():
                raise
        except EncodeError:
            if may_take_any(handle) or not self.simplify():
                raise
        # The host would count a refusal as a value that is not stored, and give the exact form to those who wait.
        if is_exact(self.data) and not may_take_any(handle):
            self.simplify()

    def simplify(self) -> bool:
        if plain := encode_simplified(self.value, self.wanted):
            self.data, self.simplified = plain[0], plain[1:]
        return plain is not None


def fill(handle: Any, cache: str, values: list[tuple[Any, Any]], wanted: Any, options: Any, *, plain: bool) -> list[Any]:
    """Each value comes after its vacancy, or after `None`. Returns the values as later hits will, also those that cannot be stored."""
    batch = [_Computed(vacancy, wanted, value) for vacancy, value in values]
    for computed in batch:
        try:
            computed.encode(handle, plain)
        except (EncodeError, DecodeError) as why:
            warnings.warn(f'a computed value of the cache "{cache}" is not stored: {why}', RuntimeWarning)
    _send([computed for computed in batch if computed.vacancy is not None], options)
    # The host does not know what a serializer of the platform's own can store.
    _send([computed for computed in batch if is_refusal(computed.error) and is_exact(computed.data) and computed.simplify()], options)
    return [_result(cache, computed) for computed in batch]


def is_refusal(error: Error | None) -> bool:
    return isinstance(error, (InvalidError, StageError)) and not error.transient


def may_take_any(handle: Any) -> bool:
    return handle.value_form() is _host.cache.ValueForm.ANY


def _send(batch: list[_Computed], options: Any) -> None:
    if not batch:
        return
    try:
        results = call(_host.cache.Vacancy.fill, [(computed.vacancy, computed.data) for computed in batch], options)
    except Error as error:
        results = [error] * len(batch)
    for computed, result in zip(batch, results):
        computed.error = error_of(result)


def _result(cache: str, computed: _Computed) -> Any:
    remedy = "name its type in the annotation of the function's result, or give `type=`"
    if computed.data and computed.error is not None and not computed.error.transient:
        hint = f". If it has classes, {remedy}" if is_refusal(computed.error) and is_exact(computed.data) else ""
        warn_once(cache, "is not stored", f"{computed.error}{hint}")
    elif computed.simplified is not None:
        change = "a tuple becomes a list, and an IntEnum or StrEnum its value"
        warn_once(cache, "comes back changed", f"it is stored without its classes, so that {change}. To keep them, {remedy}")
        return computed.simplified[0]
    return computed.value


def warn_once(cache: str, what: str, why: str) -> None:
    if (cache, what) not in warned:
        warned.add((cache, what))
        warnings.warn(f'a computed value of the cache "{cache}" {what}: {why}', RuntimeWarning)
