"""The launcher as npm installs it from the file in $LAUNCHER. A stand-in for the program runs its first argument as Python."""

import json
import os
import pty
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

# The alarm ends a stand-in that waits in vain.
STAND_IN = f"#!{sys.executable}\nimport os, sys, time\nfrom signal import *\nalarm(60)\nexec(sys.argv[1])\n"
PLATFORMS = ["bellwether-cli-linux-x64", "bellwether-cli-linux-arm64", "bellwether-cli-darwin-arm64"]


@pytest.fixture(scope="session")
def modules(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("npm") / "my größe project"
    folder.mkdir()
    subprocess.run(["npm", "install", "--offline", "--ignore-scripts", "--omit=optional", os.environ["LAUNCHER"], "--prefix", folder], check=True)
    return folder / "node_modules"


@pytest.fixture
def launcher(modules: Path) -> Iterator[Path]:
    version = json.loads((modules / "bellwether-cli/package.json").read_text())["version"]
    for name in PLATFORMS:
        (modules / name).mkdir()
        (modules / name / "package.json").write_text(json.dumps({"version": version}))
        (modules / name / "bellwether").write_text(STAND_IN)
        (modules / name / "bellwether").chmod(0o755)
    yield modules / ".bin/bellwether"
    for name in PLATFORMS:
        shutil.rmtree(modules / name)


def run(*words: str | Path, given: str = "") -> tuple[int, str, str]:
    ended = subprocess.run(words, input=given, capture_output=True, text=True, check=False)
    return ended.returncode, ended.stdout, ended.stderr


@pytest.mark.parametrize("status", [0, 1, 75, 130, 255])
def test_exit_status_is_that_of_the_program(launcher: Path, status: int) -> None:
    assert run(launcher, f"sys.exit({status})") == (status, "", "")


def test_arguments_and_streams_are_unchanged(launcher: Path) -> None:
    words = ["", "a b", "*", "--", "--version", "$HOME"]
    assert run(launcher, "print(sys.argv[2:]); sys.stderr.write(input())", *words, given="tea") == (0, f"{words}\n", "tea")


def test_further_open_files_reach_the_program(launcher: Path) -> None:
    assert run("sh", "-c", '"$0" "$1" 7>&1', launcher, "os.write(7, b'tea')") == (0, "tea", "")


def test_node_options_reach_only_the_program(launcher: Path) -> None:
    assert run("env", "NODE_OPTIONS=-r ./missing", launcher, "print(os.environ['NODE_OPTIONS'])") == (0, "-r ./missing\n", "")


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2", "SIGWINCH", "SIGTSTP"])
def test_signal_reaches_the_program(launcher: Path, name: str) -> None:
    # Without a handler, macOS discards SIGWINCH even while it is blocked.
    code = f"signal({name}, print); pthread_sigmask(SIG_BLOCK, [{name}]); print(flush=True); sigwait([{name}]); sys.exit(7)"
    with subprocess.Popen([launcher, code], stdout=subprocess.PIPE) as process:
        assert process.stdout and process.stdout.readline()
        process.send_signal(signal.Signals[name])
        assert process.wait() == 7


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM", "SIGPIPE"])
def test_death_by_a_signal_is_seen_by_the_caller(launcher: Path, name: str) -> None:
    assert run(launcher, f"signal({name}, SIG_DFL); raise_signal({name})") == (-signal.Signals[name], "", "")


def test_sigkill_leaves_no_program_behind(launcher: Path) -> None:
    with subprocess.Popen([launcher, "print(os.getpid(), flush=True); pause()"], stdout=subprocess.PIPE) as process:
        assert process.stdout
        program = int(process.stdout.readline())
        process.kill()
    with pytest.raises(ProcessLookupError):
        os.kill(program, 0)


def test_nohup_holds_for_the_program(launcher: Path) -> None:
    assert run("nohup", launcher, "print(getsignal(SIGHUP) == SIG_IGN)") == (0, "True\n", "")


def test_ctrl_c_at_a_terminal_arrives_once(launcher: Path) -> None:
    code = "pthread_sigmask(SIG_BLOCK, [SIGINT]); print(); sigwait([SIGINT]); time.sleep(0.5); sys.exit(12 if SIGINT in sigpending() else 11)"
    process, terminal = pty.fork()
    if process == 0:
        os.execv(launcher, (launcher, code))
    with open(terminal, "r+b", buffering=0) as screen:
        screen.readline()
        screen.write(b"\x03")
        # On macOS, a process does not end before its terminal's output is read. This is the echo.
        screen.read(2)
        assert os.waitstatus_to_exitcode(os.waitpid(process, 0)[1]) == 11


def test_missing_package_is_explained(modules: Path) -> None:
    status, printed, error = run(modules / ".bin/bellwether")
    assert (status, printed) == (127, "")
    assert "is missing: install" in error and "--omit=optional" in error


def test_package_of_another_version_is_refused(modules: Path, launcher: Path) -> None:
    for name in PLATFORMS:
        (modules / name / "package.json").write_text('{"version": "0.0.0"}')
    status, _, error = run(launcher, "pass")
    assert status == 127 and "install the same version" in error


def locate_on(modules: Path, system: str, processor: str) -> tuple[int, str, str]:
    properties = json.dumps({"platform": {"value": system}, "arch": {"value": processor}})
    return run("node", "--import", f"data:text/javascript,Object.defineProperties(process, {properties})", modules / "bellwether-cli/locate.mjs")


@pytest.mark.parametrize("name", PLATFORMS)
def test_each_platform_gets_its_own_program(modules: Path, launcher: Path, name: str) -> None:
    assert locate_on(modules, *name.split("-")[-2:]) == (0, str(modules / name / "bellwether"), "")


@pytest.mark.parametrize(("system", "remedy"), [("darwin", "Cargo"), ("win32", "WSL 2")])
def test_other_platform_is_explained(modules: Path, system: str, remedy: str) -> None:
    status, _, error = locate_on(modules, system, "x64")
    assert status == 127 and f"no package for {system}-x64" in error and remedy in error
