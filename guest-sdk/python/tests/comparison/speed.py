"""Times the SDK and its last release in turns. A component has no clock of processor time, so the fastest round counts."""

import json
import math
import time
from dataclasses import asdict, dataclass

import released_guest

import bellwether_guest


@dataclass
class Product:
    id: int
    name: str
    price: float
    in_stock: bool
    tags: list[str]
    note: str | None


def raise_price(products):
    products[7].price += 1
    return products


def raise_plain_price(products):
    products[7]["price"] += 1
    return products


def measure(count, rounds, sdks):
    """The milliseconds of each call with each SDK."""
    products = [Product(1000 + at, f"Product number {at}", at + 0.99, at % 3 > 0, ["new", f"group-{at % 7}"], None) for at in range(count)]
    plain = [asdict(product) for product in products]
    text, caches = json.dumps(plain), [sdk.Cache("speed") for sdk in sdks]
    for cache in caches:
        cache.set("later", [product | {"later": 1} for product in plain])
    calls = {
        "set": lambda cache: cache.set("a", plain),
        "set dataclasses": lambda cache: cache.set("a", products),
        "get": lambda cache: cache.get("a"),
        "get dataclasses": lambda cache: cache.get("a", type=list[Product]),
        "update": lambda cache: cache.update("a", raise_plain_price),
        "update dataclasses": lambda cache: cache.update("a", raise_price, type=list[Product]),
        "update with unknown fields": lambda cache: cache.update("later", raise_price, type=list[Product]),
        "json.loads": lambda _: json.loads(text),
    }
    fastest = {name: [math.inf] * len(sdks) for name in calls}
    for _ in range(rounds):
        for name, call in calls.items():
            for at, cache in enumerate(caches):
                start = time.perf_counter()
                call(cache)
                fastest[name][at] = min(fastest[name][at], 1000 * (time.perf_counter() - start))
    return fastest


def main(count, rounds):
    for name, (ours, theirs) in measure(int(count), int(rounds), [bellwether_guest, released_guest]).items():
        print(f"{name:28}{ours:9.2f} ms, released {theirs:9.2f} ms, ratio {ours / theirs:.2f}")
