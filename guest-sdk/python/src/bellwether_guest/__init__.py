"""Distributed locks and caches for WebAssembly components that run on bellwether.

Outside a component they are in memory, so that a guest can be tested without a build: see `bellwether_guest.testing`.
"""

from ._arguments import Duration
from ._cache import Cache, Herd
from ._cached import CachedFunction, CachedMethod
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
from ._settings import setting
from ._values import MISSING, Missing

__all__ = [
    "MISSING",
    "Cache",
    "CachedFunction",
    "CachedMethod",
    "ComputeFailedError",
    "CorruptError",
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
    "Missing",
    "MultiGuard",
    "MultiLock",
    "NotAcquiredError",
    "NotHeldError",
    "RwLock",
    "Semaphore",
    "StageError",
    "UnavailableError",
    "lock",
    "setting",
]
