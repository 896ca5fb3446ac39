"""Lookups that let one caller among all processes compute the missing values. One key is a batch of one."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from types import UnionType
from typing import Any, Generic, TypeVar, Union, get_args, get_origin

from . import _host
from ._arguments import FOREVER, Duration, describe, optional_millis, texts
from ._bindings import drop
from ._clock import now
from ._errors import ComputeFailedError, CorruptError, DecodeError, Error, InvalidError, NotAcquiredError, UnavailableError
from ._fill import fill, warn_once
from ._host import call, wait_for
from ._values import decode_hit

T_co = TypeVar("T_co", covariant=True)

# How much of an error's text is stored, in bytes. The host would refuse a text that is too long for a call.
MAX_TEXT = 1024

# How often one lookup asks the host, while others keep storing values of another type.
MAX_LOOKUPS = 3

# The entries that are being computed. A guest has one thread, so every call meanwhile comes from within their computations.
_computing: set[tuple[object, bytes | None, str]] = set()


@dataclass(frozen=True)
class Computed(Generic[T_co]):
    """What a computation returns if it has learned the expiry or the tags of its value. Only the value is stored, and callers get only that."""

    value: T_co
    expire: Duration | None = None
    """Replaces the expiry of the call."""
    tags: Iterable[str] = ()
    """The entry also has the tags of the call."""


def not_computed(value: object) -> object:
    """The value for a call that does not compute. It would store a `Computed` as data, and without its expiry."""
    if isinstance(value, Computed):
        raise InvalidError("only a computation can return `Computed`: give this call `expire` and `tags`, and the value itself")
    return value


def _value_type(wanted: Any) -> Any:
    """The annotation of a computation, without `Computed`."""
    if wanted is Computed or get_origin(wanted) is Computed:
        return next(iter(get_args(wanted)), Any)
    if get_origin(wanted) in (Union, UnionType) and (members := tuple(map(_value_type, get_args(wanted)))) != get_args(wanted):
        return Union[members]  # noqa: UP007 - the members are known only now
    return wanted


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
    secrets: bool
    wait: int

    _deadline: int = 0
    # What the computation of a single value has chosen.
    _chosen: Computed[object] = Computed(None)
    _values: dict[str, Any] = field(default_factory=dict)
    _vacancies: dict[str, Any] = field(default_factory=dict)
    _unreadable: dict[str, DecodeError] = field(default_factory=dict)
    _failed: dict[str, str] = field(default_factory=dict)

    def run_one(self, key: str, compute: Callable[[], Any]) -> Any:
        def compute_batch(_: list[str]) -> list[Any]:
            result = compute()
            self._chosen = result if isinstance(result, Computed) else Computed(result)
            return [self._chosen.value]

        self.wanted = _value_type(self.wanted)
        return self.run([key], compute_batch)[0]

    def run(self, keys: list[str], compute: Callable[[list[str]], Iterable[Any]]) -> list[Any]:
        unknown = list(dict.fromkeys(keys))
        if self.wait != FOREVER:
            self._deadline = now() + self.wait
        while unknown:
            try:
                self._look(unknown)
                if self._failed:
                    why = next(iter(self._failed.values()))
                    raise ComputeFailedError(f"computing the value failed recently: {why}")
                # A value of another type that could not be replaced is computed without a vacancy.
                if missing := [key for key in unknown if key in self._vacancies or key in self._unreadable]:
                    self._compute(missing, compute)
                elif self._time_left() == 0 and not any(key in self._values for key in unknown):
                    raise NotAcquiredError(
                        f'somebody else is still computing the entry "{unknown[0]}" of the cache "{self.name}" after {self.wait} ms: '
                        "try again, or wait longer"
                    )
            finally:
                # Before the next lookup can wait: callers whose keys overlap would deadlock otherwise.
                while self._vacancies:
                    drop(self._vacancies.popitem()[1])
            unknown = [key for key in unknown if key not in self._values]
        return [self._values[key] for key in keys]

    def _time_left(self) -> int:
        return FOREVER if self.wait == FOREVER else max(self._deadline - now(), 0)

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
                outcomes = self._ask(keys, min(wait, self._time_left()), checksums)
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
                        self._values[key] = decode_hit(outcome.value, self.wanted)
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
        if any(isinstance(value, Computed) for value in values):
            raise InvalidError("the values of a batch have one expiry and the same tags: give them to the call, and return no `Computed`")
        claimed = [(self._vacancies.get(key), value) for key, value in zip(keys, values)]
        options = _host.cache.FillOptions(*self._expiry_and_tags(values[0]), extension=None)
        self._values.update(zip(keys, fill(self.name, claimed, self.wanted, options, plain=self.plain, secrets=self.secrets)))

    def _expiry_and_tags(self, value: object) -> tuple[int | None, list[str]]:
        """If one is unusable, the expiry is 0. The host refuses that, but counts the value and gives it to those who wait in its process."""
        rule = "`expire` has to give a positive time"
        try:
            given = self.expire if self._chosen.expire is None else self._chosen.expire
            expire = optional_millis(given(value) if callable(given) else given)
            rule = "`tags` has to be a list of texts"
            return expire, texts(self._chosen.tags, "tag")
        except Exception as why:  # noqa: BLE001 - the function can fail in any way on a value without a lifetime
            warn_once(self.name, "is not stored", f"{rule} ({type(why).__name__}: {why})")
            return 0, []

    def _report_failure(self, key: str, why: str) -> None:
        """Takes the old value if the platform serves it in place of the error."""
        if key not in self._vacancies:
            return
        # The error of the computation says more than why there is no old value.
        with suppress(Error):
            if (old := call(self._vacancies[key].fail, why, self.failures).value) is not None:
                self._values[key] = decode_hit(old, self.wanted)
