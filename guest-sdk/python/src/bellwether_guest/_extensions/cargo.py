"""Compiles the source package of an extension in Rust into a shared library that componentize-py can link."""

from __future__ import annotations

import importlib
import json
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .tools import Unobtainable, run

# That of componentize-py.
PYTHON = "3.14"

_TARGET = "wasm32-wasip2"

_PYO3_CONFIG = f"""implementation=CPython
version={PYTHON}
shared=true
abi3=false
pointer_width=32
build_flags=
suppress_build_script_link_lines=true
"""

_ENVIRONMENT = {
    # It has priority over all other flags of the user.
    "CARGO_ENCODED_RUSTFLAGS": "-Crelocation-model=pic",
    # Each build and each host compiles the library again, so its size counts. A package's own profile often takes many times as long.
    "CARGO_PROFILE_RELEASE_OPT_LEVEL": "s",
    "CARGO_PROFILE_RELEASE_LTO": "off",
    "CARGO_PROFILE_RELEASE_CODEGEN_UNITS": "8",
    "CARGO_PROFILE_RELEASE_PANIC": "abort",
    "PYO3_BUILD_EXTENSION_MODULE": "1",
}

_LINKER_OPTIONS = ["-flavor", "wasm", "--shared", "--experimental-pic", "--unresolved-symbols=import-dynamic", "--no-export-dynamic", "--strip-all"]

# All that decides what a source package becomes. Any compiler's result will do, so a kept library needs no Rust.
RECIPE = json.dumps([_TARGET, _PYO3_CONFIG, _ENVIRONMENT, _LINKER_OPTIONS])


@dataclass
class Toolchain:
    linker: Path

    @classmethod
    def find(cls) -> Toolchain:
        add_target = f"target add {_TARGET}"
        try:
            _ask("cargo", "--version")
            libraries = Path(_ask("rustc", "--print", "target-libdir"))
        except (OSError, subprocess.CalledProcessError):
            raise Unobtainable(
                f"the build has found no Rust to compile it: install Rust from https://rustup.rs, and run `rustup {add_target}`"
            ) from None
        if not any((libraries.parents[1] / _TARGET).glob("lib/libstd-*")):
            # In the project's folder, rustup can choose another toolchain.
            sysroot = libraries.parents[3]
            option = f" --toolchain {sysroot.name}" if sysroot.parent.name == "toolchains" else ""
            raise Unobtainable(f"Rust lacks the target to compile it: run `rustup {add_target}{option}`")
        # The packages of Linux distributions leave the linker to LLVM.
        linker = libraries.with_name("bin") / "rust-lld"
        return cls(linker if linker.is_file() else Path("wasm-ld"))

    def compile(self, source: Path, module: str, work: Path, output: Path) -> None:
        """`work` is a folder for the files on the way. A second call goes on where an interrupted one has stopped."""
        manifest, features = _crate(source, module)
        _make_workspace(manifest, source)
        config, target = work / "pyo3.txt", str(work / "target")
        # A new time would have cargo compile PyO3 again.
        if not config.exists() or config.read_text("utf-8") != _PYO3_CONFIG:
            config.write_text(_PYO3_CONFIG, "utf-8")
        variables = {**_ENVIRONMENT, "PYO3_CONFIG_FILE": str(config), "CARGO_TARGET_DIR": target, "CARGO_BUILD_BUILD_DIR": target}
        command = ["cargo", "rustc", "--manifest-path", str(manifest), "--release", "--lib", "--crate-type", "staticlib", "--target", _TARGET]
        run("cargo", [*command, *features], work, variables)
        archives = map(str, Path(target, _TARGET, "release").glob("*.a"))
        export = f"--export=PyInit_{module.rpartition('.')[2]}"
        run("the linker", [str(self.linker), *_LINKER_OPTIONS, export, *archives, "-o", str(output)], work, {})


def _ask(*command: str) -> str:
    return subprocess.run(command, cwd=os.sep, capture_output=True, text=True, check=True).stdout.strip()


def _read(file: Path) -> dict[str, Any]:
    toml = importlib.import_module("tomllib" if sys.version_info >= (3, 11) else "pip._vendor.tomli")
    return dict(toml.loads(file.read_text("utf-8"))) if file.is_file() else {}


def _crate(source: Path, module: str) -> tuple[Path, list[str]]:
    """The manifest and the options for features, as maturin or setuptools-rust would choose them."""
    tools = _read(source / "pyproject.toml").get("tool", {})
    modules = tools.get("setuptools-rust", {}).get("ext-modules", [])
    settings = next((entry for entry in modules if entry.get("target") == module), tools.get("maturin", {}))
    manifest = source / settings.get("manifest-path", settings.get("path", "Cargo.toml"))
    if not manifest.is_file():
        raise Unobtainable("its source package does not say where its Cargo.toml is: install a wheel of it for WASI, or use another package")
    switches = [f"--{name}" for name in ("all-features", "no-default-features") if settings.get(name)]
    # The others have conditions on the version of Python.
    return manifest, switches + [f"--features={name}" for name in settings.get("features", []) if isinstance(name, str)]


def _make_workspace(manifest: Path, source: Path) -> None:
    """cargo would take the crate for a member of any workspace around the cache."""
    if not any("workspace" in _read(folder / "Cargo.toml") for folder in manifest.parents if folder.is_relative_to(source)):
        with manifest.open("a", encoding="utf-8") as file:
            file.write("\n[workspace]\n")
