"""The interface `cache`."""

from __future__ import annotations

import math
import re
import zlib
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from .._arguments import FOREVER
from .._errors import Error, InvalidError, LimitError
from . import Address, Claim, Entry, Resource, check_not_empty, check_time, store

MAX_TAGS = 16
MAX_TAG_BYTES = 128


class Stage_Default: ...


class Stage_None_: ...


@dataclass
class Stage_Named:
    value: str


@dataclass
class Herd:
    herd_timeout: int
    extend_timeout: int


@dataclass
class Options:
    herd: Herd | None = None
    expire: int | None = None
    identity: object = None
    serializer: object = None
    compressor: object = None


class TimeToLive_Absent: ...


class TimeToLive_Persistent: ...


@dataclass
class TimeToLive_Remaining:
    value: int


@dataclass
class Outcome_Hit:
    value: bytes


@dataclass
class Outcome_Vacant:
    value: Vacancy


class Outcome_Busy: ...


@dataclass
class Outcome_Failed:
    value: str


@dataclass
class Cache(Resource):
    name: str
    version: str
    options: Options

    @classmethod
    def open(cls, name: str, options: Options | None) -> Cache:
        return cls.open_version(name, "", options)

    @classmethod
    def open_version(cls, name: str, version: str, options: Options | None) -> Cache:
        options = options or Options()
        check_not_empty(name, "name")
        check_time(options.expire, "expiry")
        return cls(name, version, options)

    def get(self, key: str, content: bytes | None) -> bytes | None:
        address = self._reach(key, content)
        entry = store.entries.get(address)
        if entry is not None and self.options.herd is not None and _is_due(address, entry):
            entry.claimed_until = store.now + self.options.herd.extend_timeout
            return None
        return None if entry is None else entry.value

    def get_many(self, keys: list[str], content: bytes | None) -> list[bytes | None]:
        return [self.get(key, content) for key in keys]

    def set_tagged(self, key: str, value: bytes, content: bytes | None, expire: int | None, tags: Sequence[str] = ()) -> None:
        _check_tags(tags)
        self.write(self._reach(key, content), value, expire, tags)

    def set_many_tagged(self, entries: list[tuple[str, bytes]], content: bytes | None, expire: int | None, tags: Sequence[str] = ()) -> None:
        for key, value in entries:
            self.set_tagged(key, value, content, expire, tags)

    def exists(self, key: str, content: bytes | None) -> bool:
        return self._reach(key, content) in store.entries

    def ttl(self, key: str, content: bytes | None) -> object:
        entry = store.entries.get(self._reach(key, content))
        if entry is None:
            return TimeToLive_Absent()
        return TimeToLive_Persistent() if entry.gone_at == math.inf else TimeToLive_Remaining(int(entry.gone_at - store.now))

    def delete(self, key: str, content: bytes | None) -> bool:
        return _remove(self._reach(key, content))

    def delete_many(self, keys: list[str], content: bytes | None) -> int:
        return sum(self.delete(key, content) for key in keys)

    def delete_pattern(self, pattern: str) -> int:
        matcher = _compile(pattern)
        store.reach()
        addresses = {*store.entries, *store.claims, *store.failures}
        return sum(_remove(address) for address in addresses if address.cache == self.name and matcher.fullmatch(address.key))

    def clear(self) -> int:
        return self.delete_pattern("*")

    def invalidate_tag(self, tag: str) -> bool:
        _check_tags([tag])
        store.reach()
        tagged = [address for address, entry in store.entries.items() if address.cache == self.name and tag in entry.tags]
        tagged += [address for address, claim in store.claims.items() if address.cache == self.name and tag in claim.tags]
        for address in tagged:
            _remove(address)
        return bool(tagged)

    def lookup_tagged(self, key: str, content: bytes | None, wait: int, tags: Sequence[str] = ()) -> object:
        return self.lookup_many([key], content, wait, tags, [])[0]

    def lookup_many(self, keys: list[str], content: bytes | None, wait: int, tags: Sequence[str], unreadable: list[int]) -> list[object]:
        _check_tags(tags)
        addresses = [self._address(key, content) for key in keys]
        if wait == FOREVER and not store.is_available:
            return [Outcome_Vacant(Vacancy(self, address, Claim(list(tags)))) for address in addresses]
        store.reach()
        outcomes = [self._look(address, tags, unreadable) for address in addresses]
        if wait == FOREVER and all(isinstance(outcome, Outcome_Busy) for outcome in outcomes):
            raise RuntimeError(f"the test would wait for ever: it is computing {keys[0]!r} itself")
        return outcomes

    set = set_tagged
    set_many = set_many_tagged
    lookup_or_failure = lookup_tagged

    def write(self, address: Address, value: bytes, expire: int | None, tags: Sequence[str]) -> None:
        check_not_empty(value.hex(), "value")
        check_time(expire, "expiry")
        # The major type 2 of CBOR is a byte string.
        if isinstance(self.options.serializer, Stage_None_) and value[0] >> 5 != 2:
            raise InvalidError("a cache without a serializer stores only bytes: give bytes, or choose a serializer")
        stale_at = store.now + (expire or self.options.expire or math.inf)
        _remove(address)
        store.entries[address] = Entry(value, stale_at, stale_at + (self.options.herd.herd_timeout if self.options.herd else 0), list(tags))

    def _look(self, address: Address, tags: Sequence[str], unreadable: list[int]) -> object:
        if address in store.entries and zlib.crc32(store.entries[address].value) in unreadable:
            del store.entries[address]
        entry = store.entries.get(address)
        if entry is not None and not _is_due(address, entry):
            return Outcome_Hit(entry.value)
        if address in store.failures:
            return Outcome_Failed(store.failures[address][0])
        if address in store.claims:
            return Outcome_Busy()
        store.claims[address] = Claim(list(tags))
        return Outcome_Vacant(Vacancy(self, address, store.claims[address]))

    def _address(self, key: str, content: bytes | None) -> Address:
        check_not_empty(key, "key")
        if content is not None and isinstance(self.options.identity, Stage_None_):
            raise InvalidError("a cache without an identity has no content: leave it out, or choose an identity")
        return Address(self.name, self.version, key, content)

    def _reach(self, key: str, content: bytes | None) -> Address:
        address = self._address(key, content)
        store.reach()
        return address


@dataclass
class Vacancy(Resource):
    cache: Cache
    address: Address
    claim: Claim

    def fill(self, value: bytes, expire: int | None) -> bool:
        if not self._give_back() or not store.is_available:
            return False
        self.cache.write(self.address, value, expire, self.claim.tags)
        return True

    @staticmethod
    def fill_many(fills: list[tuple[Vacancy, bytes]], expire: int | None) -> None:
        for vacancy, value in fills:
            with suppress(Error):
                vacancy.fill(value, expire)

    def fail(self, why: str, expire: int) -> bool:
        if not self._give_back() or not store.is_available:
            return False
        old = store.entries.get(self.address)
        store.failures[self.address] = (why, min(store.now + expire, math.inf if old is None else old.gone_at))
        return True

    def computation_failed(self, why: str) -> None:
        self._give_back()

    def __exit__(self, *exception: object) -> None:
        self._give_back()

    def _give_back(self) -> bool:
        """Returns whether the claim was still valid."""
        is_valid = store.claims.get(self.address) is self.claim
        if is_valid:
            del store.claims[self.address]
        return is_valid


def _is_due(address: Address, entry: Entry) -> bool:
    """Whether the next reader has to recompute the value."""
    return max(entry.stale_at, entry.claimed_until) <= store.now and address not in store.claims and address not in store.failures


def _remove(address: Address) -> bool:
    store.claims.pop(address, None)
    store.failures.pop(address, None)
    return store.entries.pop(address, None) is not None


def _check_tags(tags: Sequence[str]) -> None:
    for tag in tags:
        check_not_empty(tag, "tag")
    if len(set(tags)) > MAX_TAGS or any(len(tag.encode()) > MAX_TAG_BYTES for tag in tags):
        raise LimitError(f"an entry has up to {MAX_TAGS} tags of up to {MAX_TAG_BYTES} bytes: give fewer or shorter ones")


def _compile(pattern: str) -> re.Pattern[str]:
    """`fnmatch` has neither `\\` nor `[^a]`."""

    def translate_member(member: re.Match[str]) -> str:
        return "-" if member[0] == "-" else re.escape(member[0][-1])

    def translate(part: re.Match[str]) -> str:
        if part["members"] is not None:
            members = re.sub(r"(?s)\\?.", translate_member, part["members"])
            return f"[{part['negation']}{members}]"
        if part[0] in ("[", "\\"):
            raise InvalidError(f"the pattern {pattern!r} has an unfinished set or escape: finish it")
        return {"*": ".*", "?": "."}.get(part[0], re.escape(part[0][-1]))

    return re.compile(re.sub(r"(?s)\[(?P<negation>\^?)(?P<members>(?:\\.|[^\]\\])+)\]|\\?.", translate, pattern), re.DOTALL)
