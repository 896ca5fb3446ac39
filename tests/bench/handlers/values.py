"""An HTTP handler that repeats calls of the SDK. It takes the place of `app.py` in what `bellwether new http` creates."""

import functools
import json
from collections.abc import Callable
from dataclasses import asdict, dataclass
from typing import Any

from bellwether_guest import Cache, wsgi
from flask import Flask

app = Flask(__name__)
IncomingHandler = wsgi.handler(app)
catalogue, pages = Cache("catalogue"), Cache("pages")


@dataclass
class Product:
    id: int
    name: str
    price: float
    in_stock: bool
    tags: list[str]
    note: str | None


def products(count: int) -> list[Product]:
    return [Product(1000 + at, f"Product number {at}", at + 0.99, at % 3 > 0, ["new", f"group-{at % 7}"], None) for at in range(count)]


@functools.cache
def records(count: int) -> list[dict[str, Any]]:
    """Each has about 110 bytes as JSON. They are made at their first use, so that new instances stay small. `values.ts` has the same."""
    return [asdict(product) for product in products(count)]


PRODUCTS = products(100)
PAGE = "".join(f"<li>Product number {1000 + at} is in stock today.</li>\n" for at in range(1980))
KEYS = [f"product-{at}" for at in range(1000)]


def change_record(found: list[dict[str, Any]]) -> list[dict[str, Any]]:
    found[-1]["price"] += 1
    return found


def change_product(found: list[Product] | None) -> list[Product]:
    assert found
    found[-1].price += 1
    return found


def calls_for(size: str, count: int) -> dict[str, Callable[[], object]]:
    """A read takes the last record, so that a miss fails."""
    return {
        f"get{size}": lambda: catalogue.get(f"all{size}")[count - 1],
        f"set{size}": lambda: catalogue.set(f"all{size}", records(count)),
        f"update{size}": lambda: catalogue.update(f"all{size}", change_record),
        f"json{size}": lambda: json.loads(json.dumps(records(count), separators=(",", ":"))),
    }


CALLS: dict[str, Callable[[], object]] = {
    **calls_for("", 100),
    **calls_for("-100b", 1),
    **calls_for("-1mb", 9000),
    "get-dataclasses": lambda: catalogue.get("all", [], type=list[Product])[99],
    "set-dataclasses": lambda: catalogue.set("all", PRODUCTS),
    "update-dataclasses": lambda: catalogue.update("all", change_product, type=list[Product]),
    "get-batch": lambda: catalogue.get_many(KEYS)[-1]["id"],
    "set-batch": lambda: catalogue.set_many(dict(zip(KEYS, records(1000)))),
    "json-batch": lambda: [json.loads(json.dumps(record)) for record in records(1000)],
    "set-page": lambda: pages.set("list", PAGE),
    "json-page": lambda: json.loads(json.dumps(PAGE)),
}


@app.get("/repeat/<call>/<int:count>")
def repeat(call: str, count: int) -> str:
    for _ in range(count):
        CALLS[call]()
    return "repeated"


@app.get("/read/<key>")
def read(key: str) -> str:
    return pages.get(key, "", type=str)
