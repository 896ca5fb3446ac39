import pytest

from app import WitWorld


def test_visitor_keeps_the_number() -> None:
    greetings = [WitWorld().greet(name) for name in ("Ann", "Bob", "Ann")]
    assert greetings == ["Hello Ann, you are visitor 1", "Hello Bob, you are visitor 2", "Hello Ann, you are visitor 1"]


def test_name_is_required() -> None:
    with pytest.raises(ValueError, match="missing"):
        WitWorld().greet("")
