"""Finds the part of an export's result that the bindings will refuse. The checks are put together during the build, so a call only runs them."""

from __future__ import annotations

import dataclasses
import enum
import functools
import inspect
import operator
import re
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from types import FunctionType, MemberDescriptorType, NoneType, UnionType
from typing import Any, Union, get_args, get_origin, get_type_hints

# Returns the path within the value and its problem, such as "[2].total has the type str: give int". It is empty if the value fits.
Check = Callable[[Any], str]

# A function or a field of the WIT, and its type without the `result`, `option` and `list` around it.
_DECLARATION = re.compile(r"([\w-]+)\s*:\s*(func\s*\([^)]*\)\s*->\s*)?(?:(?:result|option|list)\s*<\s*)*%?([\w-]+)")

# Checking is slower than the bindings are, so a long list would cost a call its deadline.
_CHECKED_ITEMS = 256


class ResultChecks:
    def __init__(self, wit: str) -> None:
        self._made: dict[object, Check] = {}
        # The bindings call every integer `int`, so only the WIT has its range.
        self._declared: dict[tuple[str, bool], set[str]] = defaultdict(set)
        for file in Path(wit).rglob("*.wit"):
            with suppress(OSError):
                for name, function, kind in _DECLARATION.findall(re.sub(r"//.*", "", file.read_text("utf-8", "replace"))):
                    self._declared[name.lower().replace("-", "_"), bool(function)].add(kind)

    def of_function(self, declared: Callable[..., Any]) -> Check:
        # componentize-py makes an object with all functions for each of them.
        if declared not in self._made:
            self._made[declared] = self._of(None)
            # A type of the world can hide one that the annotations mean, such as `List`.
            with suppress(Exception):
                self._made[declared] = self._of(_hints(declared).get("return"), self._wit_type(declared.__name__, is_function=True))
        return self._made[declared]

    def _wit_type(self, name: str, *, is_function: bool) -> str:
        """Empty if several declarations of the name differ."""
        kinds = self._declared[name.rstrip("_"), is_function]
        return next(iter(kinds)) if len(kinds) == 1 else ""

    def _of(self, kind: Any, wit: str = "") -> Check:
        origin, parts = get_origin(kind) or kind, get_args(kind)
        if origin in (Union, UnionType):
            cases = [part for part in parts if part is not NoneType]
            check = self._of(cases[0], wit) if len(cases) == 1 else self._of_variant(cases)
            return (lambda value: "" if value is None else check(value)) if NoneType in parts else check
        if origin is list:
            return _list(self._of(parts[0], wit))
        if origin is tuple:
            return _tuple([self._of(part) for part in parts])
        if kind is int:
            return _integer(wit)
        if kind is float:
            return lambda value: "" if hasattr(value, "__float__") or hasattr(value, "__index__") else _wrong(value, "float")
        if kind in (str, bytes):
            return lambda value: "" if isinstance(value, kind) else _wrong(value, kind.__name__)
        if isinstance(kind, enum.EnumMeta):
            return _record(kind.__name__, {"value": _integer("")})
        if isinstance(origin, type) and dataclasses.is_dataclass(origin):
            # `Ok`, `Err` and `Some` are generic. The WIT has no name for their `value`, or for that of a variant's case.
            fields = {"value": parts[0]} if parts else _hints(origin)
            types = {name: self._wit_type(name, is_function=False) for name in fields if name != "value"}
            return _record(origin.__name__, {name: self._of(field, types.get(name, "")) for name, field in fields.items()})
        # Any value can be a `bool` or a resource, and a function without a result can return any.
        return lambda _: ""

    def _of_variant(self, cases: Iterable[Any]) -> Check:
        checks = {get_origin(case) or case: self._of(case) for case in cases}
        return lambda value: checks[type(value)](value) if type(value) in checks else _wrong(value, " or ".join(case.__name__ for case in checks))


def _hints(item: Any) -> dict[str, Any]:
    try:
        return get_type_hints(item)
    except (AttributeError, NameError, TypeError):
        # For some worlds, the bindings name types that they have not imported.
        return {}


def _wrong(value: object, wanted: str) -> str:
    return f" is None: give {wanted}" if value is None else f" has the type {type(value).__name__}: give {wanted}"


def _integer(wit: str) -> Check:
    least, most = -(2**63), 2**64 - 1
    if re.fullmatch(r"[us](8|16|32|64)", wit):
        size = 2 ** int(wit[1:])
        least, most = (0, size - 1) if wit[0] == "u" else (-size // 2, size // 2 - 1)

    def check(value: Any) -> str:
        try:
            return "" if least <= operator.index(value) <= most else f" is {value}: give a number from {least} to {most}"
        except TypeError:
            return _wrong(value, "int")

    return check


def _list(item: Check) -> Check:
    def check(value: Any) -> str:
        if not isinstance(value, list):
            return _wrong(value, "list")
        # As the bindings do, this passes by the methods of a subclass.
        items = list.__getitem__(value, slice(_CHECKED_ITEMS))
        return _first(map(item, items)) if any(map(item, items)) else ""

    return check


def _tuple(items: list[Check]) -> Check:
    def check(value: Any) -> str:
        if not isinstance(value, tuple) or len(value) < len(items):
            return _wrong(value, f"a tuple of {len(items)} items")
        return _first(item(part) for item, part in zip(items, value))

    return check


def _first(problems: Iterable[str]) -> str:
    return next((f"[{index}]{problem}" for index, problem in enumerate(problems) if problem), "")


@functools.lru_cache(1024)
def _is_computed(kind: type, name: str) -> bool:
    attribute = inspect.getattr_static(kind, name, None)
    return hasattr(attribute, "__get__") and not isinstance(attribute, MemberDescriptorType)


def _record(wanted: str, fields: dict[str, Check]) -> Check:
    def check(value: Any) -> str:
        # The bindings take any object with these attributes. A computed one is left to them, because reading it can have effects.
        kind: Any = type(value)
        if hasattr(kind, "__getattr__") or isinstance(kind.__getattribute__, FunctionType):
            return ""
        for name, field in fields.items():
            if _is_computed(kind, name):
                continue
            if not hasattr(value, name):
                return _wrong(value, wanted)
            if problem := field(getattr(value, name)):
                return f".{name}{problem}"
        return ""

    return check
