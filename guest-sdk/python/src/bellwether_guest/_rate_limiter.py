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
    """The result of `RateLimiter.take`. It counts as true if the call is allowed."""

    allowed: bool
    remaining: int
    """The whole units that the key has after the call."""
    retry_after: float
    """The seconds until the key has the units for this cost, rounded up to a millisecond. 0 if the call is allowed."""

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
        """Takes `cost` units if the key has them. A refusal takes nothing, 0 only asks, and a cost above the capacity raises `InvalidError`."""
        _host.require_1_1("RateLimiter.take")
        options = _host.cache.TakeOptions(rate=None if self._rate is None else _host.cache.Rate(*self._rate), extension=None)
        decision = _host.call(self._cache._handle.take, text(key, "key"), integer(cost, "cost", 0, _MAX_UNITS), options)
        return Decision(decision.allowed, decision.remaining, decision.retry_after / 1000)


def rate_numbers(rate: Rate) -> tuple[int, int, int]:
    """The count, the period and the capacity, as the WIT has them."""
    if not isinstance(rate, Rate):
        raise InvalidError(f"the rate has the type {type(rate).__name__}: give `Rate(count, period)`")
    count, period = integer(rate.count, "count", 1, _MAX_UNITS), millis(rate.period)
    if period == 0:
        raise InvalidError("the period is less than 1 ms: give a longer one")
    return count, period, count if rate.capacity is None else integer(rate.capacity, "capacity", 1, _MAX_UNITS)
