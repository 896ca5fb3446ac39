"""Replaces attributes and functions. `unittest.mock` would stay in the component, with all that it imports."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import Any


@contextmanager
def patched(owner: object, **attributes: object) -> Iterator[None]:
    before = {name: vars(owner)[name] for name in attributes if name in vars(owner)}
    for name, value in attributes.items():
        setattr(owner, name, value)
    try:
        yield
    finally:
        for name in attributes:
            if name in before:
                setattr(owner, name, before[name])
            else:
                delattr(owner, name)


def replace_everywhere(functions: dict[Any, Any]) -> None:
    """Replaces functions under all their names, as `io.open` is also `open`, and modules have imported it."""
    by_id = {id(old): new for old, new in functions.items()}
    for module in list(sys.modules.values()):
        if isinstance(module, ModuleType):
            vars(module).update({name: by_id[id(value)] for name, value in vars(module).items() if id(value) in by_id})
