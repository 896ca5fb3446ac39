"""The platform of `examples/platform`, and its admin API. EXAMPLE is a copy of that folder in which the clients are generated."""

import hashlib
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import product
from pathlib import Path
from threading import Event

import httpx
from serving import MARGIN, PATIENCE, serve

EXAMPLE = Path(os.environ["EXAMPLE"])
TOKENS = {"ADMIN_TOKEN": "token-of-the-admin-api", "IMPORTS_TOKEN": "token-of-the-imports"}
CUSTOMERS = ["north", "south"]
WASM = {"Content-Type": "application/wasm"}

# What the plugin adds to a price.
ADDED = 50

# No schema can say which bytes are a build, or which references a registry has.
SCHEMATHESIS = """
[[operations]]
include-operation-id = ["put_plugin", "pull_plugin", "put_stage", "pull_stage"]
checks.positive_data_acceptance.expected-statuses = [200, 404, 422]
"""


@contextmanager
def running(*command, **options):
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextmanager
def redis(folder):
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = str(probe.getsockname()[1])
    with running("redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "", "--dir", folder, stdout=subprocess.PIPE, text=True) as server:
        assert any("Ready to accept" in line for line in server.stdout)
        yield f"redis://127.0.0.1:{port}"


@contextmanager
def process(folder, store, backend_port):
    """One `bellwether serve` with the example's configuration, on free ports."""
    folder.mkdir()
    shutil.copy(EXAMPLE / "shop.wit", folder)
    (folder / "bellwether.toml").write_text((EXAMPLE / "bellwether.toml").read_text().replace(":8081", ":0").replace(":9000", f":{backend_port}"))
    with serve("--config", folder / "bellwether.toml", env=os.environ | TOKENS | {"BELLWETHER_STORE": store}) as server:
        yield server.url, server.wait_for(r"the admin API is at (http://[\d.:]+)")[1]


@contextmanager
def platform(folder):
    with ExitStack() as stack:
        store, listener = stack.enter_context(redis(folder)), stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        port = listener.getsockname()[1]
        urls, admins = zip(*(stack.enter_context(process(folder / name, store, port)) for name in "ab"), strict=True)
        variables = os.environ | TOKENS | {"SERVE_URLS": " ".join(urls), "ADMIN_URLS": " ".join(admins)}
        command = [sys.executable, "-m", "uvicorn", "backend:app", "--fd", str(listener.fileno()), "--no-access-log"]
        stack.enter_context(running(*command, cwd=EXAMPLE, env=variables, pass_fds=[listener.fileno()]))
        # If the backend does not start, requests are now refused.
        listener.close()
        yield store, stack.enter_context(httpx.Client(base_url=f"http://127.0.0.1:{port}/customers", timeout=PATIENCE, trust_env=False))


def keys(store):
    return subprocess.run(["redis-cli", "-u", store, "--scan"], capture_output=True, text=True, check=True).stdout


def digest(build):
    return f"sha256:{hashlib.sha256(build).hexdigest()}"


def test_no_call_fails_and_none_gets_an_invalidated_price(tmp_path, capsys):
    first = MARGIN.read_bytes()
    # A custom section gives a build another digest.
    second = first + b"\0\x02\x01b"
    with platform(tmp_path) as (store, backend), ThreadPoolExecutor(4) as threads:

        def ask(method, path, **options):
            response = backend.request(method, path, **options)
            assert response.status_code == 200, f"{method} {path}: {response.text}"
            return response.json()

        # Prices only rise. The last that was set is the lowest that a call which begins now may get.
        lowest, served, is_done = {"north": 1000, "south": 1_000_000}, dict.fromkeys(CUSTOMERS, digest(first)), Event()
        for customer in CUSTOMERS:
            ask("PUT", f"/{customer}")
            ask("PUT", f"/{customer}/prices/tea", json=lowest[customer])
            assert ask("PUT", f"/{customer}/plugin", content=first, headers=WASM) == digest(first)

        def call_steadily(customer):
            builds = Counter()
            while not is_done.is_set():
                before = lowest[customer]
                quote = ask("GET", f"/{customer}/quotes/tea")
                assert before <= quote["cents"] - ADDED <= lowest[customer] + 1
                builds[customer, quote["build"]] += 1
            return builds

        def change_prices():
            for _, customer in product(range(40), CUSTOMERS):
                ask("PUT", f"/{customer}/prices/tea", json=lowest[customer] + 1)
                lowest[customer] += 1
                assert ask("GET", f"/{customer}/quotes/tea") == {"cents": lowest[customer] + ADDED, "build": served[customer]}

        began, callers = time.monotonic(), [threads.submit(call_steadily, customer) for customer in CUSTOMERS * 2]
        try:
            change_prices()
            served["north"] = ask("PUT", "/north/plugin", content=second, headers=WASM)
            change_prices()
            refused = backend.put("/north/plugin", content=first[:9999], headers=WASM)
            assert refused.status_code == 422 and "north/pricing" in refused.text
            served["north"] = ask("POST", "/north/rollback")
            change_prices()
        finally:
            is_done.set()
        calls = sum((caller.result() for caller in callers), Counter())
        assert set(calls) == {("north", digest(first)), ("north", digest(second)), ("south", digest(first))} and served["north"] == digest(first)

        for customer in CUSTOMERS:
            bill = ask("GET", f"/{customer}/bill")
            assert bill["calls"] == 120 + sum(count for (of, _), count in calls.items() if of == customer) and bill["cpu_seconds"] > 0
        assert backend.get("/north/quotes/coffee").json() == {"detail": "there is no such article"}
        assert "north" in keys(store)
        ask("DELETE", "/north")
        assert "north" not in keys(store) and backend.get("/north/bill").status_code == 404
        assert ask("GET", "/south/quotes/tea")["cents"] == lowest["south"] + ADDED and "south" in keys(store)
    with capsys.disabled():
        print(f"\n{calls.total()} steady calls and 240 invalidations in {time.monotonic() - began:.0f} s")


def test_schemathesis_finds_no_fault_in_the_admin_api(tmp_path, capsys):
    with redis(tmp_path) as store, process(tmp_path / "a", store, 1) as (_, admin):
        authorization = f"Bearer {TOKENS['ADMIN_TOKEN']}"
        document = httpx.get(f"{admin}/openapi.json", headers={"Authorization": authorization}, trust_env=False).json()
        # Without the name of a plan, no generated request would add a tenant.
        document["components"]["schemas"]["TenantSettings"]["properties"]["plan"]["enum"] = ["basic"]
        (tmp_path / "openapi.json").write_text(json.dumps(document))
        (tmp_path / "schemathesis.toml").write_text(SCHEMATHESIS)
        command = [Path(sys.executable).with_name("schemathesis"), "run", "openapi.json", "--url", admin, "--no-color", "--seed", "2"]
        options = ["--header", f"Authorization: {authorization}", "--max-examples", "60"]
        # A busy machine is no fault of the API.
        options += ["--suppress-health-check", "too_slow", "--request-timeout", str(PATIENCE)]
        ended = subprocess.run([*command, *options], cwd=tmp_path, stdout=subprocess.PIPE, text=True, check=False)
    print(ended.stdout)
    assert ended.returncode == 0 and "Tested: 12\n" in ended.stdout
    with capsys.disabled():
        print("\nthe admin API:", *(line.strip() for line in ended.stdout.splitlines() if " generated" in line))
