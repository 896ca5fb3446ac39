"""An application of Flask whose warm-up uses all that must not reach an instance."""

import functools
import gc
import os
import random
import secrets
import socket
import sys
import tempfile
import time
import uuid
from pathlib import Path
from urllib.request import urlopen

from flask import Flask
from wit_world.imports import store

from bellwether_guest import Cache, Lock, Rate, RateLimiter, http, setting, sleep, testing, wsgi

app = Flask(__name__)
cache, limiter = Cache("warmed"), RateLimiter("limits", Rate(10, 3600))
UNSEEDED, SEEDED = random.Random(), random.Random(1)


def start():
    # Flask refuses this after its first request.
    app.add_url_rule("/started", "started", lambda: setting("CURRENCY"))


IncomingHandler = wsgi.handler(app, on_start=start)


@functools.cache
def currency():
    return setting("CURRENCY")


@app.get("/state")
def state():
    print("state", flush=True)
    with Lock("handed over").acquire(wait=0):
        return {
            "count": cache.increment("count"),
            "computed": cache.get_or_compute("currency", currency),
            "remaining": limiter.take("a").remaining,
            "import": store.get("CURRENCY"),
            "answer": urlopen(f"http://{setting('UPSTREAM')}/ok", b"sent").read().decode(),
            "variable": os.environ["OWN"] if currency() == "warm" else os.getenv("OWN"),
            "secret": app.secret_key,
            "seeded": SEEDED.random(),
        }


@app.get("/random")
def numbers():
    found = [random.random(), UNSEEDED.gauss(), secrets.token_hex(), os.urandom(16), uuid.uuid4(), uuid.uuid7()]
    return [*map(str, found), next(tempfile._get_candidate_names())]


@app.get("/system")
def system():
    before = time.monotonic()
    sleep(0.05)
    host, port = setting("UPSTREAM").split(":")
    socket.create_connection((host, int(port))).close()
    return {
        "has slept": time.monotonic() - before >= 0.05,
        "has the granted folder": Path("/data/file").read_text() == "granted",
        "lacks the folder of the build": not os.path.exists("/0/build"),
        "is warm": "colorsys" in sys.modules and gc.get_freeze_count() > 0,
    }


def prepare():
    import colorsys  # noqa: F401

    testing.reset()
    testing.set_setting("CURRENCY", "warm")
    testing.set_setting("UPSTREAM", "127.0.0.1")
    testing.answer_requests(lambda _: http.Response(200, body=b"answered"))
    testing.answer_imports({store.get: str.lower})
    app.secret_key = os.environ["OWN"] = "warm"
    random.seed(1)
    UNSEEDED.seed(1)
    sleep(3600)
    # More than componentize-py takes.
    app.logger.error("x" * 20_000)


def finish():
    assert app.test_client().get("/state").json.items() >= {"count": 2, "import": "currency", "answer": "answered"}.items()
    Lock("handed over").acquire().hand_over()


def unanswered():
    store.get("CURRENCY")
