"""Finds the bindings of the project's world, or outside a component their counterparts in memory.

A component has no files to import from while it runs. So everything is imported here, while it is being built.
"""

from __future__ import annotations

import importlib
import inspect
import pkgutil
import re
import sys
from collections.abc import Callable
from typing import Any, NoReturn

from ._errors import CorruptError, DeniedError, Error, InvalidError, LimitError, NotHeldError, StageError, UnavailableError

IN_COMPONENT = sys.platform == "wasi"

_KINDS: dict[str, type[Error]] = {
    "Error_Invalid": InvalidError,
    "Error_Denied": DeniedError,
    "Error_Limit": LimitError,
    "Error_Unavailable": UnavailableError,
    "Error_Stage": StageError,
    "Error_Corrupt": CorruptError,
}


class _Absent:
    """An interface that the world lacks. That is an error only when it is used: a stage has none of them."""

    def __init__(self, problem: str) -> None:
        self._problem = problem

    def __getattr__(self, name: str) -> NoReturn:
        raise InvalidError(self._problem)


def find(package: str, interface: str, resource: str, function: str, remedy: str) -> Any:
    """The module of an interface, which is known by one of its functions.

    componentize-py adds the package to the module's name if the world has two interfaces of that name, and the version if it has two of those.
    """
    pattern = re.compile(rf"({package.replace(':', '_')}_)?{interface.replace('-', '_')}(_[0-9_]+)?")
    try:
        imports = importlib.import_module("wit_world.imports")
        names = [module.name for module in pkgutil.iter_modules(imports.__path__) if pattern.fullmatch(module.name)]
    except ModuleNotFoundError:
        names = []
    for name in sorted(names, reverse=True):
        module = importlib.import_module(f"wit_world.imports.{name}")
        found = getattr(getattr(module, resource, None), function, None)
        if found is not None and not inspect.iscoroutinefunction(found):
            return module
    return _Absent(f"the component's world does not import {package}/{interface}: {remedy}")


def _interface(name: str, resource: str, function: str, in_memory: str) -> Any:
    if IN_COMPONENT:
        return find("bellwether:sync", name, resource, function, "add `include bellwether:sync/imports@0.2.1;` to it")
    return importlib.import_module(f"{__package__}._memory.{in_memory}")


cache = _interface("cache", "Cache", "lookup_many", "caches")
lock = _interface("lock", "Lock", "adopt", "locks")
read_write_lock = _interface("read-write-lock", "ReadWriteLock", "read", "locks")
semaphore = _interface("semaphore", "Semaphore", "available", "locks")
multi_lock = _interface("multi-lock", "MultiLock", "acquire", "locks")

# The cases of a `result` in the bindings. `Err` is an exception, which nothing raises outside a component.
_results: Any = importlib.import_module("componentize_py_types") if IN_COMPONENT else None
Ok: Any = _results.Ok if IN_COMPONENT else None
Err: Any = _results.Err if IN_COMPONENT else type("Err", (Exception,), {})


def call(function: Callable[..., Any], *arguments: object) -> Any:
    """Calls the host, and raises its error as one of this package."""
    try:
        return function(*arguments)
    except Err as failure:
        error = failure.value
    kind = type(error).__name__
    raise NotHeldError() if kind == "Error_NotHeld" else _KINDS[kind](error.value)


def drop(resource: Any) -> None:
    """Drops a handle now. A traceback can keep its object alive, and an instance that still has a guard or a vacancy is not used again."""
    resource.__exit__(None, None, None)
