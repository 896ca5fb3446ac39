"""The table of `docs/reference/python-packages.md`: each package works in a component as in CPython, or the build names it.

BELLWETHER is the program, and PROJECT the folder of a new HTTP handler in Python, which the tests change. They need redis-server, openssl,
and Rust with the target wasm32-wasip2. The first run on a machine compiles three extensions.
"""

import http.client
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import threading
import time
import zipfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import IO

import api
import pytest

BELLWETHER, PROJECT, HERE = os.environ["BELLWETHER"], Path(os.environ["PROJECT"]).absolute(), Path(__file__).parent
COMPONENT = PROJECT / f"{PROJECT.name}.wasm"
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}

WORKING = ["Babel", "beautifulsoup4", "boto3", "Flask", "httpx", "Jinja2", "jsonschema", "Markdown", "msgpack", "openai", "pydantic"]
WORKING += ["PyJWT", "python-dateutil", "PyYAML", "requests", "stripe", "tenacity", "tzdata"]

# For each package, its import and the reason that the build gives.
FAILING = {
    "cryptography": ("from cryptography.fernet import Fernet", r"It needs cffi \S+, which has compiled code"),
    "numpy": ("import numpy", "It has compiled code"),
    "orjson": ("import orjson", "It has an extension in Rust that calls Python's C API directly"),
    "psycopg2-binary": ("import psycopg2", "It has compiled code"),
    "python-magic": ("import magic", "It needs the module `ctypes` of the standard library"),
}

# All these packages together are over the default.
MAX_SIZE = 'max_size = "128MiB"'

HANDLER = "from bellwether_guest import wsgi\nIncomingHandler = wsgi.handler(print)\n"


def build(app: str, **environment: str) -> subprocess.CompletedProcess[str]:
    (PROJECT / "app.py").write_text(app, "utf-8")
    return subprocess.run(["sh", "build.sh"], cwd=PROJECT, env=os.environ | environment, stderr=subprocess.PIPE, text=True, check=False)


def files(folder: Path, *left_out: str) -> dict[Path, tuple[int, int]]:
    paths = [path for path in folder.rglob("*") if path.is_file() and not {"__pycache__", *left_out} & set(path.relative_to(folder).parts)]
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in paths}


def fails(app: str, **environment: str) -> str:
    """The build's last line. It has changed nothing outside `build/`, so neither the earlier component, nor `wit/`, nor `.venv/`."""
    before = files(PROJECT, "build", "app.py")
    built = build(app + "\n" + HANDLER, **environment)
    assert built.returncode == 1, built.stderr
    assert COMPONENT in before and files(PROJECT, "build", "app.py") == before
    assert (PROJECT / "app.py").read_text("utf-8") == app + "\n" + HANDLER
    return built.stderr.splitlines()[-1]


def wait_until(condition: Callable[[], object], seconds: float = api.PATIENCE) -> None:
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.1)


@contextmanager
def listening(command: Callable[[int], list[str]], log: IO[str] | None = None, **environment: str) -> Iterator[int]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    def is_settled() -> bool:
        with socket.socket() as client:
            return process.poll() is not None or client.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(command(port), stderr=log, env=ENVIRONMENT | environment) as process:
        try:
            wait_until(is_settled, 1200)
            assert process.poll() is None
            yield port
        finally:
            process.kill()


def get(port: int, path: str) -> str:
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=api.PATIENCE)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        assert response.status == 200
        return response.read().decode()


@pytest.fixture(scope="session")
def component(tmp_path_factory: pytest.TempPathFactory) -> Path:
    shutil.copytree(HERE / "guest", PROJECT, dirs_exist_ok=True)
    requirements = PROJECT / "requirements.txt"
    lines = [*requirements.read_text().splitlines(), *(HERE / "requirements.txt").read_text().splitlines()]
    requirements.write_text("\n".join(dict.fromkeys(lines)) + "\n")
    # Settings for the author's own crates must not reach an extension.
    built = build((HERE / "guest/app.py").read_text("utf-8"), RUSTFLAGS="--no-such-flag", CARGO_TARGET_DIR=os.devnull)
    warnings = [line for line in built.stderr.splitlines() if "warning" in line.lower()]
    assert built.returncode == 0 and len(warnings) == 1 and f"`{MAX_SIZE}` under `[code]`" in warnings[0], built.stderr
    return Path(shutil.copy(COMPONENT, tmp_path_factory.mktemp("component")))


@pytest.fixture(scope="session")
def upstream(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, dict[str, str]]]:
    """The address of a server for HTTPS, and the variables that have a program trust its authority."""
    folder = tmp_path_factory.mktemp("tls")
    new = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    authority = "-subj /CN=authority -addext keyUsage=keyCertSign -keyout ca.key -out ca.pem"
    server = "-subj /CN=server -CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE -keyout key -out pem"
    for options in (authority, server):
        subprocess.run(f"{new} {options}".split(), cwd=folder, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "pem", folder / "key")
    with api.serving(tls) as address:
        yield (
            address,
            dict.fromkeys(["SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "AWS_CA_BUNDLE"], str(folder / "ca.pem")) | {"XDG_CONFIG_HOME": str(folder)},
        )


@pytest.fixture(scope="session")
def redis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    folder = str(tmp_path_factory.mktemp("redis"))
    with listening(lambda port: ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", folder, "--logfile", "log"]) as port:
        yield port


@pytest.fixture(scope="session")
def gateway(component: Path, upstream: tuple[str, dict[str, str]], redis: int) -> Iterator[int]:
    address, trust = upstream
    configuration = component.with_name("config.toml")
    configuration.write_text(f'version = 1\n[code]\n{MAX_SIZE}\n[guest]\ncaches = ["bills"]\n')
    options = [f"--config={configuration}", f"--store=redis://127.0.0.1:{redis}", f"--allow={address}", f"--config-value=UPSTREAM=https://{address}"]
    options += [f"--disconnect-grace={api.PATIENCE}s", f"--timeout={api.PATIENCE}s", "--guest-priority=normal"]
    with (
        component.with_name("log").open("w") as log,
        listening(lambda port: [BELLWETHER, "serve", str(component), f"--listen=127.0.0.1:{port}", *options], log, **trust) as port,
    ):
        yield port


@pytest.fixture
def without_rust(tmp_path: Path) -> dict[str, str]:
    """The variables of a machine on which cargo does not work, and nothing has been compiled."""
    (tmp_path / "cargo").symlink_to(shutil.which("false") or "")
    return {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}", "XDG_CACHE_HOME": str(tmp_path)}


@pytest.mark.parametrize("package", WORKING)
def test_package_works_as_in_cpython(gateway: int, upstream: tuple[str, dict[str, str]], package: str) -> None:
    address, trust = upstream
    command = [str(PROJECT / ".venv/bin/python"), "-B", "calls.py", package, f"https://{address}"]
    assert get(gateway, f"/calls/{package}") == subprocess.check_output(command, cwd=PROJECT, env=ENVIRONMENT | trust, text=True)


@pytest.mark.parametrize(
    ("path", "warning"),
    [
        ("/report", r"sentry_sdk\.worker has tried to start a thread"),
        ("/calls/stripe", r"a call has imported \d+ kB of modules.*: add `import .*stripe\._customer_service.*` at the top of app\.py"),
    ],
)
def test_log_names_a_refused_thread_and_late_imports_once(gateway: int, component: Path, path: str, warning: str) -> None:
    log = component.with_name("log")
    start = len(log.read_text())
    get(gateway, path)
    # The report of imports comes after the response.
    wait_until(lambda: re.search(warning, log.read_text()[start:]))
    assert len(re.findall(warning, log.read_text()[start:])) == 1


def test_unit_test_answers_boto3_and_stripe(component: Path) -> None:
    program = """
import calls
from bellwether_guest import http, testing
seen = []
testing.answer_requests(lambda request: seen.append(request.url) or http.Response(404 if "missing" in request.url else 200, body=b"{}" * ("/v1/" in request.url)))
calls.call_boto3("https://api.test"), calls.call_stripe("https://api.test")
assert len(seen) == 9, seen
"""
    variables = ENVIRONMENT | {"XDG_CONFIG_HOME": str(component.parent)}
    subprocess.run([PROJECT / ".venv/bin/python", "-B", "-c", program], cwd=PROJECT, env=variables, check=True)


def test_gateway_relays_events_live_and_bills_each_client_that_leaves(gateway: int, redis: int) -> None:
    def leave(customer: str) -> None:
        with closing(http.client.HTTPConnection("127.0.0.1", gateway, timeout=api.PATIENCE)) as connection:
            connection.request("POST", f"/answers/{customer}")
            with connection.getresponse() as response:
                events = (json.loads(line.removeprefix(b"data: ")) for line in response if line.strip())
                wanted = api.PARTS[: api.held_after[customer]]
                assert [next(events)["delta"]["content"] for _ in wanted] == wanted
                assert customer not in api.finished
        api.released[customer].set()

    # A quarter leave at each event, the last one included.
    customers = {f"customer-{number}": number % len(api.PARTS) + 1 for number in range(100)}
    api.held_after.update(customers)
    api.released.update({customer: threading.Event() for customer in customers})
    with ThreadPoolExecutor(4) as clients:
        list(clients.map(leave, customers))
    bills = "/bills?" + "&".join(f"customer={customer}" for customer in customers)
    wait_until(lambda: all(json.loads(get(gateway, bills))))
    assert json.loads(get(gateway, bills)) == [api.TOKENS] * 100
    assert len(subprocess.check_output(["redis-cli", "-p", str(redis), "KEYS", "*customer-*"]).split()) == 100


@pytest.mark.usefixtures("component")
@pytest.mark.parametrize("package", FAILING)
def test_package_that_cannot_work_is_named(package: str, without_rust: dict[str, str]) -> None:
    line, reason = FAILING[package]
    assert re.fullmatch(rf"error: {package} \S+ cannot work in a component\. {reason}.*: use .* to a service", fails(line, **without_rust))


@pytest.mark.usefixtures("component")
def test_thread_at_the_top_of_a_module_is_named() -> None:
    assert fails("import threading\nthreading.Thread().start()").startswith("error: the project needs threads, which a component lacks: ")


@pytest.mark.usefixtures("component")
def test_thread_that_the_top_of_a_module_does_without_is_a_warning() -> None:
    built = build("import contextlib, threading\nwith contextlib.suppress(RuntimeError):\n    threading.Thread().start()\n" + HANDLER)
    assert built.returncode == 0 and "warning: app has tried to start a thread" in built.stderr, built.stderr


@pytest.mark.usefixtures("component")
def test_missing_rust_is_named(without_rust: dict[str, str]) -> None:
    line = fails("import pydantic", **without_rust)
    assert re.fullmatch(r"error: pydantic \S+ cannot be imported\. pydantic-core .* no Rust .*`rustup target add wasm32-wasip2`", line)


@pytest.mark.usefixtures("component")
def test_project_with_fallbacks_builds_without_rust(without_rust: dict[str, str]) -> None:
    app = "import jwt, markupsafe, yaml\ntry:\n    import pydantic\nexcept ImportError:\n    pass\ndef later():\n    import numpy\n"
    built = build(app + HANDLER, **without_rust)
    # The project still has `calls.py`, and so the files of all packages.
    warnings = [line for line in built.stderr.splitlines() if line.startswith(("warning", "compiling")) and MAX_SIZE not in line]
    assert built.returncode == 0 and len(warnings) == 1, built.stderr
    assert re.match(r"warning: a function imports `numpy`, which will fail\. numpy \S+ cannot work", warnings[0])


@pytest.mark.usefixtures("component")
def test_extension_from_the_cache_or_a_wheel_needs_no_rust(without_rust: dict[str, str], tmp_path: Path) -> None:
    before = files(PROJECT / ".venv")
    # No statement names the module, so only a failed attempt shows that it is needed.
    built = build("assert __import__('jiter').from_json(b'[1]') == [1]\n" + HANDLER, PATH=without_rust["PATH"])
    assert built.returncode == 0 and "compiling" not in built.stderr, built.stderr
    [library], [info] = PROJECT.glob("build/extensions/jiter*"), PROJECT.glob(".venv/lib/*/site-packages/jiter-*.dist-info")
    with zipfile.ZipFile(tmp_path / f"{info.stem}-cp314-cp314-wasi_0_0_0_wasm32.whl", "w") as wheel:
        wheel.write(library, library.name.replace(".", "/", 1))
        for name in ("METADATA", "WHEEL"):
            wheel.write(info / name, f"{info.name}/{name}")
    built = build("import jiter\nassert jiter.from_json(b'[1]') == [1]\n" + HANDLER, PIP_FIND_LINKS=str(tmp_path), **without_rust)
    assert built.returncode == 0 and "compiling" not in built.stderr, built.stderr
    assert files(PROJECT / ".venv") == before


def test_manual_lists_these_packages() -> None:
    page = (HERE.parents[2] / "docs/reference/python-packages.md").read_text("utf-8")
    rows = re.findall(r"(?m)^\| (.+?) \| (yes|no) \|", page)
    listed = [(package, works) for packages, works in rows for package in packages.split(", ")]
    assert sorted(listed) == sorted([(package, "yes") for package in WORKING] + [(package, "no") for package in (*FAILING, "sentry-sdk")])
