"""Runs the table of `situations.py` with the clients of one language, in a component and in their reference.

BELLWETHER is the program, and PLUGIN a new plugin in PLUGIN_LANGUAGE with its packages installed. The files of that language's
folder replace those of the plugin. With COMPONENT, that file is used, and nothing is built.
"""

import json
import os
import re
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest
from situations import SITUATIONS, Ability, Order
from upstream import serving

BELLWETHER, PLUGIN, LANGUAGE = os.environ["BELLWETHER"], Path(os.environ["PLUGIN"]), os.environ["PLUGIN_LANGUAGE"]


@dataclass(frozen=True)
class Client:
    name: str
    abilities: set[Ability]
    # The command of a reference, which gets the orders as its last argument.
    command: str = ""


SANDBOX: set[Ability] = {"sandbox", "reads while it writes"}
LIBRARY: set[Ability] = {"redirects", "streams", "gzip"}
CLIENTS = {
    "rust": [Client("sdk", SANDBOX), Client("reqwest", LIBRARY | {"reads while it writes"}, "cargo run --quiet --example reqwest --")],
    "python": [
        Client("sdk", SANDBOX | {"streams"}),
        *(Client(name, SANDBOX | LIBRARY) for name in ("requests", "httpx")),
        *(Client(name, LIBRARY, ".venv/bin/python app.py") for name in ("requests", "httpx")),
    ],
    "typescript": [
        Client("fetch", SANDBOX | LIBRARY | {"aborts"}),
        Client("fetch", LIBRARY | {"aborts", "reads while it writes"}, "node build/reference.mjs"),
    ],
}
BUILDS = {
    "rust": """cargo add --quiet serde_json serde --features serde/derive
        cargo add --quiet --dev reqwest@0.13 --no-default-features --features gzip,rustls-no-provider
        cargo add --quiet --dev rustls@0.23 --no-default-features --features ring
        cargo add --quiet --dev tokio --features macros,rt-multi-thread
        cargo clippy --quiet --example reqwest -- --deny warnings
        cargo clippy --quiet --target wasm32-wasip2 -- --deny warnings
        cargo build --quiet --example reqwest
        cargo build --quiet --target wasm32-wasip2
        cp "${CARGO_TARGET_DIR:-target}/wasm32-wasip2/debug/$(basename "$PWD" | tr - _).wasm" "$(basename "$PWD").wasm"
    """,
    "python": "printf 'requests\\nhttpx\\nhttpx2\\npyjwt\\npymysql\\n' >>requirements.txt; sh build.sh",
    "typescript": "rm -f src/greeting*; npm run build; npx rolldown src/reference.ts --platform node --file build/reference.mjs",
}


@pytest.fixture(scope="session")
def component() -> Path:
    if "COMPONENT" in os.environ:
        return Path(os.environ["COMPONENT"])
    shutil.copytree(Path(__file__).parent / LANGUAGE, PLUGIN, dirs_exist_ok=True, copy_function=shutil.copy)
    subprocess.run(["sh", "-e", "-c", BUILDS[LANGUAGE]], cwd=PLUGIN, check=True)
    return PLUGIN / f"{PLUGIN.name}.wasm"


@pytest.fixture(scope="session")
def tls(tmp_path_factory: pytest.TempPathFactory) -> ssl.SSLContext:
    file = tmp_path_factory.mktemp("tls") / "server.pem"
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=127.0.0.1"]
    subprocess.run([*command, "-keyout", file, "-out", file], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    return context


@pytest.fixture
def hosts(tls: ssl.SSLContext) -> Iterator[dict[str, str]]:
    # A socket that does not listen keeps its port from other programs.
    with serving() as up, serving() as denied, serving(tls) as untrusted, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield {"up": up, "denied": denied, "tls": untrusted, "closed": f"127.0.0.1:{closed.getsockname()[1]}"}


def carry_out(component: Path, client: Client, orders: list[Order], hosts: dict[str, str]) -> list[list[str]]:
    text = json.dumps([{**asdict(order), "url": order.url.format(**hosts), "client": client.name} for order in orders])
    allowed = [f"--allow={address}" for name, address in hosts.items() if name != "denied"]
    call = [BELLWETHER, "call", str(component), f"greet({json.dumps(text)})", "--store=memory:", "--timeout=10m", *allowed]
    command = [*client.command.split(), text] if client.command else call
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    ended = subprocess.run(command, cwd=PLUGIN, env=environment, capture_output=True, text=True, check=False, timeout=600)
    assert ended.returncode == 0, ended.stderr
    return json.loads(ended.stdout if client.command else json.loads(ended.stdout.strip().removeprefix("ok(").removesuffix(")").replace("\\'", "'")))


CASES = [
    pytest.param(client, name, outcome, id=f"{'reference' if client.command else 'component'}-{client.name}-{name.replace(' ', '_')}")
    for client in CLIENTS[LANGUAGE]
    for name, situation in SITUATIONS.items()
    if (outcome := situation.outcome if client.abilities.issuperset(situation.needs) else situation.otherwise) is not None
]


@pytest.mark.parametrize(("client", "name", "expected"), CASES)
def test_request_has_the_usual_outcome_and_leaves_nothing_open(
    component: Path, hosts: dict[str, str], client: Client, name: str, expected: str
) -> None:
    situation = SITUATIONS[name]
    outcomes, unfinished = carry_out(component, client, [situation.order, Order("http://{up}/unfinished")], hosts)
    assert outcomes and all(re.fullmatch(expected, outcome, re.DOTALL) for outcome in outcomes), outcomes
    if not client.command and expected == situation.outcome:
        assert all(re.search(situation.why, outcome, re.IGNORECASE) for outcome in outcomes), outcomes
    assert unfinished == ["200 0 open"]
