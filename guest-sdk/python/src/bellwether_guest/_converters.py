"""Checks values against a type, and builds the classes that the type names.

Reading an annotation takes much longer than checking a value, so each type gets one converter. A mistake in a type is an error only when a
value reaches it: an empty list is a list of anything.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import types
import typing
from collections import Counter, OrderedDict, abc, defaultdict, deque
from contextlib import suppress
from typing import Any, Final

from . import _model_readers, _model_tags, _reading
from ._classes import CACHED_TYPES, FACTORIES, PLAIN, SCALARS, field_names, has_own_factory, is_same
from ._decoder import loads
from ._errors import EncodeError, InvalidError, without_data
from ._foreign import restore, unquote
from ._models import is_model
from ._rivals import Ambiguous, misfit, names_own_class, writer_knows
from ._types import LISTS, MAPS, SETS, field_types, is_record, item_type, label, read_fields, substitute, tuple_types

_Function = abc.Callable[[Any], Any]
# The function, and classes whose objects it would return as they are. Loops save the call for those.
_Converter = tuple[_Function, frozenset[type]]

_NO_CLASSES: frozenset[type] = frozenset()
# Being an instance is not enough for these: a container has parts, and a truth value is an `int`.
_ALWAYS_CHECKED = (bool, list, tuple, set, frozenset, dict)


class Source(enum.Flag):
    """Where a value comes from. That decides what a type may make of it."""

    # It has its own classes, and keeps them wherever the type allows them.
    EXACT = enum.auto()
    # Plain CBOR in which a text is a text, and nothing that a text can stand for.
    LITERAL = enum.auto()
    # Plain CBOR of any language.
    PLAIN = enum.auto()
    # Along with one of the others: the writer has checked that the first member of a union that fits is the right one.
    CHECKED = enum.auto()


def convert(value: Any, wanted: Any, source: Source = Source.PLAIN) -> Any:
    return value if wanted is Any else _converter(wanted, source)[0](value)


def convert_key(key: Any, wanted: Any, source: Source) -> Any:
    return _convert_key(key, _converter(wanted, source)[0], source)


def _converter(wanted: Any, source: Source) -> _Converter:
    try:
        hash(wanted)
    except TypeError:
        # The notes of `Annotated` can be any objects.
        return _build(wanted, source)
    return _cached(wanted, source, _spelling(wanted))


@functools.lru_cache(CACHED_TYPES)
def _cached(wanted: Any, source: Source, _spelling: object) -> _Converter:
    return _build(wanted, source)


def _spelling(wanted: Any) -> object:
    """`A | B` equals `B | A`, also inside another type, but the first member that fits takes a value."""
    arguments = getattr(wanted, "__args__", None)
    return (type(wanted), wanted, *map(_spelling, arguments if type(arguments) is tuple else ()))


def _deferred(build: abc.Callable[[], _Function]) -> _Function:
    """For a type that can contain itself, or name a class that is defined later."""
    function: _Function | None = None

    def convert_deferred(value: Any) -> Any:
        nonlocal function
        function = function or build()
        return function(value)

    return convert_deferred


def _build(wanted: Any, source: Source) -> _Converter:
    if wanted is Any or wanted is object or isinstance(wanted, typing.TypeVar):
        return (lambda value: value), PLAIN
    origin, arguments = typing.get_origin(wanted) or wanted, typing.get_args(wanted)
    if origin is typing.Union or origin is types.UnionType:
        return _union(arguments, source), frozenset(member for member in arguments if type(member) is type)
    if origin is typing.Literal:
        return _literal(arguments), _NO_CLASSES
    if origin is typing.Annotated or origin is Final:
        return _converter(item_type(wanted), source)
    if wanted is None:
        return (lambda value: _expect(value, type(None))), _NO_CLASSES
    if not isinstance(origin, type):
        return _deferred(lambda: _alias(wanted, origin, source)), _NO_CLASSES
    function = _class(origin, arguments, source)
    if Source.EXACT in source and not hasattr(origin, "__required_keys__"):
        function = _keeping_instances(origin, function)
    return function, SCALARS & {origin}


def _alias(wanted: Any, origin: Any, source: Source) -> _Function:
    """A `NewType`, or the alias of a `type` statement."""
    for attribute in ("__supertype__", "__value__"):
        if hasattr(origin, attribute):
            return _converter(getattr(origin, attribute), source)[0]
    raise InvalidError(f"{wanted!r} is no type that a value can be read as: give another `type=`")


def _keeping_instances(kind: type, function: _Function) -> _Function:
    is_map = kind in MAPS

    def convert_exact(value: Any) -> Any:
        is_kept = type(value) not in _ALWAYS_CHECKED and not (is_map and has_own_factory(value)) and isinstance(value, kind)
        return value if is_kept else function(value)

    return convert_exact


def _class(kind: type, arguments: tuple[Any, ...], source: Source) -> _Function:
    if kind is float:
        return _float
    if issubclass(kind, enum.Enum):
        return _enum(kind)
    if is_record(kind):
        return _record(kind, arguments, source)
    if is_model(kind):
        return _model(kind, source)
    if _model_readers.is_own_type(kind):
        return _model_readers.own_type(kind[arguments] if arguments else kind)  # type: ignore[index]
    if issubclass(kind, tuple):
        return _tuple(kind, arguments, source)
    if kind in MAPS:
        return _deferred(lambda: _map(arguments, source))
    if kind in LISTS:
        return _list(kind, next(iter(arguments), Any), source)
    if kind in SETS:
        return _set(kind, next(iter(arguments), Any), source)
    if Source.PLAIN not in source:
        return lambda value: _expect(value, kind)
    if kind in (Counter, OrderedDict, defaultdict, deque):
        collect = _collection(kind, arguments, source)
        return lambda value: value if type(value) is kind else _expect(collect(value), kind)
    return lambda value: value if type(value) is kind else _expect(restore(value, kind), kind)


def _model(kind: type, source: Source) -> _Function:
    def converter(wanted: Any) -> _Function:
        return _converter(wanted, source)[0]

    def field_converter(name: str, wanted: Any) -> _Function:
        return _converter(wanted, _field_source(kind, name, wanted, source))[0]

    if Source.EXACT in source:
        return _deferred(lambda: _model_readers.from_input(kind, converter))
    return _deferred(lambda: _model_readers.model(kind, field_converter, takes_input=Source.PLAIN in source))


def _field_source(record: type, name: str, wanted: Any, source: Source) -> Source:
    return source | Source.CHECKED if writer_knows(record, name, wanted) else source


def _enum(kind: type[enum.Enum]) -> _Function:
    has_fallback = any("_missing_" in vars(base) for base in kind.__mro__ if base.__module__ != "enum")

    def convert_enum(value: Any) -> Any:
        try:
            member = kind(value)
        except ValueError:
            # Its own text has the value.
            raise ValueError(f"expected a value of {kind.__name__}, found another {type(value).__name__}") from None
        if has_fallback and (reading := _reading.current.get()) is not None:
            reading.note_member(member, value)
        return member

    return convert_enum


def _expect(value: Any, *kinds: type) -> Any:
    if not isinstance(value, kinds) or (isinstance(value, bool) and int in kinds):
        raise TypeError(f"expected {kinds[0].__name__}, found {type(value).__name__}")
    return value


def _float(value: Any) -> Any:
    # Languages with one type of number write 2.0 as 2. An integer that no float holds stays one.
    number = float(_expect(value, float, int))
    return number if number == value else value


def _literal(choices: tuple[Any, ...]) -> _Function:
    forms = [(choice, choice.value if isinstance(choice, enum.Enum) else choice) for choice in choices]

    def convert_literal(value: Any) -> Any:
        for choice, plain in forms:
            if choice is value or (type(plain) is type(value) and plain == value):
                return choice
        raise ValueError(f"expected one of {choices}")

    return convert_literal


def _list(kind: type, wanted: Any, source: Source) -> _Function:
    function, ready = _converter(wanted, source)
    is_exact = Source.EXACT in source
    # A set has no order to give to a list.
    kinds = (list, tuple, *(other for other in (set, frozenset) if issubclass(other, kind))) if is_exact else (list,)

    def convert_list(value: Any) -> Any:
        given: Any = type(value)
        items = [item if type(item) in ready else function(item) for item in (value if given is list else _expect(value, *kinds))]
        return given(items) if is_exact and issubclass(given, kind) else items

    return convert_list


def _set(kind: Any, wanted: Any, source: Source) -> _Function:
    function, ready = _converter(wanted, source)
    function = _reading.as_key(function)
    may_stay_frozen = Source.EXACT in source and kind is abc.Set

    def convert_set(value: Any) -> Any:
        items = [item if type(item) in ready else function(item) for item in _expect(value, set, frozenset, list)]
        return frozenset(items) if kind is frozenset or (may_stay_frozen and type(value) is frozenset) else set(items)

    return convert_set


def _tuple(kind: Any, arguments: tuple[Any, ...], source: Source) -> _Function:
    is_named = hasattr(kind, "_fields")
    has_any_length = not is_named and (not arguments or arguments[-1] is ...)
    converters: list[_Converter] | None = None

    def convert_tuple(value: Any) -> Any:
        nonlocal converters
        _expect(value, list, tuple)
        if converters is None:
            converters = [_converter(wanted, source) for wanted in tuple_types(kind, arguments, 1)]
        each = converters * len(value) if has_any_length else converters
        if len(value) != len(each):
            raise ValueError(f"expected {len(each)} items, found {len(value)}")
        items = [item if type(item) in ready else function(item) for item, (function, ready) in zip(value, each)]
        return kind._make(items) if is_named else tuple(items)

    return convert_tuple


def _map(arguments: tuple[Any, ...], source: Source) -> _Function:
    keys, values = arguments or (Any, Any)
    (key_function, ready_keys), (function, ready) = _converter(keys, source), _converter(values, source)
    key_function = _reading.as_key(key_function)
    return lambda value: {
        key if type(key) in ready_keys else _convert_key(key, key_function, source): item if type(item) in ready else function(item)
        for key, item in _expect(value, dict, abc.Mapping).items()
    }


def _convert_key(key: Any, function: _Function, source: Source) -> Any:
    try:
        return function(key)
    except (TypeError, ValueError):
        if Source.PLAIN not in source or not isinstance(key, str):
            raise
    return function(unquote(key))


def _collection(kind: Any, arguments: tuple[Any, ...], source: Source) -> _Function:
    first, second, *_ = (*arguments, Any, Any)
    function = _list(list, first, source) if kind is deque else _map((first, second), source)
    if kind is not defaultdict:
        return lambda value: kind(function(value))
    factory = typing.get_origin(second) or second
    return (lambda value: defaultdict(factory, function(value))) if factory in FACTORIES.values() else function


def _union(members: tuple[Any, ...], source: Source) -> _Function:
    functions = [_converter(member, source)[0] for member in members]
    records = [kind if is_record(kind := typing.get_origin(member) or member) or is_model(kind) else None for member in members]
    has_records, is_exact = any(records), Source.EXACT in source
    # A list of numbers stays one under `bytes | list[int]`.
    has_choice = sum(member is not type(None) for member in members) > 1
    is_ambiguous, can_guess = has_choice and Source.PLAIN in source, has_choice and not is_exact
    literally = _union(members, source ^ Source.PLAIN | Source.LITERAL) if is_ambiguous else None
    refuse_rivals = _rival_check(members, functions) if can_guess and Source.CHECKED not in source else None

    def convert_union(value: Any) -> Any:
        if type(value) in members:
            return value
        for function in functions if is_exact and has_choice else ():
            with suppress(TypeError, ValueError):
                if is_same(function(value), value):
                    return value
        if literally:
            with suppress(TypeError):
                return literally(value)
        ordered, ranks = functions, None
        if has_records and isinstance(value, dict):
            # A record ignores unknown fields, so one with fewer fields would take the value of a later member.
            ranks = _ranks(records, value)
            ordered = [function for rank in range(3) for own, function in zip(ranks, functions) if own == rank]
        problems = []
        for function in ordered:
            try:
                result = function(value)
            except (TypeError, ValueError) as why:
                problems.append(str(without_data(why)))
                continue
            if refuse_rivals:
                refuse_rivals(value, result, functions.index(function), ranks)
            if type(value) is dict and can_guess and (guesses := _model_tags.guesses.get()) is not None:
                kind = type(result)
                if (missing := _model_tags.missing_fields(kind, value)) and _has_rival(kind, value, zip(records, functions), function):
                    guesses.append((kind, missing))
            return result
        raise TypeError("; ".join(problems))

    return convert_union


def _rival_check(members: tuple[Any, ...], functions: list[_Function]) -> abc.Callable[[Any, Any, int, list[int] | None], None]:
    """The function raises `Ambiguous` if another member reads an entry with other classes, and fits it as well as the chosen one."""

    @functools.cache
    def rivals_of(chosen: int) -> list[tuple[int, bool, dict[str, list[Any]]]]:
        """Each with its place, whether it has a rank, and its tags."""
        kinds = {at: typing.get_origin(member) or member for at, member in enumerate(members) if names_own_class(member)}
        others = {at: kind for at, kind in kinds.items() if at != chosen and chosen in kinds}
        return [(at, is_record(kind) or is_model(kind), _model_tags.tag_values(kind)) for at, kind in others.items()]

    def misfit_of(entry: Any, read: Any) -> tuple[int, bool]:
        # That module imports this one.
        from ._values import encode

        with suppress(EncodeError):
            return misfit(entry, loads(encode(read)))
        return 0, False

    def check(entry: Any, result: Any, chosen: int, ranks: list[int] | None) -> None:
        for at, has_rank, tags in rivals_of(chosen):
            # The keys and the tags rule out most members, and cost less than a read.
            if ranks and has_rank and (ranks[at] > ranks[chosen] or any(entry.get(key) not in values for key, values in tags.items())):
                continue
            # What a rival would guess does not matter.
            token = _model_tags.guesses.set(None)
            try:
                other = functions[at](entry)
            except Ambiguous:
                raise
            except Exception:  # noqa: BLE001, S112 - `__post_init__` can refuse a value in its own way
                continue
            finally:
                _model_tags.guesses.reset(token)
            if not is_same(other, result) and misfit_of(entry, other) <= misfit_of(entry, result):
                remedy = f"name only its class in `type=`, or add `{type(entry).__name__}` to the union to get its plain data"
                raise Ambiguous(f"it has no class, and fits both {label(members[chosen])} and {label(members[at])}: {remedy}")

    return check


def _has_rival(kind: type, value: dict[Any, Any], members: abc.Iterable[tuple[Any, _Function]], chosen: _Function) -> bool:
    """Whether another member of a union also reads the entry as a model, and the entry lacks the tag of one of the two."""
    lacks_tag = _model_tags.lacks_tag(kind, value)

    def is_rival(other: type) -> bool:
        return lacks_tag or (_model_tags.lacks_tag(other, value) and not any(_model_tags.ignores(other, key) for key in value))

    # What the other members would guess does not matter.
    token = _model_tags.guesses.set(None)
    try:
        for record, function in members:
            # The keys rule out most members, and cost less than a read.
            if function is not chosen and (not is_model(record) or is_rival(record)):
                with suppress(TypeError, ValueError):
                    if is_model(other := type(function(value))) and is_rival(other):
                        return True
        return False
    finally:
        _model_tags.guesses.reset(token)


def _ranks(records: list[Any], value: dict[Any, Any]) -> list[int]:
    """For each member of a union, 0 if it can have written exactly these keys, 2 if it would ignore what decides for another one, and else 1.

    Entries without defaults rely on the order of the members, because each was stored after that order had given its class.
    """
    ranks, deciding = [], set[str]()
    for record in records:
        if is_model(record):
            written, known = _model_readers.written_keys(record)
            is_known = value.keys() <= known
            has_keys = is_known and written <= value.keys()
            if is_known and not has_keys:
                deciding.update(_deciding_keys(record, value))
        else:
            has_keys = record and value.keys() == field_types(record).keys()
        ranks.append(0 if has_keys else 1)
    for index, record in enumerate(records if deciding else ()):
        if is_model(record) and any(_model_tags.ignores(record, key) for key in deciding):
            ranks[index] = 2
    return ranks


def _deciding_keys(model: type, value: dict[Any, Any]) -> abc.Iterable[str]:
    """The tags of a model in an entry, or all keys if the entry lacks only such defaults as no computation stores."""
    # That module imports this one.
    from ._values import may_store_default

    if any(may_store_default(model, name) for name in _model_tags.missing_fields(model, value)):
        return value.keys() & _model_tags.tag_keys(model)
    return value.keys()


def _record(record: Any, arguments: tuple[Any, ...], source: Source) -> _Function:
    """A dataclass or a `TypedDict`. Unknown fields are left out, so that a release can read what a later one has written."""
    is_dataclass, is_exact = dataclasses.is_dataclass(record), Source.EXACT in source
    build = _typed_dict_builder(record) if hasattr(record, "__required_keys__") else _dataclass_builder(record, is_exact)
    current_reading = _reading.current.get
    fields: dict[str, tuple[str, _Function, frozenset[type]]] | None = None

    def convert_record(found: Any) -> Any:
        nonlocal fields
        if type(found) is not dict:
            _expect(found, dict, abc.Mapping)
        if fields is None:
            variables = dict(zip(getattr(record, "__parameters__", ()), arguments))
            fields = {
                name: (name, *_field(wanted, variables, _field_source(record, name, wanted, source))) for name, wanted in read_fields(record).items()
            }
        values = {}
        for key, item in found.items():
            if (field := fields.get(key)) is not None:
                name, function, ready = field
                try:
                    # A call finds a parameter much faster by the very object that is its name.
                    values[name if is_dataclass else key] = item if type(item) in ready else function(item)
                except (TypeError, ValueError) as why:
                    cause = without_data(why)
                    raise TypeError(f"field `{key}`: {cause}") from cause
            elif is_exact and not is_dataclass:
                values[key] = item
        if (reading := current_reading()) is None:
            return build(values)
        reading.note_containers(values)
        instance = build(values)
        reading.note_record(instance, record, values, found)
        return instance

    return convert_record


def _field(wanted: Any, variables: dict[Any, Any], source: Source) -> _Converter:
    if variables and typing.get_origin(wanted):
        # Not every type takes arguments, and the field may never have a value.
        return _deferred(lambda: _converter(substitute(wanted, variables), source)[0]), _NO_CLASSES
    return _converter(substitute(wanted, variables), source)


def _typed_dict_builder(record: Any) -> _Function:
    def build(values: dict[str, Any]) -> Any:
        for name in sorted(record.__required_keys__.difference(values)):
            # With `from __future__ import annotations`, Python counts a `NotRequired` field as required.
            if "NotRequired[" not in str(record.__annotations__[name]):
                raise TypeError(f"field `{name}` is missing")
        return values

    return build


def _dataclass_builder(record: Any, is_exact: bool) -> _Function:
    if not is_exact and _model_readers.is_validated_dataclass(record):
        return _model_readers.dataclass(record)
    names = dict.fromkeys(field_names(record)).keys()
    without_init = [field.name for field in dataclasses.fields(record) if not field.init]
    has_checks = hasattr(record, "__post_init__") or _model_readers.is_validated_dataclass(record)
    if not without_init and not has_checks:
        return lambda values: record(**values)

    def build(values: dict[str, Any]) -> Any:
        given = {name: item for name, item in values.items() if name not in without_init} if without_init else values
        instance = record(**given)
        is_checked = has_checks and values.keys() <= names
        if is_checked:
            _reading.note_checked(instance, given)
        # The stored fields have passed `__post_init__` before. It may check them again, but not change them again.
        # An entry with an `InitVar` has another writer, and `__post_init__` has yet to move that value into the fields.
        for name in names if is_checked and not is_exact else without_init:
            if name in values:
                # The class can be frozen.
                object.__setattr__(instance, name, values[name])
        return instance

    return build
