"""The time of a guest. Outside a component, it is that of the store in memory."""

from __future__ import annotations

import time

from ._arguments import Duration, millis
from ._bindings import IN_COMPONENT
from ._errors import InvalidError

if not IN_COMPONENT:
    from ._memory import store

# A warm-up turns it off, and sets `store`.
_is_real = IN_COMPONENT

# As in the SDK for TypeScript.
_MAX_SLEEP = 2**31 - 1


def sleep(duration: Duration) -> None:
    """Waits this long. In a test, it moves the clock of expiries, leases and rates instead, so a wait for `retry_after` ends."""
    if (pause := millis(duration)) > _MAX_SLEEP:
        raise InvalidError(f"the pause {duration!r} is too long: give at most {_MAX_SLEEP // 1000} seconds")
    if _is_real:
        time.sleep(pause / 1000)
    else:
        store.advance(pause)


def now() -> int:
    """Milliseconds from an arbitrary start."""
    return time.monotonic_ns() // 1_000_000 if _is_real else store.now
