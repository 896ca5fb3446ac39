"""Tells cached functions apart that have the same name: lambdas, closures, partials, bound methods, and a name that is defined twice.

A function whose name is its own has no mark. The others have a digest of what differs, which becomes a part of each content.
"""

from __future__ import annotations

import functools
import hashlib
import inspect
import sys
import types
from collections.abc import Iterator
from typing import Any

import cbor2

from ._bindings import IN_COMPONENT
from ._classes import name_of
from ._contents import describe
from ._errors import EncodeError, InvalidError

_FUNCTIONS = (types.FunctionType, types.MethodType, types.BuiltinFunctionType, functools.partial)
_WRAPPERS = ("bellwether_guest._cached._Bound", "bellwether_guest._cached._Cached", "functools._lru_cache_wrapper")

# For each cache, name and mark, the functions that have been decorated with them: their full digests, in order, with the objects they capture.
_decorated: dict[object, dict[bytes | None, dict[str, object] | None]] = {}


def function_name(function: Any) -> str:
    while isinstance(function, functools.partial):
        function = function.func
    return name_of(function if hasattr(function, "__qualname__") else type(function))


def captured_names(function: Any) -> set[str]:
    return _Trace(function, [], is_full=True).names


def mark(function: Any, namespace: object, ignored: list[str]) -> bytes | None:
    """Registers a function, and returns its mark. Raises `InvalidError` if it cannot be told from another one."""
    name, own, full = function_name(function), _Trace(function, ignored, is_full=False), _Trace(function, ignored, is_full=True)
    family = (namespace, name, own.digest())
    if _is_seen_by_all():
        known = _decorated.setdefault(family, {})
        objects = full.objects | full.unfilled
        earlier = known.get(full.digest()) or objects
        if differing := [variable for variable in objects if earlier.get(variable) is not objects[variable]]:
            raise _ambiguous(name, differing[0])
        known[full.digest()] = objects
    else:
        known = _decorated.get(family, {})
        trace = full if own.has_wrappers else own
        if trace.objects:
            raise _ambiguous(name, next(iter(trace.objects)))
        if not known:
            return trace.digest()
    return own.digest() if next(iter(known)) == full.digest() else full.digest()


def forget_objects() -> None:
    """When all entries are gone, a new function can take the place of an old one, as in the application that each test creates."""
    for known in _decorated.values():
        known.update(dict.fromkeys(known))


def _ambiguous(name: str, path: str) -> InvalidError:
    variable = path.rpartition("/")[2]
    return InvalidError(
        f"{name} cannot be told from other functions of that name, because it captures `{variable}`, which is no plain data: "
        f'give each its own `key=`, or `ignore=["{variable}"]` if the result does not depend on it'
    )


def _is_seen_by_all() -> bool:
    """Whether each instance decorates this function too, as at the top of a module. Outside a component, one process has all entries."""
    frame: types.FrameType | None = sys._getframe()
    while IN_COMPONENT and frame is not None and frame.f_code.co_name != "<module>":
        frame = frame.f_back
    return frame is not None


class _Trace:
    """What a function has besides its name. Only a full trace has all code, and what the decorators around a named function capture."""

    def __init__(self, function: Any, ignored: list[str], *, is_full: bool) -> None:
        self._ignored, self._is_full = ignored, is_full
        self._seen: list[object] = []
        self._data: list[bytes] = []
        self.names: set[str] = set()
        self.has_wrappers = False
        # By the path of their variables: what has no data to compare, and what is filled later, such as an empty list.
        self.objects: dict[str, object] = {}
        self.unfilled: dict[str, object] = {}
        self._function("", function)

    def digest(self) -> bytes | None:
        return hashlib.sha256(b"".join(self._data)).digest() if self._data else None

    def _add(self, path: str, data: object) -> None:
        self._data.append(cbor2.dumps((path, data), canonical=True))

    def _function(self, path: str, function: Any) -> None:
        if any(function is seen for seen in self._seen):
            return
        self._seen.append(function)
        if isinstance(function, functools.partial):
            for name, value in [*((f"args[{index}]", value) for index, value in enumerate(function.args)), *function.keywords.items()]:
                self._variable(path, name, value)
            self._function(path, function.func)
        elif inspect.ismethod(function) or inspect.isbuiltin(function):
            if not isinstance(function.__self__, (types.ModuleType, type(None))):
                self._variable(path, "self", function.__self__)
            if inspect.ismethod(function):
                self._function(path, function.__func__)
        elif hasattr(function, "__wrapped__") and not (self._is_full and inspect.isfunction(function)):
            self.has_wrappers = True
            self._function(path, function.__wrapped__)
        elif inspect.isfunction(function):
            self._closure(path, function)
        elif not isinstance(function, type) and not inspect.ismethoddescriptor(function):
            self._variable(path, "self", function)

    def _closure(self, path: str, function: Any) -> None:
        code = function.__code__
        if self._is_full or not _has_own_name(function):
            self._add(path, _instructions(code))
        # The defaults of the cached function itself are among its arguments.
        if path or hasattr(function, "__wrapped__"):
            defaults = zip(reversed(code.co_varnames[: code.co_argcount]), reversed(function.__defaults__ or ()))
            for name, value in [*defaults, *(function.__kwdefaults__ or {}).items()]:
                self._variable(path, name, value)
        for name, cell in zip(code.co_freevars, function.__closure__ or ()):
            if name not in (code.co_name, "__class__"):
                try:
                    value = cell.cell_contents
                except ValueError:
                    # The variable gets its value after the function.
                    value = cell
                self._variable(path, name, value)

    def _variable(self, parent: str, name: str, value: Any) -> None:
        self.names.add(name)
        path, kind = f"{parent}/{name}", type(value)
        if name in self._ignored:
            return
        if kind in (list, dict, set) and not value:
            self.unfilled[path] = value
        elif kind is types.ModuleType:
            self._add(path, value.__name__)
        elif name_of(kind) == "bellwether_guest._cache.Cache":
            self._add(path, value._namespace)
        elif issubclass(kind, _FUNCTIONS) or name_of(kind) in _WRAPPERS:
            self._add(path, function_name(value))
            self._function(path, value)
        else:
            try:
                self._add(path, describe(value))
            # A proxy such as Flask's `request` raises `RuntimeError` outside its context.
            except (EncodeError, TypeError, ValueError, RuntimeError):
                self.objects[path] = value
            if issubclass(kind, type) and "<locals>" in value.__qualname__:
                self.unfilled[path] = value


def _has_own_name(function: Any) -> bool:
    """Whether no other code has this qualified name. Of a module's top, `_decorated` knows that instead."""
    outermost, *inner = function.__qualname__.split(".<locals>.")
    if function.__name__ == "<lambda>":
        return False
    if not inner:
        return True
    first, *rest = outermost.split(".")
    outer = functools.reduce(lambda owner, name: getattr(owner, name, None), rest, function.__globals__.get(first))
    codes = [getattr(inspect.unwrap(outer), "__code__", None)]
    for name in ".".join(inner).split("."):
        codes = [child for code in codes if code is not None for child in _children(code) if child.co_name == name]
    return len(codes) == 1


def _children(code: types.CodeType) -> Iterator[types.CodeType]:
    return (constant for constant in code.co_consts if isinstance(constant, types.CodeType))


def _instructions(constant: Any) -> Any:
    """Code without its place in the file, so that an edit above it changes no key."""
    if isinstance(constant, types.CodeType):
        return [constant.co_code, constant.co_names, constant.co_freevars, [_instructions(item) for item in constant.co_consts]]
    return sorted(map(repr, constant)) if isinstance(constant, frozenset) else repr(constant)
