"""A plugin that greets visitors, and gives each a number that stays the same for a day.

`setting` of the SDK reads a setting, `urllib.request.urlopen` sends a request, and `print` logs.
"""

from bellwether_guest import Cache, exports, lock

greetings = Cache("greetings")
counters = Cache("counters")


def next_number() -> int:
    # One caller at a time, on all machines. Work that must not overlap belongs here; a counter alone needs no lock.
    with lock("reception", wait=10):
        # `get` and then `set` could give two visitors the same number, even under a lock. `increment` and `update` do not.
        return counters.increment("visitors")


class WitWorld:
    """What `wit/plugin.wit` exports."""

    @exports.fallible
    def greet(self, name: str) -> str:
        if not name:
            raise ValueError("the name is missing")
        return greetings.get_or_compute(name, lambda: f"Hello {name}, you are visitor {next_number()}", expire=86_400)
