"""The function `cache.take`."""

from __future__ import annotations

import math
from fractions import Fraction

from .. import _records as wit
from .._errors import InvalidError
from . import Bucket, store
from .checks import MAX_TIME, check_key, check_time


def take(cache: str, key: str, cost: int, given: wit.Rate | None) -> wit.Decision:
    check_key(key)
    rate = given or store.rates.get(cache)
    if rate is None:
        raise InvalidError(f'the platform has no rate for "{cache}": give the limiter a rate, or call `testing.set_rate`')
    check_time(rate.period, "period")
    # A fraction, so that no rounding adds up.
    interval = Fraction(rate.period, rate.count)
    if rate.capacity * interval > MAX_TIME:
        raise InvalidError("the capacity takes over 100 years to refill: give a smaller capacity or a higher rate")
    if cost > rate.capacity:
        raise InvalidError(f"the cost {cost} is above the capacity {rate.capacity}: give a smaller cost or a larger capacity")
    store.reach()
    bucket = Bucket(cache, key, rate)
    full_at = store.full_at.get(bucket, Fraction(store.now))
    units = rate.capacity - (full_at - store.now) / interval
    if units < cost:
        return wit.Decision(False, math.floor(units), math.ceil((cost - units) * interval))
    store.full_at[bucket] = full_at + cost * interval
    return wit.Decision(True, math.floor(units - cost), 0)
