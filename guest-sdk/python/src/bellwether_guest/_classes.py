"""The classes that the SDK can take apart without a loss, and put together again. Values and arguments both rest on this."""

from __future__ import annotations

import dataclasses
import enum
import functools
import importlib
import re
import sys
import types
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from datetime import timezone
from itertools import chain
from operator import methodcaller
from typing import Any, NamedTuple

from . import _models

# The tag of CBOR for an object: an array of the name of its class, and its parts.
OBJECT_TAG = 27

# CBOR tells these apart, and holds all of each.
SCALARS = frozenset({type(None), bool, int, float, str, bytes})
PLAIN = SCALARS | {list, dict}

# A value that contains itself must end in an error before the stack of a component does in a trap.
MAX_DEPTH = 100

# The size of the caches of what is known about types. It has a bound, because a function can define new classes in each call.
CACHED_TYPES = 1024


class UnnamedClass(LookupError):
    """An object's class is not among those that the requested type names."""

    def __init__(self, name: str) -> None:
        super().__init__(f"a {name} cannot be read back without its type: name it in the annotation of the function's result, or give `type=`")
        self.name = name


class _Recipe(NamedTuple):
    split: Callable[[Any], Iterable[Any]]
    build: Callable[[Any, list[Any]], Any] = lambda kind, parts: kind(*parts)


def _flat(pairs: Iterable[tuple[Any, Any]]) -> list[Any]:
    return [part for pair in pairs for part in pair]


def _paired(parts: list[Any]) -> dict[Any, Any]:
    return dict(zip(parts[::2], parts[1::2], strict=True))


def _zone(at: Any) -> Any:
    """pydantic parses an offset into a class of its own, which equals that of the standard library."""
    return timezone(at.utcoffset()) if name_of(type(at.tzinfo)) == "pydantic_core._pydantic_core.TzInfo" else at.tzinfo


def _split_response(response: Any) -> list[Any]:
    if not response.is_sequence or response._on_close:
        raise TypeError("a response that is streamed, or has `call_on_close`, cannot be repeated: return its body")
    return [response.get_data(), response.status, _flat(response.headers)]


def _build_response(kind: Any, parts: list[Any]) -> Any:
    body, status, headers = parts
    response = kind(body, status)
    response.headers.clear()
    response.headers.extend(zip(headers[::2], headers[1::2], strict=True))
    return response


FACTORIES = {kind.__name__: kind for kind in (bool, dict, float, int, list, set, str)}

_ITEMS = _Recipe(iter, lambda kind, parts: kind(parts))
_SET = _Recipe(lambda items: sorted(items, key=repr), _ITEMS.build)
# Not `items` of a subclass, which can hide values, as that of Werkzeug's `MultiDict` does.
_MAP = _Recipe(lambda entries: _flat(dict.items(entries)), lambda kind, parts: kind(_paired(parts)))
_TEXT = _Recipe(lambda value: [str(value)])
_STR = _Recipe(lambda value: [str.__str__(value)])
_BYTES = _Recipe(lambda value: [bytes(memoryview(value))])
_RESPONSE = _Recipe(_split_response, _build_response)

# By their names, so that no module is imported for this table.
_RECIPES: dict[str, _Recipe] = {
    "builtins.bytearray": _BYTES,
    "builtins.bytes": _BYTES,
    "builtins.complex": _Recipe(lambda number: [number.real, number.imag]),
    "builtins.dict": _MAP,
    "builtins.float": _Recipe(lambda number: [float.__float__(number)]),
    "builtins.frozenset": _SET,
    "builtins.int": _Recipe(lambda number: [int.__int__(number)]),
    "builtins.list": _ITEMS,
    "builtins.range": _Recipe(lambda numbers: [numbers.start, numbers.stop, numbers.step]),
    "builtins.set": _SET,
    "builtins.str": _STR,
    "builtins.tuple": _ITEMS,
    "collections.Counter": _MAP,
    "collections.OrderedDict": _Recipe(lambda entries: _flat(entries.items()), _MAP.build),
    "collections.defaultdict": _Recipe(
        lambda entries: [next((name for name, kind in FACTORIES.items() if kind is entries.default_factory), entries.default_factory), {**entries}],
        lambda kind, parts: kind(parts[0] and FACTORIES[parts[0]], parts[1]),
    ),
    "collections.deque": _Recipe(lambda items: [list(items), items.maxlen]),
    "datetime.date": _Recipe(lambda day: [day.year, day.month, day.day]),
    "datetime.datetime": _Recipe(
        lambda at: [at.year, at.month, at.day, at.hour, at.minute, at.second, at.microsecond, _zone(at), at.fold],
        lambda kind, parts: kind(*parts[:-1], fold=parts[-1]),
    ),
    "datetime.time": _Recipe(
        lambda at: [at.hour, at.minute, at.second, at.microsecond, _zone(at), at.fold], lambda kind, parts: kind(*parts[:-1], fold=parts[-1])
    ),
    "datetime.timedelta": _Recipe(lambda time: [time.days, time.seconds, time.microseconds]),
    "datetime.timezone": _Recipe(lambda zone: zone.__getinitargs__()),
    "decimal.Decimal": _TEXT,
    "flask.wrappers.Response": _RESPONSE,
    "fractions.Fraction": _Recipe(lambda number: [number.numerator, number.denominator]),
    **{f"ipaddress.IPv{version}{kind}": _TEXT for version in "46" for kind in ("Address", "Interface", "Network")},
    "markupsafe.Markup": _STR,
    **{f"pathlib.{kind}Path": _TEXT for kind in ("Posix", "PurePosix", "PureWindows", "Windows")},
    "re.Pattern": _Recipe(lambda pattern: [pattern.pattern, pattern.flags], lambda _, parts: re.compile(*parts)),
    "types.SimpleNamespace": _Recipe(lambda names: [vars(names)], lambda kind, parts: kind(**parts[0])),
    "uuid.UUID": _TEXT,
    "werkzeug.wrappers.response.Response": _RESPONSE,
    "zoneinfo.ZoneInfo": _Recipe(lambda zone: [zone.key]),
}


def name_of(kind: Any) -> str:
    # The classes of `pathlib` are in a private module in Python 3.13 only.
    return f"{kind.__module__}.{kind.__qualname__}".replace("pathlib._local.", "pathlib.")


def split(value: Any) -> list[Any] | None:
    """All data of an object besides its class, or `None` if the SDK does not know where that is."""
    kind: Any = type(value)
    if recipe := _RECIPES.get(name_of(kind)):
        return list(recipe.split(value))
    if issubclass(kind, enum.Enum):
        return [value.value if isinstance(value, enum.Flag) else value.name]
    if _models.is_model(kind):
        return _models.split(value)
    if _models.is_wrapper(kind):
        return [_models.unwrap(value)]
    if base := _known_base(kind):
        return [list(_RECIPES[name_of(base)].split(value)), attributes(value)]
    return [attributes(value)] if dataclasses.is_dataclass(kind) else None


def has_own_factory(value: Any) -> bool:
    """Whether it is a `defaultdict` that cannot be put together again."""
    return type(value) is defaultdict and value.default_factory not in (None, *FACTORIES.values())


def attributes(value: Any) -> dict[str, Any]:
    """What an object has in its dictionary and its slots, without what its class can compute again."""
    kind: type = type(value)
    layout = _layout(kind)
    found = dict(getattr(value, "__dict__", ()))
    for name in layout.other_slots:
        if hasattr(value, name):
            found[name] = getattr(value, name)
    # A field that has its default can be missing from the object.
    for name in field_names(kind):
        found[name] = getattr(value, name)
    return {name: found[name] for name in sorted(found) if name in layout.data_fields or not _is_derived(kind, name)}


@functools.lru_cache(CACHED_TYPES)
def field_names(kind: type) -> tuple[str, ...]:
    return tuple(field.name for field in dataclasses.fields(kind)) if dataclasses.is_dataclass(kind) else ()


def hidden_attributes(record: Any) -> dict[str, Any]:
    """The attributes of a dataclass that are no fields."""
    kind: type = type(record)
    layout = _layout(kind)
    if layout.is_ordinary_dataclass and layout.data_fields.issuperset(getattr(record, "__dict__", ())):
        return {}
    fields = set(field_names(kind))
    return {name: value for name, value in attributes(record).items() if name not in fields}


def can_build(kind: type) -> bool:
    is_record = dataclasses.is_dataclass(kind) and _known_base(kind) is None
    return name_of(kind) in _RECIPES or is_record or _is_found_by_name(kind) or _models.is_model(kind) or _models.is_wrapper(kind)


def build(name: str, parts: list[Any], named: Mapping[str, type]) -> Any:
    """The opposite of `split`. An entry must not choose code to run, so nothing else is imported, and dataclasses have to be in `named`."""
    if recipe := _RECIPES.get(name):
        return _quietly(name, lambda: recipe.build(_imported_class(name), parts))
    kind: Any = named.get(name) or _models.find(name, named, name_of) or _loaded_class(name)
    if _models.is_model(kind):
        return _models.build(kind, parts)
    if _models.is_wrapper(kind):
        return _quietly(name, lambda: kind(*parts))
    if issubclass(kind, enum.Enum):
        return _quietly(name, lambda: kind(parts[0]) if issubclass(kind, enum.Flag) else kind[parts[0]])
    if issubclass(kind, tuple):
        value = kind._make(parts[0])
    elif missing := [field.name for field in dataclasses.fields(kind) if field.name not in parts[-1]]:
        raise TypeError(f"field `{missing[0]}` is missing")
    else:
        value = object.__new__(kind)
    for attribute, item in parts[-1].items():
        # The class can be frozen.
        object.__setattr__(value, attribute, item)
    return value


def _quietly(name: str, make: Callable[[], Any]) -> Any:
    try:
        return make()
    except (ArithmeticError, LookupError, ValueError) as why:
        # Its own text can have the value.
        raise ValueError(f"it has data that {name} refuses with a {type(why).__name__}") from None


def is_plain(value: Any) -> bool:
    """Whether it consists of scalars, lists and dictionaries. It takes a whole level at a time, which keeps most of the work out of Python."""
    level: list[Any] = [value]
    for _ in range(MAX_DEPTH):
        kinds = set(map(type, level))
        if kinds <= SCALARS or not kinds <= PLAIN:
            return kinds <= SCALARS
        # Each once, or the levels of a value that contains itself would grow without a bound.
        lists, maps = ({id(item): item for item in level if type(item) is kind}.values() if kind in kinds else () for kind in (list, dict))
        level = list(chain.from_iterable(chain(lists, maps, map(methodcaller("values"), maps))))
    return False


def is_same(one: Any, other: Any) -> bool:
    """Stricter than `==`: classes, the order of dictionaries and hidden data count, and NaN is itself."""
    return _are_same((one,), (other,))


def _are_same(ones: Iterable[Any], others: Iterable[Any]) -> bool:
    """Both have the same length. A scalar costs no call."""
    for one, other in zip(ones, others):
        kind: Any = type(one)
        if kind is not type(other):
            return False
        if kind is float:
            # Only the text tells the two zeros apart.
            same = (one == other and one != 0) or repr(one) == repr(other)
        elif kind in SCALARS:
            same = one == other
        elif kind is dict:
            same = len(one) == len(other) and _are_same(one, other) and _are_same(one.values(), other.values())
        elif kind is list or kind is tuple:
            same = len(one) == len(other) and _are_same(one, other)
        else:
            same = one is other or _is_same_object(one, other)
        if not same:
            return False
    return True


def _is_same_object(one: Any, other: Any) -> bool:
    kind: type = type(one)
    layout = _layout(kind)
    fields = layout.data_fields
    if layout.is_ordinary_dataclass and fields.issuperset(getattr(one, "__dict__", ())) and fields.issuperset(getattr(other, "__dict__", ())):
        names = field_names(kind)
        return _are_same([getattr(one, name) for name in names], [getattr(other, name) for name in names])
    parts = split(one)
    # `==` of an unknown class, such as an array, need not return a truth value.
    return (one == other) is True if parts is None else is_same(parts, split(other))


class _Layout(NamedTuple):
    """Where the objects of a class have their data."""

    # The fields that the class cannot compute again.
    data_fields: frozenset[str]
    # The slots that are no fields.
    other_slots: list[str]
    # Whether the data are exactly the fields, unless the object's dictionary has more.
    is_ordinary_dataclass: bool


@functools.lru_cache(CACHED_TYPES)
def _layout(kind: type) -> _Layout:
    base, names = _known_base(kind), field_names(kind)
    owners = [vars(owner) for owner in kind.__mro__ if owner not in (base or object).__mro__ and "__slots__" in vars(owner)]
    slots = [name for owner in owners for name, slot in owner.items() if isinstance(slot, types.MemberDescriptorType) and name not in names]
    fields = frozenset(name for name in names if not _is_derived(kind, name))
    is_special = base is not None or issubclass(kind, enum.Enum) or slots or len(fields) < len(names)
    return _Layout(fields, slots, dataclasses.is_dataclass(kind) and not is_special)


def _is_derived(kind: type, name: str) -> bool:
    return name == "__orig_class__" or isinstance(getattr(kind, name, None), functools.cached_property)


@functools.cache
def _imported_class(name: str) -> Any:
    module, _, own = name.rpartition(".")
    return getattr(importlib.import_module(module), own)


@functools.lru_cache(CACHED_TYPES)
def _known_base(kind: type) -> type | None:
    return next((base for base in kind.__mro__ if name_of(base) in _RECIPES), None)


def _is_found_by_name(kind: Any) -> bool:
    return isinstance(kind, type) and (issubclass(kind, enum.Enum) or (issubclass(kind, tuple) and hasattr(kind, "_fields")))


def _loaded_class(name: str) -> Any:
    """An enum or a named tuple of a module that is imported already."""
    path = name.split(".")
    for cut in range(1, len(path)):
        found: Any = sys.modules.get(".".join(path[:cut]))
        for part in path[cut:]:
            found = getattr(found, "__dict__", {}).get(part)
        if _is_found_by_name(found):
            return found
    raise UnnamedClass(path[-1])
