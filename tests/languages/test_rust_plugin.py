"""A plugin in Rust sends requests, reads settings, and follows its world. The variables are those of `test_mistakes.py`."""

import contextlib
import json
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

BELLWETHER, HERE = os.environ["BELLWETHER"], Path(__file__).parent
# Cargo has already compiled this copy.
SDK = Path(os.environ["PLUGIN"]) / "vendor/bellwether-guest/guest-sdk"
ENDED = threading.Event()

REQUESTS = """package my:probe;
world probe {
    import wasi:config/store@0.2.0-rc.1;
    export request: func(method: string, url: string, size: u32, seconds: u64) -> string;
    export setting: func(name: string) -> string;
}
package wasi:config@0.2.0-rc.1 {
    interface store { variant error { upstream(string), io(string) } get: func(key: string) -> result<option<string>, error>; }
}"""

IMPORTS = """package my:shop;
interface types {
    record order { article: string }
    record point { x: u8 }
    variant note { text(string), nothing }
    enum kind { food }
    flags extras { express }
    type cents = u64;
    type text = string;
    type orders = list<order>;
    type maybe = option<string>;
    type pair = tuple<string, u8>;
    find: func(a: text, b: orders, c: maybe, d: pair) -> orders;
    mix: func(a: tuple<string, kind, extras, cents, option<point>, u8>, b: cents, c: option<point>, d: result<kind, text>);
}
world shop {
    use types.{order, point, note, text, maybe};
    import types;
    import types-find: func();
    import str: func(a: order, b: point, c: note, d: text, e: maybe, %type: list<list<string>>) -> result<order, note>;
    import %type: func(a: option<option<order>>, b: tuple<string, point, list<u8>>, c: result<string, order>, d: result<_, u8>);
    export sell: func();
}"""


class Upstream(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = b"" if self.path == "/early" else self.rfile.read(int(self.headers.get("content-length", 0)))
        body = b"x" * (17 << 20) if self.path == "/large" else body
        with contextlib.suppress(OSError):
            if self.path != "/silent":
                self.send_response(200)
                self.send_header("target", self.path)
                self.send_header("content-length", str(len(body) + (self.path in ("/cut", "/stalled"))))
                self.end_headers()
                self.wfile.write(body)
        if self.path in ("/silent", "/stalled"):
            ENDED.wait()

    def do_GET(self) -> None:
        self.do_POST()


@pytest.fixture
def upstream() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Upstream) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.server_port}"
        ENDED.set()
        server.shutdown()


def run(folder: Path, *command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


def new(folder: Path, name: str, world: str) -> Path:
    (folder / "world.wit").write_text(world)
    ended = run(folder, BELLWETHER, "new", "plugin", name, "--world", "world.wit", "--sdk", str(SDK))
    assert ended.returncode == 0, ended.stderr
    return folder / name


def test_requests_and_settings_return_errors_and_never_trap(tmp_path: Path, upstream: str) -> None:
    project = new(tmp_path, "requests", REQUESTS)
    shutil.copy(HERE / "rust/requests.rs", project / "src/lib.rs")
    url = f"http://{upstream}"
    expected = {
        f'request("GET", "{url}?a=1", 0, 60)': '200 0 "/?a=1"',
        f'request("POST", "{url}/echo", 3000000, 60)': '200 3000000 "/echo"',
        # The response can arrive before the connection breaks, or not.
        f'request("POST", "{url}/early", 9000000, 60)': "",
        f'request("GET", "{url}/silent", 0, 1)': f"{upstream} has not answered in time",
        f'request("GET", "{url}/stalled", 0, 1)': f"{upstream} has not answered in time",
        f'request("GET", "{url}/cut", 0, 60)': f"the request to {upstream} has failed",
        f'request("GET", "{url}/large", 0, 60)': "more than 16 MiB",
        f'request("POST", "https://{upstream}", 100000, 2)': upstream,
        'setting("both")': "config",
        'setting("variable")': "env",
        'setting("absent")': "--config-value absent=",
    }
    flags = ["--store", "memory:", "--json", "--config-value", "both=config", "--env", "both=env", "--env", "variable=env"]
    ended = run(project, BELLWETHER, "dev", "--once", *expected, *flags, "--allow", upstream)
    assert ended.returncode == 0, ended.stderr
    for (call, part), line in zip(expected.items(), ended.stdout.splitlines(), strict=True):
        assert part in json.loads(line), call
    denied = run(project, BELLWETHER, "dev", "--once", f'request("POST", "{url}", 100000, 60)', *flags)
    assert f"the platform denies the request to {upstream}" in denied.stdout, denied.stderr


def test_build_follows_the_world(tmp_path: Path) -> None:
    project = new(tmp_path, "imports", IMPORTS)
    build = ["cargo", "build", "--target", "wasm32-wasip2", "--message-format", "json-render-diagnostics"]
    built = run(project, *build)
    assert built.returncode == 0 and "warning" not in built.stderr, built.stderr
    component = json.loads(built.stdout.splitlines()[-2])["filenames"][0]
    imports = run(project, BELLWETHER, "inspect", component)
    assert "sell" in imports.stdout and "wasi:http" not in imports.stdout and "wasi:config" not in imports.stdout, imports

    for file in [project / "src/lib.rs", *project.glob("wit/deps/*/world.wit")]:
        file.write_text(file.read_text().replace("sell", "send"))
    assert "the export `send` collides with a function of the C library: move it" in run(project, *build).stderr
