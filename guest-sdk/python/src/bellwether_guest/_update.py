"""Changes an entry without losing the update of another caller."""

from __future__ import annotations

import dataclasses
import inspect
import warnings
from collections.abc import Callable
from typing import Any

from . import _host
from ._arguments import Duration, optional_millis
from ._attempt import Attempt
from ._bindings import drop
from ._compute import not_computed
from ._errors import Error, InvalidError
from ._fill import is_refusal, may_take_any, warn_once
from ._host import call
from ._lock import Guard, MultiGuard
from ._values import DELETE, KEEP, is_exact


@dataclasses.dataclass
class Update:
    """One call of `update`, `increment`, `touch` or `set_if_absent`."""

    handle: Any
    cache: str
    key: str
    entry_options: Any
    commit_options: Any
    plain: bool
    secrets: bool
    # Gives each new value its expiry, in place of that of `commit_options`.
    expiry_of: Callable[[Any], Duration | None] | None = None

    def run(
        self, function: Callable[[Any], Any], default: object, wanted: object, guard: Guard | MultiGuard | None, *, allow_none: bool, replace: bool
    ) -> Any:
        if not callable(function):
            raise InvalidError(f"`update` got a {type(function).__name__}: give a function from the old value to the new one")
        if guard is not None and not isinstance(guard, (Guard, MultiGuard)):
            raise InvalidError(f"the guard has the type {type(guard).__name__}: give what `lock` or `acquire` returns")
        attempt: Any = None
        may_be_exact, has_sent_exact = may_take_any(self.handle), False

        def decide(stored: bytes | None) -> Any:
            nonlocal attempt, has_sent_exact
            is_resent = has_sent_exact and not may_be_exact and stored == attempt.stored
            has_sent_exact = False
            if not is_resent:
                attempt = Attempt(function, stored, default, wanted, plain=self.plain, replace=replace)
            change = self._change(attempt, allow_none, may_be_exact)
            if self.expiry_of is not None:
                expire = optional_millis(self.expiry_of(attempt.result)) if isinstance(change, _host.cache.Change_Set) else None
                self.commit_options = _host.cache.CommitOptions(expire, self.commit_options.tags, extension=None)
            has_sent_exact = isinstance(change, _host.cache.Change_Set) and is_exact(change.value)
            return change

        try:
            self._commit(decide, guard)
        except Error as error:
            if not (has_sent_exact and is_refusal(error)) or error.may_have_happened:
                raise
            # The host does not know beforehand what a serializer of the platform's own can store.
            may_be_exact = False
            self._commit(decide, guard)
        if has_sent_exact and attempt.differs_from_set():
            self._warn_of_classes()
        return attempt.result

    def increment(self, by: int) -> int:
        return int(self._apply(_host.cache.Operation_Increment(by)).value)

    def touch(self) -> bool:
        return isinstance(self._apply(_host.cache.Operation_Touch()), _host.cache.Applied_Done)

    def set_if_absent(self, value: bytes) -> bool:
        return isinstance(self._apply(_host.cache.Operation_SetIfAbsent(value)), _host.cache.Applied_Done)

    def _change(self, attempt: Attempt, allow_none: bool, may_be_exact: bool) -> Any:
        if attempt.result is KEEP:
            return _host.cache.Change_Keep()
        if attempt.result is DELETE:
            return _host.cache.Change_Delete()
        _check_result(attempt.result, allow_none)
        return _host.cache.Change_Set(attempt.encode(may_be_exact=may_be_exact, secrets=self.secrets))

    def _warn_of_classes(self) -> None:
        change = "`update` keeps them where `set` would store plain data, such as the value of an enum. Other languages may not read them"
        remedy = f'To store plain data, give a `type=` that restores the classes, or use `Cache("{self.cache}", plain=True)`'
        try:
            warn_once(self.cache, "is stored with its classes", f"{change}. {remedy}")
        except RuntimeWarning as warning:
            # A filter has made it an error. But the value is written, and a caller would repeat an update that fails.
            warnings.showwarning(warning, RuntimeWarning, __file__, 0)

    def _apply(self, operation: object) -> Any:
        options = _host.cache.SetOptions(self.entry_options.content, self.commit_options.expire, self.commit_options.tags, extension=None)
        return call(self.handle.apply, self.key, operation, options)

    def _commit(self, decide: Callable[[bytes | None], Any], guard: Guard | MultiGuard | None) -> None:
        """The host has the pauses and the deadline."""
        stored, revision = call(self.handle.revise, self.key, self.entry_options)
        try:
            while True:
                # Before the options are read, because it can change them.
                change = decide(stored)
                if guard is not None:
                    revision.require_held(guard._open())
                outcome = call(revision.commit, change, self.commit_options)
                if not isinstance(outcome, _host.cache.CommitOutcome_Conflict):
                    return
                stored = outcome.value
        finally:
            # Other callers of this process wait for their turn on the key.
            drop(revision)


def _check_result(result: object, allow_none: bool) -> None:
    if result is None and not allow_none:
        raise InvalidError("the function of `update` returned None: return the new value, KEEP or DELETE, or give `allow_none=True` to store None")
    not_computed(result)
    if inspect.iscoroutine(result):
        # Python would also warn that nobody has awaited it.
        result.close()
        raise InvalidError("the function of `update` is asynchronous: give an ordinary function")
