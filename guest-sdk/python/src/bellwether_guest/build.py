"""Builds the project in the current folder: `python -m bellwether_guest.build --world WORLD --output FILE`.

It runs componentize-py on `wit/` and `app.py`. That tool alone keeps only the modules that `app.py` has imported. So this module also packs
the files that the component may read or import later, and `_snapshot` unpacks them.
"""

from __future__ import annotations

import argparse
import ast
import csv
import os
import pickle
import re
import shutil
import signal
import sys
import sysconfig
from collections.abc import Iterable
from importlib import metadata
from pathlib import Path

import componentize_py  # type: ignore[import-untyped]

from ._project import project_files
from ._report import PROJECT, with_own_paths
from ._snapshot.files import pack

__all__: list[str] = []

_BUILD = Path("build")

# componentize-py mounts the folders of its path as /0, /1 and so on: the project, the entry, and then the packages.
_PACKAGES = "/2"

# No module of the SDK can be the entry: the first import would compile much of the standard library before the cache is set.
_ENTRY = f"""import sys
sys.pycache_prefix = "{PROJECT}/build/pycache"
import warnings
# The comments of a WIT become docstrings of the bindings, with their backslashes.
warnings.filterwarnings("ignore", category=SyntaxWarning, module=".*wit_world")
from bellwether_guest._snapshot import load_app
sys.modules[__name__] = load_app("{PROJECT}/build/entry/files.pickle", "{PROJECT}/build/entry/warnings.txt")
"""

# A quarter of the memory that a guest has by default.
_MAX_PROJECT_BYTES = 64 << 20


def _imports(files: Iterable[Path]) -> set[str]:
    """The top-level modules that these files import, also within functions."""
    names = {"bellwether_guest"}
    for file in files:
        try:
            nodes = ast.walk(ast.parse(file.read_bytes() if file.suffix == ".py" else b""))
        except (SyntaxError, ValueError):
            # The component's Python can be newer than this one. It reports the error if there is one.
            continue
        for node in nodes:
            if isinstance(node, ast.Import):
                names.update(alias.name.partition(".")[0] for alias in node.names)
            elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
                names.add(node.module.partition(".")[0])
    # A component has no time zones of a system.
    return names | {"tzdata"} if "zoneinfo" in names else names


def _package_files(site: Path, imports: set[str]) -> list[Path]:
    """The files of the installed packages that have these modules, and of their dependencies. Tools stay out that way."""

    def normalized(requirement: str) -> str:
        return re.sub(r"[-_.]+", "-", re.split(r"[^\w.-]", requirement)[0]).lower()

    installed = {normalized(package.name): package for package in metadata.distributions(path=[str(site)])}
    files = {name: [row[0] for row in csv.reader((package.read_text("RECORD") or "").splitlines()) if row] for name, package in installed.items()}
    needed = [name for name in installed if any(re.split(r"[/.]", file)[0] in imports for file in files[name])]
    for name in needed:
        required = {normalized(line) for line in installed[name].requires or () if not re.search(r"\bextra\s*==", line)}
        needed.extend(sorted(required & installed.keys() - set(needed)))
    useless = (".pyc", ".pyi", ".so", ".pyd", "/RECORD", "/direct_url.json")
    return [site / file for name in needed for file in files[name] if not file.startswith("..") and not file.endswith(useless)]


def _write_entry(data: list[str] | None) -> None:
    project, site = project_files(Path(), data), Path(sysconfig.get_path("purelib"))
    (_BUILD / "packed.txt").write_bytes(b"".join(bytes(file) + b"\n" for file in project))
    print(f"{_BUILD / 'packed.txt'} lists each file of the project that the component has", file=sys.stderr)
    if sum(file.stat().st_size for file in project) > _MAX_PROJECT_BYTES:
        largest = max(project, key=lambda file: file.stat().st_size)
        sys.exit(f"the project's files have over {_MAX_PROJECT_BYTES >> 20} MiB, and {largest} is the largest: name some in .componentignore")
    files = {f"{PROJECT}/{file.as_posix()}": pack(str(file)) for file in project}
    for file in _package_files(site, _imports(project)):
        if file.is_file():
            files[f"{_PACKAGES}/{file.relative_to(site).as_posix()}"] = pack(str(file))
    (_BUILD / "entry").mkdir(parents=True, exist_ok=True)
    (_BUILD / "entry/files.pickle").write_bytes(pickle.dumps(files, protocol=5))
    (_BUILD / "entry/bellwether_entry.py").write_text(_ENTRY)
    # Python compares only the size and the second of a source, which two quick edits can share.
    shutil.rmtree(_BUILD / f"pycache{PROJECT}", ignore_errors=True)


def _run_tool(world: str, *arguments: str) -> None:
    """In this process, so that a signal ends all of the build, and an error of `app.py` comes without the tool's own stack."""
    sys.argv = ["componentize-py", "--quiet", "--wit-path", "wit", "--world", world, *arguments]
    # The first variable tells componentize-py where the packages are.
    os.environ.update(VIRTUAL_ENV=sys.prefix, RUST_LIB_BACKTRACE="0")
    # Python would handle Ctrl-C only after the tool has ended.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        componentize_py.script()
    except AssertionError as error:
        # The interpreter's own frames after a trap would bury the lines of the project.
        sys.exit(re.sub(r"(?m)^ *\d+: +0x.*\n", "", with_own_paths(str(error))))


def _main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bellwether_guest.build", description="Builds app.py and wit/ into a component.")
    parser.add_argument("--world", required=True, help="the component's world in wit/")
    parser.add_argument("--output", required=True, type=Path, help="the file to write; it stays as it is if the build fails")
    parser.add_argument("--data", nargs="*", action="extend", help="what to pack beside modules, as patterns of .gitignore; by default all files")
    options = parser.parse_args()
    # For editors and type checkers. The component gets its own copy.
    shutil.rmtree(_BUILD / "bindings", ignore_errors=True)
    _run_tool(options.world, "bindings", str(_BUILD / "bindings"))
    _write_entry(options.data)
    unfinished = _BUILD / f"{os.getpid()}.wasm"
    _run_tool(options.world, "componentize", "bellwether_entry", "-p", ".", "-p", str(_BUILD / "entry"), "--output", str(unfinished))
    sys.stderr.write((_BUILD / "entry/warnings.txt").read_text("utf-8"))
    shutil.move(unfinished, options.output)


if __name__ == "__main__":
    _main()
