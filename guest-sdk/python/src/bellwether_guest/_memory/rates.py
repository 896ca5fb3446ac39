"""The function `cache.limit`."""

from __future__ import annotations

import math
from fractions import Fraction

from .. import _records as wit
from .._errors import InvalidError
from . import Bucket, store
from .checks import MAX_TIME, check_key, check_time


def limit(cache: str, key: str, action: object, given: wit.Rate | None) -> wit.LimitOutcome:
    check_key(key)
    rate = given or store.rates.get(cache)
    if rate is None:
        raise InvalidError(f'the platform has no rate for "{cache}": give the limiter a rate, or call `testing.set_rate`')
    check_time(rate.period, "period")
    # A fraction, so that no rounding adds up.
    interval = Fraction(rate.period, rate.count)
    if rate.capacity * interval > MAX_TIME:
        raise InvalidError("the capacity takes over 100 years to refill: give a smaller capacity or a higher rate")
    cost = action.value if isinstance(action, (wit.LimitAction_Take, wit.LimitAction_Peek)) else 0
    if cost > rate.capacity:
        raise InvalidError(f"the cost {cost} is above the capacity {rate.capacity}: give a smaller cost or a larger capacity")
    bucket = Bucket(cache, key, rate)
    if isinstance(action, wit.LimitAction_Reset):
        with store.deleting():
            store.full_at.pop(bucket, None)
    store.reach()
    full_at = store.full_at.get(bucket, Fraction(store.now))
    units = rate.capacity - (full_at - store.now) / interval
    lacking = max(cost - units, Fraction(0))
    if not lacking and isinstance(action, wit.LimitAction_Take):
        units -= cost
        full_at = store.full_at[bucket] = full_at + cost * interval
    return wit.LimitOutcome(wit.Decision(not lacking, math.floor(units), math.ceil(lacking * interval)), math.ceil(full_at - store.now))
