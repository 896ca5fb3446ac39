"""An update keeps the stored data that its reader has not seen, or it fails and names that data."""

import re
from dataclasses import make_dataclass, replace
from datetime import timedelta

import pytest
from cases import cache
from test_shared_updates import TYPES, Item

from bellwether_guest import Cache, EncodeError

pytestmark = pytest.mark.filterwarnings("error")

Account = TYPES["Account"]
Other = make_dataclass("Other", [("x", str), ("n", int)])
Frozen = make_dataclass("Frozen", [("id", int), ("n", int)], frozen=True)
Board = make_dataclass("Board", [("open", list[Item]), ("done", list[Item]), ("top", Item | None, None)])
Moved = make_dataclass("Moved", [("a", list[Frozen]), ("b", set[Frozen])])
Timed = make_dataclass("Timed", [("pair", tuple[Item]), ("wait", timedelta)])
ITEM = {"id": 1, "n": 0, "x": "secret"}
BARE = {"id": 2, "n": 0}


def copy_first(items):
    return [replace(items[0], n=1)]


@pytest.mark.parametrize(
    ("stored", "function", "wanted", "path"),
    [
        ([ITEM], copy_first, list[Item], "[].x"),
        ([{"n": 0, "plan": "secret"}], copy_first, list[Account], "[].plan"),
        ({"secret": [ITEM]}, lambda old: {"secret": copy_first(old["secret"])}, dict[str, list[Item]], "*[].x"),
        ([ITEM, ITEM | {"x": "other"}], lambda old: [replace(old[0])], list[Item], "[].x"),
        ({"id": 1, "x": "secret"}, lambda old: replace(old, n=1), Other | make_dataclass("Counted", [("id", int), ("n", int, 0)]), "x"),
        ({"a": ITEM}, lambda old: {"b": replace(old["a"])}, dict[str, Item], "*.x"),
        ([ITEM], lambda old: old | {Frozen(2, 0)}, set[Frozen], "[].x"),
        ([ITEM], lambda old: {replace(item, n=1) for item in old}, set[Frozen], "[].x"),
        ({"a": [ITEM], "b": []}, lambda old: Moved([], set(old.a)), Moved, "a[].x"),
        ({"pair": [ITEM], "wait": timedelta(1)}, lambda old: replace(old, pair=(replace(old.pair[0], n=1),)), Timed, "pair[].x"),
    ],
)
def test_update_that_would_lose_data_fails_unless_it_replaces(stored, function, wanted, path):
    cache.set("a", stored)
    with pytest.raises(EncodeError, match=f"`{re.escape(path)}`.*`replace=True`") as caught:
        cache.update("a", function, type=wanted)
    assert "secret" not in str(caught.value) and cache.get("a") == stored
    assert cache.update("a", function, type=wanted, replace=True) == cache.get("a", type=wanted)


def test_plain_cache_does_not_drop_the_unknown_fields_of_an_exact_form():
    cache.set("a", ITEM | {"wait": timedelta(1)})
    with pytest.raises(EncodeError, match="`x`, `wait`"):
        Cache("cases", plain=True).update("a", lambda old: replace(old, n=1), type=Item)


@pytest.mark.parametrize(
    ("stored", "function", "wanted", "result"),
    [
        ([ITEM], lambda _: [], list[Item], []),
        ([ITEM], lambda old: [*old, Item(2, 0)], list[Item], [ITEM, BARE]),
        ([ITEM], lambda old: [replace(old[0])], list[Item], [ITEM]),
        ([BARE], copy_first, list[Item], [BARE | {"n": 1}]),
        ({"a": ITEM}, lambda _: {"b": Item(2, 0)}, dict[str, Item], {"b": BARE}),
        ([ITEM, BARE], lambda old: old - {Frozen(1, 0)}, set[Frozen], [BARE]),
        ({"a": ITEM, "b": BARE}, lambda old: {"a": old["b"], "b": old["a"]}, dict[str, Item], {"a": BARE, "b": ITEM}),
        ({"open": [ITEM], "done": []}, lambda old: Board([Item(2, 0)], old.open), Board, {"open": [BARE], "done": [ITEM], "top": None}),
        ({"open": [ITEM], "done": []}, lambda old: Board([], [], old.open[0]), Board, {"open": [], "done": [], "top": ITEM}),
    ],
)
def test_update_that_loses_nothing_succeeds(stored, function, wanted, result):
    cache.set("a", stored)
    cache.update("a", function, type=wanted)
    assert cache.get("a") == result
