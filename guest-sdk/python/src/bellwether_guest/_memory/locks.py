"""The interfaces `lock`, `read-write-lock`, `semaphore` and `multi-lock`."""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass

from .._errors import InvalidError, NotHeldError
from . import Hold, Resource, check_not_empty, check_time, store


class Kind(enum.Enum):
    SIMPLE = 0
    QUORUM = 1


@dataclass
class Options:
    kind: Kind
    lease: int | None
    renew: bool
    fair: bool
    retry: int


@dataclass
class Wait_UpTo:
    value: float


def Wait_None_() -> Wait_UpTo:
    return Wait_UpTo(0)


def Wait_Forever() -> Wait_UpTo:
    return Wait_UpTo(math.inf)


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
        self._held().ends_at += by

    def renew(self) -> None:
        self._held().ends_at = store.now + (self._hold.lease or math.inf)

    def remaining(self) -> int | None:
        return None if self._held().lease is None else int(self._hold.ends_at - store.now)

    def held(self) -> bool:
        store.reach()
        return self._hold in store.holds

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
        if not self.held():
            raise NotHeldError()
        return self._hold


class _AnyLock(Resource):
    def __init__(self, family: str, names: list[str], options: Options, permits: float = math.inf) -> None:
        for name in names or [""]:
            check_not_empty(name, "name")
        check_time(options.lease, "lease")
        check_time(options.retry, "retry")
        if options.lease is not None and options.retry >= options.lease:
            raise InvalidError("the retry is not less than the lease: give a shorter retry")
        if options.kind is Kind.QUORUM and (options.lease is None or family != "lock"):
            raise InvalidError("only a plain lock with a lease can have a quorum: choose the kind simple")
        self._family, self._names, self._options, self._permits = family, frozenset(names), options, permits

    def is_locked(self) -> bool:
        return bool(self._holds())

    def _holds(self) -> list[Hold]:
        store.reach()
        return [hold for hold in store.holds if hold.family == self._family and hold.names & self._names]

    def _take(self, wait: Wait_UpTo, is_shared: bool) -> Guard | None:
        deadline = store.now + wait.value
        if not store.is_available:
            # A host keeps trying until the wait is over.
            if deadline == math.inf:
                raise RuntimeError(f"the test would wait for ever for {min(self._names)!r}, as the store is unavailable: give `wait`")
            store.advance(int(wait.value))
        while (holds := self._holds()) and not (is_shared and len(holds) < self._permits and all(hold.is_shared for hold in holds)):
            if store.now >= deadline:
                return None
            # Nobody else runs meanwhile, so only the end of a lease can free the lock.
            until = min([deadline, *(hold.ends_at for hold in holds if not hold.is_renewed)])
            if until == math.inf:
                raise RuntimeError(f"the test would wait for ever: it holds {min(self._names)!r} itself")
            store.advance(int(until - store.now))
        lease = self._options.lease
        hold = Hold(self._family, self._names, is_shared, lease, self._options.renew, store.now + (lease or math.inf))
        store.holds.append(hold)
        return Guard(hold)


class Lock(_AnyLock):
    @classmethod
    def open(cls, name: str, options: Options) -> Lock:
        return cls("lock", [name], options)

    @classmethod
    def open_as(cls, class_: str, name: str, note: str | None, options: Options) -> Lock:
        return cls.open(name, options)

    def acquire(self, wait: Wait_UpTo) -> Guard | None:
        return self._take(wait, False)

    def adopt(self, token: str) -> Guard:
        for hold in self._holds():
            if hold.token == token:
                hold.token, hold.is_renewed = None, self._options.renew
                return Guard(hold)
        raise NotHeldError()


class MultiLock(_AnyLock):
    @classmethod
    def open(cls, names: list[str], options: Options) -> MultiLock:
        return cls("lock", names, options)

    def acquire(self, wait: Wait_UpTo) -> Guard | None:
        return self._take(wait, False)


class ReadWriteLock(_AnyLock):
    @classmethod
    def open(cls, name: str, options: Options) -> ReadWriteLock:
        return cls("read-write-lock", [name], options)

    def read(self, wait: Wait_UpTo) -> Guard | None:
        return self._take(wait, True)

    def write(self, wait: Wait_UpTo) -> Guard | None:
        return self._take(wait, False)


class Semaphore(_AnyLock):
    @classmethod
    def open(cls, name: str, permits: int, options: Options) -> Semaphore:
        return cls("semaphore", [name], options, permits)

    def acquire(self, wait: Wait_UpTo) -> Guard | None:
        return self._take(wait, True)

    def available(self) -> int:
        return int(max(self._permits - len(self._holds()), 0))
