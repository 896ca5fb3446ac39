"""Checks a row of `wit/values.json`. A component does so too, because it has another Python, and cbor2 without its compiled code."""

import math
from collections import Counter
from datetime import date, datetime, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID

import cbor2
from cases import cache, fails
from compiled_cases import agree_on_vector

from bellwether_guest import Cache, DecodeError, StageError, _host
from bellwether_guest._classes import is_same
from bellwether_guest._values import encode_computed, encode_content, encode_given

NAMES = {thing.__name__: thing for thing in (math, Counter, date, datetime, Decimal, UUID)} | {"Any": Any, "UTC": timezone.utc}


def store(cache, data):
    _host.call(cache._handle.set, [("a", data)], _host.cache.SetOptions(None, None, [], None))


def stored(cache):
    return _host.unwrap(_host.call(cache._handle.get, ["a"], _host.cache.GetOptions(None, False, None))[0]).value


def check(row):
    data, texts = bytes.fromhex(row["cbor"]), Cache("texts", serializer="json")
    agree_on_vector(data)
    store(cache, data)
    if row["json"]:
        store(texts, data)
    else:
        fails(StageError, store, texts, data)
    if row["python"].startswith("error: "):
        assert row["python"].removeprefix("error: ") in fails(DecodeError, cache.get, "a"), row
        return
    value, wanted = eval(row["python"], NAMES), eval(row.get("python_type", "Any"), NAMES)
    for source in (cache, texts) if row["json"] else (cache,):
        read = source.get("a", type=wanted)
        assert is_same(*(sorted(it.items()) if type(it) is dict else it for it in (read, value))), (row, read)
        before = stored(source)
        source.update("a", lambda old: old, type=wanted, allow_none=True)
        assert stored(source) == before, row
    cache.delete("a")
    cache.update("a", lambda _: value, type=wanted, allow_none=True)
    assert is_same(cache.get("a", type=wanted), value), row
    if "python" in row["writers"]:
        assert encode_content(cbor2.loads(encode_given(value))) == encode_content(value) == data, row
    elif row["name"].startswith("python-"):
        assert encode_computed(value, Any)[0] == data, row
