"""Gets the library for WASI of an extension in Rust, from a wheel or from the source package, and keeps it in the user's cache."""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import sys
import tarfile
import zipfile
from contextlib import suppress
from pathlib import Path

from .._packages import Package
from .cargo import PYTHON, RECIPE, Toolchain
from .tools import Unobtainable, run

# componentize-py links the files with these endings.
SUFFIXES = (f".cpython-{PYTHON.replace('.', '')}-wasm32-wasi.so", ".abi3.so")

# No standard names the platform yet.
_PLATFORMS = ("wasi_0_0_0_wasm32", "wasi_wasm32", "wasm32_wasi", "wasm32_wasip2")

# The lines of `requirements.txt` that say where packages come from.
_ORIGIN = re.compile(r"\s*(--no-index|(?:--index-url|--extra-index-url|--find-links|--trusted-host|-i|-f)(?=[\s=]))[\s=]*([^\s#]\S*)?")


def library(package: Package, module: str, requirements: list[str]) -> Path:
    """Any number of builds can ask at once, and each can be killed at any time."""
    if not package.is_from_index:
        # An index can have other code under that name.
        remedy = "put its source package or a wheel for WASI into a folder, and install it by name with `--find-links FOLDER` in requirements.txt"
        raise Unobtainable(f"it was installed from a path or a URL: {remedy}")
    key = hashlib.sha256(f"{module} {RECIPE}".encode()).hexdigest()[:16]
    work = _cache() / f"{package.name}-{package.version}-{key}"
    kept = work.with_name(f"{work.name}.wasm")
    if kept.is_file():
        return kept
    try:
        work.parent.mkdir(parents=True, exist_ok=True)
        with work.with_name(f"{work.name}.lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                print(f"waiting for another build, which compiles {package}", file=sys.stderr)
                fcntl.flock(lock, fcntl.LOCK_EX)
            if not kept.is_file():
                work.mkdir(exist_ok=True)
                # The linker of a killed build can still be writing to its own file.
                output = work / f"{os.getpid()}.wasm"
                _produce(package, module, _origins(requirements), work, output)
                with output.open("rb") as file:
                    os.fsync(file.fileno())
                output.replace(kept)
                shutil.rmtree(work, ignore_errors=True)
    except OSError as error:
        raise Unobtainable(f"the build cannot keep it in {work.parent} ({error.strerror}): set XDG_CACHE_HOME to a writable folder") from None
    return kept


def _cache() -> Path:
    named = Path(os.environ.get("XDG_CACHE_HOME", ""))
    usual = os.path.expanduser("~/Library/Caches" if sys.platform == "darwin" else "~/.cache")
    return (named if named.is_absolute() else Path(usual).absolute()) / "bellwether-python-extensions"


def _origins(requirements: list[str]) -> list[str]:
    options = []
    for match in filter(None, map(_ORIGIN.match, requirements)):
        value = os.path.expandvars(match[2] or "")
        options += [match[1], os.path.abspath(value) if os.path.exists(value) else value] if value else [match[1]]
    return options


def _produce(package: Package, module: str, origins: list[str], work: Path, output: Path) -> None:
    with suppress(Unobtainable):
        platforms = [f"--platform={platform}" for platform in _PLATFORMS]
        options = [*origins, "--only-binary=:all:", "--implementation=cp", f"--python-version={PYTHON}", *platforms]
        with zipfile.ZipFile(_download(package, options, work)) as wheel:
            for name in {module.replace(".", "/") + suffix for suffix in SUFFIXES} & set(wheel.namelist()):
                if (data := wheel.read(name)).startswith(b"\0asm"):
                    output.write_bytes(data)
                    return
    toolchain = Toolchain.find()
    print(f"compiling {package} for WebAssembly, which takes minutes: {work.parent} keeps the result for all projects", file=sys.stderr)
    source = work / "source"
    if not source.is_dir():
        archive = _download(package, [*origins, f"--no-binary={package.name}"], work)
        unpacked = archive.with_name("unpacked")
        _unpack(archive, unpacked)
        next(unpacked.iterdir()).rename(source)
    toolchain.compile(source, module, work, output)


def _download(package: Package, options: list[str], work: Path) -> Path:
    """pip knows the user's indexes, proxies and certificates."""
    folder = work / "download"
    shutil.rmtree(folder, ignore_errors=True)
    command = [sys.executable, "-I", "-m", "pip", "download", "--disable-pip-version-check", "--no-input", "--no-deps", "--dest", str(folder)]
    # pip has cargo describe a source package in a temporary folder, which fails within a workspace.
    in_workspace = any((parent / "Cargo.toml").exists() for parent in Path(os.environ.get("TMPDIR", ""), "pip").parents)
    run("pip", [*command, *options, f"{package.name}=={package.version}"], work, {"TMPDIR": "/tmp"} if in_workspace else {})
    return next(folder.iterdir())


def _unpack(archive: Path, folder: Path) -> None:
    try:
        with tarfile.open(archive) as tar:
            # Not every Python 3.10 has the filter. pip has already run the package's own code, so it protects little.
            tar.extraction_filter = getattr(tarfile, "data_filter", None)  # type: ignore[attr-defined, unused-ignore]
            tar.extractall(folder)
    except tarfile.TarError as error:
        raise Unobtainable(f"its source package cannot be unpacked ({error}): install a wheel of it for WASI, or use another package") from None
