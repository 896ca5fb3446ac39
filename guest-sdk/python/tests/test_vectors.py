"""The values of `wit/values.json`, and the forms of other languages around them."""

import json
import pickle
from collections import Counter, OrderedDict, defaultdict, deque
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from http import HTTPStatus
from pathlib import Path
from uuid import UUID

import cbor2
import pytest
import vectors

from bellwether_guest import DecodeError, exports
from bellwether_guest._foreign import TYPESCRIPT
from bellwether_guest._values import decode, encode

ROWS = json.loads((Path(__file__).parents[3] / "wit/values.json").read_bytes())
each_row = pytest.mark.parametrize("row", ROWS, ids=lambda row: row["name"])
ID = UUID(int=7)
LOSSY = exports.serializer(lambda value: json.dumps(value, default=str).encode(), json.loads)()


@each_row
def test_vector_is_read_and_written(row):
    vectors.check(row)


@each_row
def test_serializer_keeps_a_vector_or_refuses_it_with_a_remedy(row):
    data, whole = bytes.fromhex(row["cbor"]), exports.serializer(pickle.dumps, pickle.loads)()
    for serializer in (whole, LOSSY, exports.serializer(lambda value: json.dumps(value).encode(), json.loads)()):
        try:
            stored = serializer.serialize(data)
        except DecodeError:
            assert row["name"].startswith(("python-", "typescript-"))
        except (TypeError, ValueError) as why:
            assert serializer is not whole and not row["json"] and "of type" in str(why) and "convert the value" in str(why)
        else:
            read = serializer.deserialize(stored)
            # Only the width of a float may differ.
            assert read == data or read == encode(float(cbor2.loads(data)))


@pytest.mark.parametrize(("value", "text"), [({"a": [1, ID]}, "value of type UUID"), ([{"a": 1, 2: 3}], "key of type int")])
def test_serializer_names_the_part_that_it_would_change(value, text):
    with pytest.raises(ValueError, match=f"{text} would come back as str"):
        LOSSY.serialize(encode(value))


@pytest.mark.parametrize(
    ("wanted", "stored", "value"),
    [
        (list[datetime | None], ["2026-01-02T03:04:05.123456789Z", None], [datetime(2026, 1, 2, 3, 4, 5, 123456, timezone.utc), None]),
        (datetime, "2026-01-02T03:04:05.5", datetime.fromisoformat("2026-01-02T03:04:05.500")),
        (datetime, {"secs_since_epoch": 1, "nanos_since_epoch": 2999}, datetime(1970, 1, 1, 0, 0, 1, 2, timezone.utc)),
        (dict[date, time], {"2026-01-02": "03:04:05"}, {date(2026, 1, 2): time(3, 4, 5)}),
        (tuple[timedelta, Decimal], [{"secs": 1, "nanos": 2000}, "1.50"], (timedelta(0, 1, 2), Decimal("1.50"))),
        (dict[UUID, set[UUID]], {str(ID): [ID.bytes]}, {ID: {ID}}),
        (dict[int, bytes], {"-1": [0, 255], "2": []}, {-1: b"\0\xff", 2: b""}),
        (dict[float, dict[bool, int]], {"0.5": {"false": 1}}, {0.5: {False: 1}}),
        (dict[HTTPStatus, int], {"200": 1}, {HTTPStatus.OK: 1}),
        (Counter[int], {"1": 2}, Counter([1, 1])),
        (OrderedDict[str, deque[int]], {"a": [1]}, OrderedDict(a=deque([1]))),
        (defaultdict[str, list[int]], {"a": [1]}, defaultdict(list, a=[1])),
        (Decimal | date, "2026-01-02", date(2026, 1, 2)),
        (bytes | list[int], [1], [1]),
        (list[UUID] | list[str], [str(ID)], [str(ID)]),
        (dict[int, int] | dict[str, int], {"1": 1}, {"1": 1}),
    ],
)
def test_type_restores_the_form_of_rust(wanted, stored, value):
    assert repr(decode(encode(stored), wanted)) == repr(value)


@pytest.mark.parametrize(
    ("wanted", "stored"),
    [(bytes, [256]), (bytes, [True]), (bytes, 3), (UUID, b"a"), (datetime, "2026-01-02"), (int, "1"), (dict[int, int], {"01": 1})],
)
def test_type_refuses_a_form_that_nobody_writes_for_it(wanted, stored):
    with pytest.raises(DecodeError):
        decode(encode(stored), wanted)


def test_exact_form_of_typescript_is_read_at_any_depth():
    tag = cbor2.CBORTag
    stored = [cbor2.undefined, tag(259, {"a": tag(258, [tag(64, b"a")])}), tag(999, [cbor2.undefined])]
    assert decode(TYPESCRIPT + encode(stored)) == [None, {"a": {b"a"}}, tag(999, [None])]


@pytest.mark.parametrize("start", [b"", TYPESCRIPT])
@pytest.mark.parametrize(
    ("stored", "value"),
    [
        *((text, Decimal(text)) for text in ("1.50", "1E+3", "-Infinity", "NaN")),
        *((text, datetime.fromisoformat(text)) for text in ("2026-01-02T00:00:00", "2026-01-02T03:04:05.000006", "2026-01-02T03:04:05+05:30")),
        (["a", 1], ("a", 1)),
        ([1], frozenset({1})),
        ({"a": 2}, Counter("aa")),
        ({(1, 2): 1}, Counter([(1, 2)])),
        ({"b": 1, "a": 2}, OrderedDict(b=1, a=2)),
        (b"a", bytearray(b"a")),
    ],
)
def test_type_restores_an_exact_value_that_another_language_writes_back(start, stored, value):
    assert repr(decode(start + encode(stored), type(value))) == repr(value)
    assert repr(decode(start + encode([stored]), list[type(value) | None])) == repr([value])
