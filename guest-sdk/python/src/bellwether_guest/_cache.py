"""Caches, shared by all processes that open them by the same name."""

from __future__ import annotations

import functools
import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, TypeVar, cast, overload

from . import _host
from ._arguments import FOREVER, Duration, integer, millis, optional_millis, text, texts
from ._cached import Decorator, Options, decorate
from ._compute import Computed, Lookup, not_computed
from ._errors import EncodeError, Error, InvalidError
from ._fill import is_refusal, may_take_any
from ._given import encode_set, without_classes
from ._host import call, unwrap
from ._lock import Guard, MultiGuard
from ._types import item_type, return_type
from ._update import Update
from ._values import MISSING, Missing, decode, encode_content, is_exact

T = TypeVar("T")
D = TypeVar("D")
R = TypeVar("R")


@dataclass(frozen=True)
class Herd:
    """Herd protection: when an entry expires, one reader recomputes it, and the others get the stale value."""

    herd_timeout: Duration
    """How long after its expiry an entry is still served while one reader recomputes it."""
    extend_timeout: Duration = 10
    """How long that reader may take before another one is asked."""


class Cache:
    """A named cache with its own entries. It is opened by its first call, so it can be a global variable.

    An option that you leave out is the platform's, and `None` turns `expire` or `herd` off. With `inherit=False`, these two are off unless you
    give them. A stage is the name under which it is registered, or `"none"`.

    Each `version` has its own entries. After a failed computation, nobody tries again for the time `failures`, which replaces the platform's
    settings for failures. With `plain`, every value is stored in the form that all languages share, and comes back as after a `set`, on a miss too.
    Only a cache with `secrets` stores a `SecretStr` of pydantic, or a field with `exclude=True`. They are readable unless the platform encrypts it.

    In the methods, `content` is the data from which a value is computed: the same key with different content is a different entry. `type` is
    what a value is checked against and converted to.
    """

    def __init__(
        self,
        name: str,
        *,
        expire: Duration | Missing | None = MISSING,
        herd: Herd | Missing | None = MISSING,
        identity: str | None = None,
        serializer: str | None = None,
        compressor: str | None = None,
        version: str | int | None = None,
        failures: Duration | None = None,
        plain: bool = False,
        secrets: bool = False,
        inherit: bool = True,
    ) -> None:
        self.name = text(name, "name")
        if not inherit:
            expire, herd = None if expire is MISSING else expire, None if herd is MISSING else herd
        # `MISSING` is the platform's option, and `None` is off.
        self._expire = expire if expire is MISSING else optional_millis(expire)
        self._herd = herd if herd is None or herd is MISSING else (millis(herd.herd_timeout), millis(herd.extend_timeout))
        self._stages = [None if stage is None else text(stage, "stage") for stage in (identity, serializer, compressor)]
        self._version = None if version is None else text(str(version), "version")
        self._failures = None if failures is None else max(millis(failures), 1)
        self._plain, self._secrets = plain, secrets
        self._namespace = (self.name, self._version, identity)

    def __repr__(self) -> str:
        return f"Cache({self.name!r})"

    @overload
    def get_or_compute(
        self,
        key: str,
        compute: Callable[[], Computed[T]],
        *,
        expire: Duration | Callable[[T], Duration | None] | None = ...,
        tags: Iterable[str] = ...,
        content: object = ...,
        type: object = ...,
        wait: Duration | None = ...,
    ) -> T: ...
    @overload
    def get_or_compute(
        self,
        key: str,
        compute: Callable[[], T],
        *,
        expire: Duration | Callable[[T], Duration | None] | None = ...,
        tags: Iterable[str] = ...,
        content: object = ...,
        type: object = ...,
        wait: Duration | None = ...,
    ) -> T: ...
    def get_or_compute(
        self,
        key: str,
        compute: Callable[[], Any],
        *,
        expire: Duration | Callable[[Any], Duration | None] | None = None,
        tags: Iterable[str] = (),
        content: object = MISSING,
        type: object = MISSING,
        wait: Duration | None = None,
    ) -> Any:
        """The value of an entry. If there is none, one caller among all processes computes it, and the others wait or get the stale value.

        `type` is by default the return annotation of `compute`. `expire` can be a function of the value. An exception of `compute` reaches
        this caller, and the next one tries; `ComputeFailedError` has the text of another's. An entry that cannot be read is replaced. While
        the store is unavailable, or if the value cannot be stored, the value is computed and returned all the same.

        `compute` can return `Computed`, to choose the expiry and add tags. After `wait`, a caller that waits for another gets
        `NotAcquiredError`. With `wait`, an outage is an `UnavailableError`.
        """
        wanted = return_type(compute) if type is MISSING else type
        return self._lookup(encode_content(content), tags, wanted, expire, wait).run_one(text(key, "key"), compute)

    # A dictionary is an iterable too, but of its keys. So it comes first.
    @overload
    def get_or_compute_many(
        self,
        keys: Iterable[str],
        compute: Callable[[list[str]], Mapping[str, T]],
        *,
        expire: Duration | None = ...,
        tags: Iterable[str] = ...,
        content: object = ...,
        type: object = ...,
        wait: Duration | None = ...,
    ) -> list[T]: ...
    @overload
    def get_or_compute_many(
        self,
        keys: Iterable[str],
        compute: Callable[[list[str]], Iterable[T]],
        *,
        expire: Duration | None = ...,
        tags: Iterable[str] = ...,
        content: object = ...,
        type: object = ...,
        wait: Duration | None = ...,
    ) -> list[T]: ...
    def get_or_compute_many(
        self,
        keys: Iterable[str],
        compute: Callable[[list[str]], Iterable[Any]],
        *,
        expire: Duration | None = None,
        tags: Iterable[str] = (),
        content: object = MISSING,
        type: object = MISSING,
        wait: Duration | None = None,
    ) -> list[Any]:
        """`get_or_compute` for many entries, in the order of the keys. `type` is that of one value.

        `compute` gets the keys that this caller is to compute, each once, and returns one value for each, as a list or a dictionary. It is
        called again if others give up entries that they were computing.
        """
        if callable(expire):
            raise InvalidError("the values of a batch have one expiry: give seconds or a timedelta")
        wanted = item_type(return_type(compute)) if type is MISSING else type
        return self._lookup(encode_content(content), tags, wanted, expire, wait).run(texts(keys, "key"), compute)

    def cached(
        self,
        *,
        expire: Duration | Callable[[Any], Duration | None] | None = None,
        key: str | None = None,
        tags: Iterable[str] = (),
        ignore: Iterable[str] = (),
        type: object = MISSING,
        wait: Duration | None = None,
    ) -> Decorator:
        """A decorator that calls a function through `get_or_compute`.

        The arguments are the entry's content, as a map by the names of the parameters, except for those in `ignore`. The key is by default
        the function's module and name, and the variables that it captures count too, unless they are in `ignore`. `key` and `tags` can name
        parameters, as in `"user:{id}"`.
        """
        options = Options(expire, None if key is None else text(key, "key"), texts(tags, "tag"), texts(ignore, "parameter"), type, wait)
        return cast(Decorator, lambda function: decorate(self, function, options))

    @overload
    def get(self, key: str, *, type: type[T], content: object = ...) -> T | None: ...
    @overload
    def get(self, key: str, default: D, *, type: type[T], content: object = ...) -> T | D: ...
    @overload
    def get(self, key: str, default: object = ..., *, type: object = ..., content: object = ...) -> Any: ...
    def get(self, key: str, default: object = None, *, type: object = Any, content: object = MISSING) -> Any:
        """The value of an entry, or else `default`. With `herd`, also `default` if this caller has to recompute and `set` a stale value."""
        return self.get_many([key], default, type=type, content=content)[0]

    @overload
    def get_many(self, keys: Iterable[str], *, type: type[T], content: object = ...) -> list[T | None]: ...
    @overload
    def get_many(self, keys: Iterable[str], default: D, *, type: type[T], content: object = ...) -> list[T | D]: ...
    @overload
    def get_many(self, keys: Iterable[str], default: object = ..., *, type: object = ..., content: object = ...) -> list[Any]: ...
    def get_many(self, keys: Iterable[str], default: object = None, *, type: object = Any, content: object = MISSING) -> list[Any]:
        """The values of many entries, in the order of the keys, in one round trip to each node of the store."""
        wit = _host.cache
        options = wit.GetOptions(content=encode_content(content), joined=False, extension=None)
        readings = [unwrap(result) for result in call(self._handle.get, texts(keys, "key"), options)]
        return [decode(reading.value, type) if isinstance(reading, wit.Reading_Hit) else default for reading in readings]

    def set(self, key: str, value: object, *, expire: Duration | None = None, tags: Iterable[str] = (), content: object = MISSING) -> None:
        """Stores a value. `expire` replaces the cache's own expiry."""
        self.set_many({text(key, "key"): value}, expire=expire, tags=tags, content=content)

    def set_many(self, entries: Mapping[str, object], *, expire: Duration | None = None, tags: Iterable[str] = (), content: object = MISSING) -> None:
        """Stores many values, in one round trip to each node of the store. After an error, some of them may be stored."""
        options = _host.cache.SetOptions(content=encode_content(content), expire=optional_millis(expire), tags=texts(tags, "tag"), extension=None)
        keys = [text(key, "key") for key in entries]
        self._write(list(entries.values()), lambda encoded: call(self._handle.set, list(zip(keys, encoded)), options))

    def _write(self, values: list[object], send: Callable[[list[bytes]], R]) -> R:
        """A serializer that refuses the exact form gets the plain one, if that changes no data."""
        encoded = [encode_set(not_computed(value), plain=self._plain, secrets=self._secrets) for value in values]
        if not any(map(is_exact, encoded)):
            return send(encoded)
        refusal = None
        if may_take_any(self._handle):
            try:
                return send(encoded)
            except Error as error:
                if not is_refusal(error):
                    raise
                refusal = error
        try:
            simpler = [without_classes(value, data) if is_exact(data) else data for value, data in zip(values, encoded)]
        except EncodeError as why:
            raise EncodeError(f"{refusal or 'the serializer of the cache keeps no classes'}. Without them, {why}") from None
        if refusal and simpler == encoded:
            raise refusal
        return send(simpler)

    @overload
    def update(
        self,
        key: str,
        function: Callable[[T | None], R],
        *,
        type: type[T],
        guard: Guard | MultiGuard | None = ...,
        expire: Duration | Callable[[Any], Duration | None] | None = ...,
        tags: Iterable[str] = ...,
        content: object = ...,
        allow_none: bool = ...,
        replace: bool = ...,
    ) -> R: ...
    @overload
    def update(
        self,
        key: str,
        function: Callable[[T | D], R],
        default: D,
        *,
        type: type[T],
        guard: Guard | MultiGuard | None = ...,
        expire: Duration | Callable[[Any], Duration | None] | None = ...,
        tags: Iterable[str] = ...,
        content: object = ...,
        allow_none: bool = ...,
        replace: bool = ...,
    ) -> R: ...
    @overload
    def update(
        self,
        key: str,
        function: Callable[[Any], R],
        default: object = ...,
        *,
        type: object = ...,
        guard: Guard | MultiGuard | None = ...,
        expire: Duration | Callable[[Any], Duration | None] | None = ...,
        tags: Iterable[str] = ...,
        content: object = ...,
        allow_none: bool = ...,
        replace: bool = ...,
    ) -> R: ...
    def update(
        self,
        key: str,
        function: Callable[[Any], R],
        default: object = None,
        *,
        type: object = Any,
        guard: Guard | MultiGuard | None = None,
        expire: Duration | Callable[[Any], Duration | None] | None = None,
        tags: Iterable[str] = (),
        content: object = MISSING,
        allow_none: bool = False,
        replace: bool = False,
    ) -> R:
        """Changes an entry without losing the update of another caller. Returns what `function` returned last.

        `function` gets the value, or else `default`, and returns the new value, `KEEP` or `DELETE`. It runs again if the entry has changed
        meanwhile, so it should have no other effects. If it raises an exception, nothing is written. `None` counts as a forgotten `return`,
        unless `allow_none` is true.

        To a reader of the same type, this is a `get` and a `set`. The entry also keeps the fields that `type` does not know, and the stored form
        of what has not changed. If it cannot keep them, or the result would come back changed, the call raises `EncodeError`. With `replace`,
        the entry keeps nothing of the old value.

        With `guard`, a holder that has lost its lock gets `NotHeldError`. The entry keeps its expiry and tags, unless the call has its own.
        `expire` can be a function of the new value, which returns `None` to keep the expiry.
        """
        update = self._update(key, None if callable(expire) else expire, tags, content)
        update.expiry_of = expire if callable(expire) else None
        return cast(R, update.run(function, default, type, guard, allow_none=allow_none, replace=replace))

    def increment(self, key: str, by: int = 1, *, expire: Duration | None = None, tags: Iterable[str] = (), content: object = MISSING) -> int:
        """Adds to a counter, and returns the sum. A missing counter begins at 0, and only then gets `expire`.

        Raises `InvalidError` if the value or the sum is no signed integer of 64 bits.
        """
        return self._update(key, expire, tags, content).increment(integer(by, "increment", -(2**63), 2**63 - 1))

    def touch(self, key: str, *, expire: Duration | None = None, content: object = MISSING) -> bool:
        """Restarts the expiry of an entry, with `expire` or else the cache's. Without both, it stays. Returns false if there is no entry."""
        return self._update(key, expire, (), content).touch()

    def set_if_absent(self, key: str, value: object, *, expire: Duration | None = None, tags: Iterable[str] = (), content: object = MISSING) -> bool:
        """Stores a value unless the entry exists. Returns whether the value was stored."""
        return self._write([value], lambda encoded: self._update(key, expire, tags, content).set_if_absent(*encoded))

    def exists(self, key: str, *, content: object = MISSING) -> bool:
        """Whether the entry exists."""
        return self.ttl(key, content=content) is not None

    def ttl(self, key: str, *, content: object = MISSING) -> float | None:
        """How many seconds the store still keeps an entry, fresh or stale: `math.inf` if it has no expiry, `None` if there is no entry."""
        [ttl] = call(self._handle.ttl, [text(key, "key")], _entry_options(encode_content(content)))
        if isinstance(ttl, _host.cache.TimeToLive_Remaining):
            return float(ttl.value / 1000)
        return math.inf if isinstance(ttl, _host.cache.TimeToLive_Persistent) else None

    def delete(self, key: str, *, content: object = MISSING) -> bool:
        """Deletes an entry. Returns false if there was none."""
        return self.delete_many([key], content=content) > 0

    def delete_many(self, keys: Iterable[str], *, content: object = MISSING) -> int:
        """Deletes many entries and returns how many existed."""
        return self._delete(texts(keys, "key"), encode_content(content))

    def delete_pattern(self, pattern: str) -> int:
        """Deletes the entries whose key matches a pattern as that of Redis' `SCAN`, with any content and version. Returns their number."""
        return int(call(self._handle.delete_pattern, text(pattern, "pattern")))

    def clear(self) -> int:
        """Deletes all entries of all versions and returns how many there were."""
        return int(call(self._handle.clear))

    def invalidate_tag(self, tag: str) -> bool:
        """Ends all entries that have the tag, also those that are being computed. Returns false if no entry can have it."""
        return bool(call(self._handle.invalidate_tag, text(tag, "tag")))

    @functools.cached_property
    def _handle(self) -> Any:
        """Lives as long as this object: a `set` answers the claim of a `get` only through the same handle. It does not prevent reuse."""
        wit, types = _host.cache, _host.types
        expire, herd = types.Expiry_Default(), wit.Herd_Default()
        if self._expire is not MISSING:
            expire = types.Expiry_Never() if self._expire is None else types.Expiry_After(self._expire)
        if self._herd is not MISSING:
            herd = wit.Herd_Off() if self._herd is None else wit.Herd_On(wit.HerdTimeouts(*self._herd))
        return call(wit.Cache.open, self.name, wit.Options(self._version, expire, herd, *map(_stage, self._stages), extension=None))

    def _delete(self, keys: list[str], content: bytes | None) -> int:
        return int(call(self._handle.delete, keys, _entry_options(content)))

    def _update(self, key: str, expire: Duration | None, tags: Iterable[str], content: object) -> Update:
        options = _host.cache.CommitOptions(expire=optional_millis(expire), tags=texts(tags, "tag"), extension=None)
        return Update(self._handle, self.name, text(key, "key"), _entry_options(encode_content(content)), options, self._plain, self._secrets)

    def _lookup(
        self,
        content: bytes | None,
        tags: Iterable[str],
        wanted: object,
        expire: Duration | Callable[[Any], Duration | None] | None,
        wait: Duration | None,
    ) -> Lookup:
        known, time = texts(tags, "tag"), FOREVER if wait is None else millis(wait)
        return Lookup(self._handle, self.name, self._namespace, content, known, wanted, expire, self._failures, self._plain, self._secrets, time)


def _stage(name: str | None) -> Any:
    if name is None:
        return _host.cache.Stage_Default()
    return _host.cache.Stage_None_() if name == "none" else _host.cache.Stage_Named(name)


def _entry_options(content: bytes | None) -> Any:
    return _host.cache.EntryOptions(content=content, extension=None)
