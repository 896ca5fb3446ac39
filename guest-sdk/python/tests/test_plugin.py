"""What the build and the unit tests of a plugin make of its world."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from bellwether_guest import _wit, build

ROOT = Path(__file__).parents[3]
HTTP = (ROOT / "cli/templates/python/guest/wit/http.wit").read_text()
LINE = "import wasi:http/outgoing-handler@0.2.0;"


def project(folder, items, **packages):
    (folder / "wit/deps").mkdir(parents=True)
    (folder / "wit/plugin.wit").write_text(f"package my:shop@1.0.0;\n{items}")
    for name, text in packages.items():
        (folder / f"wit/deps/{name}.wit").write_text(f"package my:{name};\n{text}")
    return folder


def imports(folder, *, adds_http):
    _wit.write_bindings(folder, "plugin", folder / "bindings", adds_http=adds_http)
    return {file.stem for file in (folder / "bindings/wit_world/imports").glob("[a-z]*.py")}


@pytest.mark.parametrize(
    ("code", "sends"),
    [
        ("import urllib.request as client", True),
        ("from urllib import parse, request", True),
        ("def f():\n    from urllib.request import urlopen", True),
        ("from bellwether_guest import Cache, http", True),
        ("from bellwether_guest.http import request", True),
        ("import http, urllib.parse\nfrom bellwether_guest import Cache\nfrom . import http", False),
        ("# import urllib.request", False),
    ],
)
def test_module_sends_if_it_imports_a_client(tmp_path, code, sends):
    (tmp_path / "app.py").write_text(code)
    assert build._sends(build.all_imports([tmp_path / "app.py"])) == sends


def test_world_gets_http_only_on_demand_and_keeps_its_names(tmp_path):
    project(tmp_path, "interface error { f: func(); } interface types { f: func(); } world plugin { import error; import types; }")
    assert imports(tmp_path, adds_http=False) == {"error", "types"}
    assert imports(tmp_path, adds_http=True) == {"error", "types", "outgoing_handler", "poll", "streams", "wasi_http_types", "wasi_io_error"}


@pytest.mark.parametrize("adds_http", [False, True])
def test_import_of_http_needs_no_package(tmp_path, adds_http):
    assert "outgoing_handler" in imports(project(tmp_path, f"// package wasi:http@0.2.0;\nworld plugin {{ {LINE} }}"), adds_http=adds_http)


@pytest.mark.parametrize("version", ["0.2.0", "0.2.3"])
@pytest.mark.parametrize("part", [HTTP, HTTP.partition("package wasi:clocks")[0]], ids=["http", "io"])
def test_packages_of_the_platform_come_first(tmp_path, part, version):
    project(tmp_path, "world plugin {}", wasi=part.replace("{{wasi}}", version))
    assert imports(tmp_path, adds_http=True) == {"error", "outgoing_handler", "poll", "streams", "types"}


def test_partial_packages_of_a_binary_world_are_completed(tmp_path):
    project(tmp_path, "world plugin { import wasi:io/error@0.2.0; import wasi:clocks/wall-clock@0.2.0; }")
    (tmp_path / "wit/deps/clocks.wit").write_text("package wasi:clocks@0.2.0; interface wall-clock { now: func(); } // the end")
    (tmp_path / "wit/deps/io").mkdir()
    (tmp_path / "wit/deps/io/error.wit").write_text("package wasi:io@0.2.0; interface error { resource error; }")
    (tmp_path / "wit/deps/io/poll.wit").write_text("package wasi:io@0.2.0; interface poll { resource pollable; }")
    assert imports(tmp_path, adds_http=True) == {"error", "outgoing_handler", "poll", "streams", "types", "wall_clock"}


def test_error_of_the_world_names_the_file_of_the_project(tmp_path):
    with pytest.raises(SystemExit) as caught:
        imports(project(tmp_path, "world plugin { import missing; }"), adds_http=True)
    assert f"{tmp_path}/wit/plugin.wit:2" in str(caught.value)


def test_copies_agree_with_those_of_the_program():
    assert Path(_wit.__file__).with_name("_http.wit").read_text() == HTTP.replace("{{wasi}}", "0.2.0")
    lists = re.findall(r'C_FUNCTIONS: &str = "([^"]*)"', (ROOT / "cli/src/new/stubs/limits.rs").read_text())
    assert set(re.findall(r"\w+", " ".join(lists))) - {"abort"} == set(build._C_FUNCTIONS.split())


@pytest.mark.parametrize(("name", "problem"), [("send", "the export `send` collides"), ("strcmp", "one of the exports `greet`, `strcmp` collides")])
def test_export_that_collides_is_explained(tmp_path, name, problem):
    project(tmp_path, f"world plugin {{ export greet: func(); export {name}: func(); export two-words: func(); export open: async func(); }}")
    command = [sys.executable, "-m", "bellwether_guest.build", "--world", "plugin", "--output", "plugin.wasm"]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert ended.returncode == 1 and f"{problem} with a function of the C library: move it into an interface" in ended.stderr
    assert "Traceback" not in ended.stderr and ("panicked" in ended.stderr) == (name != "send")


SHOP = """
interface shop {
    resource cart { constructor(size: u32); total: func() -> u32; open: static func() -> cart; }
    record price { cents: u32 }
    look-up: func(item: string) -> price;
}
world plugin { import shop; import record-usage: func(event: string); }
"""

TESTS = """
import pytest
from bellwether_guest import InvalidError, testing
from wit_world import record_usage
from wit_world.imports.shop import Cart, Price, look_up

def test_answers():
    usage = []
    testing.answer_imports({record_usage: usage.append, Cart: lambda size: [size]})
    testing.answer_imports({look_up: lambda item: Price(len(item)), Cart.open: lambda: "opened"})
    record_usage(event="a")
    assert (usage, look_up("pen"), Cart(2), Cart.open()) == (["a"], Price(3), [2], "opened")

def test_reset_has_removed_the_answers():
    with pytest.raises(NotImplementedError, match=r"answer_imports\\({record_usage: "):
        record_usage("a")
    with pytest.raises(InvalidError, match="no import of the world"):
        testing.answer_imports({"record-usage": print})

def test_monkeypatch_still_works(monkeypatch):
    monkeypatch.setattr(Cart, "__init__", lambda self, size: None)
    monkeypatch.setattr(Cart, "total", lambda self: 7)
    assert Cart(1).total() == 7
"""


def test_imports_are_answered_by_a_test(tmp_path):
    project(tmp_path, SHOP)
    (tmp_path / "conftest.py").write_text((ROOT / "cli/templates/python/world/conftest.py").read_text().replace("{{world}}", "plugin"))
    (tmp_path / "test_app.py").write_text(TESTS)
    subprocess.run([sys.executable, "-m", "pytest", "-p", "no:hypothesispytest"], cwd=tmp_path, check=True)
