"""The interface `lock`."""

from __future__ import annotations

import math
from typing import Any

from .. import _records as wit
from .._errors import InvalidError, NotHeldError
from . import Hold, Resource, store
from .checks import check_count, check_lease, check_lock_name, check_name, check_size, check_time

# A host counts a shorter pause between two attempts as this one.
MIN_RETRY = 10


class Guard(Resource):
    def __init__(self, hold: Hold) -> None:
        store.last_fence += 1
        self._fence = store.last_fence
        self._hold = hold
        self._is_given_up = False

    def fence(self) -> int:
        return self._fence

    def extend(self, by: int) -> None:
        check_time(by, "extension")
        if (remaining := self.remaining()) is not None:
            check_lease(remaining + by)
        self._held().ends_at += by

    def renew(self) -> None:
        self._held().ends_at = store.now + (self._hold.lease or math.inf)

    def remaining(self) -> int | None:
        return None if self._held().lease is None else int(self._hold.ends_at - store.now)

    def release(self) -> None:
        store.holds.remove(self._held())

    def hand_over(self) -> str:
        if self._hold.family != "lock":
            raise InvalidError("only the guard of a plain lock can be handed over: release this one")
        self._held().is_renewed = False
        self._is_given_up = True
        self._hold.token = f"{self._fence:032x}"
        return self._hold.token

    def __exit__(self, *exception: object) -> None:
        if not self._is_given_up and self._hold in store.holds:
            store.holds.remove(self._hold)
        self._is_given_up = True

    # As in a component, a guard that is forgotten releases its lock.
    __del__ = __exit__

    def _held(self) -> Hold:
        store.reach()
        if self._hold not in store.holds:
            raise NotHeldError()
        return self._hold


class Lock(Resource):
    def __init__(self, target: Any, options: wit.LockOptions) -> None:
        self._options, self._lease = options, wit.time_of(options.lease)
        self._is_shared = isinstance(target, (wit.Target_Read, wit.Target_Permit))
        self._permits = math.inf
        if isinstance(target, wit.Target_Permit):
            self._family, names, self._permits = "semaphore", [target.value.name], target.value.permits
        elif isinstance(target, (wit.Target_Read, wit.Target_Write)):
            self._family, names = "read-write-lock", [target.value]
        else:
            self._family, names = "lock", target.value if isinstance(target, wit.Target_All) else [target.value]
        self._names = frozenset(names)

    @classmethod
    def open(cls, target: object, options: wit.LockOptions) -> Lock:
        lock = cls(target, options)
        for name in lock._names or [""]:
            check_lock_name(name)
        check_count(len(lock._names), 100, "names of one lock")
        if options.lock_class is not None:
            check_name(options.lock_class.name, "class")
            check_size(len((options.lock_class.note or "").encode()), 1024, "note")
        check_time(lock._lease, "lease")
        check_lease(lock._lease)
        check_time(options.retry, "retry")
        if lock._lease is not None and max(options.retry, MIN_RETRY) >= lock._lease:
            raise InvalidError("the retry is not less than the lease: give a shorter retry or a longer lease")
        if options.quorum and (lock._lease is None or not isinstance(target, wit.Target_One)):
            raise InvalidError("only a plain lock with a lease can have a quorum: choose the kind simple")
        return lock

    def acquire(self, wait: object) -> Guard | None:
        time = math.inf if isinstance(wait, wit.Wait_Forever) else wit.time_of(wait) or 0
        deadline = store.now + time
        if not store.is_available:
            # A host keeps trying until the wait is over.
            if deadline == math.inf:
                raise RuntimeError(f"the test would wait for ever for {min(self._names)!r}, as the store is unavailable: give `wait`")
            store.advance(int(time))
        while (holds := self._holds()) and not (len(holds) < self._permits and all(map(self._shares_with, holds))):
            if store.now >= deadline:
                return None
            # Nobody else runs meanwhile, so only the end of a lease can free the lock.
            until = min([deadline, *(hold.ends_at for hold in holds if not hold.is_renewed)])
            if until == math.inf:
                raise RuntimeError(f"the test would wait for ever: it holds {min(self._names)!r} itself")
            store.advance(int(until - store.now))
        hold = Hold(self._family, self._names, self._is_shared, self._lease, self._options.renew, store.now + (self._lease or math.inf))
        store.holds.append(hold)
        return Guard(hold)

    def available(self) -> int:
        permits = self._permits if self._family == "semaphore" else 1
        holds = self._holds()
        return int(max(permits - len(holds), 0)) if all(hold.family == self._family for hold in holds) else 0

    def adopt(self, token: str) -> Guard:
        for hold in self._holds():
            if hold.token == token and hold.family == self._family:
                hold.token, hold.is_renewed = None, self._options.renew
                return Guard(hold)
        raise NotHeldError()

    def _shares_with(self, hold: Hold) -> bool:
        return self._is_shared and hold.is_shared and hold.family == self._family

    def _holds(self) -> list[Hold]:
        """The holds of its names, of all types."""
        store.reach()
        return [hold for hold in store.holds if hold.names & self._names]
