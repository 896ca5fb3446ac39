"""Builds pydantic's classes from plain data.

Stored fields have passed the validators before. As with `__post_init__`, those may check them again, but not change them again. Data that
does not have the types of the fields is another program's input, and is validated as pydantic always does. So is a dictionary that a
computation returns.

A validator that changes a list in place repeats that change at each read. If a model has a `before`, `wrap` or `plain` validator, only the
types are checked. Unknown fields are ignored, even with `extra="forbid"`.
"""

from __future__ import annotations

import copy
import dataclasses
import enum
import functools
import importlib
import sys
import typing
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from . import _models, _reading, _secrets
from ._classes import CACHED_TYPES, SCALARS, is_same
from ._errors import InvalidError, without_data
from ._types import field_types, is_record, named_classes

_Function = Callable[[Any], Any]

# These take another form than the field has.
_PARSERS = ("BeforeValidator", "WrapValidator", "PlainValidator", "Json")


def is_validated_dataclass(kind: type) -> bool:
    return "__pydantic_validator__" in vars(kind) and hasattr(kind, "__pydantic_fields__")


def is_own_type(kind: type) -> bool:
    """Whether only pydantic knows its values, as of `SecretStr`, `HttpUrl` or `AwareDatetime`."""
    # A class of another library can have a schema although the guest does not use pydantic 2.
    has_schema = (
        hasattr(kind, "__get_pydantic_core_schema__") and kind.__name__ != "BaseModel" and {"pydantic", "pydantic_core"} <= sys.modules.keys()
    )
    return has_schema or _models.is_wrapper(kind)


def own_type(wanted: Any) -> _Function:
    adapter = functools.cache(lambda: importlib.import_module("pydantic").TypeAdapter(wanted))
    return lambda value: _validated(lambda: adapter().validate_python(value), wanted)


def from_input(kind: Any, converter: Callable[[Any], _Function]) -> _Function:
    """For the dictionary that a function returns in place of a model, or for a generic model that lacks its arguments."""
    generic, fields = kind.__pydantic_generic_metadata__["origin"], _models.fields_of(kind)

    def convert(value: Any) -> Any:
        given: Any = type(value)
        if not _models.is_model(given) or (given.__pydantic_generic_metadata__["origin"] or given) is not generic:
            return _validated(lambda: kind.model_validate(value), kind)
        values, *rest = _models.split(value)
        for name, field in _models.fields_of(given).items():
            if name in values and field.annotation != fields[name].annotation:
                values[name] = converter(fields[name].annotation)(values[name])
        return _models.build(kind, [values, *rest])

    return convert


def model(kind: Any, converter: Callable[[str, Any], _Function], *, takes_input: bool) -> _Function:
    """`converter` gives the function for a field, from its name and its type."""
    fields, keys = _models.fields_of(kind), _models.keys_of(kind)
    functions = {name: converter(name, field.annotation) for name, field in fields.items()}
    if kind.model_config.get("use_enum_values"):
        functions = {name: functools.partial(_with_enum_values, function) for name, function in functions.items()}
    paths = {alias.path[0] for field in fields.values() for alias in _models.aliases_of(field) if not isinstance(alias, str)}
    is_root, takes_extra = _models.is_root(kind), kind.model_config.get("extra") == "allow"

    def convert_field(name: str, item: Any) -> Any:
        # pydantic does not check a default either.
        if type(item) in SCALARS and is_same(item, fields[name].default):
            return item
        try:
            return functions[name](item)
        except (TypeError, ValueError, InvalidError) as why:
            cause = without_data(why)
            raise TypeError(f"field `{name}`: {cause}") from cause

    def convert(given: Any) -> Any:
        found = {"root": given} if is_root else given
        if type(found) is not dict:
            raise TypeError(f"expected dict, found {type(found).__name__}")
        names = {key: name for name in keys if (key := next((key for key in keys[name] if key in found), None)) is not None}
        reading = _reading.current.get()
        try:
            values = {name: convert_field(name, found[key]) for key, name in names.items()}
            if missing := [name for name, field in fields.items() if name not in values and (field.is_required() or paths & found.keys())]:
                raise TypeError(f"field `{missing[0]}` is missing")
        except TypeError:
            if not takes_input:
                raise
            instance = _validated(lambda: _validate_input(kind, given), kind)
            taken = {key: vars(instance)[name] for key, name in names.items()} | (instance.__pydantic_extra__ or {})
            if reading is not None:
                reading.note_containers(taken)
        else:
            extra = {key: item for key, item in found.items() if key not in names} if takes_extra else {}
            taken = {key: values[name] for key, name in names.items()} | extra
            if reading is not None:
                reading.note_containers(taken)
            instance = _restored_model(kind, values, extra)
        if reading is not None:
            reading.note_record(instance, kind, taken, found)
        return instance

    return convert


@functools.lru_cache(CACHED_TYPES)
def written_keys(kind: type) -> tuple[set[str], set[str]]:
    """The keys that `set` always writes for a model of this class, and all that it can write."""
    keys, fields = _models.keys_of(kind), _models.fields_of(kind)
    always = {name for name, field in fields.items() if field.default is not None} - _secrets.with_secret_default(kind)
    return {keys[name][0] for name in always}, {first for first, *_ in keys.values()}


def dataclass(kind: Any) -> _Function:
    """The builder for a dataclass of pydantic, from converted fields."""

    def build(values: dict[str, Any]) -> Any:
        if (instance := _checked(kind, values, {})) is None:
            instance, values = object.__new__(kind), _models.with_defaults(kind, values)
        # An entry with an `InitVar` has another writer.
        elif any(getattr(_models.fields_of(kind).get(name), "init_var", True) for name in values):
            return instance
        else:
            _reading.note_checked(instance, values)
        for name, value in values.items():
            # The class can be frozen.
            object.__setattr__(instance, name, value)
        return instance

    return build


def rebuilt(record: Any) -> Any:
    """What its class makes of a copy of the fields of a model or a dataclass. Nothing if the class has no checks, or refuses them."""
    kind: Any = type(record)
    # Any exception, because `__post_init__` can refuse a value in its own way.
    with suppress(Exception):
        if _models.is_model(kind):
            if _has_checks(kind) or kind.__pydantic_post_init__:
                return _checked(kind, copy.deepcopy({name: vars(record)[name] for name in _models.fields_of(kind)}), {})
        elif hasattr(kind, "__post_init__") or is_validated_dataclass(kind):
            return dataclasses.replace(copy.deepcopy(record))
    return None


def _restored_model(kind: Any, values: dict[str, Any], extra: dict[str, Any]) -> Any:
    if not _has_checks(kind) or (instance := _checked(kind, values, extra)) is None:
        instance = _models.build(kind, [values, values, extra, {}])
        if not kind.__pydantic_post_init__:
            return instance
        # pydantic gives the private attributes their defaults only then.
        if kind.__private_attributes__:
            object.__setattr__(instance, "__pydantic_private__", None)
        instance.model_post_init(None)
    _reading.note_checked(instance, values)
    vars(instance).update(values)
    object.__setattr__(instance, "__pydantic_fields_set__", {*values, *extra})
    return instance


def _checked(kind: Any, values: dict[str, Any], extra: dict[str, Any]) -> Any:
    """What the validators make of stored fields. Nothing if they were not written for such data."""
    fields = _models.fields_of(kind)
    given = extra | {name: value for name, value in values.items() if name not in fields or not is_same(value, fields[name].default)}
    try:
        root = values["root"] if _models.is_root(kind) else given
        return kind.__pydantic_validator__.validate_python(root, strict=False, by_alias=False, by_name=True)
    # Any exception, because a validator can expect a text or a context. pydantic before 2.11 lacks `by_name`.
    except Exception as error:  # noqa: BLE001
        if _is_refusal(error) and not _has_parsers(kind):
            raise ValueError(_problems(error, kind)) from None
        return None


def _validate_input(kind: Any, given: Any) -> Any:
    has_by_name = "by_name" in (kind.model_validate.__kwdefaults__ or ())
    return kind.model_validate(given, **({"by_name": True} if has_by_name else {}))


def _validated(validate: Callable[[], Any], wanted: Any) -> Any:
    try:
        return validate()
    except ValueError as error:
        if _is_refusal(error):
            raise ValueError(_problems(error, wanted)) from None
        raise


def _is_refusal(error: Exception) -> bool:
    return isinstance(error, importlib.import_module("pydantic_core").ValidationError)


def _problems(error: Any, wanted: Any) -> str:
    """The error's own text has the values, which can be secrets. So can a key of a dictionary in a location, and some of the messages."""
    names: set[str] = set()
    for kind in named_classes(wanted).values():
        if _models.is_model(kind):
            names.update(*_models.keys_of(kind).values())
        elif is_record(kind):
            names.update(field_types(kind))

    def text(problem: Any) -> str:
        path = ".".join(part if part in names else "*" for part in problem["loc"])
        # pydantic quotes a tag, an offset, or the error of a parser or of a validator. A validator's custom error has no URL.
        has_input = "url" not in problem or not {"tag", "tz_actual", "error"}.isdisjoint(problem.get("ctx", ()))
        kind = problem["type"].removesuffix("_error").replace("_", " ")
        return (f"field `{path}`: " if path else "") + (f"{kind} error" if has_input else str(problem["msg"]))

    return "; ".join(map(text, error.errors()))


@functools.lru_cache(CACHED_TYPES)
def _has_checks(kind: Any) -> bool:
    """Whether validation does more than the types of the fields. Without it, pydantic need not build the model's schema."""
    is_configured = any(option.startswith(("str_m", "validate_default", "allow_inf_nan")) for option in kind.model_config)
    has_notes = any(
        type(note).__module__.startswith(("pydantic", "annotated_types")) or hasattr(note, "__get_pydantic_core_schema__") for note in _notes(kind)
    )
    validates_default = any(field.validate_default for field in _models.fields_of(kind).values())
    return is_configured or _has_typed_extra(kind) or has_notes or validates_default or bool(_modes(kind)) or kind.__pydantic_custom_init__


def _has_typed_extra(kind: type) -> bool:
    try:
        return any("__pydantic_extra__" in base.__annotations__ for base in kind.__mro__ if _models.is_model(base))
    except NameError:
        # From Python 3.14 on, an annotation is evaluated only now.
        return True


@functools.lru_cache(CACHED_TYPES)
def _has_parsers(kind: Any) -> bool:
    has_own_init = getattr(kind, "__pydantic_custom_init__", False)
    return has_own_init or bool(_modes(kind) - {"after"}) or any(type(note).__name__ in _PARSERS for note in _notes(kind))


def _modes(kind: Any) -> set[str]:
    found = kind.__pydantic_decorators__
    groups = (found.field_validators, found.model_validators, found.validators, found.root_validators)
    return {validator.info.mode for group in groups for validator in group.values()}


def _notes(kind: type) -> Iterator[object]:
    """The constraints and validators in the annotations of the fields, at any depth."""
    pending = [field.annotation for field in _models.fields_of(kind).values()]
    for field in _models.fields_of(kind).values():
        yield from field.metadata
    for wanted in pending:
        yield from getattr(wanted, "__metadata__", ())
        pending += typing.get_args(wanted)
        if type(wanted).__name__ == "TypeAliasType" and not any(wanted.__value__ is seen for seen in pending):
            pending.append(wanted.__value__)


def _with_enum_values(function: _Function, item: Any) -> Any:
    def replaced(value: Any) -> Any:
        if type(value) is dict:
            return {replaced(key): replaced(part) for key, part in value.items()}
        if type(value) in (list, tuple, set, frozenset):
            return type(value)(map(replaced, value))
        return value.value if isinstance(value, enum.Enum) else value

    return replaced(function(item))
