"""Imports the compiled modules of packages, and finds out which missing module has made an import fail."""

from __future__ import annotations

import importlib.util
import sys
import traceback
from importlib.machinery import ModuleSpec
from types import FrameType


class CompiledModules:
    """A finder for `sys.meta_path`. `files` has the file to load for a module, and `missing` the reason why a module has none."""

    def __init__(self, files: dict[str, str], missing: dict[str, str]) -> None:
        self._files, self._missing = files, missing
        # The last module that each package has asked for in vain.
        self._missed: dict[str, str] = {}

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name in self._missing:
            frames = (frame for frame, _ in traceback.walk_stack(sys._getframe(1)))
            self._missed[next((package for package in map(_package, frames) if package != "importlib"), "")] = name
            # Python would take a folder of that name for the module, and packages keep their type stubs in one.
            raise ModuleNotFoundError(f"No module named {name!r}: {self._missing[name]}", name=name)
        return importlib.util.spec_from_file_location(name, self._files[name]) if name in self._files else None

    def cause(self, error: BaseException) -> str | None:
        """The compiled module whose absence has led to this error. A package often replaces the error with its own."""
        if not isinstance(error, ImportError):
            return None if error.__cause__ is None else self.cause(error.__cause__)
        if error.name in self._missing:
            return error.name
        packages = [_package(frame) for frame, _ in traceback.walk_tb(error.__traceback__)]
        # A package that goes on without its compiled module can still miss another one.
        is_other = isinstance(error, ModuleNotFoundError) and error.name is not None
        return self._missed.get(packages[-1]) if packages and not is_other else None


def _package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]
