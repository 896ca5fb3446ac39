"""The host, as the interfaces `types`, `cache` and `lock` of `bellwether:sync@1.4.0`."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from . import _contract, _records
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
    # componentize-py alone does not run the build's check of the WIT. The first item is in each contract, and the second not in an earlier one.
    for interface, common, needed in (("cache", "Vacancy.fill", "Revision.require_held"), ("lock", "Lock.adopt", "Lock.available")):
        if isinstance(_find(interface, needed), Absent) and not isinstance(_find(interface, common), Absent):
            raise InvalidError(f"the SDK needs contract {_contract.VERSION}, and the component's world has an earlier one: {_contract.UPGRADE}")
    return _find("types", "ErrorKind.INVALID"), _find("cache", "Revision.require_held"), _find("lock", "Lock.available")


def _find(interface: str, item: str) -> Any:
    return find("bellwether:sync", interface, item, f"add {_contract.INCLUDE} to it")


def _stand_ins(caches: Any, locks: Any) -> tuple[Any, Any, Any]:
    """Joins resources with the records, as a module of the bindings has both."""
    cache = SimpleNamespace(**vars(_records), Options=_records.CacheOptions, Cache=caches.Cache, Vacancy=caches.Vacancy)
    lock = SimpleNamespace(**vars(_records), Options=_records.LockOptions, Lock=locks.Lock)
    return _records, cache, lock


types, cache, lock = _interfaces()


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
