"""The SDK in a component, on the program that `BELLWETHER` names. Needs componentize-py and redis-server."""

import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
from cases import CASES

BELLWETHER = os.environ.get("BELLWETHER", "")
GUEST = Path(__file__).with_name("guest")
SDK = Path(__file__).parents[1]
ROOT = SDK.parents[1]
# The versions that a world can include, and their files.
CONTRACTS = {"1.0.0": "wit/sync", "0.2.1": "wit/previous/0.2.1/sync"}

pytestmark = pytest.mark.skipif(not BELLWETHER, reason="set BELLWETHER to the path of the program")


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def wait_until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def is_listening(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


class Redis:
    def __init__(self, folder, *options):
        self.port = free_port()
        self.url = f"redis://127.0.0.1:{self.port}"
        self.command = ["redis-server", "--bind", "127.0.0.1", "--port", str(self.port), "--dir", folder, "--repl-diskless-sync-delay", "0", *options]
        self.start()

    def ask(self, *command):
        return subprocess.check_output(["redis-cli", "-p", str(self.port), *command], text=True).strip()

    def start(self):
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL)
        wait_until(lambda: is_listening(self.port) and self.ask("PING") == "PONG")

    def stop(self):
        """The server saves its data, and has them again after `start`."""
        self.process.terminate()
        self.process.wait()

    def damage(self):
        for key in self.ask("KEYS", "cache:*").split():
            self.ask("SET", key, "no envelope")


@pytest.fixture
def redis(tmp_path_factory):
    """A primary with a replica, which quorum locks need."""
    primary = Redis(tmp_path_factory.mktemp("primary"))
    replica = Redis(tmp_path_factory.mktemp("replica"), "--replicaof", "127.0.0.1", str(primary.port))
    try:
        wait_until(lambda: "state=online" in primary.ask("INFO", "replication"))
        yield primary
    finally:
        replica.stop()
        primary.stop()


@pytest.fixture(scope="module", params=CONTRACTS)
def component(tmp_path_factory, request):
    def read(world):
        return world.read_text().replace("imports@1.0.0", f"imports@{request.param}").replace("{{wasi}}", "0.2.0")

    folder = tmp_path_factory.mktemp("component")
    shutil.copytree(ROOT / CONTRACTS[request.param], folder / "wit/deps/sync")
    (folder / "wit/world.wit").write_text(read(GUEST / "world.wit"))
    for template in ("config.wit", "http.wit"):
        (folder / "wit" / template).write_text(read(ROOT / "cli/templates/wit/http" / template))
    for template in ("guest/program.wit", "http/handler.wit"):
        text = read(ROOT / "cli/templates/wit" / template)
        # Its packages of WASI become a part of this one.
        (folder / "wit" / Path(template).name).write_text(text.partition(";")[2])
    tool = Path(sys.executable).with_name("componentize-py")
    command = [tool, "--wit-path", "wit", "--world", "tests", "componentize", "-p", GUEST, "-p", SDK / "src", "app", "--output", "tests.wasm"]
    subprocess.run(command, cwd=folder, env={**os.environ, "VIRTUAL_ENV": sys.prefix}, check=True)
    return folder / "tests.wasm"


def start(component, redis, *arguments, options=()):
    command = [BELLWETHER, "run", component, "--store", redis.url, "--timeout", "60s", *options, "--", *arguments]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def run(component, redis, case, options=()):
    """Does to the store what the guest asks for, and returns the guest's exit status and errors."""
    with start(component, redis, case, options=options) as guest:
        for request in guest.stdout:
            {"stop": redis.stop, "start": redis.start, "damage": redis.damage}[request.strip()]()
            print(file=guest.stdin, flush=True)
        return guest.wait(), guest.stderr.read()


@pytest.mark.parametrize("case", [*CASES, "damaged_entry_is_replaced"])
def test_case(component, redis, case):
    status, errors = run(component, redis, case)
    assert status == 0, errors


@pytest.mark.parametrize(
    ("case", "setting"), [("unreadable_entry_stays", "replace_unreadable = false"), ("stale_value_replaces_an_error", 'stale_if_error = "1m"')]
)
def test_case_with_a_setting_of_the_platform(component, redis, tmp_path, case, setting):
    (tmp_path / "config.toml").write_text(f'version = 1\n[guest]\ncaches = ["*"]\n[cache]\n{setting}\n')
    status, errors = run(component, redis, case, ["--config", tmp_path / "config.toml"])
    assert status == 0, errors


def test_uncaught_error_is_printed(component, redis):
    status, errors = run(component, redis, "uncaught_error")
    assert status == 1 and "InvalidError: " in errors


def test_overlapping_batches_compute_each_key_once(component, redis):
    guests = [start(component, redis, "overlapping_batch", *keys) for keys in ("abc", "dcb", "eda")]
    assert [guest.stdout.readline() for guest in guests] == ["ready\n"] * 3
    for guest in guests:
        print(file=guest.stdin, flush=True)
    computed = [key for guest in guests for key in guest.communicate()[0].split()]
    assert sorted(computed) == list("abcde") and [guest.returncode for guest in guests] == [0] * 3


@pytest.fixture
def request_to(component, redis):
    port = free_port()

    def send(method, target, headers=(), body=None):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
        connection.putrequest(method, target)
        for header in [*headers, *([("Transfer-Encoding", "chunked")] if body else [])]:
            connection.putheader(*header)
        connection.endheaders(body, encode_chunked=bool(body))
        try:
            response = connection.getresponse()
            return response, response.read()
        finally:
            connection.close()

    with subprocess.Popen([BELLWETHER, "serve", component, "--store", redis.url, "--listen", f"127.0.0.1:{port}", "--reuse", "1000"]) as server:
        try:
            wait_until(lambda: server.poll() is not None or is_listening(port))
            yield send
        finally:
            server.terminate()


def test_wsgi_passes_the_request_and_the_response(request_to):
    headers = [("X-A", "1"), ("X-A", "2"), ("X_A", "3"), ("Cookie", "a=1"), ("Cookie", "b=2"), ("Content-Type", "text/plain")]
    response, body = request_to("PURGE", "/a%20%C3%A9?x=%20", headers)
    assert (response.status, response.headers.get_all("set-cookie")) == (201, ["a=1", "b=2"])
    expected = {"REQUEST_METHOD": "PURGE", "PATH_INFO": "/a \xc3\xa9", "QUERY_STRING": "x=%20", "SERVER_NAME": "127.0.0.1", "wsgi.url_scheme": "http"}
    expected |= {"HTTP_X_A": "1, 2", "HTTP_COOKIE": "a=1; b=2", "CONTENT_TYPE": "text/plain"}
    assert {name: json.loads(body).get(name) for name in expected} == expected
    assert request_to("HEAD", "/")[0].status == 201


def test_wsgi_streams_both_bodies(request_to):
    sent = os.urandom(300_000)
    assert request_to("POST", "/echo", body=[sent[:7], sent[7:]])[1] == sent


def test_wsgi_application_ends_before_its_last_byte_is_sent(request_to):
    assert request_to("GET", "/sized?4")[1] == b"abcd"
    assert request_to("GET", "/after")[1] == b"the last byte"
    response, body = request_to("HEAD", "/sized?4")
    assert (response.headers["content-length"], body) == ("4", b"")
    for length in (3, 5):
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            request_to("GET", f"/sized?{length}")


def test_wsgi_reports_exceptions_and_its_instance_is_used_again(request_to):
    counts = []
    for _ in range(20):
        assert request_to("GET", "/fail")[0].status == 500
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            request_to("GET", "/break")
        counts.append(int(request_to("GET", "/")[0].headers["x-requests"]))
    # A request can arrive before the last instance is idle again, and then starts another one.
    assert max(counts) >= 15
