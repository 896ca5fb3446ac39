"""The records and variants of `bellwether:sync@1.4.0` that the SDK uses, for `_memory`, which has no generated bindings.

They have the names that componentize-py gives them.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import NamedTuple


class Ok(NamedTuple):
    value: object


class Wait_None_: ...


class Wait_UpTo(NamedTuple):
    value: int


class Wait_Forever: ...


class Expiry_Default: ...


class Expiry_Never: ...


class Expiry_After(NamedTuple):
    value: int


class Stage_Default: ...


class Stage_None_: ...


class Stage_Named(NamedTuple):
    value: str


class HerdTimeouts(NamedTuple):
    herd_timeout: int
    extend_timeout: int


class Herd_Default: ...


class Herd_Off: ...


class Herd_On(NamedTuple):
    value: HerdTimeouts


class CacheOptions(NamedTuple):
    version: str | None
    expire: object
    herd: object
    identity: object
    serializer: object
    compressor: object
    extension: None


class GetOptions(NamedTuple):
    content: bytes | None
    joined: bool
    extension: None


class LookupOptions(NamedTuple):
    content: bytes | None
    wait: object
    tags: list[str]
    unreadable: list[int]
    extension: None


class SetOptions(NamedTuple):
    content: bytes | None
    expire: int | None
    tags: list[str]
    extension: None


class FillOptions(NamedTuple):
    expire: int | None
    tags: list[str]
    extension: None


class EntryOptions(NamedTuple):
    content: bytes | None
    extension: None


class ValueForm(enum.Enum):
    ANY = 0
    JSON = 1
    BYTES = 2


class TimeToLive_Absent: ...


class TimeToLive_Persistent: ...


class TimeToLive_Remaining(NamedTuple):
    value: int


class Reading_Hit(NamedTuple):
    value: bytes


class Reading_Miss: ...


class Outcome_Hit(NamedTuple):
    value: bytes


class Outcome_Vacant(NamedTuple):
    value: object


class Outcome_Busy: ...


class Outcome_Failed(NamedTuple):
    value: str


class Failure(NamedTuple):
    value: bytes | None


class Change_Keep: ...


class Change_Set(NamedTuple):
    value: bytes


class Change_Delete: ...


class CommitOptions(NamedTuple):
    expire: int | None
    tags: list[str]
    extension: None


class CommitOutcome_Done: ...


class CommitOutcome_Conflict(NamedTuple):
    value: bytes | None


# A tuple has a method `count`.
@dataclass(frozen=True)
class Rate:
    count: int
    period: int
    capacity: int


class TakeOptions(NamedTuple):
    rate: Rate | None
    extension: None


class Decision(NamedTuple):
    allowed: bool
    remaining: int
    retry_after: int


class Operation_Touch: ...


class Operation_Increment(NamedTuple):
    value: int


class Operation_SetIfAbsent(NamedTuple):
    value: bytes


class Applied_Done: ...


class Applied_Sum(NamedTuple):
    value: int


class Applied_Skipped: ...


class LimitAction_Take(NamedTuple):
    value: int


class LimitAction_Peek(NamedTuple):
    value: int


class LimitAction_Reset: ...


class LimitOutcome(NamedTuple):
    decision: Decision
    full_after: int


class Target_One(NamedTuple):
    value: str


class Target_All(NamedTuple):
    value: list[str]


class Target_Read(NamedTuple):
    value: str


class Target_Write(NamedTuple):
    value: str


class Semaphore(NamedTuple):
    name: str
    permits: int


class Target_Permit(NamedTuple):
    value: Semaphore


class LockClass(NamedTuple):
    name: str
    note: str | None


class LockOptions(NamedTuple):
    lease: object
    renew: bool
    fair: bool
    quorum: bool
    retry: int
    lock_class: LockClass | None
    extension: None


def time_of(case: object) -> int | None:
    """The time of a wait or an expiry, if its case has one."""
    return case.value if isinstance(case, (Wait_UpTo, Expiry_After)) else None
