"""Caches, shared by all processes that open them by the same name."""

from __future__ import annotations

import functools
import inspect
import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, ParamSpec, Protocol, TypeVar, cast, overload

from . import _host
from ._arguments import Duration, millis, optional_millis, text, texts
from ._compute import Lookup
from ._errors import InvalidError
from ._host import call, unwrap
from ._values import MISSING, decode, encode, encode_content, item_type, return_type

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
D = TypeVar("D")
P = ParamSpec("P")


@dataclass(frozen=True)
class Herd:
    """Herd protection: when an entry expires, one reader recomputes it, and the others get the stale value."""

    herd_timeout: Duration
    """How long after its expiry an entry is still served while one reader recomputes it."""
    extend_timeout: Duration = 10
    """How long that reader may take before another one is asked."""


class CachedFunction(Protocol[P, T_co]):
    """A function with the decorator `Cache.cached`."""

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> T_co: ...

    def delete(self, *args: P.args, **kwargs: P.kwargs) -> bool:
        """Deletes the entry for these arguments. Returns false if there was none."""


class Cache:
    """A named cache with its own entries. It is opened by its first call, so it can be a global variable.

    Without `expire`, `herd` and stages it has the platform's options; any of them replaces all of those. A stage is the name under which it
    is registered, or `"none"`. Each `version` has its own entries. After a failed computation, nobody tries again for the time `failures`,
    which replaces the platform's settings for failures.

    In the methods, `content` is the data from which a value is computed: the same key with different content is a different entry. `type` is
    what a value is checked against and converted to.
    """

    def __init__(
        self,
        name: str,
        *,
        expire: Duration | None = None,
        herd: Herd | None = None,
        identity: str | None = None,
        serializer: str | None = None,
        compressor: str | None = None,
        version: str | int | None = None,
        failures: Duration | None = None,
    ) -> None:
        self.name = text(name, "name")
        self._expire = optional_millis(expire)
        self._herd = None if herd is None else (millis(herd.herd_timeout), millis(herd.extend_timeout))
        self._stages = [None if stage is None else text(stage, "stage") for stage in (identity, serializer, compressor)]
        self._version = None if version is None else text(str(version), "version")
        self._failures = None if failures is None else max(millis(failures), 1)
        self._namespace = (self.name, self._version, identity)

    def __repr__(self) -> str:
        return f"Cache({self.name!r})"

    def get_or_compute(
        self,
        key: str,
        compute: Callable[[], T],
        *,
        expire: Duration | Callable[[T], Duration | None] | None = None,
        tags: Iterable[str] = (),
        content: object = MISSING,
        type: object = MISSING,
    ) -> T:
        """The value of an entry. If there is none, one caller among all processes computes it, and the others wait or get the stale value.

        `type` is by default the return annotation of `compute`. `expire` can be a function of the value. An exception of `compute` reaches
        this caller, and the next one tries; `ComputeFailedError` has the text of another's. An entry that cannot be read is replaced. While
        the store is unavailable, or if the value cannot be stored, the value is computed and returned all the same.
        """
        wanted = return_type(compute) if type is MISSING else type
        return cast(T, self._lookup(content, tags, wanted, expire).run([text(key, "key")], lambda _: [compute()])[0])

    def get_or_compute_many(
        self,
        keys: Iterable[str],
        compute: Callable[[list[str]], Iterable[T]],
        *,
        expire: Duration | None = None,
        tags: Iterable[str] = (),
        content: object = MISSING,
        type: object = MISSING,
    ) -> list[T]:
        """`get_or_compute` for many entries, in the order of the keys. `type` is that of one value.

        `compute` gets the keys that this caller is to compute, each once, and returns one value for each, as a list or a dictionary. It is
        called again if others give up entries that they were computing.
        """
        if callable(expire):
            raise InvalidError("the values of a batch have one expiry: give seconds or a timedelta")
        wanted = item_type(return_type(compute)) if type is MISSING else type
        return self._lookup(content, tags, wanted, expire).run(texts(keys, "key"), compute)

    def cached(
        self,
        *,
        expire: Duration | Callable[[Any], Duration | None] | None = None,
        key: str | None = None,
        tags: Iterable[str] = (),
        ignore: Iterable[str] = (),
        type: object = MISSING,
    ) -> Callable[[Callable[P, T]], CachedFunction[P, T]]:
        """A decorator that calls a function through `get_or_compute`.

        The arguments are the entry's content, as a map by the names of the parameters, except for those in `ignore`. The key is by default
        the function's module and name. `key` and `tags` can name parameters, as in `"user:{id}"`.
        """
        tag_patterns, ignored = texts(tags, "tag"), texts(ignore, "parameter")

        def decorate(function: Callable[P, T]) -> CachedFunction[P, T]:
            name, signature = f"{function.__module__}.{function.__qualname__}", inspect.signature(function)
            if inspect.iscoroutinefunction(function):
                raise InvalidError(f"{name} is asynchronous, and caches are not: cache an ordinary function")
            if unknown := [parameter for parameter in ignored if parameter not in signature.parameters]:
                raise InvalidError(f"{name} has no parameter `{unknown[0]}`: remove it from `ignore`")
            # Resolved by the first call, because the annotation can name a class that is defined later.
            wanted = functools.cache(lambda: return_type(function) if type is MISSING else type)

            def entry(args: Any, kwargs: Any) -> tuple[str, dict[str, Any], list[str]]:
                bound = signature.bind(*args, **kwargs)
                bound.apply_defaults()
                given = bound.arguments
                content = {parameter: value for parameter, value in given.items() if parameter not in ignored}
                return name if key is None else key.format_map(given), content, [tag.format_map(given) for tag in tag_patterns]

            @functools.wraps(function)
            def cached_function(*args: P.args, **kwargs: P.kwargs) -> T:
                key, content, tags = entry(args, kwargs)
                lookup = self._lookup(content, tags, wanted(), expire)
                return cast(T, lookup.run([text(key, "key")], lambda _: [function(*args, **kwargs)])[0])

            def delete(*args: P.args, **kwargs: P.kwargs) -> bool:
                key, content, _ = entry(args, kwargs)
                return self.delete(key, content=content)

            # An attribute of a function, and no class, so that methods are bound as usual.
            vars(cached_function)["delete"] = delete
            return cast("CachedFunction[P, T]", cached_function)

        return decorate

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
        call(self._handle.set, [(text(key, "key"), encode(value)) for key, value in entries.items()], options)

    def exists(self, key: str, *, content: object = MISSING) -> bool:
        """Whether the entry exists."""
        return self.ttl(key, content=content) is not None

    def ttl(self, key: str, *, content: object = MISSING) -> float | None:
        """How many seconds the store still keeps an entry, fresh or stale: `math.inf` if it has no expiry, `None` if there is no entry."""
        [ttl] = call(self._handle.ttl, [text(key, "key")], _entry_options(content))
        if isinstance(ttl, _host.cache.TimeToLive_Remaining):
            return float(ttl.value / 1000)
        return math.inf if isinstance(ttl, _host.cache.TimeToLive_Persistent) else None

    def delete(self, key: str, *, content: object = MISSING) -> bool:
        """Deletes an entry. Returns false if there was none."""
        return self.delete_many([key], content=content) > 0

    def delete_many(self, keys: Iterable[str], *, content: object = MISSING) -> int:
        """Deletes many entries and returns how many existed."""
        return int(call(self._handle.delete, texts(keys, "key"), _entry_options(content)))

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
        if any(option is not None for option in (self._expire, self._herd, *self._stages)):
            expire = types.Expiry_Never() if self._expire is None else types.Expiry_After(self._expire)
            herd = wit.Herd_Off() if self._herd is None else wit.Herd_On(wit.HerdTimeouts(*self._herd))
        return call(wit.Cache.open, self.name, wit.Options(self._version, expire, herd, *map(_stage, self._stages), extension=None))

    def _lookup(self, content: object, tags: Iterable[str], wanted: object, expire: Duration | Callable[[Any], Duration | None] | None) -> Lookup:
        # A fixed time is checked before anything is computed.
        fixed = None if callable(expire) else optional_millis(expire)

        def expire_of(value: object) -> int | None:
            return optional_millis(expire(value)) if callable(expire) else fixed

        return Lookup(self._handle, self.name, self._namespace, encode_content(content), texts(tags, "tag"), wanted, expire_of, self._failures)


def _stage(name: str | None) -> Any:
    if name is None:
        return _host.cache.Stage_Default()
    return _host.cache.Stage_None_() if name == "none" else _host.cache.Stage_Named(name)


def _entry_options(content: object) -> Any:
    return _host.cache.EntryOptions(content=encode_content(content), extension=None)
