"""Finds the bindings of the project's world.

They are imported here, while the component is built: one that componentize-py has built by itself cannot import later.
"""

from __future__ import annotations

import functools
import importlib
import inspect
import pkgutil
import re
import sys
from typing import Any, NoReturn, cast

from ._errors import InvalidError

IN_COMPONENT = sys.platform == "wasi"


class Absent:
    """An interface that the world lacks. That is an error only when it is used: a stage has none of them."""

    def __init__(self, problem: str) -> None:
        self._problem = problem

    def __getattr__(self, name: str) -> NoReturn:
        raise InvalidError(self._problem)


def find(package: str, interface: str, item: str, remedy: str) -> Any:
    """The module of an interface, which is known by one of its items, such as `Cache.open`.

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
        found = functools.reduce(lambda owner, part: getattr(owner, part, None), item.split("."), cast(Any, module))
        if found is not None and not inspect.iscoroutinefunction(found):
            return module
    return Absent(f"the component's world does not import {package}/{interface}: {remedy}")


# The cases of a `result` in the bindings. `Err` is an exception, which nothing raises outside a component.
_results: Any = importlib.import_module("componentize_py_types") if IN_COMPONENT else None
Ok: Any = _results.Ok if IN_COMPONENT else None
Err: Any = _results.Err if IN_COMPONENT else type("Err", (Exception,), {})


def drop(resource: Any) -> None:
    """Drops a handle now. A traceback can keep its object alive, and an instance that still has a guard or a vacancy is not used again."""
    resource.__exit__(None, None, None)
