"""Takes the models of pydantic 2 apart, and puts them together without their validators. It never imports pydantic.

The plain form of a model is a map of its fields and extra fields. A `RootModel` is stored as its root. Serializers and computed fields are not used.

- Keys: a field is written under its alias if both validation and serialization use that alias. It is read under its name or any alias.
- Defaults: `set` and `update` store them, except a `None` that was not set. A computed model stores only those that decide its class
  (`_model_tags`), so it otherwise keeps its `model_fields_set`. A value such as a random id is always stored. A stored default counts as set.
- Secrets: a `SecretStr` and a field with `exclude=True` need the cache's option `secrets` (`_secrets`). Their defaults are never stored.
- Private attributes: only a computed model keeps them. It gets the exact form if a read would not restore them, as with the `_request_id`
  of a response of openai.
- A model that its class would refuse or change gets the exact form, also from `set`, unless the cache has `plain=True`. Examples are an
  unknown `finish_reason` in a `ChatCompletion`, a subclass in a field, and an `Enum` in a field of the type `Size | str`. Under `json`, such a
  model is refused. A `StrEnum` or an `IntEnum` becomes its equal value there, and also after `set` if it is the whole field.

A dataclass of pydantic has the plain form of any dataclass, and the validators of `_model_readers`. Models of pydantic 1 cannot be stored.
"""

from __future__ import annotations

import enum
import functools
import sys
from collections.abc import Callable, Collection, Mapping
from typing import Any

# A function can define new classes in each call.
_CACHED_MODELS = 1024

# A reader can make their values again.
EMPTY_FACTORIES = (list, dict, set, tuple, frozenset)

_WRAPPERS = {"_SecretBase", "_SecretField", "_BaseUrl", "_BaseMultiHostUrl", "Url", "MultiHostUrl"}


class Unset(enum.Enum):
    """Which of the fields that a model was not given are in its plain form. A missing field is read as not given."""

    ALL = enum.auto()
    # Other languages lack the defaults, but take a missing field for none.
    UNLESS_NONE = enum.auto()
    NONE = enum.auto()


def is_model(kind: object) -> bool:
    """`BaseModel` itself is none. It has no fields to read, and would let an entry choose among all models."""
    return isinstance(kind, type) and hasattr(kind, "__pydantic_fields_set__") and (kind.__module__, kind.__name__) != ("pydantic.main", "BaseModel")


def is_root(kind: object) -> bool:
    """A `RootModel` stands for its only field."""
    return bool(getattr(kind, "__pydantic_root_model__", False))


@functools.lru_cache(_CACHED_MODELS)
def fields_of(kind: Any) -> Mapping[str, Any]:
    """Each `FieldInfo` of a model, or of a dataclass of pydantic."""
    if not is_model(kind):
        return dict(kind.__pydantic_fields__)
    # pydantic resolves a class that is defined later only for its first validation.
    if any("ForwardRef(" in repr(field.annotation) for field in kind.model_fields.values()):
        kind.model_rebuild(raise_errors=False, _parent_namespace_depth=0)
    return dict(kind.model_fields)


def aliases_of(field: Any) -> list[Any]:
    """Those that validation looks for. Each is a text or an `AliasPath`."""
    return list(getattr(field.validation_alias, "choices", [field.validation_alias] if field.validation_alias else []))


@functools.lru_cache(_CACHED_MODELS)
def keys_of(kind: type) -> Mapping[str, list[str]]:
    """For each field, the keys under which an entry can have it. The first one is written: an alias that works in both directions, or the name."""
    fields = fields_of(kind)
    first = {name: field.serialization_alias if field.serialization_alias in aliases_of(field) else name for name, field in fields.items()}
    if len(taken := set(first.values())) < len(first):
        return {name: [name] for name in fields}
    others = {name: [name, *aliases_of(field), field.serialization_alias] for name, field in fields.items()}
    return {name: [first[name], *(key for key in others[name] if isinstance(key, str) and key not in taken)] for name in fields}


def entries(
    model: Any, unset: Unset = Unset.UNLESS_NONE, is_stored: Callable[[str], bool] | None = None, without: Collection[str] = ()
) -> dict[str, Any]:
    """The plain form of a model that is no root. A field keeps the key that `is_stored`."""
    kind: type = type(model)
    values, given, fields = vars(model), given_fields(model), fields_of(kind)
    found = {}
    for name, keys in keys_of(kind).items():
        if (
            name in values
            and name not in without
            and (name in given or unset is Unset.ALL or (unset is Unset.UNLESS_NONE and not values[name] is fields[name].default is None))
        ):
            found[next(filter(is_stored, keys), keys[0]) if is_stored else keys[0]] = values[name]
    return found | {key: value for key, value in (model.__pydantic_extra__ or {}).items() if key not in found}


def hidden(model: Any) -> dict[str, Any]:
    """The private attributes, and others that are no fields."""
    kind: type = type(model)
    found = {name: value for name, value in _attributes(model).items() if name not in fields_of(kind)}
    return found | (model.__pydantic_private__ or {})


def split(model: Any) -> list[Any]:
    """Its attributes, which fields it was given, its extra fields, and its private attributes."""
    return [_attributes(model), sorted(given_fields(model)), model.__pydantic_extra__ or {}, dict(sorted((model.__pydantic_private__ or {}).items()))]


def build(kind: Any, parts: list[Any]) -> Any:
    """The opposite of `split`. A field that is missing gets its default."""
    values, given, extra, private = parts
    model = object.__new__(kind)
    state = {"__dict__": with_defaults(kind, values) | values, "__pydantic_fields_set__": {*given, *extra}}
    if not is_root(kind):
        state["__pydantic_extra__"] = extra if extra or kind.model_config.get("extra") == "allow" else None
    if not is_root(kind) or kind.__private_attributes__:
        state["__pydantic_private__"] = private if kind.__private_attributes__ else None
    for name, value in state.items():
        # The class can be frozen.
        object.__setattr__(model, name, value)
    return model


def with_defaults(kind: type, values: Mapping[str, Any]) -> dict[str, Any]:
    """All fields in their order."""
    found: dict[str, Any] = {}
    for name, field in fields_of(kind).items():
        if name in values:
            found[name] = values[name]
        elif field.is_required():
            raise TypeError(f"field `{name}` is missing")
        elif getattr(field, "default_factory_takes_validated_data", False):
            found[name] = field.default_factory(found)
        else:
            found[name] = None if field.default is None else field.get_default(call_default_factory=True)
    return found


def given_fields(model: Any) -> set[str]:
    """A field also counts as given if a reader could not make its value again, such as a random id, or a list that has grown."""
    kind: type = type(model)
    values, given = vars(model), model.__pydantic_fields_set__
    return {name for name, field in fields_of(kind).items() if name in given or (name in values and not _is_default(values[name], field))}


def _is_default(value: Any, field: Any) -> bool:
    if field.default_factory is not None:
        return field.default_factory in EMPTY_FACTORIES and type(value) is field.default_factory and not value
    return value is field.default or (type(value) is type(field.default) and (value == field.default) is True)


def _attributes(model: Any) -> dict[str, Any]:
    kind: type = type(model)
    values, fields = vars(model), fields_of(kind)
    return {name: values[name] for name in sorted(values) if name in fields or not isinstance(getattr(kind, name, None), functools.cached_property)}


@functools.lru_cache(_CACHED_MODELS)
def is_wrapper(kind: type) -> bool:
    """Whether it only wraps a plain value, as a secret or a URL does."""
    bases = {base.__name__ for base in kind.__mro__ if str(base.__module__).partition(".")[0] in ("pydantic", "pydantic_core")}
    # pydantic 1 has a class of that name too.
    return bool(bases & _WRAPPERS) or ("ByteSize" in bases and hasattr(kind, "__get_pydantic_core_schema__"))


def unwrap(wrapper: Any) -> Any:
    return wrapper.get_secret_value() if hasattr(wrapper, "get_secret_value") else int(wrapper) if isinstance(wrapper, int) else str(wrapper)


def find(name: str, named: Mapping[str, type], name_of: Callable[[type], str]) -> type | None:
    """A subclass of a model that is named, or a wrapper of pydantic's own."""
    path = name.split(".")
    if path[0] in ("pydantic", "pydantic_core"):
        found = getattr(sys.modules.get(".".join(path[:-1])), "__dict__", {}).get(path[-1])
        if isinstance(found, type) and is_wrapper(found):
            return found
    kinds = list(filter(is_model, named.values()))
    for kind in kinds:
        kinds += kind.__subclasses__()
    return next((kind for kind in kinds if name_of(kind) == name), None)
