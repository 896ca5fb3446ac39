"""Adapts libraries to a component when they are imported, so that a guest without them carries none of the adapters."""

from __future__ import annotations

import functools
import importlib
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._bindings import IN_COMPONENT
from .._settings import is_building


@functools.cache
def install() -> None:
    """Outside a component, the adapters change nothing while a test has no answer."""
    if IN_COMPONENT:
        sys.modules["_ssl"] = importlib.import_module(f"{__name__}.ssl_stand_in")
    sys.meta_path.insert(0, _Finder())
    for name in _ADAPTERS.keys() & sys.modules.keys():
        _ADAPTERS[name](sys.modules[name])


class _Finder:
    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :] if name in _ADAPTERS else ():
            if spec := hasattr(finder, "find_spec") and finder.find_spec(name, path, target):
                spec.loader = spec.loader and _Loader(spec.loader)  # type: ignore[assignment]
                return spec
        return None


class _Loader:
    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: Any) -> None:
        module.__loader__ = module.__spec__.loader = self._loader
        self._loader.exec_module(module)
        _ADAPTERS[module.__name__](module)


def _adapter(name: str) -> Callable[[Any], None]:
    return lambda library: importlib.import_module(f"{__name__}.{name}").adapt(library)


def _importing(*names: str) -> Callable[[Any], None]:
    """httpx imports these modules for its first client. Each instance would have to compile them then."""

    def load(_: object) -> None:
        for name in names:
            with suppress(ImportError):
                importlib.import_module(name)

    return load


def _read_proxies_by_name(request: Any) -> None:
    """A client that is created at the top of a module searches the environment for proxies, which would fail the build.

    A variable that is read by its name only gives a warning, in an instance that has it.
    """
    search = request.getproxies_environment

    def getproxies() -> Any:
        if not is_building():
            return search()
        names = [(scheme, name) for scheme in ("http", "https", "all", "no") for name in (f"{scheme.upper()}_PROXY", f"{scheme}_proxy")]
        return {scheme: os.environ[name] for scheme, name in names if os.environ.get(name)}

    request.getproxies = request.getproxies_environment = getproxies


def _provide_home(pathlib: Any) -> None:
    """Libraries look for their optional files in the home folder. They expect a missing file, but not an error for the folder's name."""
    expand = pathlib.Path.expanduser

    def expanduser(path: Any) -> Any:
        is_homeless = path.parts[:1] == ("~",) and "HOME" not in os.environ
        return type(path)("/nonexistent", *path.parts[1:]) if is_homeless else expand(path)

    pathlib.Path.expanduser, pathlib.Path.home = expanduser, classmethod(lambda kind: kind("~").expanduser())


def _leave_out_tls(connections: Any) -> None:
    """PyMySQL begins TLS unasked if it can import `ssl`."""
    connections.SSL_ENABLED = False


_ADAPTERS = {"urllib3": _adapter("for_urllib3"), "httpcore": _adapter("for_httpcore"), "httpcore2": _adapter("for_httpcore")}
if IN_COMPONENT:
    _ADAPTERS |= {
        "httpx": _importing("httpcore", "certifi"),
        "httpx2": _importing("httpcore2"),
        "urllib.request": _read_proxies_by_name,
        "pathlib": _provide_home,
        "pymysql.connections": _leave_out_tls,
    }
