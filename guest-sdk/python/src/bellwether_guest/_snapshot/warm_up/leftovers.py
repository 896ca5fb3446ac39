"""Keeps the state of a warm-up out of the instances.

What belongs to the SDK, the standard library or Flask is put back. A change of the project's own variables is only reported, because
nothing tells what else depends on it.
"""

from __future__ import annotations

import enum
import functools
import gc
import io
import os
import random
import socket
import sys
import warnings
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from types import FunctionType, MemberDescriptorType, ModuleType, SimpleNamespace
from typing import Any

from ..._cache import Cache
from ..._classes import SCALARS
from ..._memory import locks
from .. import environment

_MEMO = type(functools.cache(print))
_COLLECTIONS = (list, tuple, set, deque)
_ABSENT = object()

_KEPT = "and every instance would start with that: set it at the top of its module, or put it back in a last function of --warm-up"


class Leftovers:
    """Create it before the warm-up."""

    def __init__(self, project: str) -> None:
        # The collector does not list the objects that an application has frozen.
        gc.unfreeze()
        self._project = project
        self._modules = self._own_modules()
        self._variables = list(self._walk())
        self._memos = {memo: memo.cache_info() for memo in self._own_memos()}
        self._files, self._guards = _open_files(), set(_all(locks.Guard))
        self._environment, self._kept, self._folder = dict(os.environ), set(environment._kept), os.getcwd()
        # A subclass that skips `Random.__init__` has its state elsewhere.
        self._generators = [(generator, random.Random.getstate(generator)) for generator in _all(random.Random) if hasattr(generator, "gauss_next")]
        flask = getattr(sys.modules.get("flask"), "Flask", ())
        self._flasks = [(app, dict(app.config), getattr(app, "_got_first_request", False)) for app in _all(flask)]

    def remove(self) -> list[str]:
        """Returns what cannot be removed, each with its remedy."""
        for cache in _all(Cache):
            vars(cache).pop("_handle", None)
        for app, config, got_first_request in self._flasks:
            app.config.clear()
            app.config.update(config)
            # Flask would refuse the routes and extensions that `on_start` adds.
            app._got_first_request = got_first_request
        self._restore_library()
        problems = list(self._clear_memos())
        gc.collect()
        return [*problems, *self._problems()]

    def _restore_library(self) -> None:
        for name in dict(os.environ).keys() - self._environment.keys():
            del os.environ[name]
        os.environ.update(self._environment.items() - dict(os.environ).items())
        environment._kept.intersection_update(self._kept)
        if os.getcwd() != self._folder:
            os.chdir(self._folder)
        for generator, state in self._generators:
            random.Random.setstate(generator, state)
        # The node of `uuid1` is random, and `uuid7` counts on from its last result while the clock is behind that of the build.
        uuid = getattr(sys.modules.get("uuid"), "__dict__", {})
        uuid.update({name: None for name in uuid if name == "_node" or name.startswith("_last_timestamp")})
        # This makes Python forget which warnings it has shown.
        with warnings.catch_warnings():
            pass

    def _clear_memos(self) -> Iterator[str]:
        for memo in self._own_memos():
            before = self._memos.get(memo)
            if before is None or not before.currsize:
                memo.cache_clear()
            elif memo.cache_info().misses != before.misses and memo.cache_info().currsize:
                # Its earlier results can be objects that have to stay the same.
                yield f"has added results to `{memo.__module__}.{memo.__qualname__}`: call its `cache_clear` in a last function of --warm-up"

    def _problems(self) -> Iterator[str]:
        for name in sorted(self._own_modules().keys() - self._modules.keys()):
            yield f"has imported `{name}`, whose top would no longer run in each instance: import it at the top of app.py, or leave this call out"
        for guard in set(_all(locks.Guard)) - self._guards:
            if not guard._is_given_up:
                yield f"has kept a guard of the lock {min(guard._hold.names)!r}, which no instance would hold: release it"
        for file in _open_files() - self._files:
            yield f"has left {getattr(file, 'name', 'a socket')} open, which no instance could use: close it"
        for path, owner, attributes, items in self._variables:
            present = self._attributes(owner)
            for name in attributes | present:
                if not _is_same(attributes.get(name, _ABSENT), present.get(name, _ABSENT)):
                    yield f"has changed `{path}.{name}`, {_KEPT}"
            if len(now := _items(owner)) != len(items) or not all(map(_is_same, items, now)):
                yield f"has changed `{path}`, {_KEPT}"

    def _own_modules(self) -> dict[str, ModuleType]:
        files = {name: str(vars(module).get("__file__")) for name, module in sys.modules.items() if type(module) is ModuleType}
        return {name: sys.modules[name] for name, file in files.items() if file.startswith(f"{self._project}/")}

    def _own_memos(self) -> list[Any]:
        # `functools.cache(setting)` has the module of `setting`, so it is known only by its variable.
        named = {id(value) for module in self._modules.values() for value in vars(module).values()}
        return [
            memo
            for memo in _all(_MEMO)
            if memo.__module__ in self._modules or (id(memo) in named and str(memo.__module__).startswith("bellwether_guest."))
        ]

    def _walk(self) -> Iterator[tuple[str, object, dict[str, Any], list[Any]]]:
        """Each object that the project's modules lead to, with its path and its parts. The objects of libraries are not entered."""
        pending: deque[tuple[str, object]] = deque(self._modules.items())
        seen = set()
        while pending:
            path, owner = pending.popleft()
            if id(owner) not in seen:
                seen.add(id(owner))
                attributes, items, inner = self._attributes(owner), _items(owner), f"{path}[…]"
                yield path, owner, attributes, items
                pending += ((f"{path}.{name}", part) for name, part in attributes.items() if type(part) not in SCALARS)
                pending += ((inner, part) for part in items if type(part) not in SCALARS)

    def _attributes(self, owner: Any) -> dict[str, Any]:
        # Not `isinstance`, which a proxy such as Flask's `request` passes on.
        kind = type(owner)
        if kind is SimpleNamespace:
            return dict(vars(owner))
        module = owner.__name__ if kind is ModuleType else owner.__module__ if issubclass(kind, (type, FunctionType)) else kind.__module__
        is_own = type(module) is str and module in self._modules
        # A flag notes each combination in its class. The subclass of a library's class has the state of that library.
        if not is_own or issubclass(kind, (enum.Enum, enum.EnumMeta)) or any(map(self._has_foreign_state, kind.__mro__)):
            return {}
        found: dict[str, Any] = {}
        with suppress(AttributeError):
            found.update(vars(owner) if issubclass(kind, type) else object.__getattribute__(owner, "__dict__"))
        if kind is not FunctionType:
            slots = (slot for base in kind.__mro__ for slot in vars(base).values() if type(slot) is MemberDescriptorType)
            for slot in slots if kind.__module__ in self._modules else ():
                with suppress(AttributeError):
                    found[slot.__name__] = slot.__get__(owner)
        elif owner.__code__.co_filename.startswith(f"{self._project}/"):
            for name, cell in zip(owner.__code__.co_freevars, owner.__closure__ or ()):
                with suppress(ValueError):
                    found[name] = cell.cell_contents
        # Python has its own data under such names, and adds to it later.
        return {name: part for name, part in found.items() if not str(name).endswith("__")}

    def _has_foreign_state(self, base: type) -> bool:
        return base.__module__ not in self._modules and base.__module__ not in ("builtins", "abc", "typing")


def _all(kind: Any) -> list[Any]:
    return [item for item in gc.get_objects() if issubclass(type(item), kind)]


def _open_files() -> set[Any]:
    return {file for file in _all((io.FileIO, socket.socket)) if (not file.closed if isinstance(file, io.FileIO) else file.fileno() >= 0)}


def _items(owner: Any) -> list[Any]:
    if issubclass(type(owner), dict):
        return [*dict.keys(owner), *dict.values(owner)]
    return list(owner) if type(owner) in _COLLECTIONS else []


def _is_same(old: object, new: object) -> bool:
    return old is new or (type(old) is type(new) and type(old) in SCALARS and old == new)
