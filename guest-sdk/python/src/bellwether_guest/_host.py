"""The host, as the interfaces `types`, `cache` and `lock` of `bellwether:sync@1.3.0`. An earlier world lacks some functions."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from . import _records, _v0
from ._arguments import FOREVER
from ._bindings import IN_COMPONENT, Absent, Err, find
from ._errors import CorruptError, DeniedError, Error, InvalidError, LimitError, NotHeldError, StageError, UnavailableError

_KINDS: dict[str, type[Error]] = {
    "INVALID": InvalidError,
    "DENIED": DeniedError,
    "LIMIT": LimitError,
    "UNAVAILABLE": UnavailableError,
    "NOT_HELD": NotHeldError,
    "STAGE": StageError,
    "CORRUPT": CorruptError,
}


def _interfaces() -> tuple[Any, Any, Any]:
    if not IN_COMPONENT:
        from ._memory import caches, locks

        return _stand_ins(caches, locks)
    package, remedy = "bellwether:sync", "add `include bellwether:sync/imports@1.3.0;` to it"
    types = find(package, "types", "ErrorKind.INVALID", remedy)
    if isinstance(types, Absent) and _v0.IS_IMPORTED:
        return _stand_ins(_v0, _v0)
    return types, find(package, "cache", "Cache.value_form", remedy), find(package, "lock", "Lock.available", remedy)


def _stand_ins(caches: Any, locks: Any) -> tuple[Any, Any, Any]:
    """Joins resources with the records, as a module of the bindings has both."""
    cache = SimpleNamespace(**vars(_records), Options=_records.CacheOptions, Cache=caches.Cache, Vacancy=caches.Vacancy)
    lock = SimpleNamespace(**vars(_records), Options=_records.LockOptions, Lock=locks.Lock)
    return _records, cache, lock


types, cache, lock = _interfaces()


# For each minor version, a function that it has added.
_ADDITIONS = {"1.1.0": "revise", "1.2.0": "apply"}


def has_contract(version: str) -> bool:
    return hasattr(cache.Cache, _ADDITIONS[version])


def require_contract(version: str, function: str) -> None:
    """Call it before using a type of that version, which the bindings of an earlier world lack."""
    if not has_contract(version):
        raise InvalidError(
            f"`{function}` needs contract {version}, and the component's world has an earlier one: run `bellwether wit DIR` with a new folder, "
            "replace wit/deps/sync with DIR/sync, and change the world's line to `include bellwether:sync/imports@1.3.0;`"
        )


def call(function: Callable[..., Any], *arguments: object) -> Any:
    """Calls the host, and raises its error as one of this package."""
    try:
        return function(*arguments)
    except Err as failure:
        error = _error(failure.value)
    raise error


def unwrap(result: Any) -> Any:
    """The value of a `result` within a list. Raises its error as `call` does."""
    if isinstance(result, Err):
        raise _error(result.value)
    return result.value


def error_of(result: Any) -> Error | None:
    """The error of a `result` within a list. Without bindings, it stands there itself."""
    if isinstance(result, Err):
        return _error(result.value)
    return result if isinstance(result, Error) else None


def wait_for(time: int) -> Any:
    if time == 0:
        return types.Wait_None_()
    return types.Wait_Forever() if time == FOREVER else types.Wait_UpTo(time)


def _error(record: Any) -> Error:
    error = _KINDS[record.kind.name](record.message)
    error.transient, error.may_have_happened = record.transient, record.may_have_happened
    return error
