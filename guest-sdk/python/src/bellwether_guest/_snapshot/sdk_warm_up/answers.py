"""Answers the bindings in place of a host.

The store in memory would replace the bindings too. The interpreter would then specialise the SDK for classes that no instance uses, and
each component would carry that store.
"""

from __future__ import annotations

import functools
import importlib
import sys
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from ..._bindings import Ok
from ..patching import patched


@contextmanager
def answering() -> Iterator[dict[str, bytes]]:
    """Yields the entries, which all caches share. An import without an answer raises `KeyError`, so no call can trap."""
    entries: dict[str, bytes] = {}
    # A call of a `partial` is specialised as one of the runtime's own function is. That of a plain function is not.
    with patched(importlib.import_module("componentize_py_runtime"), call_import=functools.partial(_answer, entries)):
        yield entries


def _answer(entries: dict[str, bytes], _index: int, arguments: list[Any]) -> object:
    """The bindings pass only a number, so the calling frame tells which import is meant."""
    caller = sys._getframe(1)
    code: Any = caller.f_code
    result = _ANSWERS[code.co_qualname](_Host(sys.modules[caller.f_globals["__name__"]], entries), *arguments)
    # The binding of a function with a `result` unwraps it.
    return Ok(result) if "Err" in code.co_names else result


def _resource(kind: Any, key: str = "") -> Any:
    """It has the attributes that the runtime gives one, in their order. Its handle is the key of an entry, and dropping it does nothing."""
    resource = kind.__new__(kind)
    resource.handle = key
    resource.finalizer = weakref.finalize(resource, lambda *_: None, 0, 0)
    return resource


class _Host:
    """`wit` is the module of the bindings that is calling."""

    def __init__(self, wit: Any, entries: dict[str, bytes]) -> None:
        self.wit, self._entries = wit, entries

    def lookup(self, _cache: object, keys: list[str], _options: object) -> list[object]:
        wit, entries = self.wit, self._entries
        return [wit.Outcome_Hit(entries[key]) if key in entries else wit.Outcome_Vacant(_resource(wit.Vacancy, key)) for key in keys]

    def fill(self, values: list[tuple[Any, bytes]], _options: object) -> list[object]:
        self._entries.update((vacancy.handle, value) for vacancy, value in values)
        return [Ok(self.wit.Filling(0)) for _ in values]

    def get(self, _cache: object, keys: list[str], _options: object) -> list[object]:
        return [Ok(self.wit.Reading_Hit(self._entries[key]) if key in self._entries else self.wit.Reading_Miss()) for key in keys]

    def set(self, _cache: object, entries: list[tuple[str, bytes]], _options: object) -> list[bool]:
        self._entries.update(entries)
        return [True] * len(entries)

    def revise(self, _cache: object, key: str, _options: object) -> tuple[bytes | None, object]:
        return self._entries.get(key), _resource(self.wit.Revision, key)

    def commit(self, revision: Any, change: Any, _options: object) -> object:
        self._entries[revision.handle] = change.value
        return self.wit.CommitOutcome_Done()


_ANSWERS: dict[str, Callable[..., object]] = {
    "Cache.open": lambda host, *_: _resource(host.wit.Cache),
    "Cache.value_form": lambda host, *_: host.wit.ValueForm(0),
    "Cache.lookup": _Host.lookup,
    "Cache.get": _Host.get,
    "Cache.set": _Host.set,
    "Cache.delete": lambda *_: 1,
    "Cache.revise": _Host.revise,
    "Cache.apply": lambda host, *_: host.wit.Applied_Sum(1),
    "Cache.limit": lambda host, *_: host.wit.LimitOutcome(host.wit.Decision(True, 1, 0), 1),
    "Vacancy.fill": _Host.fill,
    "Revision.commit": _Host.commit,
    "Revision.require_held": lambda *_: None,
    "Lock.open": lambda host, *_: _resource(host.wit.Lock),
    "Lock.acquire": lambda host, *_: _resource(host.wit.Guard),
    "Guard.fence": lambda *_: 1,
    "Guard.remaining": lambda *_: 1,
    "Guard.release": lambda *_: None,
}
