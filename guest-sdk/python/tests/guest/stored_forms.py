"""Checks the values of `../stored.txt`. A component does so too, because it has another Python, and cbor2 without its compiled code."""

from typing import NamedTuple

import cbor2
from stored_samples import IN_PLAIN_FORM, VALUES, WRITES, cache

from bellwether_guest import _host
from bellwether_guest._classes import is_same
from bellwether_guest._values import is_exact


class Form(NamedTuple):
    kind: str
    sample: str
    release: str
    ways: str
    data: str


def parse(text):
    return [Form(*map(str.strip, line.split("|"))) for line in text.splitlines() if not line.startswith("#")]


def store(form):
    _host.call(cache._handle.set, [("a", bytes.fromhex(form.data))], _host.cache.SetOptions(None, None, [], None))


def check_reading(form, values=VALUES, in_plain_form=IN_PLAIN_FORM, is_same=is_same):
    def never():
        raise AssertionError(f"{form} is no hit")

    data = bytes.fromhex(form.data)
    value, wanted = (values if is_exact(data) else values | in_plain_form)[form.sample]
    store(form)
    for read in (cache.get("a", type=wanted), cache.get_or_compute("a", never, type=wanted)):
        assert is_same(read, value), (form, read)
    if not is_exact(data):
        assert is_same(cache.get("a"), cbor2.loads(data)), form
    elif "computed" in form.ways.split():
        assert is_same(cache.get("a"), value), form


def check_writing(form):
    # A host converts the bytes for `json`.
    for way in (way for way in form.ways.split() if not way.startswith("json")):
        cache.delete("a")
        WRITES[way](*VALUES[form.sample])
        [reading] = _host.call(cache._handle.get, ["a"], _host.cache.GetOptions(None, False, None))
        assert _host.unwrap(reading).value.hex() == form.data, (form, way)


def check_values(text):
    forms = [form for form in parse(text) if form.kind == "value" and form.sample in VALUES]
    assert {form.sample for form in forms} == VALUES.keys()
    for form in forms:
        check_reading(form)
        check_writing(form)
