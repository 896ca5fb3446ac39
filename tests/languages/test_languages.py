"""Guests in Rust, Python and TypeScript on one Redis. `cargo xtask templates` builds them, and names them in the environment."""

import json
import os
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import cycle, islice, product
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

import pytest

BELLWETHER = os.environ["BELLWETHER"]
LANGUAGES = ["rust", "python", "typescript"]


@contextmanager
def listening(command):
    """Runs a server, whose command is a function of its port."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    server = subprocess.Popen(command(port), stdout=subprocess.DEVNULL)
    try:
        # The first load compiles an interpreter.
        deadline = time.monotonic() + 600
        while True:
            with socket.socket() as client:
                if client.connect_ex(("127.0.0.1", port)) == 0:
                    break
            assert server.poll() is None and time.monotonic() < deadline
            time.sleep(0.05)
        yield port
    finally:
        server.kill()
        server.wait()


@pytest.fixture
def store():
    with listening(lambda port: ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]) as port:
        yield f"redis://127.0.0.1:{port}"


@pytest.fixture(params=["1", "1000"], ids=["new instances", "reuse"])
def handlers(request, store):
    def serve(language):
        command = [BELLWETHER, "serve", os.environ[f"HTTP_{language.upper()}"], "--store", store, "--reuse", request.param]
        return listening(lambda port: [*command, "--listen", f"127.0.0.1:{port}"])

    with ExitStack() as servers:
        yield [f"http://127.0.0.1:{servers.enter_context(serve(language))}" for language in LANGUAGES]


def send(url, body=None):
    return build_opener(ProxyHandler({})).open(Request(url, body, {"content-type": "application/json"}), timeout=120)


def at_once(count, handlers, path, body=None):
    with ThreadPoolExecutor(count) as clients:
        return list(clients.map(lambda handler: json.load(send(handler + path, body)), islice(cycle(handlers), count)))


def test_each_language_reads_what_the_others_wrote(store):
    def run(language, *arguments):
        return subprocess.check_output([BELLWETHER, "run", os.environ[f"VALUES_{language.upper()}"], "--store", store, "--", *arguments], text=True)

    for language in LANGUAGES:
        run(language, "write")
    for reader, writer in product(LANGUAGES, LANGUAGES):
        assert run(reader, "read", writer) == "20 values read\n", f"{reader} reads {writer}"


def test_languages_share_a_lock_and_a_counter_through_a_serializer(store):
    options = ["--store", store, "--serializer", os.environ["SERIALIZER"]]
    commands = [[BELLWETHER, "run", os.environ[f"VALUES_{language.upper()}"], *options, "--", "count"] for language in LANGUAGES * 2]
    with ThreadPoolExecutor(len(commands)) as guests:
        list(guests.map(subprocess.check_call, commands))
    # Only the lock protects `turns`.
    assert [int(subprocess.check_output([BELLWETHER, "get", "values", key, *options])) for key in ["sum", "turns"]] == [600, 300]


def test_handlers_share_a_rate_limit(handlers):
    assert sorted(reply["remaining"] for reply in at_once(5, handlers, "/limited/a")) == list(range(5))
    for handler in handlers:
        with pytest.raises(HTTPError, match="429") as refusal:
            send(handler + "/limited/a")
        assert 1 <= int(refusal.value.headers["retry-after"]) <= 12


def test_handlers_share_computations_and_counters(handlers):
    assert at_once(60, handlers, "/reports/7") == [{"id": "7", "computation": 1}] * 60
    assert json.load(send(handlers[0] + "/counters/computations", b'{"by": 0}')) == {"count": 1}
    assert sorted(reply["count"] for reply in at_once(90, handlers, "/counters/visits", b'{"by": 1}')) == list(range(1, 91))
    for handler in handlers:
        large = send(handler + "/large")
        assert (large.headers["cache-control"], len(large.read())) == ("max-age=60", 1_000_000)
        with pytest.raises(HTTPError, match="400"):
            send(handler + "/counters/visits", b"one")
