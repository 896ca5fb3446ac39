"""Reports a thread that cannot start. Libraries catch that error, and go on without the work of the thread."""

from __future__ import annotations

import _thread
import functools
import sys
import traceback
from collections.abc import Callable
from typing import Any

from .._settings import is_building

# The reports of the build, whose output nobody sees.
early_warnings: set[str] = set()

_reported: set[str] = set()


def replacements() -> dict[Any, Any]:
    starts = (vars(_thread).get(name) for name in ("start_new_thread", "start_joinable_thread"))
    return {start: _reporting(start) for start in starts if start}


def _reporting(start: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(start)
    def start_or_report(*arguments: Any, **options: Any) -> Any:
        try:
            return start(*arguments, **options)
        except RuntimeError:
            _report()
            raise

    return start_or_report


def _report() -> None:
    modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_stack(sys._getframe()))
    # Tracing libraries wrap `Thread.start` in their own module `threading`.
    callers = (name for name in modules if name.partition(".")[0] not in (*sys.stdlib_module_names, "bellwether_guest"))
    module = next((name for name in callers if not name.endswith(".threading")), "the guest")
    remedy = "choose the library's option to work without threads, or do that work in the call"
    text = f"{module} has tried to start a thread, but a component has none, so the work of that thread is not done: {remedy}"
    if is_building():
        early_warnings.add(text)
    elif module not in _reported:
        _reported.add(module)
        print(f"warning: {text}", file=sys.stderr)
