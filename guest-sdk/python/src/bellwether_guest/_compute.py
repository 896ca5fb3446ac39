"""Lookups that let one caller among all processes compute the missing values. One key is a batch of one."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from . import _host
from ._arguments import FOREVER, Duration, describe, optional_millis
from ._bindings import drop
from ._errors import ComputeFailedError, CorruptError, DecodeError, Error, InvalidError, UnavailableError
from ._fill import fill, warn_once
from ._host import call, wait_for
from ._values import decode

# How much of an error's text is stored, in bytes. The host would refuse a text that is too long for a call.
MAX_TEXT = 1024

# How often one lookup asks the host, while others keep storing values of another type.
MAX_LOOKUPS = 3

# The entries that are being computed. A guest has one thread, so every call meanwhile comes from within their computations.
_computing: set[tuple[object, bytes | None, str]] = set()


def _in_order(keys: list[str], computed: Iterable[Any]) -> list[Any]:
    """The values of a batch. Iterating over a dictionary would give its keys, and over a set any order."""
    if isinstance(computed, Mapping):
        return [computed[key] for key in keys if key in computed]
    if isinstance(computed, (set, frozenset, str, bytes)):
        raise InvalidError(f"the computation returned a {type(computed).__name__}: return a list in the order of the keys, or a dictionary")
    return list(computed)


@dataclass
class Lookup:
    """One call of `get_or_compute` or `get_or_compute_many`."""

    handle: Any
    name: str
    # Equal for all handles that have the same entries.
    namespace: object
    content: bytes | None
    tags: list[str]
    wanted: Any
    expire: Duration | Callable[[Any], Duration | None] | None
    failures: int | None
    plain: bool

    _values: dict[str, Any] = field(default_factory=dict)
    _vacancies: dict[str, Any] = field(default_factory=dict)
    _unreadable: dict[str, DecodeError] = field(default_factory=dict)
    _failed: dict[str, str] = field(default_factory=dict)

    def run(self, keys: list[str], compute: Callable[[list[str]], Iterable[Any]]) -> list[Any]:
        unknown = list(dict.fromkeys(keys))
        while unknown:
            try:
                self._look(unknown)
                if self._failed:
                    why = next(iter(self._failed.values()))
                    raise ComputeFailedError(f"computing the value failed recently: {why}")
                # A value of another type that could not be replaced is computed without a vacancy.
                if missing := [key for key in unknown if key in self._vacancies or key in self._unreadable]:
                    self._compute(missing, compute)
            finally:
                # Before the next lookup can wait: callers whose keys overlap would deadlock otherwise.
                while self._vacancies:
                    drop(self._vacancies.popitem()[1])
            unknown = [key for key in unknown if key not in self._values]
        return [self._values[key] for key in keys]

    def _entry(self, key: str) -> tuple[object, bytes | None, str]:
        return (self.namespace, self.content, key)

    def _look(self, keys: list[str]) -> None:
        own = [key for key in keys if self._entry(key) in _computing]
        if not own:
            return self._look_replacing(keys, FOREVER)
        # Others may have set them meanwhile. If not, nobody will while this waits.
        with suppress(UnavailableError):
            self._look_replacing(keys, 0)
        for key in own:
            if key not in self._values and key not in self._failed:
                raise InvalidError(
                    f'the entry "{key}" of the cache "{self.name}" is looked up within its own computation, which would wait for itself: '
                    "compute it without that lookup"
                )

    def _look_replacing(self, keys: list[str], given_wait: int) -> None:
        """Asks the host, and asks it again for the values of another type: only the guest knows that they need replacing."""
        wait = given_wait
        checksums: list[int] = []
        self._unreadable = {}
        for _ in range(MAX_LOOKUPS):
            mismatches, self._unreadable = self._unreadable, {}
            try:
                outcomes = self._ask(keys, wait, checksums)
            except Error as error:
                if wait != given_wait:
                    # The next round asks with the full wait, which decides whether a value is computed without the store.
                    return
                if mismatches and isinstance(error, CorruptError):
                    raise CorruptError(f"{error} ({mismatches[keys[0]]})") from None
                raise
            wit, checksums = _host.cache, []
            self._vacancies.update((key, outcome.value) for key, outcome in zip(keys, outcomes) if isinstance(outcome, wit.Outcome_Vacant))
            for key, outcome in zip(keys, outcomes):
                if isinstance(outcome, wit.Outcome_Hit):
                    try:
                        self._values[key] = decode(outcome.value, self.wanted)
                    except DecodeError as mismatch:
                        self._unreadable[key] = mismatch
                        checksums.append(zlib.crc32(outcome.value))
                        continue
                elif isinstance(outcome, wit.Outcome_Failed):
                    self._failed[key] = outcome.value
                if not isinstance(outcome, wit.Outcome_Busy):
                    # The caller has something to do, and may have a vacancy that others wait for.
                    wait = 0
            keys = list(self._unreadable)
            if not keys:
                return

    def _ask(self, keys: list[str], wait: int, checksums: list[int]) -> Any:
        options = _host.cache.LookupOptions(content=self.content, wait=wait_for(wait), tags=self.tags, unreadable=checksums, extension=None)
        return call(self.handle.lookup, keys, options)

    def _compute(self, keys: list[str], compute: Callable[[list[str]], Iterable[Any]]) -> None:
        entries = [self._entry(key) for key in keys]
        _computing.update(entries)
        try:
            # A copy, because the computation may change its list.
            values = _in_order(keys, compute(list(keys)))
        except Exception as error:
            why = describe(error).encode()[:MAX_TEXT].decode(errors="ignore")
            for key in keys:
                self._report_failure(key, why)
            if all(key in self._values for key in keys):
                return
            raise
        finally:
            _computing.difference_update(entries)
        if len(values) != len(keys):
            raise InvalidError(
                f"the computation got {len(keys)} keys and returned {len(values)} values: return one value for each key, in their order"
            )
        claimed = [(self._vacancies.get(key), value) for key, value in zip(keys, values)]
        self._values.update(zip(keys, fill(self.handle, self.name, claimed, self.wanted, self._expiry_of(values[0]), plain=self.plain)))

    def _expiry_of(self, value: object) -> int | None:
        """An unusable one becomes 0. The host refuses that, but counts the value and gives it to those who wait in its process."""
        try:
            return optional_millis(self.expire(value) if callable(self.expire) else self.expire)
        except Exception as why:  # noqa: BLE001 - the function can fail in any way on a value without a lifetime
            warn_once(self.name, "is not stored", f"`expire` has to give a positive time ({type(why).__name__}: {why})")
            return 0

    def _report_failure(self, key: str, why: str) -> None:
        """Takes the old value if the platform serves it in place of the error."""
        if key not in self._vacancies:
            return
        # The error of the computation says more than why there is no old value.
        with suppress(Error):
            if (old := call(self._vacancies[key].fail, why, self.failures).value) is not None:
                self._values[key] = decode(old, self.wanted)
