"""Which packages and extensions a component gets. `tests/packages/python` builds real ones."""

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from test_build import write

from bellwether_guest import build
from bellwether_guest._extensions import Extensions, cargo, libraries, probe
from bellwether_guest._extensions.tools import Unobtainable
from bellwether_guest._imports import required_imports
from bellwether_guest._lacks import Lack
from bellwether_guest._packages import Site

RUST, C, WASM = "pyo3_runtime", "", "\0asm"


def needing(module):
    """It fails as an import does if the extension is missing, but it loads nothing."""
    return f"import importlib.util\nimportlib.util.find_spec({module!r})\n"


# For each package, its requirements and its files.
PACKAGES = {
    "models": ([], {"models/__init__.py": needing("models.core"), "models/core.native.so": RUST}),
    "parser": ([], {"parser.native.so": RUST}),
    "client": (["models", "parser>=1", "h2; extra == 'http2'", "arrays; extra == 'data'"], {"client.py": "import models"}),
    "h2": ([], {"h2.py": ""}),
    "agent": (["Client[HTTP2]", "urllib3"], {"agent.py": ""}),
    "urllib3": ([], {"urllib3.py": ""}),
    "fast": ([], {"fast/__init__.py": "try: from . import core\nexcept ImportError: pass", "fast/core.native.so": RUST}),
    "arrays": ([], {"arrays/__init__.py": "from . import core", "arrays/core.native.so": C}),
    "ciphers": (["arrays"], {"ciphers/__init__.py": "import ciphers.core", "ciphers/core.py": needing("keys") + "import arrays", "keys.so": RUST}),
    "quick": ([], {"quick/__init__.py": "from . import core", "quick/core.native.so": "rustc version 1.90.0"}),
    "ported": ([], {"ported/core.abi3.so": WASM}),
}


@pytest.fixture
def site(tmp_path, monkeypatch):
    folder = tmp_path / "site"
    for name, (requirements, files) in PACKAGES.items():
        fields = "".join([f"Name: {name}\nVersion: 1.0\n", *(f"Requires-Dist: {line}\n" for line in requirements)])
        write(folder, {**files, f"{name}-1.0.dist-info/METADATA": fields, f"{name}-1.0.dist-info/RECORD": ",,\n".join(files)})
    monkeypatch.syspath_prepend(folder)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return Site(folder, [])


@pytest.fixture
def produced(monkeypatch):
    modules = []

    def produce(package, module, origins, work, output):
        modules.append(module)
        output.write_text(WASM)

    monkeypatch.setattr(libraries, "_produce", produce)
    return modules


def test_import_is_required_only_if_the_app_cannot_do_without_it(tmp_path):
    app = """
import shop.views, first
from typing import TYPE_CHECKING
if TYPE_CHECKING: import typed
try: import optional
except (KeyError, ImportError): pass
with suppress(ImportError): import suppressed
try: import unguarded
except KeyError: pass
def later():
    if True: import first, late, jobs
"""
    files = {"app.py": app, "shop/__init__.py": "from . import db", "shop/db.py": "from second import a", "shop/views.py": "from .db import a"}
    write(tmp_path, files | {"jobs.py": "import queued, app", "script.py": "import unused"})
    early = dict.fromkeys(["first", "second.a", "typing.TYPE_CHECKING", "unguarded"], False)
    assert required_imports(tmp_path) == early | {"late": True, "queued": True}


def test_extras_count_if_a_requirement_names_them(site):
    def used(module):
        return {package.name for package in site.used_by([module])}

    assert used("client") == {"client", "models", "parser"}
    assert used("agent") == {"agent", "urllib3", "client", "models", "parser", "h2"}
    site.requirements = ["# client[http2]", "client[data]>=1  # arrays"]
    assert used("client") == {"client", "models", "parser", "arrays"}


def test_package_that_depends_on_a_client_sends(site):
    assert [build._have_a_client(site.used_by([name])) for name in ("agent", "models")] == [True, False]


def test_extensions_are_those_that_imports_fail_without(site, produced):
    extensions = Extensions(site)
    extensions.provide_for({"client": False, "fast": False, "ciphers": True, "arrays": True})
    linked, missing = extensions.for_component()
    assert produced == ["models.core", "parser"]
    assert set(linked) == {*produced, "ported.core"} and set(missing) == {"fast.core", "arrays.core", "keys", "quick.core"}
    assert [warning.partition(" (")[0] for warning in extensions.warnings()] == [
        "a function imports `ciphers`, which will fail. ciphers 1.0 cannot work in a component. It needs arrays 1.0, which has compiled code",
        "a function imports `arrays`, which will fail. arrays 1.0 cannot work in a component. It has compiled code",
    ]
    assert extensions.withdraw(f"unresolved symbol(s):\n\t{linked['parser']} needs fork")
    assert "needs functions that a component lacks" in extensions.provide("parser")
    assert {file.name.partition(".cpython")[0] for file in Path("build/extensions").iterdir()} == {"models.core", "_bellwether_codec.abi3.so"}
    # componentize-py would link the libraries of an earlier build.
    Extensions(site)
    assert [file.name for file in Path("build/extensions").iterdir()] == ["_bellwether_codec.abi3.so"]


def test_extension_in_rust_that_cannot_be_compiled_has_its_own_reason(site, produced):
    assert "has an extension in Rust that calls Python's C API directly (`quick.core`)" in Extensions(site).provide("quick.core")
    assert not produced


def test_project_without_extensions_in_rust_starts_no_process(site, monkeypatch):
    monkeypatch.delattr(probe, "probe")
    extensions = Extensions(site)
    extensions.provide_for({"arrays": False, "arrays.sum": True, "h2": True, "json": True})
    assert extensions.warnings() == []


def test_library_is_produced_once_and_only_a_whole_one_is_kept(site, monkeypatch):
    outputs, together = [], threading.Barrier(4)

    def produce(package, module, origins, work, output):
        outputs.append(output)
        output.write_text("half" if len(outputs) == 1 else "whole")
        if len(outputs) == 1:
            raise KeyboardInterrupt

    def get(_):
        together.wait()
        return libraries.library(site.packages["parser"], "parser", []).read_text()

    monkeypatch.setattr(libraries, "_produce", produce)
    with pytest.raises(KeyboardInterrupt):
        libraries.library(site.packages["parser"], "parser", [])
    with ThreadPoolExecutor(4) as builds:
        assert list(builds.map(get, range(4))) == ["whole"] * 4
    assert len(outputs) == 2
    site.packages["parser"].version = "1.1"
    libraries.library(site.packages["parser"], "parser", [])
    assert len(outputs) == 3


def test_library_does_not_come_from_another_origin_than_its_package(site):
    lines = ["-i https://index.example/simple # ours", "--find-links=site", "--no-index", "flask", "-e .", "# -f old"]
    assert libraries._origins(lines) == ["-i", "https://index.example/simple", "--find-links", str(site.folder), "--no-index"]
    write(site.folder, {"parser-1.0.dist-info/direct_url.json": "{}"})
    with pytest.raises(Unobtainable, match="installed from a path or a URL"):
        libraries.library(Site(site.folder, []).packages["parser"], "parser", [])


def test_missing_target_is_named_with_its_toolchain(tmp_path, monkeypatch):
    monkeypatch.setattr(cargo, "_ask", lambda *_: f"{tmp_path}/toolchains/stable/lib/rustlib/machine/lib")
    with pytest.raises(Unobtainable, match="run `rustup target add wasm32-wasip2 --toolchain stable`"):
        cargo.Toolchain.find()


@pytest.mark.parametrize(
    ("kind", "name", "start"),
    [
        ("feature", "threads", "agent 1.0 cannot be imported. h2 1.0 cannot work in a component. It needs threads, "),
        ("module", "_lzma", "agent 1.0 cannot be imported. h2 1.0 cannot work in a component. It needs the module `lzma` "),
        ("module", "misspelt", "None"),
    ],
)
def test_lack_names_the_imported_package_and_the_failing_one(site, kind, name, start):
    assert str(Lack(kind, name, ["/0/app.py", "/2/agent.py", "/2/h2.py", "/python/lzma.py"]).explain(site, None)).startswith(start)
