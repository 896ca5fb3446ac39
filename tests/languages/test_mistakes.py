"""The table of `docs/debugging.md`: each mistake shows what has happened, and where.

`PLUGIN` is the folder of a new plugin, and `PLUGIN_LANGUAGE` its language. Builds are slow, so one component has all mistakes of a call.
"""

import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

BELLWETHER, PROJECT, LANGUAGE = os.environ["BELLWETHER"], Path(os.environ["PLUGIN"]), os.environ["PLUGIN_LANGUAGE"]
FILE = {"rust": "src/lib.rs", "python": "app.py", "typescript": "src/component.ts"}[LANGUAGE]
SOURCE = (Path(__file__).with_name(LANGUAGE) / "mistakes").with_suffix(Path(FILE).suffix).read_text()
CONFIGURATION = 'version = 1\n[guest]\nlocks = ["stock"]\ncaches = []\nmemory = "64MiB"\n'
HIDDEN = "interpreter hides the line"

# For each call, what standard error has in all languages and in some. `@NAME` is the place of the comment `here: NAME`.
# `greet` returns a `result`, and `count` does not. A language without an entry cannot make the mistake in a call.
CALLS = {
    'greet("exception")': {"all": ["@exception"], "rust": ["no total"], "python": ["KeyError: 'total'"], "typescript": ["RangeError: no total"]},
    'count("exception")': {"all": ["@exception"], "python": ["KeyError: 'total'"], "typescript": ["RangeError: no total"]},
    'greet("loop")': {"all": ["the guest was computing"], "rust": ["@loop"], "python": [HIDDEN], "typescript": [HIDDEN]},
    'greet("own-lock")': {
        "all": ["@own-lock", 'the lock "stock"'],
        "rust": ["would wait for itself"],
        "python": ["InvalidError", "would wait for itself"],
        "typescript": ["which it holds itself"],
    },
    'greet("type")': {"all": ["@type", "does not fit the world"], "python": ["is None: give str"], "typescript": ["expected a string"]},
    'count("range")': {"all": ["@range", "-1", "from 0 to 4294967295"], "python": [], "typescript": []},
    'greet("cache-grant")': {"all": ["@cache-grant", '"secrets"', "[guest]"], "rust": [], "python": ["DeniedError"], "typescript": ["DeniedError"]},
    'greet("lock-grant")': {"all": ["@lock-grant", '"secrets"', "[guest]"], "rust": [], "python": ["DeniedError"], "typescript": ["DeniedError"]},
    'greet("socket-grant")': {"all": ["@socket-grant"], "python": ["Permission denied"]},
    'greet("memory")': {"all": ["`memory`"], "rust": ["@memory"], "python": ["@memory", "MemoryError"], "typescript": ["out of memory", HIDDEN]},
}

# A line that fails the build, and what the build says beside its place.
BUILDS = {
    "rust": [("fn total() -> u32 { 0.5 }", "mismatched types"), ('const _: () = panic!("too early");', "too early")],
    "python": [('int("too early")', "ValueError"), ('Cache("early").get("key")', "while the component is built")],
    "typescript": [
        ('export const total = (): number => "1";', "not assignable"),
        ('throw new RangeError("too early");', "too early"),
        ('await new Cache("early").get("key");', "while the component is built"),
    ],
}


@contextmanager
def edited(source: str, *exports: str) -> Iterator[None]:
    """Gives the project another source and further exports for a while. Other checks use the project too."""
    code, world = PROJECT / FILE, PROJECT / "wit/plugin.wit"
    before = {file: file.read_text() for file in (code, world)}
    added = "".join(f"export {name}: func(name: string) -> u32;\n" for name in ("count", *exports))
    try:
        code.write_text(source)
        world.write_text(before[world].replace("export greet", f"{added}export greet"))
        yield
    finally:
        for file, text in before.items():
            file.write_text(text)


def run(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    # An author has the profile of the template, and the defaults of the program.
    env = {name: value for name, value in os.environ.items() if name not in ("CARGO_PROFILE_DEV_DEBUG", "WASMTIME_BACKTRACE_DETAILS")}
    return subprocess.run([BELLWETHER, *arguments, "--store", "memory:"], cwd=folder, env=env, capture_output=True, text=True, check=False)


def develop(source: str, *exports: str) -> subprocess.CompletedProcess[str]:
    with edited(source, *exports):
        return run(PROJECT, "dev", "--once", 'greet("none")')


def assert_shows(shown: str, wanted: list[str], source: str = SOURCE) -> None:
    for text in wanted:
        if text.startswith("@"):
            [line] = [number for number, code in enumerate(source.splitlines(), 1) if code.endswith(f"here: {text[1:]}")]
            assert re.search(rf'(?<!/0/){re.escape(FILE)}(:|\(|", line ){line}\b', shown), f"{FILE}:{line} is missing in:\n{shown}"
        else:
            assert text in shown, shown
    assert not re.search(r"@component\.js:\d", shown), shown


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A project whose build only copies the component, so that `dev` costs no more than `call`."""
    ended = develop(SOURCE)
    assert ended.stdout == 'ok("fine")\n' and "warning" not in ended.stderr, ended.stderr
    component = PROJECT / f"{PROJECT.name}.wasm"
    if LANGUAGE == "rust":
        component = PROJECT / os.environ.get("CARGO_TARGET_DIR", "target") / "wasm32-wasip2/debug" / component.name.replace("-", "_")
    folder, kept = tmp_path_factory.mktemp("project"), tmp_path_factory.mktemp("built") / "mistakes.wasm"
    for copy in (kept, folder / kept.name):
        copy.write_bytes(component.read_bytes())
    (folder / "build.sh").write_text(f"cp {shlex.quote(str(kept))} .\n")
    (folder / "grants.toml").write_text(CONFIGURATION)
    return folder


@pytest.mark.parametrize("command", [["call", "mistakes.wasm"], ["dev", "--once"]], ids=["call", "dev"])
@pytest.mark.parametrize("call", [call for call, shown in CALLS.items() if LANGUAGE in shown])
def test_mistake_in_a_call_shows_its_place(built: Path, call: str, command: list[str]) -> None:
    is_endless = "loop" in call or ("own-lock" in call and LANGUAGE == "typescript")
    ended = run(built, *command, call, "--config", "grants.toml", "--timeout", "2s" if is_endless else "60s")
    assert ended.returncode != 0
    assert_shows(ended.stderr, CALLS[call][LANGUAGE] + CALLS[call]["all"])


def test_returned_error_has_only_the_text(built: Path) -> None:
    returned = {"rust": "", "python": "err(\"\\'total\\'\")\n", "typescript": 'err("no total")\n'}
    assert run(built, "call", "mistakes.wasm", 'greet("exception")').stdout == returned[LANGUAGE]


@pytest.mark.skipif(LANGUAGE == "rust", reason="it prints no returned error")
def test_long_error_is_returned_whole_within_a_small_output(built: Path, tmp_path: Path) -> None:
    (tmp_path / "small.toml").write_text(f'{CONFIGURATION}output = "4KiB"\n')
    ended = run(built, "call", "mistakes.wasm", 'greet("long")', "--config", str(tmp_path / "small.toml"))
    assert ended.stdout == f'err("{"ö" * 10_000}")\n', ended.stderr
    assert_shows(ended.stderr, ["Error: ö", "@long"])


@pytest.mark.skipif(LANGUAGE != "typescript", reason="it is for another language")
def test_unprintable_error_is_still_returned(built: Path) -> None:
    assert run(built, "call", "mistakes.wasm", 'greet("unprintable")').stdout == 'err("no total")\n'


@pytest.mark.parametrize(("code", "problem"), BUILDS[LANGUAGE])
def test_failed_build_shows_its_place(code: str, problem: str) -> None:
    source = f"{SOURCE}{code} {'#' if LANGUAGE == 'python' else '//'} here: build\n"
    ended = develop(source)
    assert ended.returncode != 0
    assert_shows(ended.stderr, [problem, "@build"], source)


def test_missing_export_is_named_by_the_build() -> None:
    ended = develop(SOURCE, "refund")
    # Released projects in Python can lack an export, and have to build still.
    assert (ended.returncode == 0) == (LANGUAGE == "python"), ended.stderr
    assert_shows(ended.stderr, ["refund", f"{FILE} does not export" if LANGUAGE == "typescript" else "@export"])
