"""Locks that exclude each other across processes, machines and languages."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, TypedDict, TypeVar

from . import _host
from ._arguments import FOREVER, Duration, millis, optional_millis, text, texts
from ._bindings import drop
from ._errors import Error, InvalidError, NotAcquiredError, NotHeldError
from ._host import call, wait_for

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

G = TypeVar("G", bound="_AnyGuard")


class LockOptions(TypedDict, total=False):
    """The keyword arguments of all locks. All users of a name should give the same."""

    kind: Literal["simple", "quorum"]
    """`"quorum"` has a majority of the replicas confirm the lock. The lock survives a failover if the promoted replica has
    confirmed it. By default `"simple"`."""
    lease: Duration | None
    """How long the lock stays held without being renewed; `None` to hold it until it is released. By default 30 s."""
    renew: bool
    """Whether the host renews the lease for as long as the guard lives. By default it does."""
    fair: bool
    """Whether waiters are served in the order of their arrival. By default they are not."""
    retry: Duration
    """The longest pause between two attempts while waiting, which has to be less than the lease. By default 0.2 s."""


def lock(name: str, *, wait: Duration | None = None, **options: Unpack[LockOptions]) -> Guard:
    """Acquires a lock, for `with lock(name) as guard:`. It is short for `Lock(name, **options).acquire(wait)`."""
    return Lock(name, **options).acquire(wait)


class _AnyGuard:
    def __init__(self, handle: Any) -> None:
        self._handle = handle
        self.fence: int = handle.fence()
        """Larger than that of every earlier holder. Send it along with each write, and have the receiver refuse smaller numbers."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if self._handle is None:
            return
        if error is None:
            return self.release()
        # The exception of the block says more than that of the release.
        with suppress(Error):
            self.release()

    def extend(self, by: Duration) -> None:
        """Extends the remaining time. Does nothing without a lease."""
        call(self._open().extend, millis(by))

    def renew(self) -> None:
        """Resets the remaining time to a full lease."""
        call(self._open().renew)

    def remaining(self) -> float | None:
        """The remaining seconds by the store's clock; `None` without a lease."""
        remaining = call(self._open().remaining)
        return None if remaining is None else float(remaining / 1000)

    def held(self) -> bool:
        """Asks the store whether this guard still holds all that it protects."""
        try:
            self.remaining()
        except NotHeldError:
            return False
        return True

    def release(self) -> None:
        """Releases what the guard holds, and waits until the store has done so. Raises `NotHeldError` if it was lost before."""
        self._end("release")

    def _open(self) -> Any:
        if self._handle is None:
            raise NotHeldError()
        return self._handle

    def _end(self, function: str) -> Any:
        handle, self._handle = self._open(), None
        try:
            return call(getattr(handle, function))
        finally:
            drop(handle)


class Guard(_AnyGuard):
    """A held lock or permit. The end of a `with` block releases it, and raises `NotHeldError` if it was lost meanwhile."""

    def hand_over(self) -> str:
        """Gives up the guard of a `Lock` without releasing it, and returns the token for `Lock.adopt`. The lease is no longer renewed."""
        return str(self._end("hand_over"))


class MultiGuard(_AnyGuard):
    """Several locks that are held together, and released as a `Guard` is. When one is lost, all are."""


class _AnyLock:
    """Has a handle only during a call. So it can be a global variable, and an instance that is used again keeps none."""

    _class: tuple[str, str | None] | None = None

    def __init__(self, description: str, options: LockOptions) -> None:
        if unknown := options.keys() - LockOptions.__optional_keys__:
            raise TypeError(f"a lock has no option `{min(unknown)}`: choose from {', '.join(sorted(LockOptions.__optional_keys__))}")
        kind = options.get("kind", "simple")
        if kind not in ("simple", "quorum"):
            raise InvalidError(f'{kind!r} is no kind of lock: choose "simple" or "quorum"')
        self._description = description
        self._lease = optional_millis(options.get("lease", 30))
        self._options = {
            "renew": bool(options.get("renew", True)) and self._lease is not None,
            "fair": bool(options.get("fair", False)),
            "quorum": kind == "quorum",
            "retry": millis(options.get("retry", 0.2)),
        }

    def _call(self, target: Any, function: str, *arguments: object) -> Any:
        wit = _host.lock
        lease = _host.types.Expiry_Never() if self._lease is None else _host.types.Expiry_After(self._lease)
        lock_class = None if self._class is None else wit.LockClass(*self._class)
        handle = call(wit.Lock.open, target, wit.Options(lease=lease, lock_class=lock_class, extension=None, **self._options))
        try:
            return call(getattr(handle, function), *arguments)
        finally:
            drop(handle)

    def _try(self, target: Any, wait: Duration | None, guard: type[G]) -> G | None:
        handle = self._call(target, "acquire", wait_for(FOREVER if wait is None else millis(wait)))
        return None if handle is None else guard(handle)

    def _acquire(self, target: Any, wait: Duration | None, guard: type[G]) -> G:
        acquired = self._try(target, wait, guard)
        if acquired is None:
            raise NotAcquiredError(f"somebody else still held {self._description} when the wait ended: try again, or wait longer")
        return acquired


class Lock(_AnyLock):
    """A named lock. `lock_class` is a class that the platform has registered, and `note` tells that class the purpose of the lock."""

    def __init__(self, name: str, *, lock_class: str | None = None, note: str | None = None, **options: Unpack[LockOptions]) -> None:
        super().__init__(f'the lock "{name}"', options)
        if note is not None and lock_class is None:
            raise InvalidError("only the class of a lock reads its note: give `lock_class` too")
        self.name = text(name, "name")
        if lock_class is not None:
            self._class = (text(lock_class, "class"), None if note is None else text(note, "note"))

    def acquire(self, wait: Duration | None = None) -> Guard:
        """Acquires the lock. Waits as long as that takes, also for the store, or raises `NotAcquiredError` or `UnavailableError` after `wait`."""
        return self._acquire(self._target(), wait, Guard)

    def try_acquire(self) -> Guard | None:
        """Acquires the lock if nobody holds it."""
        return self._try(self._target(), 0, Guard)

    def is_locked(self) -> bool:
        """Whether anybody holds the lock now."""
        return not self._call(self._target(), "available")

    def adopt(self, token: str) -> Guard:
        """Takes over a lock from `Guard.hand_over`. The lease continues, and the fence is new."""
        return Guard(self._call(self._target(), "adopt", text(token, "token")))

    def _target(self) -> Any:
        return _host.lock.Target_One(self.name)


class RwLock(_AnyLock):
    """A lock for many readers or one writer. It is fair, so do not read again while you hold it: a writer may be waiting in between."""

    def __init__(self, name: str, **options: Unpack[LockOptions]) -> None:
        super().__init__(f'the read-write lock "{name}"', options)
        self.name = text(name, "name")

    def read(self, wait: Duration | None = None) -> Guard:
        """Acquires the lock together with other readers. Waits as `Lock.acquire` does."""
        return self._acquire(_host.lock.Target_Read(self.name), wait, Guard)

    def try_read(self) -> Guard | None:
        """Acquires the lock for reading if no writer holds it or waits for it."""
        return self._try(_host.lock.Target_Read(self.name), 0, Guard)

    def write(self, wait: Duration | None = None) -> Guard:
        """Acquires the lock alone. Waits as `Lock.acquire` does."""
        return self._acquire(_host.lock.Target_Write(self.name), wait, Guard)

    def try_write(self) -> Guard | None:
        """Acquires the lock for writing if nobody holds it."""
        return self._try(_host.lock.Target_Write(self.name), 0, Guard)

    def is_locked(self) -> bool:
        """Whether anybody holds the lock now, as a reader or as the writer."""
        return not self._call(_host.lock.Target_Write(self.name), "available")


class Semaphore(_AnyLock):
    """A lock with a fixed number of permits. All users of a name should give the same number."""

    def __init__(self, name: str, permits: int, **options: Unpack[LockOptions]) -> None:
        super().__init__(f'each permit of the semaphore "{name}"', options)
        if not isinstance(permits, int) or not 0 < permits < 2**32:
            raise InvalidError(f"a semaphore cannot have {permits!r} permits: give a whole number from 1 to {2**32 - 1}")
        self.name = text(name, "name")
        self.permits = permits

    def acquire(self, wait: Duration | None = None) -> Guard:
        """Acquires a permit. Waits as `Lock.acquire` does."""
        return self._acquire(self._target(), wait, Guard)

    def try_acquire(self) -> Guard | None:
        """Acquires a permit if one is free."""
        return self._try(self._target(), 0, Guard)

    def available(self) -> int:
        """The number of free permits. Others may already be waiting for them."""
        return int(self._call(self._target(), "available"))

    def _target(self) -> Any:
        return _host.lock.Target_Permit(_host.lock.Semaphore(self.name, self.permits))


class MultiLock(_AnyLock):
    """Up to 100 named locks, of which a caller gets all or none. Each excludes the `Lock` of the same name. Their order does not matter."""

    def __init__(self, names: Iterable[str], **options: Unpack[LockOptions]) -> None:
        self.names = texts(names, "name")
        super().__init__(f"one of the locks {self.names}", options)

    def acquire(self, wait: Duration | None = None) -> MultiGuard:
        """Acquires all of the locks. Waits as `Lock.acquire` does."""
        return self._acquire(self._target(), wait, MultiGuard)

    def try_acquire(self) -> MultiGuard | None:
        """Acquires all of the locks if nobody holds any."""
        return self._try(self._target(), 0, MultiGuard)

    def _target(self) -> Any:
        return _host.lock.Target_All(self.names)
