"""A new plugin has what the manual promises, and its build names a tool that does not fit. The variables are those of `test_mistakes.py`."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

BELLWETHER, PROJECT, LANGUAGE = os.environ["BELLWETHER"], Path(os.environ["PLUGIN"]), os.environ["PLUGIN_LANGUAGE"]
GREET = [BELLWETHER, "dev", "--once", 'greet("Ann")', "--store", "memory:"]


def only(*languages: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(LANGUAGE not in languages, reason="it is for another language")


def run(command: list[str], folder: Path = PROJECT, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=folder, env={**os.environ, **variables}, capture_output=True, text=True, check=False)


def script(path: Path, code: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{code}\n")
    path.chmod(0o755)


def test_plugin_needs_a_lock_and_a_cache(tmp_path: Path) -> None:
    ended = run(GREET)
    assert ended.stdout.startswith('ok("Hello Ann'), ended.stderr
    # Only cargo is quick if nothing has changed.
    call = GREET if LANGUAGE == "rust" else [BELLWETHER, "call", f"{PROJECT.name}.wasm", *GREET[3:]]
    for granted, refused in [("caches", "the lock"), ("locks", "the cache")]:
        (tmp_path / "grants.toml").write_text(f'version = 1\n[guest]\n{granted} = ["*"]\n')
        assert refused in run([*call, "--config", str(tmp_path / "grants.toml")]).stdout


@only("c")
def test_printf_loses_nothing_and_a_trap_has_its_line() -> None:
    file = PROJECT / "greeting.c"
    source = file.read_text()
    try:
        file.write_text(source.replace("int written", r'printf("one\n"); printf("two\n"); printf("three"); __builtin_trap(); int written'))
        shown = run(GREET).stderr
    finally:
        file.write_text(source)
    assert "one\ntwo\nthree" in shown and "greeting.c:6" in shown, shown


@only("c")
def test_clang_without_webassembly_is_named(tmp_path: Path) -> None:
    script(tmp_path / "bin/clang", "exit 1")
    ended = run(["sh", "build.sh"], WASI_SDK_PATH=str(tmp_path))
    assert ended.returncode == 1 and "needs a clang for WebAssembly" in ended.stderr


@only("c", "typescript")
@pytest.mark.parametrize("version", ["22.12.0", "24.11.0", "25.9.0"])
def test_old_node_is_named(tmp_path: Path, version: str) -> None:
    (tmp_path / "old.cjs").write_text(f'Object.defineProperty(process.versions, "node", {{ value: "{version}" }});')
    ended = run(GREET, NODE_OPTIONS=f'--require "{tmp_path}/old.cjs"')
    assert ended.returncode != 0 and f"has found {version}" in ended.stderr, ended.stderr


@only("python")
def test_old_python_leaves_no_environment_and_a_broken_one_is_replaced(tmp_path: Path) -> None:
    tools, old = tmp_path / "bin", '[ "$1" = -V ] && echo Python 3.9.6'
    shutil.copy(PROJECT / "build.sh", tmp_path)
    script(tools / "python3", old)
    for tool in ("sh", "dirname", "rm"):
        (tools / tool).symlink_to(shutil.which(tool) or tool)
    ended = run(["sh", "build.sh"], tmp_path, PATH=str(tools))
    assert ended.returncode == 1 and "has found Python 3.9.6" in ended.stderr and not (tmp_path / ".venv").exists()

    for tool in ("python", "pip"):
        script(tmp_path / ".venv/bin" / tool, old)
    script(tools / "python3.12", f'exec "{sys.executable}" "$@"')
    # The rest of the build fails, because the folder has no project.
    run(["sh", "build.sh"], tmp_path, PATH=str(tools))
    assert run([".venv/bin/python", "-m", "pip", "--version"], tmp_path).returncode == 0
