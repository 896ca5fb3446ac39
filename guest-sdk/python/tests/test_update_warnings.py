"""An update says which stored data it cannot keep."""

import warnings
from dataclasses import make_dataclass, replace

import pytest
from cases import cache
from test_shared_updates import TYPES, Item

Account = TYPES["Account"]
Other = make_dataclass("Other", [("x", str), ("n", int)])
ITEM = {"id": 1, "n": 0, "x": "secret"}


def copy_first(items):
    return [replace(items[0], n=1)]


def warnings_of(stored, function, wanted):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        for _ in range(3):
            cache.set("a", stored)
            cache.update("a", function, type=wanted)
    return [str(warning.message) for warning in caught]


@pytest.mark.parametrize(
    ("stored", "function", "wanted", "path"),
    [
        ([ITEM], copy_first, list[Item], "[].x"),
        ([{"n": 0, "plan": "secret"}], copy_first, list[Account], "[].plan"),
        ({"secret": [ITEM]}, lambda old: {"secret": copy_first(old["secret"])}, dict[str, list[Item]], "*[].x"),
        ([ITEM, ITEM | {"x": "other"}], lambda old: [replace(old[0])], list[Item], "[].x"),
        ({"id": 1, "x": "secret"}, lambda old: replace(old, n=1), Other | make_dataclass("Counted", [("id", int), ("n", int, 0)]), "x"),
    ],
)
def test_update_warns_once_of_data_that_it_cannot_keep(stored, function, wanted, path):
    (warning,) = warnings_of(stored, function, wanted)
    assert f"`{path}`" in warning and "secret" not in warning


@pytest.mark.parametrize(
    ("stored", "function"),
    [([ITEM], lambda _: []), ([ITEM], lambda old: [*old, Item(2, 0)]), ([ITEM], lambda old: [replace(old[0])]), ([{"id": 1, "n": 0}], copy_first)],
)
def test_update_that_loses_nothing_does_not_warn(stored, function):
    assert warnings_of(stored, function, list[Item]) == []


@pytest.mark.filterwarnings("error")
def test_update_succeeds_if_its_warning_is_an_error():
    cache.set("a", [ITEM])
    assert cache.update("a", copy_first, type=list[Item]) == [Item(1, 1)]
