"""Stands in for the functions and resources that a plugin imports from its platform."""

from __future__ import annotations

import functools
import inspect
import sys
import typing
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ._errors import InvalidError

# Each stand-in, with the answer of the running test.
_answers: dict[object, Callable[..., Any] | None] = {}

# The end of each module of imports. The modules are loaded only on demand, as in a component.
_LAST_LINE = f"\nimport {__name__}\n{__name__}.replace_imports(globals())\n"


def load_world(project: Path, world: str) -> None:
    # Not at the top, because only a project with a world needs componentize-py.
    from unittest.mock import MagicMock

    from ._wit import write_bindings

    bindings = project / "build/test-bindings"
    write_bindings(project, world, bindings, adds_http=False)
    of_imports = {bindings / "wit_world/__init__.py", *bindings.glob("wit_world/imports/*.py")}
    for file in bindings.rglob("*.py"):
        # The bindings are for the Python of a component, which can be newer than this one.
        file.write_text(f"from __future__ import annotations\n{file.read_text('utf-8')}{_LAST_LINE if file in of_imports else ''}", "utf-8")
    vars(typing).setdefault("Self", Any)
    for module in ("runtime", "async_support", "async_support.futures", "async_support.streams"):
        sys.modules[f"componentize_py_{module}"] = MagicMock()
    sys.path.append(str(bindings))


def replace_imports(module: dict[str, Any]) -> None:
    """A plugin has taken its imports by name before any test runs. So each stand-in looks for its answer when it is called."""
    for name, item in list(module.items()):
        if getattr(item, "__module__", None) != module["__name__"]:
            continue
        if inspect.isfunction(item):
            module[name] = _function(item)
        elif isinstance(item, type) and "__exit__" in vars(item):
            _resource(item)


def answer(imported: object, function: Callable[..., Any]) -> None:
    if imported not in _answers:
        raise InvalidError(f"{imported!r} is no import of the world: call `testing.load_world` first, and give a function or class of `wit_world`")
    _answers[imported] = function


def reset() -> None:
    _answers.update(dict.fromkeys(_answers))


def _function(declared: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(declared)
    def stand_in(*args: object, **kwargs: object) -> object:
        if (function := _answers[stand_in]) is None:
            raise _unanswered(declared.__qualname__)
        # In their order, so that an answer can name its parameters freely.
        return function(*inspect.signature(declared).bind(*args, **kwargs).args)

    _answers[stand_in] = None
    return stand_in


def _resource(kind: Any) -> None:
    """The answer for the class is its constructor. The object that it returns has the methods."""

    def create(cls: type, /, *args: object, **kwargs: object) -> object:
        function = _answers.get(cls)
        return object.__new__(cls) if function is None else function(*args, **kwargs)

    def refuse(*_: object, **__: object) -> None:
        raise _unanswered(kind.__name__)

    for name, item in list(vars(kind).items()):
        if isinstance(item, classmethod):
            setattr(kind, name, staticmethod(_function(getattr(kind, name))))
    if "__init__" in vars(kind):
        kind.__new__, kind.__init__, _answers[kind] = staticmethod(create), refuse, None


def _unanswered(name: str) -> NotImplementedError:
    return NotImplementedError(f"the import `{name}` has no answer: call `testing.answer_imports({{{name}: …}})` in the test")
