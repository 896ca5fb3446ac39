"""A program that prints the forecasts for the cities in its arguments. Each is computed once, for all programs with the same store."""

import sys
from dataclasses import dataclass

from bellwether_guest import Cache, exports, lock

forecasts = Cache("forecasts")


@dataclass
class Forecast:
    city: str
    degrees: int


@forecasts.cached(expire=600)
def forecast(city: str) -> Forecast:
    """One caller computes a missing value, and all others wait for it. That needs no lock."""
    print(f"measuring in {city}", file=sys.stderr)
    return Forecast(city, degrees=10 + len(city))


def publish(cities: list[str]) -> None:
    bulletin = [forecast(city) for city in cities]
    # A lock is for work that only one program may do at a time.
    with lock("bulletin", wait=10):
        for entry in bulletin:
            print(f"{entry.city}: {entry.degrees} degrees")


def main() -> None:
    publish(sys.argv[1:] or ["Oslo"])


Run = exports.program(main)
