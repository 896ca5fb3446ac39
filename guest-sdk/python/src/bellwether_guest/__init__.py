"""Distributed locks and caches for WebAssembly components that run on bellwether.

Outside a component they are in memory, so that a guest can be tested without a build: see `bellwether_guest.testing`.
"""

from . import _bindings, _clients
from ._arguments import Duration
from ._cache import Cache, Herd
from ._cached import CachedFunction, CachedMethod
from ._clock import sleep
from ._compute import Computed
from ._errors import (
    ComputeFailedError,
    CorruptError,
    DecodeError,
    DeniedError,
    EncodeError,
    Error,
    InvalidError,
    LimitError,
    NotAcquiredError,
    NotHeldError,
    StageError,
    UnavailableError,
)
from ._lock import Guard, Lock, LockOptions, MultiGuard, MultiLock, RwLock, Semaphore, lock
from ._rate_limiter import Decision, Rate, RateLimiter
from ._settings import setting
from ._values import DELETE, KEEP, MISSING, Marker, Missing

__all__ = [
    "DELETE",
    "KEEP",
    "MISSING",
    "Cache",
    "CachedFunction",
    "CachedMethod",
    "ComputeFailedError",
    "Computed",
    "CorruptError",
    "Decision",
    "DecodeError",
    "DeniedError",
    "Duration",
    "EncodeError",
    "Error",
    "Guard",
    "Herd",
    "InvalidError",
    "LimitError",
    "Lock",
    "LockOptions",
    "Marker",
    "Missing",
    "MultiGuard",
    "MultiLock",
    "NotAcquiredError",
    "NotHeldError",
    "Rate",
    "RateLimiter",
    "RwLock",
    "Semaphore",
    "StageError",
    "UnavailableError",
    "lock",
    "setting",
    "sleep",
]

if _bindings.IN_COMPONENT:
    _clients.install()
