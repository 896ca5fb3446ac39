"""Tells the build what a component lacks if the import of `app` fails. The build then supplies it, or names the package."""

from __future__ import annotations

import traceback
from collections.abc import Iterator
from contextlib import contextmanager

from .compiled import CompiledModules

# The messages of CPython for WASI.
_FEATURES = {"can't start new thread": "threads", "does not support processes": "processes"}


@contextmanager
def noting_what_lacks(compiled: CompiledModules, path: str) -> Iterator[None]:
    """The file gets lines: the kind of thing that is missing, its name, and the files of the stack."""
    try:
        yield
    except Exception as error:
        if lacking := _lacking(compiled, error):
            files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
            with open(path, "w", encoding="utf-8", errors="backslashreplace") as file:
                file.write("\n".join([*lacking, *files]))
        raise


def _lacking(compiled: CompiledModules, error: BaseException) -> tuple[str, str] | None:
    if module := compiled.cause(error):
        return "extension", module
    if isinstance(error, ModuleNotFoundError) and error.name:
        return "module", error.name
    for message, feature in _FEATURES.items():
        if isinstance(error, (OSError, RuntimeError)) and message in str(error):
            return "feature", feature
    # A package can replace the error with its own.
    earlier = error.__cause__ or (error.__context__ if isinstance(error, ImportError) else None)
    return None if earlier is None else _lacking(compiled, earlier)
