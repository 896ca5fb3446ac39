"""A project whose WIT lacks what the SDK calls fails at the build, and learns what to do."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from bellwether_guest import _wit, testing

ROOT = Path(__file__).parents[3]
REMEDY = "run `bellwether wit DIR` with a new folder, replace wit/deps/sync with DIR/sync"

# The comments of a WIT become docstrings of the bindings, with their backslashes.
pytestmark = pytest.mark.filterwarnings("ignore:.*invalid escape sequence")


def project(folder, lines, *versions):
    """Without `versions`, it has the real contract."""
    (folder / "wit/deps").mkdir(parents=True)
    if not versions:
        shutil.copytree(ROOT / "wit/sync", folder / "wit/deps/sync")
    for version in versions:
        (folder / f"wit/deps/{version}.wit").write_text(
            f"package bellwether:sync@{version}; interface lock {{ f: func(); }} world imports {{ import lock; }}"
        )
    (folder / "wit/world.wit").write_text(f"package a:b; world guest {{ {lines}\n export run: func(); }}")
    return folder


def build(folder):
    command = [sys.executable, "-m", "bellwether_guest.build", "--world", "guest", "--output", "guest.wasm"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("line", "files", "named"),
    [
        ("include bellwether:sync/imports@1.2.0;", ["1.2.0"], "1.2.0"),
        ("import bellwether:sync/lock@0.2.1;", ["0.2.1"], "0.2.1"),
        ("include bellwether:sync/imports@1.0.0;", [], "1.0.0"),
        ("include bellwether:sync/imports@1.4.0;", ["1.1.0"], "1.1.0"),
    ],
)
def test_earlier_contract_fails_the_build_and_the_tests(tmp_path, line, files, named):
    ended = build(project(tmp_path, line, *files))
    assert ended.returncode == 1 and f"contract {named}" in ended.stderr and REMEDY in ended.stderr and "Traceback" not in ended.stderr
    with pytest.raises(SystemExit, match=REMEDY):
        testing.load_world(tmp_path, "guest")


@pytest.mark.parametrize(
    ("line", "files"),
    [
        ("include bellwether:sync/imports@1.4.0; // was bellwether:sync/imports@1.2.0", []),
        ("include bellwether:sync/imports@1.4.0;", ["1.2.0", "1.4.0"]),
        ("include bellwether:sync/imports@1.10.0;", ["1.10.0"]),
        ("", ["0.2.1"]),
    ],
)
def test_earlier_contract_that_nothing_imports_is_accepted(tmp_path, line, files):
    _wit.write_bindings(project(tmp_path, line, *files), "guest", tmp_path / "bindings", adds_http=False)
    assert (tmp_path / "bindings/wit_world/imports/lock.py").exists() == bool(line)


@pytest.mark.skipif(sys.version_info < (3, 11), reason="the bindings need Python 3.11")
@pytest.mark.parametrize(("interface", "function"), [("cache", "require-held:"), ("lock", "available:")])
def test_earlier_bindings_fail_a_build_by_componentize_py_alone(tmp_path, interface, function):
    """That tool imports the SDK during the build."""
    file = project(tmp_path, f"import bellwether:sync/{interface}@1.4.0;") / f"wit/deps/sync/{interface}.wit"
    file.write_text(file.read_text("utf-8").replace(function, "other:"), "utf-8")
    _wit.write_bindings(tmp_path, "guest", tmp_path / "bindings", adds_http=False)
    command = [sys.executable, "-B", Path(__file__).with_name("as_in_a_build.py"), tmp_path / "bindings"]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ended.returncode == 1 and REMEDY in ended.stderr.splitlines()[-1]


def test_requests_without_the_function_ready_fail_the_build(tmp_path):
    http = Path(_wit.__file__).with_name("_http.wit").read_text("utf-8").replace("ready: func() -> bool;", "")
    (project(tmp_path, "import wasi:http/outgoing-handler@0.2.0;") / "wit/http.wit").write_text(http, "utf-8")
    ended = build(tmp_path)
    assert ended.returncode == 1 and "add `ready: func() -> bool;` to the resource `pollable`" in ended.stderr and "Traceback" not in ended.stderr
