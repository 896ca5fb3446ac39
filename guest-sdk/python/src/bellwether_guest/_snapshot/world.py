"""Compares `app` with its world. componentize-py notices a missing function or a wrong result only in a call, and names no place then.

The comparison only explains. Whatever fails in it must fail neither the build nor a call.
"""

from __future__ import annotations

import functools
import importlib
import inspect
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from types import FunctionType, ModuleType
from typing import Any

from .._report import PROJECT, print_exception
from ..exports import fallible
from . import late_imports
from .results import Check, ResultChecks


class CheckedApp:
    """What componentize-py takes for the module `app`. The author's classes stay unchanged, so their own calls are not checked."""

    def __init__(self, app: ModuleType) -> None:
        self._app = app
        self._checks = ResultChecks(f"{PROJECT}/wit")
        self._protocols = {**_protocols("wit_world"), **_protocols("wit_world.exports")}

    def differences(self) -> Iterator[str]:
        """They are only warnings, because the other exports of such a component work."""
        for name, protocol in self._protocols.items():
            yield from _differences(self._app, name, protocol)
        # The resources of an interface are in a module of its name.
        for module in [name for name in sys.modules if name.startswith("wit_world.exports.")]:
            for name, protocol in _protocols(module).items():
                yield from _differences(sys.modules.get(module.rpartition(".")[2]), name, protocol)

    def __getattr__(self, name: str) -> Any:
        if (protocol := self._protocols.get(name)) is None:
            return getattr(self._app, name)
        if not hasattr(self._app, name):
            raise AttributeError(f"app.py lacks the class `{name}`, which the world exports: add it, with {', '.join(_functions(protocol))}")
        return lambda: _CheckedExports(getattr(self._app, name)(), protocol, self._checks)


class _CheckedExports:
    def __init__(self, exports: object, protocol: type, checks: ResultChecks) -> None:
        self._exports = exports
        for name, declared in _functions(protocol).items():
            # Only a call looks the method up, because `__getattr__` or a property can need the host.
            if not inspect.iscoroutinefunction(declared):
                setattr(self, name, functools.partial(self._call, name, checks.of_function(declared)))

    def __getattr__(self, name: str) -> Any:
        try:
            return getattr(self._exports, name)
        except AttributeError as error:
            if error.name != name:
                raise
            raise AttributeError(_lacks(type(self._exports), name)) from None

    def _call(self, name: str, check: Check, *arguments: object) -> object:
        function = self.__getattr__(name)
        try:
            result = function(*arguments)
        finally:
            late_imports.report()
        try:
            problem = check(result)
        except Exception:  # noqa: BLE001 - the bindings may still accept the result
            return result
        if problem:
            # It only explains the trap that follows. The bindings decide what they accept.
            print_exception(TypeError(f"{_place(function)}: `{name}` has returned a value that does not fit the world: result{problem}"))
        return result


def _protocols(module: str) -> dict[str, type]:
    """The bindings have a protocol for each class that the world exports."""
    with suppress(Exception):
        items = vars(importlib.import_module(module))
        return {name: item for name, item in items.items() if getattr(item, "_is_protocol", False) and item.__module__ == module}
    return {}


def _functions(protocol: type) -> dict[str, Callable[..., Any]]:
    return {name: getattr(protocol, name) for name in sorted(getattr(protocol, "__abstractmethods__", ())) if not name.startswith("_")}


def _differences(module: ModuleType | None, class_name: str, protocol: type) -> Iterator[str]:
    with suppress(Exception):
        own = vars(module).get(class_name)
        if not isinstance(own, type) or hasattr(own, "__getattr__"):
            return
        for name, declared in _functions(protocol).items():
            # A method such as `__init__` assigns it to `self`.
            if any(name in vars(base).get("__static_attributes__", ()) for base in own.__mro__):
                continue
            if (function := inspect.getattr_static(own, name, None)) is None:
                yield _lacks(own, name)
            elif inspect.isfunction(function):
                # A static function of a resource is declared with `cls`, which a plain function does not get.
                parameters = list(_signature(declared).parameters)[1 if inspect.ismethod(declared) else 0 :]
                # A decorator from elsewhere can add arguments, so only that of the SDK is removed.
                inner = vars(function).get("__wrapped__", function) if function.__code__.co_filename == fallible.__code__.co_filename else function
                try:
                    _signature(inner).bind(*parameters)
                except TypeError:
                    yield f"{_place(function)}: the world calls `{name}` with ({', '.join(parameters)}): give it these parameters"


def _signature(function: Any) -> inspect.Signature:
    """That of a copy without annotations. `inspect` would evaluate them, and they can name types that only a type checker knows."""
    bare = FunctionType(function.__code__, {}, None, function.__defaults__, function.__closure__)
    bare.__kwdefaults__ = function.__kwdefaults__
    return inspect.signature(bare)


def _lacks(own: type, name: str) -> str:
    return f"{_place(own)}: `{own.__name__}` lacks the method `{name}`, which the world exports: add it, because each call of it traps"


def _place(item: Any) -> str:
    """Where a class or a function begins."""
    with suppress(Exception):
        item = inspect.unwrap(item)
        line = vars(item).get("__firstlineno__", 1) if isinstance(item, type) else item.__code__.co_firstlineno
        return f"{inspect.getfile(item).removeprefix(PROJECT + '/')}:{line}"
    return "app.py"
