"""The component of `test_host.py`. As a program it runs the case that its argument names. As a handler it serves `application`."""

import json
import math
import os
import sys
import time
import warnings
from contextlib import contextmanager

import library
import refusals
import shop
import stored_forms
import vectors
from cases import CASES, broken, cache, fails, never, stale
from codec_cases import CODEC_CASES
from compiled_cases import COMPILED_CASES
from update_cases import UPDATE_CASES
from werkzeug.middleware.dispatcher import DispatcherMiddleware

from bellwether_guest import Cache, CorruptError, UnavailableError, exports, http, lock, setting, wsgi

os.environ.setdefault("CURRENCY", "EUR")
os.environ.setdefault("REGION", "north")


def ask(request):
    """Has the test do something to the store, and waits for that."""
    print(request, flush=True)
    sys.stdin.readline()


class World:
    pause = staticmethod(time.sleep)

    @contextmanager
    def outage(self):
        ask("stop")
        yield
        ask("start")
        for _ in range(200):
            try:
                cache.exists("any")
                return
            except UnavailableError:
                time.sleep(0.1)


def damaged_entry_is_replaced(_):
    cache.set("a", 1)
    ask("damage")
    fails(CorruptError, cache.get, "a")
    assert cache.get_or_compute("a", lambda: 2) == cache.get("a") == 2


def unreadable_entry_stays(_):
    cache.set("a", "text")
    assert "is not a int" in fails(CorruptError, cache.get_or_compute, "a", never, type=int)
    assert cache.get("a") == "text"


def stale_value_replaces_an_error(world):
    stale.set_many({"a": 1, "b": 2, "c": 3, "d": 4})
    world.pause(1.1)
    assert stale.get_or_compute("a", broken) == 1
    assert stale.get_or_compute_many(["b", "c"], broken) == [2, 3]
    fails(OSError, stale.get_or_compute_many, ["d", "new"], broken)


def cache_inherits_the_other_options(_):
    def ttl(**options):
        own = Cache("inheriting", **options)
        own.set("a", 1)
        return own.ttl("a")

    assert ttl(inherit=False) == math.inf
    for options, seconds in [({"serializer": "json"}, 1100), ({"expire": 200}, 300), ({"herd": None}, 1000)]:
        assert seconds - 30 < ttl(**options) <= seconds
    assert ttl(expire=None, herd=None) == math.inf


def damaged_entry_is_not_updated(_):
    cache.set("a", 1)
    ask("damage")
    fails(CorruptError, cache.update, "a", never)
    fails(CorruptError, cache.get, "a")


def racing_updates(_):
    ask("ready")
    for _ in range(50):
        print(cache.increment("a"), cache.update("a", lambda count: count + 1))


def overlapping_batch(_):
    def compute(keys):
        print(*keys)
        time.sleep(0.5)
        return keys

    ask("ready")
    assert cache.get_or_compute_many(sys.argv[2:], compute) == sys.argv[2:]


def reader(source, **options):
    return cache.cached(**options)(lambda: source.name)


def other_reader(source):
    return cache.cached()(lambda: source.name)


class Source:
    def __init__(self, name):
        self.name = name


ALONE, RIVALS = other_reader(Source("a")), [reader(Source(name)) for name in "ab"]


def closure_with_an_object_is_cached_only_if_all_instances_have_it_alone(_):
    assert (ALONE(), ALONE.delete()) == ("a", True)
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        # Another instance could make the last one with another object, and this one would not notice.
        assert [function() for function in (*RIVALS, other_reader(Source("c")))] == ["a", "b", "c"]
    assert ["`source`" in str(warning.message) for warning in caught] == [True] * 3
    ignoring = reader(Source("d"), ignore=["source"])
    assert (ignoring(), ignoring.delete()) == ("d", True)


def environment_has_settings(_):
    assert (setting("CURRENCY"), setting("OTHER", None)) == ("NOK", None)


def listed_refusals(_):
    refusals.check(json.load(sys.stdin.buffer))


def listed_values(_):
    for row in json.load(sys.stdin.buffer):
        vectors.check(row)


def stored_values(_):
    stored_forms.check_values(sys.stdin.read())


def library_calls(_):
    library.main()


def uncaught_error(_):
    Cache("").get("a")


def main():
    (globals() | CASES | UPDATE_CASES | CODEC_CASES | COMPILED_CASES)[sys.argv[1]](World())


requests = 0


def application(environ, start_response):
    global requests
    requests += 1
    path = environ["PATH_INFO"]
    if path == "/fail":
        with lock("request"):
            cache.get_or_compute("a", broken)
    if path == "/sized":
        start_response("200 OK", [("Content-Length", environ["QUERY_STRING"])])
        yield from (b"ab", b"cd")
        time.sleep(0.2)
        cache.set("after", "the last byte")
        return
    if path == "/library":
        start_response("200 OK", [("X-Requests", str(requests))])
        yield json.dumps(library.evaluate(*json.load(environ["wsgi.input"]))).encode()
        return
    if path == "/endless":
        start_response("200 OK", [])
        try:
            while True:
                yield b"event\n"
                time.sleep(0.01)
        finally:
            cache.increment("closed")
    if path == "/dropped":
        cycle = [http.stream("GET", environ["QUERY_STRING"])]
        cycle.append(cycle)
        start_response("200 OK", [("X-Requests", str(requests))])
        return
    if path == "/after":
        start_response("200 OK", [])(cache.get("after", "").encode())
        return
    start_response("201 Created", [("Set-Cookie", "a=1"), ("Set-Cookie", "b=2"), ("Connection", "close"), ("X-Requests", str(requests))])
    if path == "/echo":
        yield from iter(lambda: environ["wsgi.input"].read(100_000), b"")
    elif path == "/break":
        yield b"begun"
        broken()
    else:
        with lock("request"):
            yield json.dumps({name: value for name, value in environ.items() if isinstance(value, str)}).encode()


Run = exports.program(main)
shop.app.wsgi_app = DispatcherMiddleware(application, {"/shop": shop.app.wsgi_app})
IncomingHandler = wsgi.handler(shop.app, on_start=shop.configure)
