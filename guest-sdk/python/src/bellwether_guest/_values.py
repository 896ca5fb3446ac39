"""Converts values to CBOR, the format in which guest, host and stages exchange them, and back to the requested type.

The plain form is the one that all languages share. It has no classes: a tuple is an array, and a dataclass a map. The exact form has them,
and is for the values that the plain form would change.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from contextvars import Context
from typing import Any, Final, NoReturn

import cbor2

from . import _model_tags, _models, _secrets
from ._classes import (
    CACHED_TYPES,
    MAX_DEPTH,
    OBJECT_TAG,
    PLAIN,
    SCALARS,
    UnnamedClass,
    build,
    can_build,
    field_names,
    hidden_attributes,
    is_same,
    name_of,
    split,
)
from ._converters import Source, convert
from ._decoder import loads
from ._encoder import dumps
from ._errors import DecodeError, EncodeError, InvalidError, without_data
from ._foreign import TYPESCRIPT, load_typescript
from ._models import Unset
from ._rivals import Ambiguous
from ._types import choices, field_types, label, named_classes

# The start of version 1 of the exact form: `27(["python", 1, simple(0), 29(0), …`, and the value follows. Readers that do not know it have
# to fail, or they would return the tags. Those of Rust and TypeScript refuse the simple value, and cbor2 the reference to no shared value.
EXACT = bytes.fromhex("d81b 85 66") + b"python" + bytes.fromhex("01 e0 d81d00")


class Missing(enum.Enum):
    """The type of `MISSING`."""

    MISSING = enum.auto()

    def __repr__(self) -> str:
        return "MISSING"


MISSING: Final = Missing.MISSING
"""No value, where `None` is one: `cache.get(key, MISSING)` tells a stored `None` from a missing entry."""


class Marker(enum.Enum):
    """The type of `KEEP` and `DELETE`."""

    KEEP = enum.auto()
    DELETE = enum.auto()

    def __repr__(self) -> str:
        return self.name


KEEP: Final = Marker.KEEP
"""The function of `Cache.update` returns it to leave the entry as it is."""

DELETE: Final = Marker.DELETE
"""The function of `Cache.update` returns it to delete the entry."""


def encode(
    value: object,
    *,
    canonical: bool = False,
    classes: set[type] | None = None,
    models: list[object] | None = None,
    unset: Unset = Unset.UNLESS_NONE,
    prepare: Callable[[Any], None] | None = None,
) -> bytes:
    """The plain form. A dictionary keeps its order unless `canonical`, which is for contents.

    `classes` is that of `dumps`. `models` collects the models of pydantic, each before those within it.
    `prepare` gets each model before it is taken apart.
    """

    def simplify(other: Any) -> object:
        kind: type = type(other)
        if classes is not None:
            # `dumps` does not collect them within a deep value, or within a tag.
            classes.add(kind)
        if (names := field_names(kind)) or dataclasses.is_dataclass(kind):
            fields = {name: getattr(other, name) for name in names}
            return fields | hidden_attributes(other) if canonical else fields
        if isinstance(other, enum.Enum) and not isinstance(other, (Missing, Marker)):
            return other.value
        if _models.is_model(kind):
            if models is not None:
                models.append(other)
            if prepare is not None:
                prepare(other)
            hidden = _models.hidden(other) if canonical else {}
            if _models.is_root(kind) and not hidden:
                return other.root
            return _models.entries(other, Unset.ALL) | hidden if canonical else _models.entries(other, unset, without=_secrets.left_out(other))
        return _models.unwrap(other) if _models.is_wrapper(kind) else _refuse(other)

    try:
        return dumps(value, simplify, canonical=canonical, classes=classes)
    except Exception as why:
        raise _encode_error(value, why) from why


def encode_content(content: object) -> bytes | None:
    """Canonical, so that equal contents have equal bytes in the guest too."""
    return None if content is MISSING else encode(content, canonical=True)


def encode_given(value: object, *, plain: bool = False, classes: set[type] | None = None) -> bytes:
    """The plain form if there is one, and if each model reads it. `classes` is that of `encode`."""
    models: list[object] = []
    try:
        data = encode(value, models=models, classes=classes)
    except EncodeError as error:
        exact = encode_exact(value)
        if plain:
            raise EncodeError(f"{error}. The value has no plain form: convert it, or open the cache without `plain=True`") from error
        return exact
    # A model can have what its own class would refuse or change, as those of openai have after an unusual response.
    if models and not plain:
        written = [(value, data, models)] if value is models[0] else list(_outermost(models))
        is_plain_enough = all(_comes_back(model, given, given, inner) for model, given, inner in written)
        with suppress(EncodeError):
            if not is_plain_enough and all(_comes_back(model, encode_exact(model), given, inner) for model, given, inner in written):
                return encode_exact(value)
    return data


def _outermost(models: list[object]) -> Iterator[tuple[object, bytes, list[object]]]:
    """Each model that is within no other, with its plain form and the models of that form."""
    covered: set[int] = set()
    for model in models:
        if id(model) not in covered:
            inner: list[object] = []
            given = encode(model, models=inner)
            covered.update(map(id, inner))
            yield model, given, inner


def _comes_back(model: object, stored: bytes, given: bytes, inner: list[object]) -> bool:
    """Whether the model's class reads `stored` as a model with the plain form `given`, and with the classes of `inner`."""
    inner_read: list[object] = []
    try:
        read = encode(decode(stored, type(model)), models=inner_read)
    except (DecodeError, EncodeError, InvalidError):
        return False
    # The members of a set can have another order.
    is_equal = (read == given or loads(read) == loads(given)) and Counter(map(type, inner)) == Counter(map(type, inner_read))
    return is_equal and _declared_classes(inner) <= _declared_classes(inner_read)


def _declared_classes(models: list[Any]) -> Counter[tuple[type, str, type]]:
    """Counts the parts of each field by the classes that the field's type names. A member of an enum, for example, has the plain form of a text."""
    found = Counter[tuple[type, str, type]]()
    for model in models:
        owner: Any = type(model)
        for name, value in vars(model).items():
            if type(value) in SCALARS or name not in (types := field_types(owner)):
                continue
            # Other readers need the plain form, which gives this field an equal value of a type that it declares.
            if isinstance(value, enum.Enum) and value == value.value and type(value.value) in choices(types[name]):
                continue
            declared, parts = named_classes(types[name]), [value]
            for part in parts:
                kind = type(part)
                if kind not in PLAIN and name_of(kind) in declared and not _model_tags.becomes_its_value(owner, part):
                    found[owner, name, kind] += 1
                if kind in (list, tuple, set, frozenset, dict):
                    parts += [item for item in ((*part, *part.values()) if kind is dict else part) if type(item) not in SCALARS]
    return found


def read_back(forms: Iterable[bytes], wanted: Any, accepts: Callable[[Any], bool], *, as_hit: bool = False) -> tuple[bytes, Any] | None:
    """The first form that is read as an acceptable value, with that value."""
    for data in forms:
        with suppress(EncodeError, DecodeError):
            read = (decode_hit if as_hit else decode)(data, wanted)
            if accepts(read):
                return data, read
    return None


def encode_computed(value: object, wanted: Any, classes: set[type] | None = None) -> tuple[bytes, Any]:
    """The bytes to store, and what each hit will return. That is the same as `value`, after the conversions that the type asks for.

    `classes` is that of `encode`. Raises `EncodeError` or `DecodeError` if there are no such bytes.
    """
    convert_once = functools.cache(lambda: converted(value, wanted))

    def is_right(read: object) -> bool:
        return is_same(read, value) or is_same(read, convert_once())

    plain: bytes | None = None
    models: list[object] = []
    classes = set() if classes is None else classes
    with suppress(EncodeError):
        plain = encode(value, models=models, classes=classes)
        if wanted is Any and not classes:
            return plain, decode(plain)
        if not models and (found := read_back([plain], wanted, is_right, as_hit=True)):
            return found
        # A model tells a default from a field that it was given. So it stores only the defaults that decide its class.
        for is_stored in _default_choices(wanted) if models else ():
            with _model_tags.counting_as_given(is_stored) as prepare:
                if found := read_back([encode(value, unset=Unset.NONE, prepare=prepare)], wanted, is_right, as_hit=True):
                    return found
            # It can have copied a prepared model.
            convert_once.cache_clear()
    expected = convert_once()
    # The type has made models of dictionaries that lack their tags.
    if plain is not None and is_guessed(plain, wanted) and not is_same(expected, value):
        return encode_computed(expected, wanted, classes)
    exact = encode_exact(expected)
    try:
        read = decode(exact, wanted)
    except DecodeError as error:
        if wanted is Any or not isinstance(cause := error.__cause__, UnnamedClass):
            raise
        remedy = "add it to the annotation of its field or of the function's result, or give `type=` that class too"
        raise DecodeError(f"the type {label(wanted)} does not name the class {cause.name}: {remedy}") from cause
    if not is_same(read, expected):
        raise EncodeError(f"a value of type {type(value).__name__} would come back changed: convert it to a dictionary or a dataclass")
    return exact, read


def converted(value: object, wanted: Any) -> Any:
    """What the type makes of a function's result, such as a model of a dictionary."""
    return _checked(lambda: convert(value, wanted, Source.EXACT), wanted)


def _default_choices(wanted: Any) -> list[_model_tags.Choice]:
    """All defaults that decide a class. If those would change the value, only the tags or none, because the exact form has fewer readers."""
    decides = _model_tags.decides(wanted)

    def is_stored(kind: type, name: str) -> bool:
        return decides(kind, name) and may_store_default(kind, name)

    return [is_stored, lambda kind, name: _model_tags.is_tag(kind, name) and is_stored(kind, name), lambda kind, name: False]


@functools.lru_cache(CACHED_TYPES)
def may_store_default(kind: Any, name: str) -> bool:
    """Whether it has no secret, and is read as itself. A tuple in a field for a list is not."""
    field = _models.fields_of(kind)[name]
    if field.is_required() or field.default_factory not in (None, *_models.EMPTY_FACTORIES):
        # Such a field is stored in any case.
        return True
    default = field.default if field.default_factory is None else field.default_factory()
    with suppress(EncodeError, InvalidError):
        data = encode(default)
        if name in _secrets.with_secret_default(kind):
            return False
        if type(default) in SCALARS or _model_tags.becomes_its_value(kind, default):
            return True
        if not (isinstance(default, enum.Enum) and kind.model_config.get("use_enum_values")):
            # A read can be under way, whose notes are not about this value.
            return Context().run(read_back, [data], field.annotation, lambda read: is_same(read, default)) is not None
    return False


def is_exact(data: bytes) -> bool:
    return data.startswith(EXACT)


def decode(data: bytes, wanted: Any = Any) -> Any:
    if is_exact(data):
        return _checked(lambda: convert(_load_exact(data[len(EXACT) :], named_classes(wanted)), wanted, Source.EXACT), wanted)
    return _checked(lambda: convert(load_typescript(data) if data.startswith(TYPESCRIPT) else loads(data), wanted), wanted)


def decode_hit(data: bytes, wanted: Any) -> Any:
    """For a lookup, which can compute the value again. It does not guess the class of a model that was stored without its tag."""
    if wanted is Any:
        return decode(data)
    guessed: list[tuple[type, list[str]]] = []
    token = _model_tags.guesses.set(guessed)
    try:
        value = decode(data, wanted)
    finally:
        _model_tags.guesses.reset(token)
    for kind, missing in guessed:
        # A new computation has to store more than this entry has, or it would be repeated for ever.
        if any(_model_tags.is_tag(kind, name) or may_store_default(kind, name) for name in missing):
            raise _Guessed(f"the entry's value lacks a tag, and fits both {label(kind)} and another member of its union")
    return value


class _Guessed(DecodeError): ...


def is_guessed(data: bytes, wanted: Any) -> bool:
    try:
        decode_hit(data, wanted)
    except DecodeError as error:
        return isinstance(error, _Guessed) or isinstance(error.__cause__, Ambiguous)
    return False


def decode_plain(data: bytes) -> Any:
    """For a serializer. It would store an exact value without its classes, so it has to refuse one."""
    if is_exact(data):
        raise DecodeError("the value has classes of Python, which this serializer cannot keep: name its type in the guest")
    if data.startswith(TYPESCRIPT):
        raise DecodeError("the value has a type of TypeScript such as Date, Set or Map, which this serializer cannot keep: convert it to plain data")
    return _checked(lambda: loads(data), Any)


def _checked(read: Callable[[], Any], wanted: Any) -> Any:
    try:
        return read()
    except InvalidError:
        raise
    # Any exception, because `__post_init__` can refuse a value in its own way.
    except Exception as why:
        problem = "cannot be read" if wanted is Any or isinstance(why, Ambiguous) else f"is not a {label(wanted)}"
        if isinstance(why, (cbor2.CBORDecodeError, UnicodeDecodeError)):
            # Its own text can have a part of the value.
            why = ValueError(f"it has an item that CBOR does not allow, or that Python cannot hold ({type(why).__name__})")
        why = without_data(why)
        raise DecodeError(f"the entry's value {problem}: {why}") from why


def encode_exact(value: object) -> bytes:
    try:
        return EXACT + dumps(_tagged(value, 0), _refuse)
    except Exception as why:
        raise _encode_error(value, why) from why


def _tagged(value: Any, depth: int) -> Any:
    kind = type(value)
    if kind in SCALARS:
        return value
    if depth > MAX_DEPTH:
        raise ValueError("it is nested too deeply, or contains itself")
    if kind is list:
        return [_tagged(item, depth + 1) for item in value]
    if kind is dict and all(type(key) is str for key in value):
        return {key: _tagged(item, depth + 1) for key, item in value.items()}
    if kind in (Missing, Marker) or not can_build(kind):
        _refuse(value)
    parts: Any = split(value)
    for name in _secrets.left_out(value) if _models.is_model(kind) else ():
        parts[0].pop(name, None)
    return cbor2.CBORTag(OBJECT_TAG, [name_of(kind), *_tagged(parts, depth + 1)])


def _load_exact(data: bytes, named: Mapping[str, type]) -> Any:
    return loads(data, lambda parts: build(parts[0], parts[1:], named))


def _refuse(value: object) -> NoReturn:
    raise TypeError(f"{type(value).__name__} has no form in CBOR: convert it to a dictionary or a dataclass")


def _encode_error(value: object, why: Exception) -> EncodeError:
    return EncodeError(f"a value of type {type(value).__name__} could not be encoded: {why}")
