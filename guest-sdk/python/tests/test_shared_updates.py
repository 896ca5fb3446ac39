"""The examples of `wit/updates.json`, which the tests of all languages run."""

import enum
import json
from dataclasses import InitVar, dataclass, make_dataclass
from pathlib import Path

import pytest
from cases import cache

ROWS = json.loads((Path(__file__).parents[3] / "wit/updates.json").read_bytes())["rows"]


class Plan(enum.Enum):
    FREE = "free"
    PRO = "pro"

    @classmethod
    def _missing_(cls, _):
        return cls.FREE


@dataclass
class Renamed:
    n: int = 0
    count: InitVar[int] = 0

    def __post_init__(self, count):
        self.n += count


Item = make_dataclass("Item", [("id", int), ("n", int)])
Wide = make_dataclass("Wide", [("id", int), *((f"a{at}", InitVar[int], 0) for at in range(40))])

TYPES = {
    "Item": Item,
    "Nested": make_dataclass("Nested", [("n", int), ("item", Item)]),
    "List": make_dataclass("List", [("n", int), ("items", list[Item])]),
    "Map": make_dataclass("Map", [("n", int), ("items", dict[str, Item])]),
    "Defaults": make_dataclass("Defaults", [("n", int), ("role", str, "guest")]),
    "Renamed": Renamed,
    "Account": make_dataclass("Account", [("n", int), ("plan", Plan)]),
    "WideList": make_dataclass("WideList", [("n", int), ("items", list[Wide])]),
}


def count(record):
    record.n += 1


def first(items):
    return 0 if isinstance(items, list) else "a"


CHANGES = {
    "none": lambda _: None,
    "count": count,
    "count-item": lambda old: count(old.item),
    "count-first": lambda old: count(old.items[first(old.items)]),
    "remove-first": lambda old: old.items.pop(first(old.items)),
    "reverse": lambda old: old.items.reverse(),
    "add": lambda old: old.items.append(Item(9, 0)) if isinstance(old.items, list) else old.items.update(z=Item(9, 0)),
    "upgrade": lambda old: setattr(old, "plan", Plan.PRO),
}


def repeated(value, length):
    if length is None:
        return value
    return value | {"items": [json.loads(json.dumps(value["items"][0]).replace('"#"', str(at))) for at in range(length)]}


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("row", ROWS, ids=[row["name"] for row in ROWS])
def test_update_gives_the_shared_example(row):
    def change(old):
        CHANGES[row["change"]](old)
        return old

    # Each example changes its value in place, which loses nothing in Python. So none has the text of an error as its result.
    cache.set("a", repeated(row["stored"], row.get("repeat")))
    cache.update("a", change, type=TYPES[row["type"]])
    assert cache.get("a") == repeated(row.get("python", row["result"]), row.get("repeat"))
