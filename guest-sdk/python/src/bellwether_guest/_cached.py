"""The functions and methods that `Cache.cached` returns."""

from __future__ import annotations

import functools
import inspect
import types
import warnings
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Protocol, TypeVar, overload

from ._arguments import Duration, text
from ._compute import Computed
from ._contents import describe
from ._errors import EncodeError, InvalidError
from ._keys import Mark, NoKey, captured_names, encode_described, function_name, holder
from ._types import annotation, return_type
from ._values import MISSING, encode

if TYPE_CHECKING:
    from ._cache import Cache

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
P = ParamSpec("P")

# The key of a function's mark among the arguments. No parameter can have this name.
_MARK = "<function>"


class CachedFunction(Protocol[P, T_co]):
    """A function with the decorator `Cache.cached`."""

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> T_co: ...

    def delete(self, *args: P.args, **kwargs: P.kwargs) -> bool:
        """Deletes the entry for these arguments. Returns false if there was none."""


class CachedMethod(CachedFunction[Concatenate[Any, P], T_co], Protocol[P, T_co]):
    """A method with the decorator `Cache.cached`. `P` has its parameters after `self`."""

    @overload
    def __get__(self, instance: None, owner: type | None = None, /) -> CachedFunction[Concatenate[Any, P], T_co]: ...
    @overload
    def __get__(self, instance: object, owner: type | None = None, /) -> CachedFunction[P, T_co]: ...


# A type checker knows methods from functions only by the name of their first parameter.
class _Method(Protocol[P, T_co]):
    def __call__(_, /, self: Any, *args: P.args, **kwargs: P.kwargs) -> T_co: ...


class _ClassMethod(Protocol[P, T_co]):
    def __call__(self, /, cls: Any, *args: P.args, **kwargs: P.kwargs) -> T_co: ...


class Decorator(Protocol):
    @overload
    def __call__(self, function: _Method[P, Computed[T]], /) -> CachedMethod[P, T]: ...
    @overload
    def __call__(self, function: _Method[P, T], /) -> CachedMethod[P, T]: ...
    @overload
    def __call__(self, function: _ClassMethod[P, Computed[T]], /) -> CachedFunction[P, T]: ...
    @overload
    def __call__(self, function: _ClassMethod[P, T], /) -> CachedFunction[P, T]: ...
    @overload
    def __call__(self, function: Callable[P, Computed[T]], /) -> CachedFunction[P, T]: ...
    @overload
    def __call__(self, function: Callable[P, T], /) -> CachedFunction[P, T]: ...


@dataclass(frozen=True)
class Options:
    """The arguments of `Cache.cached`."""

    expire: Duration | Callable[[Any], Duration | None] | None
    key: str | None
    tags: list[str]
    ignored: list[str]
    wanted: object
    wait: Duration | None


def decorate(cache: Cache, function: Any, options: Options) -> Any:
    if isinstance(function, staticmethod):
        return staticmethod(decorate(cache, function.__func__, options))
    if isinstance(function, classmethod):
        return _Cached(_Entries(cache, function.__func__, options), is_of_class=True)
    return _Cached(_Entries(cache, function, options), is_of_class=False)


class _Entries:
    """The entries of one function."""

    def __init__(self, cache: Cache, function: Any, options: Options) -> None:
        self._cache, self.function, self._options = cache, function, options
        self._name = function_name(function)
        if inspect.iscoroutinefunction(function):
            raise InvalidError(f"{self._name} is asynchronous, and caches are not: cache an ordinary function")
        try:
            self._signature = inspect.signature(function)
        except (TypeError, ValueError) as why:
            raise InvalidError(f"{self._name} has no known parameters ({why}): cache a function that calls it") from None
        if unknown := [name for name in options.ignored if name not in self._signature.parameters and name not in captured_names(function)]:
            raise InvalidError(f"{self._name} has no parameter `{unknown[0]}`: remove it from `ignore`")
        self._mark = Mark(function, cache._namespace, options.ignored) if options.key is None else None
        self._first = next(iter(self._signature.parameters), None)

    def call(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        given = self._bind(args, kwargs)
        if (content := self._content(given)) is None:
            result = self.function(*args, **kwargs)
            return result.value if isinstance(result, Computed) else result
        tags = [self._fill(tag, given) for tag in self._options.tags]
        lookup = self._cache._lookup(content, tags, self._wanted, self._options.expire, self._options.wait)
        return lookup.run_one(self._key(given), lambda: self.function(*args, **kwargs))

    def delete(self, /, *args: Any, **kwargs: Any) -> bool:
        """Deletes the entry for these arguments. Returns false if there was none."""
        # `classmethod` and other decorators around a method pass `delete` on without binding it.
        if self._is_method and self._first not in kwargs and not self._has_receiver(args, kwargs):
            if self._first not in self._options.ignored:
                raise InvalidError(f"`delete` of {self._name} does not know `{self._first}`: give it as the first argument")
            args = (None, *args)
        return self._delete(args, kwargs)

    def delete_of(self, receiver: object, /, *args: Any, **kwargs: Any) -> bool:
        """`object.method.delete(2)`, which can also be written `object.method.delete(object, 2)`."""
        is_given = self._fits(args, kwargs) and (not self._fits((receiver, *args), kwargs) or (bool(args) and args[0] is receiver))
        return self._delete(args if is_given and (self._has_receiver(args, kwargs) or self._first in kwargs) else (receiver, *args), kwargs)

    def _delete(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        given = self._bind(args, kwargs)
        content = self._content(given)
        return content is not None and self._cache._delete([self._key(given)], content) > 0

    def _has_receiver(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        """Whether the first argument is an object of the method's class, that class, or `None` in their place."""
        if not args or args[0] is None:
            return bool(args) and self._fits(args, kwargs)
        kind = args[0] if isinstance(args[0], type) else type(args[0])
        return self._owner is None or any(base.__qualname__ == self._owner for base in kind.__mro__)

    def _fits(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        try:
            self._signature.bind(*args, **kwargs)
        except TypeError:
            return False
        return True

    def _bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        bound = self._signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return bound.arguments

    def _key(self, given: dict[str, Any]) -> str:
        return text(self._name if self._options.key is None else self._fill(self._options.key, given), "key")

    def _fill(self, pattern: str, given: dict[str, Any]) -> str:
        try:
            return pattern.format_map(given)
        except (AttributeError, LookupError, ValueError) as why:
            raise InvalidError(f"{pattern!r} does not fit the arguments of {self._name} ({why!r}): name its parameters in the braces") from why

    def _content(self, given: dict[str, Any]) -> bytes | None:
        """`None` for a call that cannot have an entry."""
        try:
            mark = self._mark and self._mark.digest()
            content = {name: self._described(name, value) for name, value in given.items() if name not in self._options.ignored}
            return encode_described(content | {_MARK: mark} if mark else content)
        except NoKey as why:
            warnings.warn(f"{self._name} is not cached: {why}", RuntimeWarning)
            return None
        except ValueError as why:
            raise EncodeError(f"the arguments of {self._name} cannot be a part of a key: {why}") from why

    def _described(self, name: str, value: Any) -> Any:
        is_receiver = name == self._first and type(value).__qualname__ == self._owner
        try:
            return describe(value, type(value) if is_receiver else self._declared[name])
        except (EncodeError, TypeError, ValueError) as why:
            remedy = f'Give `ignore=["{name}"]`, and a `key=` that names the parts of it that count, as in "{{{name}.id}}"'
            try:
                encode(value)
            except EncodeError:
                raise EncodeError(f"the argument `{name}` of {self._name} cannot be a part of a key: {why}. {remedy}") from why
            raise NoKey(f"its argument `{name}` has data that cannot be a part of a key: {why}. {remedy}") from why

    @functools.cached_property
    def _is_method(self) -> bool:
        if self._owner is None or self._first in ("self", "cls"):
            return self._owner is not None
        # A local class cannot be asked which of its methods are static.
        return self._first in self._options.ignored and "<locals>" not in self._owner and not isinstance(holder(self.function), staticmethod)

    @functools.cached_property
    def _owner(self) -> str | None:
        """The qualified name of the class in whose body the function is."""
        owner = getattr(self.function, "__qualname__", "").rpartition(".")[0]
        return owner if owner and not owner.endswith("<locals>") and not inspect.ismethod(self.function) else None

    # The first call resolves the annotations, because they can name a class that is defined later.
    @functools.cached_property
    def _wanted(self) -> Any:
        return return_type(self.function) if self._options.wanted is MISSING else self._options.wanted

    @functools.cached_property
    def _declared(self) -> dict[str, Any]:
        declared = {}
        for name, parameter in self._signature.parameters.items():
            try:
                own = annotation(self.function, name)
            except Exception:  # noqa: BLE001 - an annotation can be any expression, and all arguments are told apart without one too
                own = Any
            kinds: dict[object, Any] = {parameter.VAR_POSITIONAL: (tuple, (own, ...)), parameter.VAR_KEYWORD: (dict, (str, own))}
            declared[name] = types.GenericAlias(*kinds[parameter.kind]) if parameter.kind in kinds else own
        return declared


class _Cached:
    """A cached function. In a class it binds `delete` along with the call."""

    def __init__(self, entries: _Entries, *, is_of_class: bool) -> None:
        functools.update_wrapper(self, entries.function, updated=() if isinstance(entries.function, type) else ("__dict__",))
        # In the object's dictionary, which `functools.wraps` of a decorator around this one copies.
        self._entries, self._is_of_class, self.delete = entries, is_of_class, entries.delete

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self._entries.call(args, kwargs)

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        receiver = (owner or type(instance)) if self._is_of_class else instance
        return self if receiver is None else _Bound(self, receiver)

    def __reduce__(self) -> str:
        """`copy` and `pickle` take it by its name, as they take a function."""
        return str(vars(self)["__qualname__"])


class _Bound:
    """A cached method of one object."""

    __slots__ = ("__func__", "__self__")

    def __init__(self, function: _Cached, receiver: object) -> None:
        self.__func__, self.__self__ = function, receiver

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.__func__(self.__self__, *args, **kwargs)

    def delete(self, /, *args: Any, **kwargs: Any) -> bool:
        return self.__func__._entries.delete_of(self.__self__, *args, **kwargs)

    @property
    def __wrapped__(self) -> Any:
        return types.MethodType(self.__func__._entries.function, self.__self__)

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "__func__"), name)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Bound) and self.__func__ is other.__func__ and self.__self__ is other.__self__

    def __hash__(self) -> int:
        return hash((self.__func__, id(self.__self__)))
