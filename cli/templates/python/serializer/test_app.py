import pytest

from app import dumps, loads


def test_value_comes_back() -> None:
    value = {"id": 2**64 - 1, "parts": [None, 0.1, b"\xff"], 7: "é"}
    assert loads(dumps(value)) == value


def test_damaged_entry_is_refused() -> None:
    with pytest.raises(ValueError):
        loads(dumps("text")[:-1])
