"""A plugin that greets visitors, and gives each a number that stays the same for a day."""

from bellwether_guest import Cache, exports, lock

greetings = Cache("greetings")
counters = Cache("counters")


def next_number() -> int:
    """Two visitors can come at the same time, so this needs a lock."""
    with lock("visitors", wait=10):
        number = counters.get("visitors", 0, type=int) + 1
        counters.set("visitors", number)
    return number


class WitWorld:
    """What `wit/plugin.wit` exports."""

    @exports.fallible
    def greet(self, name: str) -> str:
        if not name:
            raise ValueError("the name is missing")
        return greetings.get_or_compute(name, lambda: f"Hello {name}, you are visitor {next_number()}", expire=86_400)
