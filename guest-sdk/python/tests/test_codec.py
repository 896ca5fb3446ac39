"""The codec beside that of the last release, and on large values. `test_host.py` runs the same comparisons in a component."""

import gc
import os
import subprocess
import sys
import time
from dataclasses import dataclass, replace
from datetime import date
from typing import Any

import pytest

from bellwether_guest._attempt import Attempt
from bellwether_guest._values import encode, encode_exact

# With their numbers of seeds.
COMPARISONS = {"values": 400, "damage": 400, "updates": 400, "corners": 1}


@pytest.mark.parametrize("setup", ["pass", "sys.modules['_cbor2'] = None"], ids=["compiled cbor2", "cbor2 of a component"])
@pytest.mark.parametrize(("name", "seeds"), COMPARISONS.items())
def test_codec_agrees_with_the_last_release(comparison, name, seeds, setup):
    command = [sys.executable, "-c", f"import sys; {setup}; import app; app.main()", name, str(seeds)]
    subprocess.run(command, cwd=comparison, env={**os.environ, "PYTHONHASHSEED": "0"}, check=True)


@dataclass
class Row:
    id: int
    day: date
    note: str = ""


def updated(data, function, wanted):
    return Attempt(function, data, None, wanted, plain=False, replace=False).encode(may_be_exact=True)[0]


def test_update_knows_the_copy_of_an_item_with_a_default():
    rows = [{"id": at, "day": "2026-01-02", "later": at} for at in range(3)]
    data = updated(encode(rows), lambda old: [replace(row) for row in old[::-1]], list[Row])
    assert data == encode([row | {"note": ""} for row in rows[::-1]])


@pytest.mark.parametrize("later", ["ff", "81 ff", "c6 ff", "82 ff 01", "9f d9d9f7 ff"])
def test_update_of_a_value_with_a_stray_break_is_a_get_and_a_set(later):
    """cbor2 takes the break for an item, so `get` reads such a value."""
    row = {"id": 1, "day": date(2026, 1, 2), "note": ""}
    data = encode(row | {"later": None})[:-1] + bytes.fromhex(later)
    assert updated(data, lambda old: replace(old, id=2), Row) == encode(row | {"id": 2})


@pytest.mark.parametrize("form", [encode, encode_exact])
@pytest.mark.parametrize("wanted", [Any, tuple[list[Row], dict[str, int]]])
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
