"""The SDK in a component, on the program that `BELLWETHER` names. Needs componentize-py and redis-server."""

import http.client
import json
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

import library
import pytest
from cases import CASES
from codec_cases import CODEC_CASES
from compiled_cases import COMPILED_CASES
from update_cases import UPDATE_CASES

BELLWETHER = os.environ.get("BELLWETHER", "")
GUEST = Path(__file__).with_name("guest")
SDK = Path(__file__).parents[1]
ROOT = SDK.parents[1]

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


def create_project(folder):
    def read(world):
        return world.read_text().replace("{{wasi}}", "0.2.0")

    shutil.copytree(GUEST, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.wit", "__pycache__"))
    shutil.copytree(ROOT / "wit/sync", folder / "wit/deps/sync")
    (folder / "wit/world.wit").write_text(read(GUEST / "world.wit"))
    for template in ("config.wit", "http.wit"):
        (folder / "wit" / template).write_text(read(ROOT / "cli/templates/wit/http" / template))
    # Its packages of WASI become a part of this one.
    (folder / "wit/program.wit").write_text(read(ROOT / "cli/templates/wit/guest/program.wit").partition(";")[2])


def build(folder, *options):
    """The SDK has to be installed, as in a project."""
    command = [sys.executable, "-I", "-m", "bellwether_guest.build", "--world", "tests", "--output", "tests.wasm", *options]
    return subprocess.run(command, cwd=folder, stderr=subprocess.PIPE, text=True, check=False)


@pytest.fixture(scope="module")
def new_component(tmp_path_factory):
    folder = tmp_path_factory.mktemp("new")
    create_project(folder)
    files = {
        ".env": "",
        ".gitignore": "*.css\n*.csv\n",
        ".componentignore": "!rates.csv\n!static/\n",
        "key.pem": "",
        "rates.csv": "",
        "static/.env": "",
    }
    for name, text in files.items():
        (folder / name).write_text(text, encoding="utf-8")
    built = build(folder)
    assert built.returncode == 0 and "Warning" not in built.stderr, built.stderr
    return folder / "tests.wasm"


@pytest.fixture(scope="module")
def bare_component(tmp_path_factory):
    """Built by componentize-py alone, for a world with neither settings nor outgoing requests."""
    folder = tmp_path_factory.mktemp("bare")
    create_project(folder)
    world = folder / "wit/world.wit"
    world.write_text(re.sub(r" *import wasi:.*\n", "", world.read_text()))
    tool = Path(sys.executable).with_name("componentize-py")
    command = [tool, "--wit-path", "wit", "--world", "tests", "componentize", "-p", ".", "app", "--output", "tests.wasm"]
    subprocess.run(command, cwd=folder, env={**os.environ, "VIRTUAL_ENV": sys.prefix}, check=True)
    return folder / "tests.wasm"


@pytest.fixture(params=["new_component", "bare_component"])
def component(request):
    return request.getfixturevalue(request.param)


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


@pytest.mark.parametrize("case", [*CASES, "damaged_entry_is_replaced", "closure_with_an_object_is_cached_only_if_all_instances_have_it_alone"])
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


def test_cache_inherits_the_other_options(new_component, redis, tmp_path):
    options = 'expire = "1000s"\nherd = { timeout = "100s", extend_timeout = "10s" }'
    (tmp_path / "config.toml").write_text(f'version = 1\n[guest]\ncaches = ["*"]\n[cache]\n{options}\n')
    status, errors = run(new_component, redis, "cache_inherits_the_other_options", ["--config", tmp_path / "config.toml"])
    assert status == 0, errors


@pytest.mark.parametrize("case", [*UPDATE_CASES, "damaged_entry_is_not_updated"])
def test_update_case(new_component, redis, case):
    status, errors = run(new_component, redis, case)
    assert status == 0, errors


@pytest.mark.parametrize(("case", "file"), [("listed_refusals", "tests/languages/refusals.json"), ("listed_values", "wit/values.json")])
def test_list_that_all_languages_share(new_component, redis, case, file):
    guest = start(new_component, redis, case)
    _, errors = guest.communicate(json.dumps(json.loads((ROOT / file).read_bytes())))
    assert guest.returncode == 0, errors


def test_stored_values_are_read_and_written(new_component, redis):
    guest = start(new_component, redis, "stored_values")
    _, errors = guest.communicate(GUEST.with_name("stored.txt").read_text("utf-8"))
    assert guest.returncode == 0, errors


@pytest.mark.parametrize("case", CODEC_CASES | COMPILED_CASES)
def test_codec_case(new_component, redis, case):
    status, errors = run(new_component, redis, case)
    assert status == 0, errors


def test_updates_of_several_processes_all_count(new_component, redis):
    guests = [start(new_component, redis, "racing_updates") for _ in range(3)]
    assert [guest.stdout.readline() for guest in guests] == ["ready\n"] * 3
    for guest in guests:
        print(file=guest.stdin, flush=True)
    assert sorted(int(count) for guest in guests for count in guest.communicate()[0].split()) == list(range(1, 301))


def test_setting_comes_from_the_environment(component, redis):
    status, errors = run(component, redis, "environment_has_settings", ["--env", "CURRENCY=NOK", "--env", "FLASK_DEBUG=1"])
    assert status == 0, errors
    # Flask has read the one during the build, and the application has given the other a default.
    for name in ("FLASK_DEBUG", "CURRENCY"):
        assert (f"has read {name} while the component was built" in errors) == component.parent.name.startswith("new")


def test_build_fails_if_it_reads_the_environment_and_keeps_the_last_component(new_component, tmp_path):
    shutil.copytree(new_component.parent, tmp_path, dirs_exist_ok=True)
    (tmp_path / "app.py").write_text(EARLY_READS)
    built = build(tmp_path)
    assert built.returncode != 0
    for what in ("the setting A", "the environment variable B", "the environment variable C", "the whole environment", "the environment variable D"):
        assert f"{what} is read while the component is built" in built.stderr
    assert (tmp_path / "tests.wasm").read_bytes() == new_component.read_bytes()


EARLY_READS = """
import os, sys, flask
from bellwether_guest import InvalidError, setting
os.environ.setdefault("OWN", "1")
assert os.environ["OWN"] == "1"
for read in (lambda: setting("A", ""), lambda: os.getenv("B"), lambda: "C" in os.environ, flask.Flask("app").config.from_prefixed_env):
    try:
        read()
    except InvalidError as error:
        print(error, file=sys.stderr)
os.environ.get("D", "default")
"""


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


@contextmanager
def serving(component, redis, *options, reuse=1000):
    port = free_port()

    def send(method, target, headers=(), body=None, most=None):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
        connection.putrequest(method, target)
        for header in [*headers, *([("Transfer-Encoding", "chunked")] if body else [])]:
            connection.putheader(*header)
        connection.endheaders(body, encode_chunked=bool(body))
        try:
            response = connection.getresponse()
            return response, response.read(most)
        finally:
            connection.close()

    command = [BELLWETHER, "serve", component, "--store", redis.url, "--listen", f"127.0.0.1:{port}", "--reuse", str(reuse), *options]
    with subprocess.Popen(command, env={**os.environ, "NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"}) as server:
        try:
            wait_until(lambda: server.poll() is not None or is_listening(port))
            yield send
        finally:
            server.terminate()


@pytest.fixture
def request_to(component, redis):
    with serving(component, redis) as send:
        yield send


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


def test_wsgi_closes_the_response_of_a_client_that_has_left(new_component, redis, capfd):
    with serving(new_component, redis, "--disconnect-grace", "2m") as send:
        assert send("GET", "/endless", most=6)[1] == b"event\n"
        wait_until(lambda: redis.ask("KEYS", "cache:cases:closed"))
    assert "Traceback" not in "".join(capfd.readouterr())


def test_wsgi_instance_is_used_again_after_a_response_that_was_dropped_in_a_cycle(new_component, redis, addresses):
    with serving(new_component, redis, "--allow", addresses["URL"].partition("//")[2]) as send:
        wait_until(lambda: int(send("GET", f"/dropped?{addresses['URL']}/stalled")[0].headers["x-requests"]) > 1)


@pytest.fixture
def shop(new_component, redis, upstream):
    options = ["--config-value", "SECRET=configured", "--env", "SECRET=other", "--env", "CURRENCY=NOK", "--allow", upstream]
    with serving(new_component, redis, *options) as send:
        yield lambda method, path, *more, **options: send(method, f"/shop{path}", *more, **options)


def test_flask_has_templates_static_files_sessions_and_the_address(shop):
    response, body = shop("GET", "/hello", [("X-Forwarded-For", "10.0.0.1")])
    assert body == b"<h1>Hello &lt;1&gt; at 127.0.0.1</h1>"
    assert b"&lt;2&gt;" in shop("GET", "/hello", [("Cookie", response.headers["set-cookie"].partition(";")[0])])[1]
    response, body = shop("GET", "/static/site.css")
    assert (body, response.headers["content-type"]) == (b"h1 {}\n", "text/css; charset=utf-8")
    assert shop("GET", "/static/site.css", [("If-None-Match", response.headers["etag"])])[0].status == 304
    assert shop("GET", "/static/site.css", [("Range", "bytes=1-3")])[1] == b"1 {"
    assert [shop("GET", f"/static/{name}")[0].status for name in ("other.css", "../shop.py", ".env")] == [404] * 3


def test_flask_receives_a_large_upload(shop):
    photo = os.urandom(600_000)
    form = [b'--end\r\nContent-Disposition: form-data; name="photo"; filename="a.jpg"\r\n\r\n', photo, b"\r\n--end--\r\n"]
    assert shop("POST", "/upload", [("Content-Type", "multipart/form-data; boundary=end")], form)[1] == photo


def test_component_has_its_settings_modules_and_files(shop):
    assert json.loads(shop("GET", "/settings")[1]) == ["configured", "NOK", "north", None]
    assert json.loads(shop("GET", "/modules")[1]) == ["later", "jinja2.meta", 2, "80", "2031-07-01T00:00:00+02:00"]
    files = json.loads(shop("GET", "/files")[1])
    assert "read-only" in files.pop("write")
    assert files == {"found": ["rates.csv", "static/site.css", "templates/hello.html"], "relative": "h1 {}\n", "size": 6}


def test_cached_view_keeps_its_status_and_headers(shop):
    [first, second] = [(response.status, response.headers["x-id"], body) for response, body in (shop("GET", "/missing/7") for _ in range(2))]
    assert first == second and first[:2] == (404, "7")


def test_client_does_not_wait_for_the_work_after_its_response(shop, redis):
    holder = [BELLWETHER, "lock", "--store", redis.url, "afterwards", "--", "sh", "-c", "echo held; cat"]
    with subprocess.Popen(holder, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as held:
        assert held.stdout.readline() == b"held\n"
        assert shop("GET", "/afterwards")[1] == b"not yet"
    wait_until(lambda: redis.ask("KEYS", "cache:cases:afterwards"))


def test_component_sends_a_request_by_https(new_component, redis, secure_upstream):
    with serving(new_component, redis, "--allow", secure_upstream) as send:
        response, body = send("POST", f"/shop/forward?url=https://{secure_upstream}/ok", body=[b"sent"])
    assert (response.status, body) == (200, b"sent")


def test_component_sends_requests(shop, upstream):
    def forward(url, options=""):
        response, body = shop("POST", f"/forward?url={quote(url, safe='')}{options}", body=[sent])
        return response.status, response.headers["x-seen"], body

    sent = os.urandom(300_000)
    assert forward(f"http://{upstream}/a é?b=1") == (418, "POST /a%20%C3%A9?b=1 1", sent)
    assert forward(f"http://{upstream}/ok", "&urllib")[::2] == (200, sent)
    for url, options, error in [
        (f"http://127.0.0.1:{free_port()}/", "", "DeniedError: .* `--allow`"),
        (f"https://{upstream}/", "", "UnavailableError: .* tls "),
        (f"http://{upstream}/silent", "&timeout=0.1", "UnavailableError: .* timeout"),
        (f"http://{upstream}/cut", "", "UnavailableError: "),
    ]:
        assert re.match(error, forward(url, options)[2].decode())


def in_cpython(calls, addresses):
    """In a new process, which begins with the top of the module as an instance does."""
    return json.loads(subprocess.check_output([sys.executable, "-E", "-B", library.__file__], input=json.dumps([calls, addresses]).encode()))


def test_standard_library_gives_the_results_of_cpython(new_component, redis, addresses):
    different = {call: part for row in library.DIFFERENT.values() for call, part in row.items()}
    calls = [*library.SAME, *different, *library.FRESH]
    expected = in_cpython(calls, addresses)
    assert not [call for call in library.SAME if re.match("raises (Name|Syntax|Attribute)Error", expected[call])]
    allowed = [f"--allow={url.partition('//')[2]}" for name, url in addresses.items() if name != "DENIED"]
    fresh = []
    with serving(new_component, redis, *allowed) as send:

        def is_compared_in_a_used_instance():
            response, body = send("POST", "/library", body=[json.dumps([calls, addresses]).encode()])
            results = json.loads(body)
            wrong = [call for call in library.SAME if results[call] != expected[call]]
            wrong += [call for call, part in different.items() if part not in results[call] or part in expected[call]]
            assert not wrong, "\n".join(f"{call}\n  CPython:   {expected[call]}\n  component: {results[call]}" for call in wrong)
            fresh.extend(results[call] for call in library.FRESH)
            return int(response.headers["x-requests"]) > 1

        wait_until(is_compared_in_a_used_instance)
    assert len(set(fresh)) == len(fresh)


def test_instances_have_their_own_random_numbers(new_component, redis):
    def repeated(first, second):
        return {call for call in calls if first[call] == second[call]}

    shared = dict(library.AT_THE_START.values())
    calls = [*shared, *library.FRESH]
    instances = [json.loads(start(new_component, redis, "library_calls").communicate(json.dumps([calls, {}]))[0]) for _ in range(2)]
    assert repeated(*instances) == {call for call in shared if shared[call]}
    assert repeated(in_cpython(calls, {}), in_cpython(calls, {})) == {call for call in shared if not shared[call]}


def test_reference_lists_the_tested_differences_from_cpython():
    section = (SDK / "../../docs/reference/python.md").read_text("utf-8").partition("### Differences from CPython")[2].partition("\n#")[0]
    assert re.findall(r"(?m)^\| (.*?) \|", section)[2:] == [*library.AT_THE_START, *library.DIFFERENT]


@pytest.fixture(scope="module")
def warmed_component(tmp_path_factory):
    folder = tmp_path_factory.mktemp("warmed")
    create_project(folder)
    shutil.copy(GUEST.with_name("warmed") / "app.py", folder)
    world = folder / "wit/world.wit"
    world.write_text(re.sub(r".*wasi:cli.*\n", "", world.read_text()))
    built = build(folder, "--warm-up", "app:prepare", "/state", "/random", "--warm-up", "app:finish")
    assert built.returncode == 0, built.stderr
    return folder / "tests.wasm"


def test_warm_up_leaves_nothing_to_instances(warmed_component, redis, upstream, tmp_path, capfd):
    (tmp_path / "file").write_text("granted")
    options = ["--config-value", "CURRENCY=NOK", "--env", f"UPSTREAM={upstream}", "--allow", upstream, "--dir", f"{tmp_path}::/data"]
    with serving(warmed_component, redis, *options, reuse=1) as send:
        same = {"computed": "NOK", "import": "NOK", "answer": "sent", "variable": None, "secret": None, "seeded": random.Random(1).random()}
        for count in (1, 2):
            assert json.loads(send("GET", "/state")[1]) == same | {"count": count, "remaining": 10 - count}
        assert send("GET", "/started")[1] == b"NOK"
        assert [fact for fact, holds in json.loads(send("GET", "/system")[1]).items() if not holds] == []
        numbers = [number for _ in range(3) for number in json.loads(send("GET", "/random")[1])]
        assert len(set(numbers)) == len(numbers)
    printed = "".join(capfd.readouterr())
    assert "state" in printed and "while the component was built" not in printed


def test_warm_up_that_fails_says_where_and_keeps_the_last_component(warmed_component, tmp_path):
    shutil.copytree(warmed_component.parent, tmp_path, dirs_exist_ok=True)
    built = build(tmp_path, "--warm-up", "app:unanswered")
    assert built.returncode == 1 and 'File "app.py"' in built.stderr and "_snapshot" not in built.stderr, built.stderr
    assert built.stderr.splitlines()[-1].startswith("the warm-up `app:unanswered` has failed: the import `get` has no answer: call `testing.")
    assert (tmp_path / "tests.wasm").read_bytes() == warmed_component.read_bytes()


def test_sdk_warm_up_runs_no_code_of_the_author_and_leaves_nothing(redis, tmp_path):
    shutil.copytree(ROOT / "cli/templates/wit/plugin", tmp_path / "wit")
    shutil.copytree(ROOT / "wit/sync", tmp_path / "wit/deps/sync")
    shutil.copy(GUEST.with_name("warmed") / "watching.py", tmp_path / "app.py")
    built = build(tmp_path, "--world", "plugin")
    assert built.returncode == 0 and [line for line in built.stderr.splitlines() if "packed" not in line] == [], built.stderr
    numbers = []
    for count, name in enumerate(("Ann", "Bob"), 1):
        command = [BELLWETHER, "call", "tests.wasm", f'greet("{name}")', "--store", redis.url, "--timeout", "60s"]
        ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert ended.returncode == 0, ended
        state = json.loads(re.search(r'\{"wrong".*\}', ended.stderr)[0])
        numbers += state.pop("numbers")
        assert state == {"wrong": [], "count": count, "text": "Ann"}
    assert len(set(numbers)) == 4


def test_build_fails_for_a_secret_at_the_top_of_a_module(tmp_path):
    shutil.copytree(ROOT / "cli/templates/wit/plugin", tmp_path / "wit")
    shutil.copytree(ROOT / "wit/sync", tmp_path / "wit/deps/sync")
    top = "import secrets, local\nKEY = secrets.token_hex()\nopen(__file__.replace('app.py', '.env')).read()"
    files = {"app.py": PLUGIN.format(imports=top, result="KEY"), ".env": "A=1", "local.py": "", ".gitignore": "local.py"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    built = build(tmp_path, "--world", "plugin")
    assert built.returncode == 1 and re.search(r'(?s)app.py", line 5.*a random value is drawn.*--shared-random', built.stderr), built.stderr
    built = build(tmp_path, "--world", "plugin", "--shared-random")
    assert built.returncode == 1 and "the build has read .env, local.py, whose data" in built.stderr, built.stderr
    assert not list(tmp_path.rglob("*.wasm"))


PLUGIN = """
import logging
from bellwether_guest import setting
{imports}
logging.basicConfig(level=logging.INFO)

class WitWorld:
    def greet(self, name):
        print("printed", end="")
        logging.info("logged")
        return {result}
"""


@pytest.mark.parametrize("sends", [False, True])
def test_plugin_imports_http_only_if_it_sends(tmp_path, upstream, sends):
    shutil.copytree(ROOT / "cli/templates/wit/plugin", tmp_path / "wit")
    shutil.copytree(ROOT / "wit/sync", tmp_path / "wit/deps/sync")
    world = tmp_path / "wit/plugin.wit"
    world.write_text(world.read_text().replace("export greet", "enum mood { glad } import note: func(mood: mood); export greet"))
    imports, result = ("from urllib.request import urlopen", "urlopen(setting('URL'), name.encode()).read().decode()") if sends else ("", "name")
    (tmp_path / "app.py").write_text(PLUGIN.format(imports=imports, result=result))
    command = [sys.executable, "-I", "-m", "bellwether_guest.build", "--world", "plugin", "--output", "plugin.wasm", "--http-on-demand"]
    subprocess.run(command, cwd=tmp_path, check=True)
    # The names of the component's imports have this length before them. Python's own texts do not.
    name = b"wasi:http/outgoing-handler@0.2.0"
    assert (bytes([0, len(name)]) + name in (tmp_path / "plugin.wasm").read_bytes()) == sends
    options = ["--store", "memory:", "--timeout", "60s", "--allow", upstream, "--config-value", f"URL=http://{upstream}/ok"]
    command = [BELLWETHER, "call", "plugin.wasm", 'greet("Ann")', *options]
    ended = subprocess.run(command, cwd=tmp_path, env={**os.environ, "no_proxy": "127.0.0.1"}, capture_output=True, text=True, check=False)
    assert 'ok("Ann")' in ended.stdout and "printed" in ended.stdout + ended.stderr and "INFO:root:logged" in ended.stderr, ended
