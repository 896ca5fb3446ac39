"""The interface `cache`."""

from __future__ import annotations

import math
import re
import zlib
from collections.abc import Sequence
from dataclasses import dataclass, replace

from .. import _records as wit
from .._errors import CorruptError, Error, InvalidError, LimitError
from .._values import decode_plain, encode
from . import Address, Claim, Entry, Resource, rates, store, unavailable
from .checks import MAX_VALUE, check_bytes, check_cbor, check_count, check_json, check_key, check_name, check_size, check_tags, check_time
from .locks import Guard

MAX_BATCH = 10_000

# The expiry of a computed value if nobody has chosen one.
COMPUTED_EXPIRY = 24 * 60 * 60 * 1000

# In place of a host's deadline for an update, because time stands still.
MAX_CONFLICTS = 100


class Cache(Resource):
    def __init__(self, name: str, options: wit.CacheOptions) -> None:
        self.name = name
        self.options = options
        self.expire = wit.time_of(options.expire)
        self.herd = options.herd.value if isinstance(options.herd, wit.Herd_On) else None

    @classmethod
    def open(cls, name: str, options: wit.CacheOptions) -> Cache:
        check_name(name, "cache name")
        if options.version:
            check_name(options.version, "version")
        for stage in (options.identity, options.serializer, options.compressor):
            if isinstance(stage, wit.Stage_Named):
                check_name(stage.value, "stage name")
        cache = cls(name, options)
        for time in cache.herd or ():
            check_time(time, "time of the herd protection")
        cache.check_expiry(cache.expire)
        return cache

    def value_form(self) -> wit.ValueForm:
        if isinstance(self.options.serializer, wit.Stage_None_):
            return wit.ValueForm.BYTES
        return wit.ValueForm.JSON if self.options.serializer == wit.Stage_Named("json") else wit.ValueForm.ANY

    def get(self, keys: list[str], options: wit.GetOptions) -> list[wit.Ok]:
        return [wit.Ok(self._read(address)) for address in self._reach(keys, options.content)]

    def lookup(self, keys: list[str], options: wit.LookupOptions) -> list[object]:
        check_tags(options.tags)
        check_count(len(keys), MAX_BATCH, "entries in one call")
        addresses = [self._address_within_limits(key, options.content) for key in keys]
        is_endless = isinstance(options.wait, wit.Wait_Forever)
        if not is_endless:
            store.reach()
        for position, address in enumerate(addresses):
            if address and self._is_unreadable_counter(address, options.unreadable):
                if not is_endless:
                    raise CorruptError(f"the counter {address.key!r} has another type than the caller expects: read it as an integer")
                addresses[position] = None
        # The store does not know this claim, so the value is computed and not stored.
        unstored = wit.Outcome_Vacant(Vacancy(self, Address(self.name, "", "", None), Claim([])))
        outcomes = [self._look(address, options.tags, options.unreadable) if address and store.is_available else unstored for address in addresses]
        if all(isinstance(outcome, wit.Outcome_Busy) for outcome in outcomes):
            if is_endless:
                raise RuntimeError(f"the test would wait for ever: it is computing {keys[0]!r} itself")
            store.advance(wit.time_of(options.wait) or 0)
        return outcomes

    def set(self, entries: list[tuple[str, bytes]], options: wit.SetOptions) -> None:
        check_tags(options.tags)
        self.check_expiry(options.expire)
        check_size(sum(len(value) for _, value in entries), 64 << 20, "batch")
        for _, value in entries:
            self.check_value(value)
        for address, (_, value) in zip(self._reach([key for key, _ in entries], options.content), entries):
            self.write(address, value, options.expire, options.tags)

    def ttl(self, keys: list[str], options: wit.EntryOptions) -> list[object]:
        return [_time_to_live(store.entries.get(address)) for address in self._reach(keys, options.content)]

    def delete(self, keys: list[str], options: wit.EntryOptions) -> int:
        addresses = self._addresses(keys, options.content)
        if not addresses:
            return 0
        with store.deleting():
            return sum(map(_remove, addresses))

    @store.deleting()
    def delete_pattern(self, pattern: str) -> int:
        check_size(len(pattern.encode()), 1024, "pattern")
        matcher = _compile(pattern)
        addresses = {*store.entries, *store.claims, *store.failures}
        return sum(_remove(address) for address in addresses if address.cache == self.name and matcher.fullmatch(address.key))

    @store.deleting()
    def clear(self) -> int:
        count = self.delete_pattern("*")
        store.full_at = {bucket: at for bucket, at in store.full_at.items() if bucket.cache != self.name}
        return count

    @store.deleting()
    def invalidate_tag(self, tag: str) -> bool:
        check_tags([tag])
        for address, claim in store.claims.items():
            if address.cache == self.name:
                claim.invalidated.add(tag)
        tagged = [address for address, entry in store.entries.items() if address.cache == self.name and tag in entry.tags]
        for address in tagged:
            store.entries[address].is_invalidated = True
        tagged += [address for address, claim in store.claims.items() if address.cache == self.name and tag in claim.tags]
        tagged += [address for address, (_, _, tags) in store.failures.items() if address.cache == self.name and tag in tags]
        for address in tagged:
            _remove(address)
        return bool(tagged)

    def revise(self, key: str, options: wit.EntryOptions) -> tuple[bytes | None, Revision]:
        revision = Revision(self, self._reach([key], options.content)[0])
        return revision.read(), revision

    def apply(self, key: str, operation: object, options: wit.SetOptions) -> object:
        self.check_expiry(options.expire)
        check_tags(options.tags)
        [address] = self._reach([key], options.content)
        entry = store.entries.get(address)
        if entry is not None and entry.stale_at <= store.now and not entry.is_computed and not isinstance(operation, wit.Operation_Touch):
            entry = None
        if isinstance(operation, wit.Operation_Increment):
            return wit.Applied_Sum(self._increment(address, entry, operation.value, options))
        if isinstance(operation, wit.Operation_SetIfAbsent) and entry is None:
            self.change(address, None, operation.value, options.expire, options.tags)
        elif isinstance(operation, wit.Operation_Touch) and entry is not None:
            if options.expire or self.expire:
                entry.stale_at, entry.gone_at = self._ends(options.expire, _has_stale_period(entry))
                entry.has_default_expiry = False
        else:
            return wit.Applied_Skipped()
        return wit.Applied_Done()

    def limit(self, key: str, action: object, options: wit.TakeOptions) -> wit.LimitOutcome:
        return rates.limit(self.name, key, action, options.rate)

    def check_expiry(self, expire: int | None) -> None:
        check_time(expire, "expiry")
        if expire is not None and self.herd is not None:
            check_time(expire + self.herd.herd_timeout, "expiry with the herd timeout")

    def check_value(self, value: bytes) -> None:
        check_cbor(value, MAX_VALUE, "value")
        if self.value_form() is wit.ValueForm.BYTES:
            check_bytes(value)
        elif self.value_form() is wit.ValueForm.JSON:
            check_json(value)

    def write(
        self, address: Address, value: bytes, expire: int | None, tags: Sequence[str], *, has_stale_period: bool = True, is_computed: bool = False
    ) -> None:
        has_default_expiry = is_computed and expire is None and isinstance(self.options.expire, wit.Expiry_Default)
        if has_default_expiry:
            expire, has_stale_period = COMPUTED_EXPIRY, False
        _remove(address)
        store.entries[address] = Entry(value, *self._ends(expire, has_stale_period), list(tags), is_computed, has_default_expiry)

    def change(self, address: Address, old: Entry | None, value: bytes, expire: int | None, tags: list[str]) -> None:
        """Writes a value that keeps the expiry and the tags of `old`, unless it has its own."""
        self.check_value(value)
        has_stale_period = old is not None and _has_stale_period(old)
        is_computed = old is not None and old.is_computed and has_stale_period
        if old is None:
            self.write(address, value, expire, tags, has_stale_period=False)
        elif old.is_invalidated:
            _remove(address)
        elif expire is not None or old.has_default_expiry:
            self.write(address, value, expire, tags or old.tags, has_stale_period=has_stale_period, is_computed=is_computed)
        else:
            # The result of a refresh is discarded, but no second one begins before its end.
            if address in store.claims:
                store.claims[address].is_voided = True
            store.entries[address] = replace(old, value=value, tags=tags or old.tags, is_computed=is_computed)

    def _ends(self, expire: int | None, has_stale_period: bool) -> tuple[float, float]:
        """When an entry becomes stale, and when it is gone."""
        stale_at = store.now + (expire or self.expire or math.inf)
        return stale_at, stale_at + (self.herd.herd_timeout if self.herd and has_stale_period else 0)

    def _increment(self, address: Address, old: Entry | None, by: int, options: wit.SetOptions) -> int:
        is_ascii = isinstance(self.options.serializer, wit.Stage_None_)
        count = 0 if old is None else _counter(old.value, is_ascii)
        if count is None or not all(-(2**63) <= number < 2**63 for number in (count, count + by)):
            raise InvalidError(f"the value or the sum of {address.key!r} is no signed integer of 64 bits: delete the entry, or use `update`")
        count += by
        expire = options.expire if old is None or old.has_default_expiry else None
        self.change(address, old, encode(str(count).encode() if is_ascii else count), expire, options.tags)
        return count

    def _read(self, address: Address) -> object:
        entry = store.entries.get(address)
        if entry is not None and self.herd is not None and _is_due(address, entry):
            entry.claimed_until = store.now + self.herd.extend_timeout
            return wit.Reading_Miss()
        return wit.Reading_Miss() if entry is None else wit.Reading_Hit(entry.value)

    def _is_unreadable_counter(self, address: Address, unreadable: list[int]) -> bool:
        entry = store.entries.get(address)
        if entry is None or entry.is_computed or zlib.crc32(entry.value) not in unreadable:
            return False
        return _counter(entry.value, isinstance(self.options.serializer, wit.Stage_None_)) is not None

    def _look(self, address: Address, tags: Sequence[str], unreadable: list[int]) -> object:
        if address in store.entries and zlib.crc32(store.entries[address].value) in unreadable:
            del store.entries[address]
        entry = store.entries.get(address)
        if entry is not None and not _is_due(address, entry):
            return wit.Outcome_Hit(entry.value)
        if address in store.failures:
            return wit.Outcome_Failed(store.failures[address][0])
        if address in store.claims:
            return wit.Outcome_Busy()
        store.claims[address] = Claim(list(tags))
        return wit.Outcome_Vacant(Vacancy(self, address, store.claims[address]))

    def _addresses(self, keys: list[str], content: bytes | None) -> list[Address]:
        check_count(len(keys), MAX_BATCH, "entries in one call")
        for key in keys:
            check_key(key)
        if keys and content is not None:
            check_cbor(content, 1 << 20, "content")
            if isinstance(self.options.identity, wit.Stage_None_):
                raise InvalidError("a cache without an identity has no content: leave it out, or choose an identity")
        return [Address(self.name, self.options.version or "", key, content) for key in keys]

    def _address_within_limits(self, key: str, content: bytes | None) -> Address | None:
        try:
            return self._addresses([key], content)[0]
        except LimitError:
            return None

    def _reach(self, keys: list[str], content: bytes | None) -> list[Address]:
        if addresses := self._addresses(keys, content):
            store.reach()
        return addresses


@dataclass
class Vacancy(Resource):
    cache: Cache
    address: Address
    claim: Claim

    @staticmethod
    def fill(values: list[tuple[Vacancy, bytes]], options: wit.FillOptions) -> list[Error | None]:
        return [vacancy._fill(value, options.expire, [*vacancy.claim.tags, *options.tags]) for vacancy, value in values]

    def fail(self, why: str, pause: int | None) -> wit.Failure:
        """As on a platform without settings for failures: it has no pause of its own, and serves no stale value after an error."""
        check_time(pause, "pause after a failure")
        if self._give_back() and store.is_available and pause is not None:
            old = store.entries.get(self.address)
            store.failures[self.address] = (
                why,
                min(store.now + pause, math.inf if old is None else old.gone_at),
                self.claim.tags if old is None else [],
            )
        return wit.Failure(None)

    def __exit__(self, *exception: object) -> None:
        self._give_back()

    def _fill(self, value: bytes, expire: int | None, tags: list[str]) -> Error | None:
        try:
            check_tags(tags)
            self.cache.check_expiry(expire)
            self.cache.check_value(value)
        except Error as error:
            return error
        if self._give_back() and store.is_available and not self.claim.is_voided and self.claim.invalidated.isdisjoint(tags):
            self.cache.write(self.address, value, expire, tags, is_computed=True)
        return None

    def _give_back(self) -> bool:
        """Returns whether the claim was still valid."""
        is_valid = store.claims.get(self.address) is self.claim
        if is_valid:
            del store.claims[self.address]
        return is_valid


@dataclass
class Revision(Resource):
    cache: Cache
    address: Address
    entry: Entry | None = None
    conflicts: int = 0
    guard: Guard | None = None

    def read(self) -> bytes | None:
        self.entry = store.entries.get(self.address)
        return None if self.entry is None else self.entry.value

    def require_held(self, guard: Guard) -> None:
        self.guard = guard

    def commit(self, change: object, options: wit.CommitOptions) -> object:
        if self.guard is not None:
            self.guard.remaining()
        self.cache.check_expiry(options.expire)
        check_tags(options.tags)
        if isinstance(change, wit.Change_Keep):
            return wit.CommitOutcome_Done()
        store.reach()
        if self._has_conflict(change, options):
            self.conflicts += 1
            if self.conflicts >= MAX_CONFLICTS:
                raise unavailable(f"the entry {self.address.key!r} has changed during each attempt: do not write it within its own update")
            return wit.CommitOutcome_Conflict(self.read())
        if isinstance(change, wit.Change_Set):
            self.cache.change(self.address, self.entry, change.value, options.expire, options.tags)
        else:
            _remove(self.address)
        return wit.CommitOutcome_Done()

    def _has_conflict(self, change: object, options: wit.CommitOptions) -> bool:
        old, present = self.entry, store.entries.get(self.address)
        if present is None and old is not None and old.is_invalidated:
            # A host looks at the tags only for a new expiry or new tags. Otherwise the invalidation also ends the new value.
            return (isinstance(change, wit.Change_Set) and options.expire is not None) or options.tags not in ([], old.tags)
        # Each write makes a new object, also one of an equal value.
        return present is not old


def _counter(data: bytes, is_ascii: bool) -> int | None:
    try:
        value = decode_plain(data)
    except Error:
        return None
    if is_ascii:
        return int(value) if isinstance(value, bytes) and re.fullmatch(rb"0|-?[1-9][0-9]{0,18}", value) else None
    return value if type(value) is int else None


def _has_stale_period(entry: Entry) -> bool:
    return entry.stale_at < entry.gone_at


def _is_due(address: Address, entry: Entry) -> bool:
    """Whether the next reader has to recompute the value."""
    return max(entry.stale_at, entry.claimed_until) <= store.now and address not in store.claims and address not in store.failures


def _time_to_live(entry: Entry | None) -> object:
    if entry is None:
        return wit.TimeToLive_Absent()
    return wit.TimeToLive_Persistent() if entry.gone_at == math.inf else wit.TimeToLive_Remaining(int(entry.gone_at - store.now))


def _remove(address: Address) -> bool:
    store.claims.pop(address, None)
    store.failures.pop(address, None)
    return store.entries.pop(address, None) is not None


def _compile(pattern: str) -> re.Pattern[str]:
    """`fnmatch` has neither `\\` nor `[^a]`."""

    def translate_member(member: re.Match[str]) -> str:
        return "-".join(map(re.escape, sorted(end[-1] for end in member.groups() if end)))

    def translate(part: re.Match[str]) -> str:
        if part["members"] is not None:
            members = re.sub(r"(?s)(\\?.)(?:-(\\?.))?", translate_member, part["members"])
            return f"[{part['negation']}{members}]" if members else "." if part["negation"] else "(?!)"
        if part[0] in ("[", "\\"):
            raise InvalidError(f"the pattern {pattern!r} has an unfinished set or escape: finish it")
        return {"*": ".*", "?": "."}.get(part[0], re.escape(part[0][-1]))

    return re.compile(re.sub(r"(?s)\[(?P<negation>\^?)(?P<members>(?:\\.|[^\]\\])*)\]|\\?.", translate, pattern), re.DOTALL)
