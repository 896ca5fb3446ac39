"""Notices code that reads the environment while the component is built. It finds none, and would keep its defaults for ever."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from types import FrameType

from .._report import PROJECT
from .._settings import is_building, too_early

# The modules that pass a read on to `os.environ`.
_FORWARDERS = ("os", "collections.abc", "_collections_abc")

# For each variable that was missing, the first place that asked for it.
_missed: dict[str, str] = {}

# The variables that the application has set. componentize-py would delete them at the end of the build.
_kept: set[str] = set()


def watch() -> None:
    os.environ.__class__ = _Watched


class _Watched(os._Environ[str]):
    """The project's own reads fail the build. Libraries read many variables that nobody sets, so theirs are reported only if one is set."""

    def __getitem__(self, name: str) -> str:
        try:
            return super().__getitem__(name)
        except KeyError:
            if not is_building():
                raise
        if reader := next(_callers(), None):
            _missed.setdefault(name, _place(reader))
            if _is_own(reader):
                raise too_early(f"the environment variable {name}")
        raise KeyError(name)

    def setdefault(self, key: str, value: str) -> str:
        """Applications configure libraries that way, so it counts as a library's read."""
        if is_building() and key not in super().__iter__():
            _missed.setdefault(key, _place(next(_callers())))
            self[key] = value
        return super().setdefault(key, value)

    def __iter__(self) -> Iterator[str]:
        # `app.config.from_prefixed_env()` is the project's read. One by a library that is being imported is not.
        for caller in _callers() if is_building() else ():
            if _is_own(caller):
                raise too_early("the whole environment")
            if caller.f_code.co_name == "<module>":
                break
        return super().__iter__()

    def __setitem__(self, name: str, value: str) -> None:
        if next(_callers(), None) is not None:
            if is_building():
                _kept.add(name)
        elif name in _missed:
            # Without a caller in Python, this is componentize-py, which sets the variables at the start of an instance.
            remedy = "read it with `setting` while the component runs, and pass it on"
            print(f"warning: {_missed[name]} has read {name} while the component was built, and has not seen its value: {remedy}", file=sys.stderr)
        super().__setitem__(name, value)

    def __delitem__(self, name: str) -> None:
        if name not in _kept or next(_callers(), None) is not None:
            super().__delitem__(name)


def _callers() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        if frame.f_globals.get("__name__") not in (__name__, *_FORWARDERS):
            yield frame
        frame = frame.f_back


def _is_own(frame: FrameType) -> bool:
    return frame.f_code.co_filename.startswith(f"{PROJECT}/")


def _place(frame: FrameType) -> str:
    return f"line {frame.f_lineno} of {frame.f_globals.get('__name__')}"
