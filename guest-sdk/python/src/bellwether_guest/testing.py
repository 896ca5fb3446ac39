"""Controls the locks and caches in memory, which a guest uses outside a component.

They behave as for a guest that runs alone, with one thread. Time stands still, except in `advance` and while a call waits for a lock. A
wait that could never end raises `RuntimeError`. Nothing is limited or denied, and there are no stages and no settings of a platform.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from ._arguments import Duration, millis
from ._memory import store

__all__ = ["advance", "break_lock", "outage", "reset"]


def reset() -> None:
    """Removes all entries and locks. Call it before each test. Objects such as a global `Cache` stay usable."""
    store.reset()


def advance(time: Duration) -> None:
    """Lets time pass, so that entries become stale or expire, and leases that are not renewed end."""
    store.advance(millis(time))


@contextmanager
def outage() -> Iterator[None]:
    """Makes the store unavailable within a `with` block. It keeps its data, and no lease is renewed."""
    before, store.is_available = store.is_available, False
    try:
        yield
    finally:
        store.is_available = before


def break_lock(name: str) -> None:
    """Takes the locks and permits of this name from their holders, as an operator or a failover can."""
    store.holds = [hold for hold in store.holds if name not in hold.names]
