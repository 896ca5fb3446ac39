"""Checks and converts arguments. The bindings trap on one that does not fit its type in the WIT, and a trap cannot be caught."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import timedelta

from ._errors import InvalidError

Duration = float | timedelta
"""Seconds, or a `timedelta`."""

FOREVER = 2**64 - 1


def millis(time: Duration) -> int:
    """Whole milliseconds, rounded down. A time that does not fit into 64 bits becomes the largest number."""
    seconds = time.total_seconds() if isinstance(time, timedelta) else time
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)) or not seconds >= 0:
        raise InvalidError(f"{time!r} is no duration: give seconds or a timedelta, and nothing negative")
    # By way of microseconds, because 1.001 * 1000 is less than 1001.
    return min(round(min(seconds, FOREVER) * 1_000_000) // 1000, FOREVER)


def optional_millis(time: Duration | None) -> int | None:
    return None if time is None else millis(time)


def integer(value: object, what: str, least: int, most: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not least <= value <= most:
        raise InvalidError(f"the {what} cannot be {value!r}: give a whole number from {least} to {most}")
    return value


def text(value: object, what: str) -> str:
    if not isinstance(value, str):
        raise InvalidError(f"the {what} has the type {type(value).__name__}: give a str")
    try:
        value.encode()
    except UnicodeEncodeError:
        raise InvalidError(f"the {what} {value!r} has a lone surrogate: give valid Unicode") from None
    return value


def texts(values: Iterable[str], what: str) -> list[str]:
    if isinstance(values, str):
        raise InvalidError(f"{values!r} would count as one {what} for each character: put it into a list")
    return [text(value, what) for value in values]


def describe(error: BaseException) -> str:
    """The text of an exception, as the bindings accept it."""
    return (str(error) or type(error).__name__).encode(errors="replace").decode()
