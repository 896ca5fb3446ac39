"""An HTTP handler that repeats calls of the SDK. It takes the place of `app.py` in what `bellwether new http` creates."""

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


# 11 kB as JSON, and 95 kB. `values.ts` has the same.
PRODUCTS = [Product(1000 + at, f"Product number {at}", at + 0.99, at % 3 > 0, ["new", f"group-{at % 7}"], None) for at in range(100)]
PAGE = "".join(f"<li>Product number {1000 + at} is in stock today.</li>\n" for at in range(1980))
RECORDS = [asdict(product) for product in PRODUCTS]
JSON = json.dumps(RECORDS, separators=(",", ":"))


def change_record(records: list[dict[str, Any]]) -> list[dict[str, Any]]:
    records[7]["price"] += 1
    return records


def change_product(products: list[Product] | None) -> list[Product]:
    assert products
    products[7].price += 1
    return products


# A read takes the last record, so that a miss fails.
CALLS: dict[str, Callable[[], object]] = {
    "get": lambda: catalogue.get("all")[99],
    "set": lambda: catalogue.set("all", RECORDS),
    "update": lambda: catalogue.update("all", change_record),
    "get-dataclasses": lambda: catalogue.get("all", [], type=list[Product])[99],
    "set-dataclasses": lambda: catalogue.set("all", PRODUCTS),
    "update-dataclasses": lambda: catalogue.update("all", change_product, type=list[Product]),
    "set-page": lambda: pages.set("list", PAGE),
    "parse": lambda: json.loads(JSON),
    "print": lambda: json.dumps(RECORDS),
    "parse-print": lambda: json.dumps(change_record(json.loads(JSON))),
    "print-page": lambda: json.dumps(PAGE),
}


@app.get("/repeat/<call>/<int:count>")
def repeat(call: str, count: int) -> str:
    for _ in range(count):
        CALLS[call]()
    return "repeated"


@app.get("/read/<key>")
def read(key: str) -> str:
    return pages.get(key, "", type=str)
