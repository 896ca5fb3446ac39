"""The clients in `shop/`, with generated code. EXAMPLE is a copy of that folder in which they are built."""

import os
import re
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import product
from pathlib import Path
from threading import Event

import pytest
from serving import BELLWETHER, PATIENCE, TICKETS, serve

EXAMPLE = Path(os.environ["EXAMPLE"])
CLIENTS = {"python": [sys.executable, EXAMPLE / "python/sell.py"], "typescript": ["node", EXAMPLE / "typescript/build/sell.js"]}
TOKENS = {"theatre": "token-of-the-theatre", "opera": "token-of-the-opera"}
SALES = 1000


@pytest.fixture(scope="module")
def cluster():
    with subprocess.Popen([os.environ["SERVERS"], "cluster"], stdout=subprocess.PIPE, text=True) as servers:
        try:
            url = next(line for line in servers.stdout if "BELLWETHER_STORE=" in line).strip().partition("=")[2]
            # A starved primary must not look dead.
            node = re.search(r"127\.0\.0\.1:\d+", url)[0]
            subprocess.run(["redis-cli", "--cluster", "call", node, "CONFIG", "SET", "cluster-node-timeout", f"{PATIENCE}000"], check=True)
            yield url
        finally:
            servers.terminate()


@pytest.fixture
def shop(cluster, tmp_path, monkeypatch):
    """The working directory and the variables of the shop's servers."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("BELLWETHER_STORE", cluster)
    monkeypatch.setenv("OPERA_TOKEN", TOKENS["opera"])
    Path("theatre.token").write_text(TOKENS["theatre"] + "\n")
    shutil.copy(EXAMPLE / "shop.wit", ".")
    Path("bellwether.toml").write_text((EXAMPLE / "bellwether.toml").read_text().replace('"prices"', '"prices", "tariff"'))
    install(TICKETS.read_bytes())


def install(build):
    for tenant in TOKENS:
        Path("next.wasm").write_bytes(build)
        Path("next.wasm").replace(f"{tenant}.wasm")


def second_build():
    """It has its base prices in the cache `tariff`, so a price can show which build has answered."""
    first = TICKETS.read_bytes()
    assert first.count(b"prices") == 1, "the plugin has changed: find another way to tell two builds apart"
    return first.replace(b"prices", b"tariff")


def environment(server, tenant, token=None):
    return os.environ | {"SHOP_URL": f"{server.url}/{tenant}", "SHOP_TOKEN": token or TOKENS[tenant]}


@contextmanager
def client(language, server, tenant):
    """A running client, as a function from a show to its price."""
    pipe = subprocess.PIPE
    with subprocess.Popen(CLIENTS[language], env=environment(server, tenant), stdin=pipe, stdout=pipe, text=True) as process:

        def sell(show):
            print(show, file=process.stdin, flush=True)
            price = process.stdout.readline()
            assert price, f"a call from {language} has failed for {tenant}"
            return int(price)

        yield sell
    assert process.returncode == 0


def test_each_price_appears_once_while_the_plugin_is_replaced(shop, capsys):
    for tenant in TOKENS:
        subprocess.run([BELLWETHER, "cache", "set", "tariff", "Faust", "9000", "--guest", tenant, "--config", "bellwether.toml"], check=True)
    with ExitStack() as stack:
        servers = [stack.enter_context(serve("--config", "bellwether.toml", "--watch")) for _ in range(2)]
        sellers = [(tenant, stack.enter_context(client(language, server, tenant))) for language, server, tenant in product(CLIENTS, servers, TOKENS)]
        share = SALES * len(TOKENS) // len(sellers)
        prices = {tenant: [] for tenant in TOKENS}
        replaced = Event()

        def sold():
            return sum(map(len, prices.values()))

        def work(tenant, sell):
            for left in range(share, 0, -1):
                # However long the compiler takes, calls go on meanwhile, and some are left for the second build.
                if left <= share // 5:
                    assert replaced.wait(PATIENCE)
                elif left <= share * 2 // 5:
                    replaced.wait(0.5)
                prices[tenant].append(sell("Hamlet"))
            assert sell("Faust") >= 9000, "the first build still answers"

        assert all(sell("Faust") < 9000 for _, sell in sellers)
        began = time.monotonic()
        with ThreadPoolExecutor(len(sellers)) as threads:
            working = [threads.submit(work, *seller) for seller in sellers]
            try:
                while sold() < SALES // 4 and not any(it.done() for it in working):
                    time.sleep(0.01)
                before = sold()
                install(second_build())
                for server, tenant in product(servers, TOKENS):
                    assert server.wait_for(rf"loaded \S*{tenant}\.wasm again|the former build goes on.*")[0].startswith("loaded")
                during = sold() - before
            finally:
                replaced.set()
        for it in working:
            it.result()

    for tenant in TOKENS:
        assert sorted(prices[tenant]) == list(range(40, 40 + SALES)), tenant
    assert during > 0
    with capsys.disabled():
        print(f"\n{sold()} sales in {time.monotonic() - began:.0f} s: {before} before the replacement, and {during} during it")


def test_clients_report_that_a_token_opens_no_other_tenant(shop):
    with serve("--config", "bellwether.toml") as server:
        for command in CLIENTS.values():
            variables = environment(server, "opera", TOKENS["theatre"])
            ended = subprocess.run(command, env=variables, input="Carmen\n", capture_output=True, text=True, check=False, timeout=PATIENCE)
            assert ended.returncode == 1 and not ended.stdout
            assert "urn:bellwether:bad-request: send this guest's token" in ended.stderr
