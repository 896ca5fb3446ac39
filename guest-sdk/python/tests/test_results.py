"""A hit equals a miss, and both equal what was computed."""

import threading
from collections import Counter, defaultdict, namedtuple
from collections.abc import Sequence
from dataclasses import InitVar, dataclass, field
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from http import HTTPStatus
from typing import Any, TypedDict

import cbor2
import flask
import pytest
from cases import ORDER, Item, Order, Size, cache, never
from flask.typing import ResponseReturnValue
from generated import LEAVES, Pair, Payment, Refund, nested
from hypothesis import given, settings
from markupsafe import Markup

from bellwether_guest import DecodeError, exports, testing
from bellwether_guest._values import decode, encode, encode_computed

pytestmark = pytest.mark.filterwarnings("error")


def assert_comes_back(value, wanted=Any):
    testing.reset()
    results = [cache.get_or_compute("a", compute, type=wanted) for compute in (lambda: value, never)]
    assert [repr(result) for result in results] == [repr(value)] * 2
    return results[1]


@settings(max_examples=300)
@given(nested(LEAVES))
def test_ordinary_value_needs_no_type(value):
    assert_comes_back(value)


@given(nested(LEAVES, Payment, Refund))
def test_dataclasses_need_only_to_be_named(value):
    assert_comes_back((value, Payment(1)), tuple[Any, Payment | Refund])


@dataclass
class Offer:
    price: int

    def __post_init__(self):
        self.price += self.price // 5


@dataclass
class Scaled:
    size: int
    factor: InitVar[int]
    note: str = field(default="", compare=False)

    def __post_init__(self, factor):
        self._scaled = self.size * factor


class Row(TypedDict):
    a: int
    b: int


ALLOWED = [
    (Offer, Offer(100)),
    (list[Payment | Refund], [Refund(1), Payment(1)]),
    (Sequence[int], (1, 2)),
    (tuple[int, ...] | list[int], [1]),
    (list[int] | tuple[int, ...], (1,)),
    (str | Size, Size.SMALL),
    (int, HTTPStatus.NOT_FOUND),
    (str, Markup("<b>")),
    (tuple[int, int], Pair(1, 2)),
    (float, 2**60 + 1),
    (Decimal, Decimal("NaN")),
    (date, datetime(2020, 1, 2, tzinfo=timezone.utc)),
    (Row, {"b": 1, "a": 2, "more": 3}),
]


@pytest.mark.parametrize(("wanted", "value"), ALLOWED)
def test_type_does_not_change_a_value_that_it_allows(wanted, value):
    assert_comes_back(value, wanted)


def test_type_converts_plain_data():
    for compute in (lambda: [{"name": "a"}, 2, [1]], never):
        assert repr(cache.get_or_compute("a", compute, type=tuple[Item, float, set[int]])) == repr((Item("a"), 2.0, {1}))


def test_defaultdict_with_a_function_is_stored_as_the_dictionary_that_its_type_names():
    for compute in (lambda: defaultdict(lambda: 1, a=2), never):
        assert repr(cache.get_or_compute("a", compute, type=dict[str, int])) == "{'a': 2}"


@pytest.mark.parametrize("declared", [ResponseReturnValue, "ResponseReturnValue"], ids=["alias", "text"])
def test_view_can_have_the_annotation_of_flask(declared):
    def view():
        return "gone", 404

    view.__annotations__["return"] = declared
    assert [cache.get_or_compute("a", view) for _ in range(2)] == [("gone", 404)] * 2 and cache.exists("a")


def test_dataclass_keeps_its_hidden_data():
    assert vars(assert_comes_back(Scaled(2, 3, "note"), Scaled)) == {"size": 2, "note": "note", "_scaled": 6}


def test_set_value_passes_post_init_once():
    cache.set_many({"offer": Offer(100), "time": [timedelta(1)]})
    assert (cache.get("offer", type=Offer).price, cache.get("time")) == (120, [timedelta(1)])


@pytest.mark.parametrize(
    "result", [lambda: ({"a": 1}, 404), lambda: ("a", HTTPStatus.GONE, {"X-A": "1"}), lambda: flask.redirect("/b"), lambda: flask.jsonify(a=1)]
)
def test_cached_view_answers_as_the_view(result):
    app, calls = flask.Flask("shop"), []
    app.add_url_rule("/plain", "plain", result)
    app.add_url_rule("/cached", "cached", cache.cached(key="view")(lambda: calls.append(1) or result()))
    answers = [app.test_client().get(path) for path in ("/plain", "/cached", "/cached")]
    assert len({(answer.status, str(answer.headers), answer.data) for answer in answers}) == len(calls) == 1


class Name(str): ...


def locked():
    offer = Offer(1)
    offer.lock = threading.Lock()
    return offer


def circular():
    items = []
    items.append((items,))
    return items


@pytest.mark.parametrize(
    ("wanted", "compute"),
    [
        (Any, lambda: Name("a")),
        (Offer, locked),
        (Any, circular),
        (Any, lambda: flask.Response(iter([b"a"]))),
        (Any, lambda: iter([1])),
        (list[int], lambda: {1}),
    ],
)
def test_other_value_is_returned_with_a_warning_and_not_stored(wanted, compute):
    value = compute()
    with pytest.warns(RuntimeWarning, match="is not stored"):
        assert cache.get_or_compute("a", lambda: value, type=wanted) is value
    assert not cache.exists("a")


@pytest.mark.parametrize(
    ("wanted", "value"),
    [(Order, ORDER), (tuple[int, str], (1, "a")), (Pair, Pair(1, 2)), (Row, {"b": 1, "a": 2}), (Offer, Offer(100)), (float, 0), (Any, {1: {2}})],
)
def test_value_with_its_type_has_the_form_that_other_languages_read(wanted, value):
    assert encode_computed(value, wanted)[0] == encode(value)


def test_exact_form_has_its_version_and_is_unreadable_for_others():
    stored = bytes.fromhex("d81b8566707974686f6e01e0d81d00d81b836e6275696c74696e732e7475706c65016161")
    assert (encode_computed((1, "a"), Any)[0], decode(stored)) == (stored, (1, "a"))
    # A reader that gives all bytes to cbor2 has to fail, or it would return the tags.
    with pytest.raises(cbor2.CBORDecodeError):
        cbor2.loads(stored)
    with pytest.raises(DecodeError, match="classes of Python"):
        exports.serializer(cbor2.dumps, cbor2.loads)().serialize(stored)


@pytest.mark.parametrize("name", ["os.system", "subprocess.Popen", "cases.Item", "this.x"])
def test_entry_cannot_choose_a_class(name):
    prefix = encode_computed((), Any)[0][:15]
    with pytest.raises(DecodeError, match="without its type"):
        decode(prefix + cbor2.dumps(cbor2.CBORTag(27, [name, "true"])))


def test_refused_exact_form_is_returned_with_one_warning(plain_cache):
    with pytest.warns(RuntimeWarning, match="is not stored.*`type=`") as caught:
        assert repr(plain_cache.get_or_compute_many(["a", "b", "c"], lambda _: [(1,), 2, Pair(3, 4)])) == repr([(1,), 2, Pair(3, 4)])
    assert plain_cache.get_many(["a", "b", "c"]) == [None, 2, None]
    assert len(caught) == 1


@pytest.mark.parametrize(("wanted", "value"), [(Any, (b"a",)), (Any, Size.SMALL), (Payment | Refund, Refund(1))])
def test_value_without_a_right_plain_form_is_returned_unchanged(plain_cache, wanted, value):
    with pytest.warns(RuntimeWarning, match="is not stored"):
        assert plain_cache.get_or_compute("a", lambda: value, type=wanted) == value
    assert not plain_cache.exists("a")


def test_local_named_tuple_is_returned_and_not_stored():
    local = namedtuple("Local", "a")
    with pytest.warns(RuntimeWarning, match="`type=`"):
        assert cache.get_or_compute("a", lambda: local(1)) == local(1) and not cache.exists("a")


class Grade(str, Enum):
    GOOD = "a"


@pytest.mark.parametrize(
    ("wanted", "value", "plain"),
    [(Grade, Grade.GOOD, "a"), (HTTPStatus, HTTPStatus.OK, 200), (Counter, Counter("a"), {"a": 1}), (defaultdict[str, int], defaultdict(int), {})],
)
def test_subclass_of_plain_data_needs_its_type_to_be_stored(plain_cache, wanted, value, plain):
    with pytest.warns(RuntimeWarning, match="is not stored"):
        untyped = [plain_cache.get_or_compute("a", lambda: value), plain_cache.get("a")]
    typed = [plain_cache.get_or_compute("b", compute, type=wanted) for compute in (lambda: value, never)]
    assert repr(untyped + typed) == repr([value, None, value, value]) and plain_cache.get("b") == plain
