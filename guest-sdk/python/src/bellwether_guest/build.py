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

from ._project import project_files
from ._report import PROJECT
from ._snapshot.files import pack
from ._wit import Tool, write_bindings

__all__: list[str] = []

_BUILD = Path("build")
_WARM_UP_FAILURE = "build/entry/warm-up-failure.txt"

# componentize-py mounts the folders of its path as /0, /1 and so on: the project, the entry, and then the packages.
_PACKAGES = "/2"

# No module of the SDK can be the entry: the first import would compile much of the standard library before the cache is set.
_ENTRY = f"""import sys
sys.pycache_prefix = "{PROJECT}/build/pycache"
import warnings
# The comments of a WIT become docstrings of the bindings, with their backslashes.
warnings.filterwarnings("ignore", category=SyntaxWarning, module=".*wit_world")
from bellwether_guest._snapshot import load_app
sys.modules[__name__] = load_app("{PROJECT}/build/entry/files.pickle", "{PROJECT}/build/entry/warnings.txt", {{!a}}, "{PROJECT}/{_WARM_UP_FAILURE}")
"""

# A quarter of the memory that a guest has by default.
_MAX_PROJECT_BYTES = 64 << 20

# The functions of the C library that a world is likely to export, as `bellwether new` lists them. An export of a world itself has its
# bare name in the linker. `abort` is not here, because a world with that export builds.
_C_FUNCTIONS = """
    abs accept access basename bind calloc ceil chdir chmod clock close closedir connect cos crypt dirname div encrypt exit exp
    finite floor free fstat fsync getcwd getenv getline glob index link listen log lseek lstat malloc mkdir open opendir poll pow
    printf puts rand random read readdir readlink realloc realpath recv remainder remove rename rewind rmdir round scandir select send
    setenv shutdown sin sleep socket sqrt stat strlen symlink tan time tolower toupper trunc truncate unlink write
"""


def _imports(files: Iterable[Path]) -> set[str]:
    """The modules that these files import, also within functions. `from a import b` counts as `a.b`."""
    names = {"bellwether_guest"}
    for file in files:
        try:
            nodes = ast.walk(ast.parse(file.read_bytes() if file.suffix == ".py" else b""))
        except (SyntaxError, ValueError):
            # The component's Python can be newer than this one. It reports the error if there is one.
            continue
        for node in nodes:
            if isinstance(node, ast.Import):
                names.update(alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
                names.update(f"{node.module}.{alias.name}" for alias in node.names)
    return names


def _sends(imports: set[str]) -> bool:
    return any(f"{name}.".startswith(("urllib.request.", "bellwether_guest.http.")) for name in imports)


def _package_files(site: Path, imports: set[str]) -> list[Path]:
    """The files of the installed packages that have these modules, and of their dependencies. Tools stay out that way."""

    def normalized(requirement: str) -> str:
        return re.sub(r"[-_.]+", "-", re.split(r"[^\w.-]", requirement)[0]).lower()

    imports = {name.partition(".")[0] for name in imports}
    # A component has no time zones of a system.
    imports |= {"tzdata"} if "zoneinfo" in imports else set()
    installed = {normalized(package.name): package for package in metadata.distributions(path=[str(site)])}
    files = {name: [row[0] for row in csv.reader((package.read_text("RECORD") or "").splitlines()) if row] for name, package in installed.items()}
    needed = [name for name in installed if any(re.split(r"[/.]", file)[0] in imports for file in files[name])]
    for name in needed:
        required = {normalized(line) for line in installed[name].requires or () if not re.search(r"\bextra\s*==", line)}
        needed.extend(sorted(required & installed.keys() - set(needed)))
    useless = (".pyc", ".pyi", ".so", ".pyd", "/RECORD", "/direct_url.json")
    return [site / file for name in needed for file in files[name] if not file.startswith("..") and not file.endswith(useless)]


def _write_entry(project: list[Path], imports: set[str], warm_up: list[str]) -> None:
    site = Path(sysconfig.get_path("purelib"))
    (_BUILD / "packed.txt").write_bytes(b"".join(bytes(file) + b"\n" for file in project))
    print(f"{_BUILD / 'packed.txt'} lists each file of the project that the component has", file=sys.stderr)
    if sum(file.stat().st_size for file in project) > _MAX_PROJECT_BYTES:
        largest = max(project, key=lambda file: file.stat().st_size)
        sys.exit(f"the project's files have over {_MAX_PROJECT_BYTES >> 20} MiB, and {largest} is the largest: name some in .componentignore")
    files = {f"{PROJECT}/{file.as_posix()}": pack(str(file)) for file in project}
    for file in _package_files(site, imports):
        if file.is_file():
            files[f"{_PACKAGES}/{file.relative_to(site).as_posix()}"] = pack(str(file))
    (_BUILD / "entry").mkdir(parents=True, exist_ok=True)
    (_BUILD / "entry/files.pickle").write_bytes(pickle.dumps(files, protocol=5))
    (_BUILD / "entry/bellwether_entry.py").write_text(_ENTRY.format(warm_up))
    Path(_WARM_UP_FAILURE).unlink(missing_ok=True)
    # Python compares only the size and the second of a source, which two quick edits can share.
    shutil.rmtree(_BUILD / f"pycache{PROJECT}", ignore_errors=True)


def _componentize(tool: Tool, output: Path) -> None:
    """The linker panics if two functions have one name, and names neither."""
    bindings = (_BUILD / "bindings/wit_world/__init__.py").read_text("utf-8")
    # The names of asynchronous exports have a prefix, and the C library has none with a hyphen.
    exports = re.findall(r"@abstractmethod\n +def ([a-z0-9]+)\(", bindings)
    problem = "collides with a function of the C library: move it into an interface, give it another name, or choose TypeScript"
    for name in exports:
        if name in _C_FUNCTIONS.split():
            sys.exit(f"the export `{name}` {problem}")
    try:
        tool.run("componentize", "bellwether_entry", "-p", ".", "-p", str(_BUILD / "entry"), "--output", str(output))
    except BaseException as error:
        if Path(_WARM_UP_FAILURE).exists():
            sys.exit(Path(_WARM_UP_FAILURE).read_text("utf-8"))
        if exports and type(error).__name__ == "PanicException" and "duplicate items" in str(error):
            sys.exit(f"{'one of the exports' if exports[1:] else 'the export'} `{'`, `'.join(exports)}` {problem}")
        raise


def _warm_up_target(target: str) -> str:
    """Checks what it can at once, because the warm-up begins late in the build."""
    if target.startswith("/"):
        return target
    module, _, function = target.partition(":")
    if not all(name.isidentifier() for name in (*module.split("."), function)):
        raise argparse.ArgumentTypeError(f"`{target}` is no path and no function: give one such as /reports/1 or app:warm_up")
    file = module.replace(".", "/")
    if not Path(f"{file}.py").is_file() and not Path(file, "__init__.py").is_file():
        raise argparse.ArgumentTypeError(f"the project has no {file}.py: name one of its modules, as in app:{function}")
    return target


def _main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bellwether_guest.build", description="Builds app.py and wit/ into a component.")
    parser.add_argument("--world", required=True, help="the component's world in wit/")
    parser.add_argument("--output", required=True, type=Path, help="the file to write; it stays as it is if the build fails")
    parser.add_argument("--data", nargs="*", action="extend", help="what to pack beside modules, as patterns of .gitignore; by default all files")
    parser.add_argument("--http-on-demand", action="store_true", help="add wasi:http to the world if a module of the project imports a client")
    parser.add_argument(
        "--warm-up",
        nargs="+",
        action="extend",
        default=[],
        type=_warm_up_target,
        metavar="/PATH|MODULE:FUNCTION",
        help="paths to request and functions to call during the build, with locks and caches in memory, so that new instances are faster",
    )
    options = parser.parse_args()
    # Python would handle Ctrl-C only after the tool has ended.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    project = project_files(Path(), options.data)
    imports = _imports(project)
    # A host refuses a stage that imports wasi:http.
    adds_http = options.http_on_demand and _sends(imports) and not re.search(r"(identity|serializer|compressor)-stage", options.world)
    # For editors and type checkers. The component gets its own copy.
    tool = write_bindings(Path(), options.world, _BUILD / "bindings", adds_http=adds_http)
    _write_entry(project, imports, options.warm_up)
    unfinished = _BUILD / f"{os.getpid()}.wasm"
    _componentize(tool, unfinished)
    sys.stderr.write((_BUILD / "entry/warnings.txt").read_text("utf-8"))
    shutil.move(unfinished, options.output)


if __name__ == "__main__":
    _main()
