"""Tells functions and classes apart that have the same name: lambdas, closures, partials, bound methods, and the products of a factory.

What its name leads to has no mark. The others have a digest of their code and their data, which becomes a part of each content.
"""

from __future__ import annotations

import functools
import hashlib
import inspect
import sys
import types
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import cbor2

from . import _warming
from ._bindings import IN_COMPONENT
from ._classes import name_of
from ._contents import describe
from ._errors import EncodeError
from ._settings import is_building

_FUNCTIONS = (types.FunctionType, types.MethodType, types.BuiltinFunctionType, functools.partial)
_CACHED = "bellwether_guest._cached._Cached"
_WRAPPERS = (_CACHED, "bellwether_guest._cached._Bound", "functools._lru_cache_wrapper")
_VARIADIC = inspect.CO_VARARGS | inspect.CO_VARKEYWORDS

# For each cache and name, the functions that all instances have.
_families: dict[object, set[Mark]] = {}

# What each name led to first. Outside a component, a module can call a function and then define its name again.
_first_holders: dict[str, object] = {}

_class_labels: weakref.WeakKeyDictionary[type, object] = weakref.WeakKeyDictionary()


class NoKey(Exception):
    """No key tells a call from all others, so it has to be computed."""


def function_name(function: Any) -> str:
    while isinstance(function, functools.partial):
        function = function.func
    return name_of(function if hasattr(function, "__qualname__") else type(function))


def captured_names(function: Any) -> set[str]:
    return _Trace([]).of_function(function).names


def encode_described(described: object) -> bytes:
    """Encodes what `describe` returns, which has classes in it."""
    return cbor2.dumps(described, canonical=True, default=lambda encoder, kind: encoder.encode(_label(kind)))


class Mark:
    """The mark of a cached function. Its first call takes it, because a factory can fill its variables after the decoration."""

    def __init__(self, function: Any, namespace: object, ignored: list[str]) -> None:
        self._function, self._ignored, self._family = function, ignored, (namespace, function_name(function))
        # Outside a component, one process has all entries.
        self._is_in_all_instances = not IN_COMPONENT or (is_building() and not _warming.is_running)
        self._taken: _Trace | None = None
        self._doubt: str | None = None
        self._join()

    def digest(self) -> bytes | None:
        """Raises `NoKey` if another function can differ from this one in nothing but an object."""
        if self._taken is None:
            self._join()
            self._taken = self._trace()
            self._doubt = next(self._doubts(self._taken), None)
        if self._doubt is not None:
            variable = self._doubt.rpartition("/")[2]
            raise NoKey(
                f"it captures `{variable}`, which is no plain data, and so cannot be told from other functions of its name. "
                f'Give each its own `key=`, or `ignore=["{variable}"]` if the result does not depend on it'
            )
        return self._taken.digest

    def _join(self) -> None:
        if self._is_in_all_instances:
            _families.setdefault(self._family, set()).add(self)

    def _trace(self) -> _Trace:
        return self._taken or _Trace(self._ignored).of_function(self._function)

    def _doubts(self, own: _Trace) -> Iterator[str]:
        if not self._is_in_all_instances:
            yield from own.objects
        elif own.objects:
            for other in map(Mark._trace, _families[self._family]):
                if other.digest == own.digest:
                    yield from (path for path, value in own.objects.items() if other.objects.get(path) is not value)


def forget_functions() -> None:
    """When all entries are gone, a new function can take the place of an old one, as in the application that each test creates."""
    for family in _families.values():
        for mark in family:
            mark._taken = None
    _families.clear()
    _first_holders.clear()


@contextmanager
def forgetting_calls() -> Iterator[None]:
    """For a warm-up. A mark has to be taken in the instance, where `on_start` can give a captured variable another value."""
    families = {name: set(family) for name, family in _families.items()}
    holders, labels = dict(_first_holders), dict(_class_labels)
    yield
    forget_functions()
    _class_labels.clear()
    _families.update(families)
    _first_holders.update(holders)
    _class_labels.update(labels)


def _label(kind: type) -> object:
    """The name of a class, with a digest if that name does not lead to it."""
    if kind not in _class_labels:
        # At once, because a class can have objects of its own, as an enum does.
        _class_labels[kind] = name_of(kind)
        if holder(kind) is not kind and kind.__module__ != "builtins":
            _class_labels[kind] = (name_of(kind), _Trace([]).of_class(kind).digest)
    return _class_labels[kind]


class _Trace:
    """What a function or a class has besides its name."""

    def __init__(self, ignored: list[str]) -> None:
        self._ignored = ignored
        self._seen: list[object] = []
        self._data: list[bytes] = []
        self.names: set[str] = set()
        # What has no data to compare, by the path of its variable.
        self.objects: dict[str, object] = {}

    def of_function(self, function: Any) -> _Trace:
        self._function("", function)
        return self

    def of_class(self, kind: type) -> _Trace:
        for base in kind.__mro__:
            self._add("", name_of(base))
            for name, value in vars(base).items() if holder(base) is not base else ():
                # Python has its own data under such names, and adds to it later.
                if not name.startswith("__") or inspect.isfunction(value):
                    self._variable("", name, _undecorated(value))
        return self

    @functools.cached_property
    def digest(self) -> bytes | None:
        return hashlib.sha256(b"".join(self._data)).digest() if self._data else None

    def _add(self, path: str, data: object) -> None:
        self._data.append(encode_described((path, data)))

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
        elif isinstance(function, (types.MethodDescriptorType, types.WrapperDescriptorType)) or _holds_its_name(function):
            return
        elif inspect.isfunction(function):
            self._closure(path, function)
        else:
            if name_of(type(function)) not in _WRAPPERS:
                self._variable(path, "self", function)
            if hasattr(function, "__wrapped__"):
                self._function(path, function.__wrapped__)

    def _closure(self, path: str, function: Any) -> None:
        code, is_wrapper = function.__code__, hasattr(function, "__wrapped__")
        if is_wrapper or not _is_only_local_of_its_name(function):
            self._add(path, _instructions(code))
        # The defaults of the cached function itself are among its arguments.
        if path or is_wrapper:
            defaults = zip(reversed(code.co_varnames[: code.co_argcount]), reversed(function.__defaults__ or ()))
            for name, value in [*defaults, *(function.__kwdefaults__ or {}).items()]:
                self._variable(path, name, value)
        for name, cell in zip(code.co_freevars, function.__closure__ or ()):
            try:
                value = cell.cell_contents
            except ValueError:
                # The variable has no value yet.
                value = cell
            is_recursion = name == code.co_name and _is_function(value) and inspect.unwrap(value) is function
            if name != "__class__" and not is_recursion:
                self._variable(path, name, value)

    def _variable(self, parent: str, name: str, value: Any) -> None:
        self.names.add(name)
        path, kind = f"{parent}/{name}", type(value)
        if name in self._ignored:
            return
        if kind is types.ModuleType:
            self._add(path, value.__name__)
        elif name_of(kind) == "bellwether_guest._cache.Cache":
            self._add(path, value._namespace)
        elif _is_function(value):
            self._add(path, function_name(value))
            self._function(path, value)
        elif issubclass(kind, type) and holder(value) is not value:
            self.objects[path] = value
        else:
            try:
                self._add(path, describe(value))
            # A proxy such as Flask's `request` raises `RuntimeError` outside its context.
            except (EncodeError, TypeError, ValueError, RuntimeError):
                self.objects[path] = value


def _is_function(value: object) -> bool:
    return issubclass(type(value), _FUNCTIONS) or name_of(type(value)) in _WRAPPERS


def holder(thing: Any) -> Any:
    """What the qualified name of a function or a class leads to. Of a local one, that is the outermost function around it."""
    first, *rest = getattr(thing, "__qualname__", "").partition(".<locals>.")[0].split(".")
    own = None if isinstance(thing, type) else getattr(inspect.unwrap(thing), "__globals__", None)
    found = (own or getattr(sys.modules.get(getattr(thing, "__module__", "")), "__dict__", {})).get(first)
    for name in rest:
        found = vars(found).get(name) if isinstance(found, type) else None
    return found


def _undecorated(member: Any) -> Any:
    """The function of a class's member."""
    kind = type(member)
    if issubclass(kind, (classmethod, staticmethod)):
        return member.__func__
    return member.fget if issubclass(kind, property) else member.func if issubclass(kind, functools.cached_property) else member


def _holds_its_name(function: Any) -> bool:
    """Whether its name leads to this function, or to the outermost `cached` around it. Then the decorators within count as its code."""
    found = _undecorated(holder(function))
    inner = inspect.unwrap(found, stop=lambda outer: name_of(type(outer)) == _CACHED)
    if getattr(inner, "__wrapped__", found) is not function:
        return False
    is_bare = inspect.isfunction(function) and not (function.__closure__ or function.__defaults__ or function.__kwdefaults__)
    definition = function.__code__ if is_bare else function
    return bool(_first_holders.setdefault(name_of(function), definition) == definition)


def _is_only_local_of_its_name(function: Any) -> bool:
    inner = function.__qualname__.split(".<locals>.")[1:]
    outer = _undecorated(holder(function))
    if not inner or function.__name__ == "<lambda>" or not _is_function(outer):
        return False
    codes = [getattr(inspect.unwrap(outer), "__code__", None)]
    for name in ".".join(inner).split("."):
        codes = [child for code in codes if code is not None for child in _children(code) if child.co_name == name]
    return codes == [function.__code__]


def _children(code: types.CodeType) -> Iterator[types.CodeType]:
    return (constant for constant in code.co_consts if isinstance(constant, types.CodeType))


def _instructions(constant: Any) -> Any:
    """Code without its place in the file, so that an edit above it changes no key."""
    if isinstance(constant, types.CodeType):
        # The instructions have only the numbers of variables, while a content has the names of the parameters.
        names = [constant.co_names, constant.co_varnames, constant.co_cellvars, constant.co_freevars]
        parameters = [constant.co_posonlyargcount, constant.co_argcount, constant.co_kwonlyargcount, constant.co_flags & _VARIADIC]
        # From Python 3.11, the extent of a `try` is not among the instructions.
        handlers = getattr(constant, "co_exceptiontable", b"")
        return [constant.co_code, names, parameters, handlers, [_instructions(item) for item in constant.co_consts]]
    return sorted(map(repr, constant)) if isinstance(constant, frozenset) else repr(constant)
