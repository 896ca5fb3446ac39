"""The README's plugin. It takes the place of `app.py` in what `bellwether new plugin` creates."""

from bellwether_guest import Cache, exports, lock

prices, sales = Cache("prices"), Cache("sales")


class WitWorld:
    @exports.fallible
    def sell(self, show: str) -> int:
        base = prices.get_or_compute(show, lambda: 40)
        with lock(show) as guard:
            sold: int = sales.update(show, lambda sold: sold + 1, 0, type=int, guard=guard)
        return base + sold - 1
