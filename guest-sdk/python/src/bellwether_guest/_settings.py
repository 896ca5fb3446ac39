"""The settings that a platform gives a guest."""

from __future__ import annotations

import os
from typing import TypeVar, overload

from . import _warming
from ._arguments import text
from ._bindings import IN_COMPONENT, Absent, Err, find
from ._errors import InvalidError, UnavailableError
from ._values import MISSING

D = TypeVar("D")

_config = find("wasi:config", "store", "Error_Upstream", "add `import wasi:config/store@0.2.0-rc.1;` to it")

# What `testing.set_setting` has set.
in_memory: dict[str, str] = {}


@overload
def setting(name: str) -> str: ...
@overload
def setting(name: str, default: D) -> str | D: ...
def setting(name: str, default: object = MISSING) -> object:
    """The value of `wasi:config`, or else of the environment, or else `default`. Raises `InvalidError` without any of them.

    A component has no settings while it is built, so this cannot be called at the top of a module.
    """
    name = text(name, "name")
    if _warming.is_running:
        if name in in_memory:
            return in_memory[name]
        raise _warming.refusal(f'the setting {name} has no value in a build: call `testing.set_setting("{name}", …)` in a function of --warm-up')
    if is_building():
        raise too_early(f"the setting {name}")
    value = _configured(name)
    if value is not None:
        return value
    if name in os.environ:
        return os.environ[name]
    if default is MISSING:
        remedy = f"add it to `config` in this guest's table of the host's configuration. `--config-value {name}=…` and `--env {name}=…`"
        raise InvalidError(f"the setting {name} is missing: {remedy} give it to every guest of the process")
    return default


def is_building() -> bool:
    """componentize-py starts the interpreter with this variable, and deletes it when the build ends."""
    # Without the methods of a subclass, because the one in `_snapshot` calls this function.
    return IN_COMPONENT and "PYTHONHOME" in os._Environ.__iter__(os.environ) and os.environ["PYTHONHOME"] == "/python"


def too_early(what: str) -> InvalidError:
    if _warming.is_running:
        return _warming.refusal(f"{what} has no value in a build: read it with `setting`, and call `testing.set_setting` in a function of --warm-up")
    return InvalidError(
        f"{what} is read while the component is built, when it has no value yet: "
        "read it in a function that runs later, such as `on_start` of `wsgi.handler`"
    )


def _configured(name: str) -> str | None:
    if isinstance(_config, Absent):
        return in_memory.get(name)
    try:
        value: str | None = _config.get(name)
    except Err as failure:
        raise UnavailableError(f"the platform cannot read the setting {name}: {failure.value.value}") from None
    return value
