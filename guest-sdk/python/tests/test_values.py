"""Values as CBOR, and back as the requested type."""

from __future__ import annotations

import functools
import json
import math
import re
import runpy
import typing
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, Optional, TypedDict, TypeVar

import pytest
from cases import Item, Size

from bellwether_guest import DecodeError, InvalidError, exports, http, testing
from bellwether_guest._arguments import millis
from bellwether_guest._types import return_type
from bellwether_guest._values import decode, encode, encode_content

SHARED = Path(__file__).parents[3] / "tests/languages"
GUEST = runpy.run_path(str(SHARED / "python/app.py"))
ROWS = json.loads((SHARED / "../../wit/values.json").read_text())
TABLE = {row["name"]: row["cbor"] for row in ROWS if row["name"] in GUEST["VALUES"]}

T = TypeVar("T")
Id = NewType("Id", int)


class Point(NamedTuple):
    x: int
    y: float


class Row(TypedDict):
    item: Item


@dataclass
class Page(Generic[T]):
    first: T
    rest: list[T]


@dataclass(frozen=True)
class Tree:
    children: tuple[Tree, ...] = ()
    depth: int = field(init=False, default=0)


@dataclass
class Positive:
    number: int

    def __post_init__(self):
        assert self.number > 0


def test_table_and_guest_have_the_same_names():
    assert GUEST["VALUES"].keys() == TABLE.keys()


@pytest.mark.parametrize("name", TABLE)
def test_table_agrees_with_the_encoding(name):
    value = GUEST["VALUES"][name]
    assert encode_content(value).hex() == TABLE[name]
    assert GUEST["is_same"](decode(bytes.fromhex(TABLE[name])), value)
    assert GUEST["is_same"](decode(encode(value)), value)


@pytest.mark.parametrize(("found", "expected"), [(1, True), (0.0, 0), ([1], [True]), ({1: "a"}, {1.0: "a"}), ({"a": 1}, {"a": 1.0}), ([], [1])])
def test_table_guest_tells_types_apart(found, expected):
    assert not GUEST["is_same"](found, expected)


@pytest.mark.parametrize(
    ("wanted", "value"),
    [
        (tuple[int, str], (1, "a")),
        (tuple, (1, "a")),
        (Point, Point(1, 2.0)),
        (Row, {"item": Item("a")}),
        (Page[Item], Page(Item("a"), [Item("b")])),
        (Tree, Tree((Tree(), Tree((Tree(),))))),
        (frozenset[Size], frozenset([Size.SMALL])),
        (Mapping[tuple[int, int], Sequence[Item]], {(1, 2): [Item("a")]}),
        (Optional[Item], None),  # noqa: UP045 - before Python 3.14 it is another class than `Item | None`
        (float | int, 1),
        (str | Item, Item("a")),
        (Literal["a", Size.SMALL], Size.SMALL),
        (Annotated[Id, "note"], 7),
    ],
)
def test_value_comes_back_as_its_type(wanted, value):
    assert repr(decode(encode(value), wanted)) == repr(value)


@pytest.mark.parametrize(
    ("wanted", "value"),
    [
        (int, True),
        (int, 1.0),
        (float, False),
        (str, b"a"),
        (None, 0),
        (list[str], "ab"),
        (tuple[int, int], [1]),
        (dict[str, int], {1: 1}),
        (Item, {}),
        (Row, {}),
        (Size, "xl"),
        (Literal[1], True),
        (Item | None, 1),
        (Page[int], {"first": 1, "rest": ["a"]}),
        (Positive, {"number": 0}),
    ],
)
def test_value_of_another_type_is_refused(wanted, value):
    with pytest.raises(DecodeError):
        decode(encode(value), wanted)


def test_value_of_another_release_or_language_is_read():
    assert decode(encode({"name": "a", "later": 1}), Item) == Item("a")
    assert repr(decode(encode([2, [1]]), tuple[float, set[int]])) == "(2.0, {1})"


def test_later_exact_form_of_typescript_is_refused():
    with pytest.raises(DecodeError):
        decode(bytes.fromhex("85 e0 d81d00 6a") + b"typescript" + bytes.fromhex("02 f7"))


@pytest.mark.skipif(not hasattr(typing, "NotRequired"), reason="it came with Python 3.11")
def test_field_that_is_not_required_can_be_missing():
    class Note(TypedDict):
        text: typing.NotRequired[str]

    assert [decode(encode(value), Note) for value in ({}, {"text": "a"})] == [{}, {"text": "a"}]


def run_examples(page):
    """Runs the blocks of a page as one module, and returns its variables."""
    examples = {"__name__": __name__}
    blocks = re.findall(r"(?s)```python\n(.*?)```", (Path(__file__).parents[3] / page).read_text("utf-8"))
    assert blocks
    for number, code in enumerate(blocks, 1):
        exec(compile(code, f"{page}, block {number}", "exec", dont_inherit=True), examples)  # noqa: S102 - the project's own text
    return examples


@pytest.mark.filterwarnings("error::RuntimeWarning")
@pytest.mark.parametrize("page", ["python.md", "values.md"])
def test_reference_has_examples_that_work(page):
    run_examples(f"docs/reference/{page}")


def test_readme_has_examples_that_work():
    examples = run_examples("guest-sdk/python/README.md")
    assert examples["WitWorld"]().greet("Ann") == "Hello Ann, Oslo has 14 degrees"
    examples["test_forecast_expires"]()
    testing.set_setting("RATES_URL", "https://127.0.0.1/")
    testing.answer_requests(lambda _: http.Response(200, body=b"11.5"))
    assert examples["app"].test_client().get("/rate").text == "11.5"


def test_return_type_needs_only_its_own_annotation():
    def known(page: OnlyForTypeCheckers) -> list[Item]: ...  # noqa: F821
    def unknown() -> OnlyForTypeCheckers: ...  # noqa: F821

    assert [return_type(function) for function in (known, functools.partial(known, 1), Tree, lambda: 1)] == [list[Item], list[Item], Tree, Any]
    with pytest.raises(InvalidError, match="give `type=`"):
        return_type(unknown)


def test_duration_is_rounded_down_and_saturates():
    assert [millis(time) for time in (1.001, 0.0019, timedelta(days=1), math.inf)] == [1001, 1, 86_400_000, 2**64 - 1]


def test_serializer_works_on_values():
    serializer = exports.serializer(lambda value: json.dumps(value).encode(), json.loads)()
    assert serializer.serialize(b"\x82\x01\xf6") == b"[1, null]"
    assert serializer.deserialize(b"[1, null]") == b"\x82\x01\xf6"
    with pytest.raises(TypeError, match="return bytes"):
        exports.serializer(json.dumps, json.loads)().serialize(b"\x01")
