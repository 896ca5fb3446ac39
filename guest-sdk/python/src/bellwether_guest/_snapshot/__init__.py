"""Prepares the interpreter while a component is built. Its memory at the end of the build is what each instance starts with."""

from __future__ import annotations

import errno
import gc
import importlib
import io
import os
import pickle
import socket
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from typing import Any

from .._report import PROJECT, print_exception
from . import environment, files, late_imports, threads
from .compiled import CompiledModules
from .failures import noting_what_lacks
from .patching import replace_everywhere
from .randomness import refusing_random_values
from .sdk_warm_up import warm_up_sdk
from .seeds import seeding_in_each_instance
from .world import CheckedApp

# Where componentize-py has the standard library, and the bindings with their helpers.
_LIBRARY, _BINDINGS = "/python", ("/world", "/bundled")

# Tools and their data, which a component has no use for.
_LEFT_OUT = {"__pycache__", "_pyrepl", "curses", "ensurepip", "idlelib", "pydoc_data", "test", "tkinter", "turtledemo", "venv"}


def load_app(packed: str, warnings: str, targets: Sequence[str], failure: str, lack: str, read: str, shares_random: bool) -> CheckedApp:
    """Imports `app`, and keeps the files that it may need later. `packed` has those of the project and its packages, the extensions,
    and the modules that calls would import.

    `warnings` is a file to write, because componentize-py shows the output of this code only if the build fails. `targets` are those of
    `--warm-up`, and the file `failure` gets the reason if the warm-up fails. The file `lack` says what an import has missed. The file `read`
    gets the paths of the project that the build has read.
    """
    kept = files.Files()
    own, (linked, missing), late_modules = _load(packed)
    for part in (own, _library(), {path: files.pack(path) for folder in _BINDINGS for path in _walk(folder)}):
        kept.add(part)
    replace_everywhere({**kept.replacements(), **threads.replacements(), tempfile.TemporaryFile: _or_in_memory(tempfile.TemporaryFile)})
    environment.watch()
    # componentize-py prints through this hook what an export raises.
    sys.excepthook = lambda _kind, error, _stack: print_exception(error)
    warm_up_sdk()
    compiled = CompiledModules(linked, missing)
    sys.meta_path.insert(0, compiled)
    no_random = nullcontext() if shares_random else refusing_random_values(PROJECT)
    with noting_what_lacks(compiled, lack), _noting_host_calls(), _refusing_bind(), seeding_in_each_instance(), no_random:
        app = CheckedApp(importlib.import_module("app"))
        # The top of a step's module stays in the component too.
        for target in (target for target in targets if not target.startswith("/")):
            importlib.import_module(target.partition(":")[0])
        for module in late_modules:
            if module.partition(".")[0] in sys.modules:
                with suppress(ImportError):
                    importlib.import_module(module)
    differences = list(app.differences())
    if targets:
        _warm_up(list(targets), failure)
    modules = (getattr(module, "__dict__", {}).get("__file__") for module in list(sys.modules.values()))
    paths = {*kept.end_noting(), *(path for path in modules if isinstance(path, str))}
    with open(read, "wb") as names:
        names.write(b"\0".join(os.fsencode(path.removeprefix(f"{PROJECT}/")) for path in sorted(paths) if path.startswith(f"{PROJECT}/")))
    with open(warnings, "w", encoding="utf-8") as file:
        file.writelines(f"warning: {warning}\n" for warning in (*differences, *sorted(threads.early_warnings)))
    # `strptime` would otherwise compile this module in each instance.
    importlib.import_module("_strptime")
    if "urllib.request" in sys.modules:
        importlib.import_module("bellwether_guest._urllib").install()
    # The folders of the build are gone when the component runs.
    sys.pycache_prefix, sys.dont_write_bytecode, tempfile.tempdir = None, True, None
    late_imports.watch()
    if targets:
        # The collector writes to each object that it visits. From now on it passes by those of the build.
        gc.collect()
        gc.freeze()
    return app


def _warm_up(targets: list[str], failure: str) -> None:
    # Not at the top, because other components would carry the locks and caches in memory for nothing.
    from .warm_up import Failure, warm_up

    try:
        with _noting_host_calls(), _refusing_bind():
            warm_up(sys.modules["app"], targets, PROJECT)
    except Failure as why:
        with open(failure, "w", encoding="utf-8", errors="backslashreplace") as file:
            file.write(str(why))
        raise RuntimeError("the warm-up has failed") from None


@contextmanager
def _noting_host_calls() -> Iterator[None]:
    """Only functions of WASI work during the build. Any other traps without a line, so each call prints its line first."""
    runtime: Any = importlib.import_module("componentize_py_runtime")
    call_import = runtime.call_import

    def noted(*arguments: object) -> object:
        own = [frame for frame in traceback.extract_stack() if frame.filename.startswith(f"{PROJECT}/")]
        print("the host is called while the component is built: move the call from the top of the module into a function", file=sys.stderr)
        traceback.print_list(own)
        return call_import(*arguments)

    runtime.call_import = noted
    try:
        yield
    finally:
        runtime.call_import = call_import


@contextmanager
def _refusing_bind() -> Iterator[None]:
    """urllib3 tries IPv6 when it is imported. libc would keep the build's handle of the network, and each later connection would trap."""

    def refuse(*_: object) -> None:
        raise PermissionError(errno.EACCES, "a component has no network while it is built: move the call into a function")

    kind: Any = socket.socket
    kind.bind = refuse
    try:
        yield
    finally:
        if kind.bind is refuse:
            del kind.bind


def _load(path: str) -> Any:
    with open(path, "rb") as file:
        return pickle.load(file)


def _walk(root: str) -> Iterator[str]:
    for folder, folders, names in os.walk(root):
        folders[:] = [name for name in folders if name not in _LEFT_OUT]
        yield from (f"{folder}/{name}" for name in names)


def _library() -> Any:
    """Compressing takes seconds, so only a project's first build does it."""
    cached = f"{sys.pycache_prefix}/library-{sys.hexversion:x}.pickle"
    if os.path.exists(cached):
        return _load(cached)
    library = {path: files.pack(path) for path in _walk(_LIBRARY) if path.endswith(".py")}
    with open(f"{cached}.new", "wb") as file:
        pickle.dump(library, file)
    os.replace(f"{cached}.new", cached)
    return library


def _or_in_memory(temporary_file: Callable[..., Any]) -> Callable[..., Any]:
    """Frameworks put large uploads into temporary files, and a guest has no folder for those unless it is given one."""

    def create(mode: str = "w+b", buffering: int = -1, encoding: Any = None, newline: Any = None, *more: Any, **options: Any) -> Any:
        try:
            return temporary_file(mode, buffering, encoding, newline, *more, **options)
        except OSError:
            return io.BytesIO() if "b" in mode else io.TextIOWrapper(io.BytesIO(), encoding, options.get("errors"), newline)

    return create
