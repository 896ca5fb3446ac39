"""What a host provides, in memory.

The resources have the functions of the bindings, raise this package's errors, and return only the results that the SDK reads.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from fractions import Fraction
from typing import NamedTuple

from .._errors import UnavailableError
from .._records import Rate


class Address(NamedTuple):
    cache: str
    version: str
    key: str
    content: bytes | None


class Bucket(NamedTuple):
    """A key of a rate limiter."""

    cache: str
    key: str
    rate: Rate


@dataclass
class Entry:
    value: bytes
    stale_at: float
    gone_at: float
    tags: list[str]
    # Whether a lookup can bring the value back.
    is_computed: bool = False
    # Whether nobody has chosen the expiry of a computed value. An update removes such an expiry.
    has_default_expiry: bool = False
    # Until then, a `get` has asked its caller to recompute the stale value.
    claimed_until: float = 0
    # Tells an update that has read the entry why it is gone.
    is_invalidated: bool = False


@dataclass(eq=False)
class Claim:
    """The right to compute an entry."""

    tags: list[str]
    is_voided: bool = False
    # The tags that were invalidated during the computation, which can still choose one of them.
    invalidated: set[str] = field(default_factory=set)


@dataclass(eq=False)
class Hold:
    """What a guard holds. Only holds of the same family can exclude each other."""

    family: str
    names: frozenset[str]
    is_shared: bool
    lease: int | None
    is_renewed: bool
    ends_at: float
    token: str | None = None


class Store:
    """Times are milliseconds."""

    def __init__(self) -> None:
        self.now = 0
        self.last_fence = 0
        self.reset()

    def reset(self) -> None:
        self.is_available = True
        self.entries: dict[Address, Entry] = {}
        self.claims: dict[Address, Claim] = {}
        # The text of each failed computation, and until when it counts.
        self.failures: dict[Address, tuple[str, float, list[str]]] = {}
        self.holds: list[Hold] = []
        # The platform's rate for each cache.
        self.rates: dict[str, Rate] = {}
        # When each bucket has its whole capacity again. No time is in the past.
        self.full_at: dict[Bucket, Fraction] = {}

    def advance(self, time: int) -> None:
        self.now += time
        for hold in self.holds:
            if hold.is_renewed and hold.lease is not None and self.is_available:
                hold.ends_at = max(hold.ends_at, self.now + hold.lease)
        self.holds = [hold for hold in self.holds if hold.ends_at > self.now]
        self.entries = {address: entry for address, entry in self.entries.items() if entry.gone_at > self.now}
        self.failures = {address: failure for address, failure in self.failures.items() if failure[1] > self.now}
        self.full_at = {bucket: at for bucket, at in self.full_at.items() if at > self.now}

    def reach(self) -> None:
        if not self.is_available:
            raise unavailable("the store does not answer: the test simulates an outage")

    @contextmanager
    def deleting(self) -> Iterator[None]:
        """A host repeats a deletion that an outage has failed. So the deletion takes effect, although its call fails."""
        was_available, self.is_available = self.is_available, True
        try:
            yield
        finally:
            self.is_available = was_available
        try:
            self.reach()
        except UnavailableError as error:
            error.may_have_happened = True
            raise


store = Store()


class Resource:
    def __exit__(self, *exception: object) -> None:
        """Drops the handle."""


def unavailable(text: str) -> UnavailableError:
    """No reply is lost in memory, so a call that fails has changed nothing."""
    error = UnavailableError(text)
    error.may_have_happened = False
    return error
