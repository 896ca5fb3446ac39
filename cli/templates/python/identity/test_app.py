from app import Identity


def test_keys_and_contents_cannot_be_confused() -> None:
    generate = Identity().generate
    assert generate("pages", "home", None) == "4:home"
    assert generate("pages", "home", b"\x01") != generate("pages", "home01", None)
