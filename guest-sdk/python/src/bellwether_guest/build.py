"""Builds the project in the current folder: `python -m bellwether_guest.build --world WORLD --output FILE`.

It runs componentize-py on `wit/` and `app.py`. That tool alone keeps only the modules that `app.py` has imported. So this module also packs
the files that the component may read or import later, and `_snapshot` unpacks them.
"""

from __future__ import annotations

import argparse
import math
import os
import pickle
import re
import shutil
import signal
import sys
import sysconfig
import time
from pathlib import Path

from ._extensions import Extensions
from ._git import read_lines
from ._imports import all_imports, required_imports
from ._lacks import Lack
from ._packages import Package, Site
from ._project import project_files, withheld
from ._report import PACKAGES, PROJECT
from ._snapshot.files import Packed, pack
from ._wit import Tool, check_requests, write_bindings

__all__: list[str] = []

_BUILD = Path("build")
_WARM_UP_FAILURE = "build/entry/warm-up-failure.txt"
_LACK = "build/entry/lack.txt"
_READ = "build/entry/read.txt"

# No module of the SDK can be the entry: the first import would compile much of the standard library before the cache is set.
_ENTRY = f"""import sys
sys.pycache_prefix = "{PROJECT}/build/pycache"
# The SDK imports its compiled codec from there.
sys.path.append("{PROJECT}/build/extensions")
import warnings
# The comments of a WIT become docstrings of the bindings, with their backslashes.
warnings.filterwarnings("ignore", category=SyntaxWarning, module=".*wit_world")
from bellwether_guest._snapshot import load_app
sys.path.remove("{PROJECT}/build/extensions")
sys.modules[__name__] = load_app(
    "{PROJECT}/build/entry/files.pickle", "{PROJECT}/build/entry/warnings.txt", {{!a}}, "{PROJECT}/{_WARM_UP_FAILURE}", "{PROJECT}/{_LACK}",
    "{PROJECT}/{_READ}", {{!a}},
)
"""

# The packages through which requests, httpx and those that depend on them send.
_TRANSPORTS = ("urllib3", "httpcore", "httpcore2")

# The default of a host's `max_size`.
_MAX_COMPONENT_BYTES = 64 << 20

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


def _sends(imports: set[str]) -> bool:
    return any(f"{name}.".startswith(("urllib.request.", "bellwether_guest.http.")) for name in imports)


def _have_a_client(packages: list[Package]) -> bool:
    return any(package.name in _TRANSPORTS for package in packages)


def _late_modules(project: list[Path], packages: list[Package]) -> list[str]:
    """openai imports a part of its API on first use, as for `client.chat.completions`. Each instance would have to compile it then."""
    files = [file for package in packages for file in package.files if re.fullmatch(r"openai/resources/[\w/]+\.py", file)]
    sources = "".join(file.read_text("utf-8", "replace") for file in project if files and file.suffix == ".py")
    modules = [file.removesuffix(".py").split("/") for file in files]
    # `chat/completions/completions.py` is behind `.chat.completions.`.
    return [".".join(parts) for parts in modules if f".{'.'.join(dict.fromkeys(parts[2:]))}." in sources]


def _pack(project: list[Path], site: Site, packages: list[Package]) -> dict[str, Packed]:
    (_BUILD / "packed.txt").write_bytes(b"".join(bytes(file) + b"\n" for file in project))
    print(f"{_BUILD / 'packed.txt'} lists each file of the project that the component has", file=sys.stderr)
    if sum(file.stat().st_size for file in project) > _MAX_PROJECT_BYTES:
        largest = max(project, key=lambda file: file.stat().st_size)
        sys.exit(f"the project's files have over {_MAX_PROJECT_BYTES >> 20} MiB, and {largest} is the largest: name some in .componentignore")
    files = {f"{PROJECT}/{file.as_posix()}": pack(str(file)) for file in project}
    return files | {f"{PACKAGES}/{file}": pack(str(site.folder / file)) for file in site.files_of(packages)}


def _write_entry(files: dict[str, Packed], extensions: Extensions, late_modules: list[str], entry: str) -> None:
    (_BUILD / "entry").mkdir(parents=True, exist_ok=True)
    (_BUILD / "entry/files.pickle").write_bytes(pickle.dumps((files, extensions.for_component(), late_modules), protocol=5))
    (_BUILD / "entry/bellwether_entry.py").write_text(entry)
    for report in (_WARM_UP_FAILURE, _LACK):
        Path(report).unlink(missing_ok=True)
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


def _build(tool: Tool, files: dict[str, Packed], extensions: Extensions, late_modules: list[str], entry: str, output: Path) -> None:
    def attempt() -> None:
        while True:
            _write_entry(files, extensions, late_modules, entry)
            try:
                return _componentize(tool, output)
            except SystemExit as failure:
                _repair(extensions, str(failure))

    start = time.time()
    attempt()
    # Compiling the modules of packages leaves gaps in the memory, which the component stores. Their bytecode leaves none.
    is_near = _MAX_COMPONENT_BYTES < output.stat().st_size < _MAX_COMPONENT_BYTES * 9 // 8
    if is_near and any(file.stat().st_mtime > start for file in (_BUILD / f"pycache{PACKAGES}").rglob("*.pyc")):
        attempt()


def _repair(extensions: Extensions, report: str) -> None:
    """Returns if the next attempt has other extensions than the failed one. Otherwise it ends the build, with the cause in its last lines."""
    if extensions.withdraw(report):
        return
    if (lack := Lack.read(Path(_LACK))) is None:
        sys.exit(report)
    problem = None
    if lack.kind == "extension" and (problem := extensions.provide(lack.name)) is None:
        return
    explanation = lack.explain(extensions.site, problem)
    sys.exit(f"{report.rstrip()}\n\nerror: {explanation}" if explanation else report)


def _refuse_withheld_files(component: Path) -> None:
    if names := withheld(Path(), filter(None, os.fsdecode(Path(_READ).read_bytes()).split("\0"))):
        component.unlink()
        problem = f"the build has read {', '.join(names)}, whose data would be in the component although the file is left out"
        sys.exit(f"error: {problem}: take a secret from `setting` in a function. If the data may be public, add `!{names[0]}` to .componentignore")


def _size_warnings(component: Path) -> list[str]:
    if (size := component.stat().st_size) <= _MAX_COMPONENT_BYTES:
        return []
    problem = f"the component has {math.ceil(size / 2**20)} MiB, but a host accepts {_MAX_COMPONENT_BYTES >> 20} MiB by default"
    return [f'{problem}: import fewer packages, or set `max_size = "{math.ceil(size / 2**26) * 64}MiB"` under `[code]` in its bellwether.toml']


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
    # An option of its own: a plugin that sends through sockets has to keep loading in a host without wasi:http.
    parser.add_argument("--http-for-packages", action="store_true", help="also add it if a package of the project needs urllib3 or httpx")
    parser.add_argument(
        "--warm-up",
        nargs="+",
        action="extend",
        default=[],
        type=_warm_up_target,
        metavar="/PATH|MODULE:FUNCTION",
        help="paths to request and functions to call during the build, with locks and caches in memory, so that new instances are faster",
    )
    parser.add_argument("--shared-random", action="store_true", help="let the top of a module draw random values, which all instances share")
    options = parser.parse_args()
    # Python would handle Ctrl-C only after the tool has ended.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    project = project_files(Path(), options.data)
    imports = all_imports(project)
    site = Site(Path(sysconfig.get_path("purelib")), read_lines(Path("requirements.txt")))
    packages = site.used_by(imports)
    sends = (options.http_on_demand and _sends(imports)) or (options.http_for_packages and _have_a_client(packages))
    # A host refuses a stage that imports wasi:http.
    adds_http = sends and not re.search(r"(identity|serializer|compressor)-stage", options.world)
    # For editors and type checkers. The component gets its own copy.
    tool = write_bindings(Path(), options.world, _BUILD / "bindings", adds_http=adds_http)
    check_requests(_BUILD / "bindings")
    files, extensions = _pack(project, site, packages), Extensions(site)
    extensions.provide_for(required_imports(Path()))
    unfinished = _BUILD / f"{os.getpid()}.wasm"
    _build(tool, files, extensions, _late_modules(project, packages), _ENTRY.format(options.warm_up, options.shared_random), unfinished)
    _refuse_withheld_files(unfinished)
    sys.stderr.writelines(f"warning: {warning}\n" for warning in extensions.warnings() + _size_warnings(unfinished))
    sys.stderr.write((_BUILD / "entry/warnings.txt").read_text("utf-8"))
    shutil.move(unfinished, options.output)


if __name__ == "__main__":
    _main()
