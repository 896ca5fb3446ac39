import pytest

from app import Compressor, Settings

PLAIN = b"again " * 100


def test_bytes_are_restored() -> None:
    packed = Compressor().compress(PLAIN)
    assert packed is not None
    assert Compressor().decompress(packed, 600) == PLAIN


def test_size_is_limited() -> None:
    packed = Compressor().compress(PLAIN)
    assert packed is not None
    for entry, allowed in [(packed, 599), (packed[:20], 600)]:
        with pytest.raises(ValueError):
            Compressor().decompress(entry, allowed)


def test_short_bytes_stay_as_they_are(monkeypatch: pytest.MonkeyPatch) -> None:
    # Restores the setting for the other tests.
    monkeypatch.setattr(Settings, "min_size", 0)
    Settings().configure([("min_size", b"601")])
    assert Compressor().compress(PLAIN) is None
