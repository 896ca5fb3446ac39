"""Controls the locks and caches in memory, which a guest uses outside a component.

They behave as for a guest that runs alone, with one thread. Time stands still, except in `advance` and while a call waits for a lock. A
wait that could never end raises `RuntimeError`. Names, sizes and times have a host's default limits. There are no grants, quotas or
stages of a platform.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from . import _fill, _keys, _records, _settings, http
from ._arguments import Duration, millis, text
from ._memory import store
from ._rate_limiter import Rate, rate_numbers

__all__ = ["advance", "answer_requests", "break_lock", "outage", "reset", "set_rate", "set_setting"]


def reset() -> None:
    """Removes all entries, locks, rate limits, settings and answers. Call it before each test. Objects such as a global `Cache` stay usable."""
    store.reset()
    _fill.warned.clear()
    _keys.forget_functions()
    _settings.in_memory.clear()
    answer_requests(None)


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


def set_rate(name: str, rate: Rate) -> None:
    """Gives the platform a rate, for each `RateLimiter` of this name that has none of its own."""
    store.rates[text(name, "name")] = _records.Rate(*rate_numbers(rate))


def set_setting(name: str, value: str) -> None:
    """Gives `setting(name)` a value, which comes before that of the environment."""
    _settings.in_memory[text(name, "name")] = text(value, "value")


def answer_requests(answer: Callable[[http.Request], http.Response] | None) -> None:
    """Has a function answer the calls of `http.request`. Without one, they go to the network."""
    http._answer = answer
