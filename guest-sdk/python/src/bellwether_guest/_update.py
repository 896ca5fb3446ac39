"""Changes an entry without losing the update of another caller."""

from __future__ import annotations

import copy
import dataclasses
import inspect
from collections.abc import Callable, MutableMapping, MutableSequence, MutableSet
from typing import Any

from . import _host
from ._bindings import drop
from ._errors import DecodeError, EncodeError, Error, InvalidError
from ._host import call
from ._lock import Guard, MultiGuard
from ._types import label
from ._values import DELETE, KEEP, decode, encode_given


@dataclasses.dataclass
class Update:
    """One call of `update`, `increment`, `touch` or `set_if_absent`."""

    handle: Any
    key: str
    entry_options: Any
    commit_options: Any

    def apply(self, function: Callable[[Any], Any], default: object, wanted: object, guard: Guard | MultiGuard | None, allow_none: bool) -> Any:
        if not callable(function):
            raise InvalidError(f"`update` got a {type(function).__name__}: give a function from the old value to the new one")
        if guard is not None and not isinstance(guard, (Guard, MultiGuard)):
            raise InvalidError(f"the guard has the type {type(guard).__name__}: give what `lock` or `acquire` returns")
        result = None

        def decide(stored: bytes | None) -> Any:
            nonlocal result
            result = function(_fresh(default) if stored is None else decode(stored, wanted))
            change = _change(result, wanted, allow_none)
            if guard is not None:
                _check_held(guard)
            return change

        self._commit(decide)
        return result

    def increment(self, by: int) -> int:
        _, outcome = self._commit(lambda _: _host.cache.Change_Increment(by))
        return int(outcome.value)

    def touch(self) -> bool:
        existed, _ = self._commit(lambda _: _host.cache.Change_Touch())
        return existed

    def set_if_absent(self, value: bytes) -> bool:
        existed, _ = self._commit(lambda stored: _host.cache.Change_Set(value) if stored is None else _host.cache.Change_Keep())
        return not existed

    def _commit(self, decide: Callable[[bytes | None], Any]) -> tuple[bool, Any]:
        """Returns whether the entry existed before the change, and the outcome. The host has the pauses and the deadline."""
        stored, revision = call(self.handle.revise, self.key, self.entry_options)
        try:
            while True:
                outcome = call(revision.commit, decide(stored), self.commit_options)
                if not isinstance(outcome, _host.cache.CommitOutcome_Conflict):
                    return stored is not None, outcome
                stored = outcome.value
        finally:
            # Other callers of this process wait for their turn on the key.
            drop(revision)


def _fresh(default: object) -> object:
    """The function may change its argument, and then run again. Other objects are not copied, so that `is` recognizes a sentinel."""
    is_mutable = isinstance(default, (MutableMapping, MutableSequence, MutableSet)) or dataclasses.is_dataclass(default)
    return copy.deepcopy(default) if is_mutable else default


def _change(result: object, wanted: object, allow_none: bool) -> Any:
    if result is KEEP:
        return _host.cache.Change_Keep()
    if result is DELETE:
        return _host.cache.Change_Delete()
    if result is None and not allow_none:
        raise InvalidError("the function of `update` returned None: return the new value, KEEP or DELETE, or give `allow_none=True` to store None")
    if inspect.iscoroutine(result):
        # Python would also warn that nobody has awaited it.
        result.close()
        raise InvalidError("the function of `update` is asynchronous: give an ordinary function")
    data = encode_given(result)
    if wanted is not Any:
        # A value of another type would make every later update fail.
        try:
            decode(data, wanted)
        except DecodeError as error:
            raise EncodeError(f"the function of `update` has to return a {label(wanted)}: {error.__cause__}") from None
    return _host.cache.Change_Set(data)


def _check_held(guard: Guard | MultiGuard) -> None:
    try:
        guard.remaining()
    except Error as error:
        # The caller takes the flag for that of the write, which was not sent.
        error.may_have_happened = False
        raise
