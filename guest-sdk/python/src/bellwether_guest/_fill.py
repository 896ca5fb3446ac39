"""Stores computed values. One that no form keeps whole is returned, and not stored."""

from __future__ import annotations

import warnings
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from . import _host, _secrets
from ._errors import DecodeError, EncodeError, Error, InvalidError, StageError
from ._given import encode_set
from ._host import call, error_of
from ._losses import described, losses_of
from ._values import converted, decode, encode, encode_computed, is_exact, is_guessed

# The caches that have warned, each with what has happened. Once is enough, because the program may well expect it.
warned: set[tuple[str, str]] = set()

_NOT_STORED = "is not stored"


@dataclass
class _Computed:
    vacancy: Any
    wanted: Any
    value: Any
    # No bytes for a value that must not be stored. The host counts that as not stored.
    data: bytes = b""
    error: Error | None = None

    def encode(self, *, plain: bool, secrets: bool) -> None:
        classes: set[type] = set()
        if plain:
            data = encode_set(self.value, plain=True, secrets=secrets)
            # A dictionary lacks the tag of its model, so each lookup would compute it again.
            if is_guessed(data, self.wanted):
                data = encode_set(converted(self.value, self.wanted), plain=True, secrets=secrets)
            read = decode(data, self.wanted)
        else:
            data, read = encode_computed(self.value, self.wanted, classes)
        # The type can have made a model of a dictionary, which the caller expects even if it is not stored.
        given, self.value = self.value, read
        if not secrets and (is_exact(data) or _secrets.may_be_in(classes) or _secrets.may_be_read_by(self.wanted)):
            for value in (given, read):
                _secrets.refuse(value, is_exact=is_exact(data))
        self.data = data

    def remedy(self) -> str:
        """For a value that only the exact form keeps."""
        change = "It has classes"
        with suppress(Error):
            if found := losses_of(self.value, encode(self.value), self.wanted):
                change = f"Without its classes, {described(found)}"
        return f"{change}: name its type in the annotation of the function's result or in `type=`, or accept the change with the cache's `plain=True`"


def fill(cache: str, values: list[tuple[Any, Any]], wanted: Any, options: Any, *, plain: bool, secrets: bool) -> list[Any]:
    """Each value comes after its vacancy, or after `None`. Returns the values as later hits will, also those that cannot be stored."""
    batch = [_Computed(vacancy, wanted, value) for vacancy, value in values]
    for computed in batch:
        try:
            computed.encode(plain=plain, secrets=secrets)
        except (EncodeError, DecodeError) as why:
            warnings.warn(f'a computed value of the cache "{cache}" is not stored: {why}', RuntimeWarning)
    _send([computed for computed in batch if computed.vacancy is not None], options)
    for computed in batch:
        if computed.data and computed.error is not None and not computed.error.transient and (cache, _NOT_STORED) not in warned:
            hint = f". {computed.remedy()}" if is_refusal(computed.error) and is_exact(computed.data) else ""
            warn_once(cache, _NOT_STORED, f"{computed.error}{hint}")
    return [computed.value for computed in batch]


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


def warn_once(cache: str, what: str, why: str) -> None:
    if (cache, what) not in warned:
        warned.add((cache, what))
        warnings.warn(f'a computed value of the cache "{cache}" {what}: {why}', RuntimeWarning)
