"""A plugin that greets visitors, and gives each a number that stays the same for a day."""

from bellwether_guest import Cache, exports

greetings = Cache("greetings")
counters = Cache("counters")


def next_number() -> int:
    """Two visitors can come at the same time, so `get` and then `set` could give both the same number."""
    return counters.increment("visitors")


class WitWorld:
    """What `wit/plugin.wit` exports."""

    @exports.fallible
    def greet(self, name: str) -> str:
        if not name:
            raise ValueError("the name is missing")
        return greetings.get_or_compute(name, lambda: f"Hello {name}, you are visitor {next_number()}", expire=86_400)
