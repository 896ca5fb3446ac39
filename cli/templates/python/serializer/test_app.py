from datetime import date

import cbor2
import pytest

from app import Serializer, dumps, loads


def test_value_comes_back() -> None:
    value = {"id": 2**64 - 1, "parts": [None, 0.1, b"\xff"], 7: "é", "own": {"$bytes": 1}}
    assert loads(dumps(value)) == value


def test_type_that_the_format_lacks_is_refused() -> None:
    with pytest.raises(TypeError, match="date"):
        Serializer().serialize(cbor2.dumps({"due": date(2026, 1, 2)}))


def test_damaged_entry_is_refused() -> None:
    with pytest.raises(ValueError):
        loads(dumps("text")[:-1])
