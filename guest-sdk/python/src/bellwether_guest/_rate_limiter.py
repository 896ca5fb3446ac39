"""Rate limiters, shared by all processes that use the same name and rate."""

from __future__ import annotations

from dataclasses import dataclass

from . import _host
from ._arguments import Duration, integer, millis, text
from ._cache import Cache
from ._errors import InvalidError

_MAX_UNITS = 2**32 - 1


@dataclass(frozen=True)
class Rate:
    """A key gains `count` units in each `period`, evenly."""

    count: int
    period: Duration
    capacity: int | None = None
    """How many units a key begins with, and can save up. By default `count`."""


@dataclass(frozen=True)
class Decision:
    """The result of `RateLimiter.take` and `peek`. It counts as true if the call is allowed."""

    allowed: bool
    remaining: int
    """The whole units that the key has after the call."""
    retry_after: float
    """The seconds until the key has the units for this cost, rounded up to a millisecond. 0 if the call is allowed."""
    full_after: float
    """The seconds after the call until the key has its full capacity, rounded up to a millisecond."""

    def __bool__(self) -> bool:
        return self.allowed


class RateLimiter:
    """A token bucket for each key. It is opened by its first call, so it can be a global variable.

    `name` is that of a cache, whose grants apply and whose `clear` resets the keys. Without `rate`, the limiter has the platform's.
    """

    def __init__(self, name: str, rate: Rate | None = None) -> None:
        self._cache = Cache(name)
        self._rate = None if rate is None else rate_numbers(rate)
        self.name = name

    def __repr__(self) -> str:
        return f"RateLimiter({self.name!r})"

    def take(self, key: str, cost: int = 1) -> Decision:
        """Takes `cost` units if the key has them. A refusal takes nothing, and a cost above the capacity raises `InvalidError`."""
        return self._limit(key, _host.cache.LimitAction_Take(integer(cost, "cost", 0, _MAX_UNITS)))

    def peek(self, key: str, cost: int = 1) -> Decision:
        """Decides as `take` would, and takes nothing. `remaining` and `full_after` describe the key as it is."""
        return self._limit(key, _host.cache.LimitAction_Peek(integer(cost, "cost", 0, _MAX_UNITS)))

    def reset(self, key: str) -> None:
        """Gives the key its full capacity."""
        self._limit(key, _host.cache.LimitAction_Reset())

    def _limit(self, key: str, action: object) -> Decision:
        options = _host.cache.TakeOptions(rate=None if self._rate is None else _host.cache.Rate(*self._rate), extension=None)
        outcome = _host.call(self._cache._handle.limit, text(key, "key"), action, options)
        decision = outcome.decision
        return Decision(decision.allowed, decision.remaining, decision.retry_after / 1000, outcome.full_after / 1000)


def rate_numbers(rate: Rate) -> tuple[int, int, int]:
    """The count, the period and the capacity, as the WIT has them."""
    if not isinstance(rate, Rate):
        raise InvalidError(f"the rate has the type {type(rate).__name__}: give `Rate(count, period)`")
    count, period = integer(rate.count, "count", 1, _MAX_UNITS), millis(rate.period)
    if period == 0:
        raise InvalidError("the period is less than 1 ms: give a longer one")
    return count, period, count if rate.capacity is None else integer(rate.capacity, "capacity", 1, _MAX_UNITS)
