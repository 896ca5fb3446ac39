"""Runs componentize-py on the world of a project, and adds wasi:http where that is needed. The project's `wit/` stays as it is."""

from __future__ import annotations

import os
import re
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

import componentize_py  # type: ignore[import-untyped]

from . import _contract
from ._report import with_own_paths

# The version of the packages in `_http.wit`.
_VERSION = "0.2.0"

_SENDING_WORLD = "bellwether-with-requests"

# The interfaces that come into a world with outgoing requests.
_ADDED = ("error", "poll", "streams", "types")


@dataclass
class Tool:
    """componentize-py, with the options that name a world."""

    project: Path
    wit: Path
    options: list[str]

    def run(self, *arguments: str) -> None:
        """In this process, so that a signal ends all of the build, and an error of `app.py` comes without the tool's own stack."""
        command = ["componentize-py", "--quiet", "--wit-path", str(self.wit), *self.options, *arguments]
        # The first variable tells componentize-py where the packages are.
        with patch.object(sys, "argv", command), patch.dict(os.environ, VIRTUAL_ENV=sys.prefix, RUST_LIB_BACKTRACE="0"):
            try:
                componentize_py.script()
            except AssertionError as error:
                report = with_own_paths(str(error)).replace(str(self.wit), str(self.project / "wit"))
                # The interpreter's own frames after a trap would bury the lines of the project.
                raise SystemExit(re.sub(r"(?m)^ *\d+: +0x.*\n", "", report)) from None

    def write_bindings(self, folder: Path) -> None:
        shutil.rmtree(folder, ignore_errors=True)
        self.run("bindings", str(folder))


def write_bindings(project: Path, world: str, folder: Path, *, adds_http: bool) -> Tool:
    """Writes the module `wit_world` into `folder`. With `adds_http`, the world gets outgoing requests if it has none."""
    tool = Tool(project, project / "wit", ["--world", world])
    text = _declarations(sorted(tool.wit.rglob("*.wit")))
    if outdated := _contract.outdated_version(text):
        sys.exit(f"the SDK needs contract {_contract.VERSION}, and wit/ has contract {outdated}: {_contract.UPGRADE}")
    packages = dict.fromkeys(re.findall(r"\bpackage\s+([\w:-]+)(@[\w.+-]+)?\s*[;{]", text.replace("%", "")))
    own = next((version for name, version in packages if name == "wasi:http" and version.startswith("@0.2.")), None)
    version = own or f"@{_VERSION}"
    handler = f"wasi:http/outgoing-handler{version}"
    # A platform's own copy of the package can have only the part that answers requests.
    adds_http = adds_http and (own is None or re.search(r"\binterface\s+outgoing-handler\b", text) is not None)
    if adds_http or (own is None and handler in text):
        tool.wit = _copy(tool.wit, folder.with_name(f"{folder.name}-wit"))
        parts = [] if own else re.split(r"(?m)^(?=package )", Path(__file__).with_name("_http.wit").read_text("utf-8"))
        for part in filter(None, parts):
            _complete(tool.wit / "deps", part)
        # Each package may be defined only once.
        parts = [part for part in parts if not any(part.startswith(f"package {name}{number} ") for name, number in packages)]
        # The tool can merge several worlds, but it then panics on the types of a world itself.
        parts += [f"world {_SENDING_WORLD} {{ include {world}; import {handler}; }}\n"] if adds_http else []
        (tool.wit / f"{_SENDING_WORLD}.wit").write_text("".join(parts), "utf-8")
    tool.write_bindings(folder)
    modules = [file.stem for file in folder.glob("wit_world/imports/*.py")]
    if adds_http and not any("outgoing_handler" in module for module in modules):
        tool.options = ["--world", _SENDING_WORLD]
        # The tool would rename the module of an interface that now has a namesake, which breaks the project's imports.
        others = [package for package in packages if package not in (("wasi:io", version), ("wasi:http", version))]
        tool.options += [f"--import-interface-name={name}/{kept}{number}={kept}" for name, number in others for kept in _ADDED if kept in modules]
        tool.write_bindings(folder)
    return tool


def check_requests(folder: Path) -> None:
    """A copy of WASI can have only some functions. Without `ready`, an upload could not notice an early response."""
    modules = {file.stem: file.read_text("utf-8") for file in folder.glob("wit_world/imports/*.py")}
    polls = [text for name, text in modules.items() if "poll" in name]
    if any("outgoing_handler" in name for name in modules) and not any("def ready(" in text for text in polls):
        sys.exit("wit/ lacks a function of wasi:io that outgoing requests need: add `ready: func() -> bool;` to the resource `pollable`")


def _declarations(files: list[Path]) -> str:
    return re.sub(r"(?s)//[^\n]*|/\*.*?\*/", "", "\n".join(file.read_text("utf-8", "replace") for file in files))


def _complete(deps: Path, package: str) -> None:
    """Adds missing interfaces to the project's copy of a package. A copy from a binary package has only those that its world uses."""
    for entry in deps.glob("*"):
        files = sorted(entry.glob("*.wit")) if entry.is_dir() else [entry]
        text = _declarations(files).replace("%", "")
        if f"package {package.split()[1]};" in text:
            present = re.findall(r"\binterface\s+([\w-]+)", text)
            interfaces = re.finditer(r"(?ms)^    interface ([\w-]+) .*?^    }", package)
            with files[0].open("a", encoding="utf-8") as file:
                file.writelines(f"\n{interface[0]}\n" for interface in interfaces if interface[1] not in present)


def _copy(wit: Path, copy: Path) -> Path:
    shutil.rmtree(copy, ignore_errors=True)
    # Editors keep their locks as hidden links to nothing. The modes stay behind, because a read-only folder could not be removed.
    for folder, _, names in os.walk(wit, followlinks=True):
        target = copy / Path(folder).relative_to(wit)
        target.mkdir(parents=True)
        for name in names:
            if not name.startswith("."):
                shutil.copyfile(Path(folder, name), target / name)
    return copy
