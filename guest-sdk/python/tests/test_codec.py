"""The codec beside cbor2, and on large values. `test_host.py` runs the same cases in a component."""

import enum
import gc
import re
import subprocess
import sys
import time
from dataclasses import dataclass, fields, replace
from datetime import date
from ipaddress import IPv6Address
from pathlib import Path
from typing import Any

import cbor2
import pytest
from codec_cases import CODEC_CASES
from compiled_cases import COMPILED_CASES
from generated import LEAVES, Payment, Refund, nested
from hypothesis import given, settings

from bellwether_guest import EncodeError
from bellwether_guest._attempt import Attempt
from bellwether_guest._paths import walk
from bellwether_guest._values import encode, encode_exact


def run_without(missing, module, name):
    command = [sys.executable, "-B", "-c", f"import sys; sys.modules['{missing}'] = None; import {module}; {module}.{name}(None)"]
    subprocess.run(command, cwd=Path(__file__).with_name("guest"), check=True)


@pytest.mark.parametrize("missing", ["_bellwether_codec", "_cbor2"], ids=["as in the tests of authors", "as in a component"])
@pytest.mark.parametrize("name", CODEC_CASES)
def test_case(name, missing):
    run_without(missing, "codec_cases", name)


@pytest.mark.parametrize("name", COMPILED_CASES)
def test_compiled_case(name):
    run_without("_cbor2", "compiled_cases", name)


def parts(value):
    return [part for part, _ in walk(value) if isinstance(part, (re.Pattern, IPv6Address))]


@settings(max_examples=400)
@given(nested(LEAVES, Payment, Refund))
def test_plain_form_has_the_bytes_of_cbor2(value):
    def simplify(encoder, other):
        encoder.encode(other.value if isinstance(other, enum.Enum) else {field.name: getattr(other, field.name) for field in fields(other)})

    try:
        expected = cbor2.dumps(value, default=simplify)
    except (TypeError, cbor2.CBOREncodeError):
        expected = None
    # cbor2 would drop the flags of a pattern, and the scope of an address.
    if expected is None or any(getattr(part, "scope_id", None) or part == re.compile("a", re.IGNORECASE) for part in parts(value)):
        with pytest.raises(EncodeError):
            encode(value)
    else:
        assert encode(value) == expected


@dataclass
class Row:
    id: int
    day: date
    note: str = ""


def updated(data, function, wanted):
    return Attempt(function, data, None, wanted, plain=False, replace=False).encode(may_be_exact=True, secrets=False)


def test_update_knows_the_copy_of_an_item_with_a_default():
    rows = [{"id": at, "day": "2026-01-02", "later": at} for at in range(3)]
    data = updated(encode(rows), lambda old: [replace(row) for row in old[::-1]], list[Row])
    assert data == encode([row | {"note": ""} for row in rows[::-1]])


@pytest.mark.parametrize("later", ["ff", "81 ff", "c6 ff", "82 ff 01", "9f d9d9f7 ff"])
def test_update_cannot_keep_an_unknown_field_with_a_stray_break(later):
    """cbor2 takes the break for an item, so `get` reads such a value."""
    row = {"id": 1, "day": date(2026, 1, 2), "note": ""}
    data = encode(row | {"later": None})[:-1] + bytes.fromhex(later)
    with pytest.raises(EncodeError, match="`later`"):
        updated(data, lambda old: replace(old, id=2), Row)


@pytest.mark.parametrize("form", [encode, encode_exact])
@pytest.mark.parametrize("wanted", [Any, list[list[Row] | dict[str, int]]])
def test_update_takes_linear_time(form, wanted):
    """An update decodes, converts, encodes and merges."""

    def seconds(count):
        data = form([[{"id": at, "day": date(2026, 1, 2), "later": 1} for at in range(count)], {str(at): at for at in range(count)}])
        start = time.process_time()
        updated(data, lambda old: type(old)([old[0][::-1], old[1] | {"new": 1}]), wanted)
        return time.process_time() - start

    # The collector would also visit the objects of other tests.
    gc.disable()
    try:
        assert any(seconds(3000) < 20 * seconds(300) for _ in range(5))
    finally:
        gc.enable()
