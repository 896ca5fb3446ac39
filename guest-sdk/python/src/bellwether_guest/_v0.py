"""The resources of `bellwether:sync@1.0.0` as conversions to 0.2.1, for a component whose world includes only that version."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from . import _records as wit
from ._arguments import FOREVER
from ._bindings import Absent, Err, drop, find
from ._errors import CorruptError, DeniedError, Error, InvalidError, LimitError, NotHeldError, StageError, UnavailableError

_KINDS: dict[str, type[Error]] = {
    "Error_Invalid": InvalidError,
    "Error_Denied": DeniedError,
    "Error_Limit": LimitError,
    "Error_Unavailable": UnavailableError,
    "Error_Stage": StageError,
    "Error_Corrupt": CorruptError,
}


def _interface(name: str, resource: str, function: str) -> Any:
    return find("bellwether:sync", name, f"{resource}.{function}", "add `include bellwether:sync/imports@0.2.1;` to it")


_cache = _interface("cache", "Cache", "lookup_many")
_lock = _interface("lock", "Lock", "open_as")
_read_write_lock = _interface("read-write-lock", "ReadWriteLock", "read")
_semaphore = _interface("semaphore", "Semaphore", "available")
_multi_lock = _interface("multi-lock", "MultiLock", "acquire")

IS_IMPORTED = not (isinstance(_cache, Absent) and isinstance(_lock, Absent))


def _call(function: Callable[..., Any], *arguments: object) -> Any:
    """The errors have no flags, so they keep the defaults of their classes."""
    try:
        return function(*arguments)
    except Err as failure:
        error = failure.value
    raise _error(error)


def _error(error: Any) -> Error:
    kind = type(error).__name__
    return NotHeldError() if kind == "Error_NotHeld" else _KINDS[kind](error.value)


def _same_case(case: Any, module: Any) -> Any:
    """The case of a variant that both versions have, as the class of `module`."""
    kind = getattr(module, type(case).__name__)
    return kind(case.value) if hasattr(case, "value") else kind()


class _Resource:
    """Passes on the functions that are the same in both versions."""

    def __init__(self, handle: Any) -> None:
        self._handle = handle

    def __getattr__(self, name: str) -> Callable[..., Any]:
        return lambda *arguments: _call(getattr(self._handle, name), *arguments)

    def __exit__(self, *exception: object) -> None:
        if self._handle is not None:
            drop(self._handle)


class Cache(_Resource):
    @classmethod
    def open(cls, name: str, options: wit.CacheOptions) -> Cache:
        given = None
        inherited = [isinstance(options.expire, wit.Expiry_Default), isinstance(options.herd, wit.Herd_Default)]
        own_stages = (options.identity, options.serializer, options.compressor)
        # This version leaves either all options to the platform, or neither the expiry nor the herd protection.
        if not all(inherited) or not all(isinstance(stage, wit.Stage_Default) for stage in own_stages):
            if any(inherited):
                raise InvalidError("`inherit` needs contract 1.0.0: name both `expire` and `herd`, or include `bellwether:sync/imports@1.3.0`")
            herd = _cache.Herd(*options.herd.value) if isinstance(options.herd, wit.Herd_On) else None
            stages = [_same_case(stage, _cache) for stage in own_stages]
            given = _cache.Options(herd, wit.time_of(options.expire), *stages)
        if options.version is None:
            return cls(_call(_cache.Cache.open, name, given))
        return cls(_call(_cache.Cache.open_version, name, options.version, given))

    def value_form(self) -> wit.ValueForm:
        return wit.ValueForm.ANY

    def get(self, keys: list[str], options: wit.GetOptions) -> list[wit.Ok]:
        found = _call(self._handle.get_many, keys, options.content)
        return [wit.Ok(wit.Reading_Miss() if value is None else wit.Reading_Hit(value)) for value in found]

    def lookup(self, keys: list[str], options: wit.LookupOptions) -> list[object]:
        wait = FOREVER if isinstance(options.wait, wit.Wait_Forever) else wit.time_of(options.wait) or 0
        outcomes = _call(self._handle.lookup_many, keys, options.content, wait, options.tags, options.unreadable)
        return [wit.Outcome_Vacant(Vacancy(it.value)) if isinstance(it, _cache.Outcome_Vacant) else _same_case(it, wit) for it in outcomes]

    def set(self, entries: list[tuple[str, bytes]], options: wit.SetOptions) -> None:
        _call(self._handle.set_many_tagged, entries, options.content, options.expire, options.tags)

    def ttl(self, keys: list[str], options: wit.EntryOptions) -> list[object]:
        return [_same_case(_call(self._handle.ttl, key, options.content), wit) for key in keys]

    def delete(self, keys: list[str], options: wit.EntryOptions) -> Any:
        return _call(self._handle.delete_many, keys, options.content)


class Vacancy(_Resource):
    @staticmethod
    def fill(values: list[tuple[Vacancy, bytes]], options: wit.FillOptions) -> list[object]:
        if options.tags:
            # Only the function for one value takes tags, and only a single value has some.
            [(vacancy, value)] = values
            return [_call(vacancy._handle.fill_tagged, value, options.expire, options.tags)]
        results = _call(_cache.Vacancy.fill_many, [(vacancy._handle, value) for vacancy, value in values], options.expire)
        return [_error(result.value) if isinstance(result, Err) else result for result in results]

    def fail(self, why: str, pause: int | None) -> wit.Failure:
        if pause is not None:
            _call(self._handle.fail, why, pause)
            return wit.Failure(None)
        # The call consumes the vacancy.
        handle, self._handle = self._handle, None
        return wit.Failure(_call(_cache.Vacancy.computation_failed, handle, why))


class Lock(_Resource):
    def __init__(self, handle: Any, target: Any) -> None:
        super().__init__(handle)
        self._target = target

    @classmethod
    def open(cls, target: Any, options: wit.LockOptions) -> Lock:
        kind = _lock.Kind.QUORUM if options.quorum else _lock.Kind.SIMPLE
        given = _lock.Options(kind, wit.time_of(options.lease), options.renew, options.fair, options.retry)
        if options.lock_class is not None:
            handle = _call(_lock.Lock.open_as, options.lock_class.name, target.value, options.lock_class.note, given)
        elif isinstance(target, wit.Target_One):
            handle = _call(_lock.Lock.open, target.value, given)
        elif isinstance(target, wit.Target_All):
            handle = _call(_multi_lock.MultiLock.open, target.value, given)
        elif isinstance(target, wit.Target_Permit):
            handle = _call(_semaphore.Semaphore.open, *target.value, given)
        else:
            handle = _call(_read_write_lock.ReadWriteLock.open, target.value, given)
        return cls(handle, target)

    def acquire(self, wait: object) -> _Resource | None:
        function = {wit.Target_Read: "read", wit.Target_Write: "write"}.get(type(self._target), "acquire")
        guard = _call(getattr(self._handle, function), _same_case(wait, _lock))
        return None if guard is None else _Resource(guard)

    def available(self) -> Any:
        if isinstance(self._target, wit.Target_Permit):
            return _call(self._handle.available)
        return 0 if _call(self._handle.is_locked) else 1

    def adopt(self, token: str) -> _Resource:
        return _Resource(_call(self._handle.adopt, token))
