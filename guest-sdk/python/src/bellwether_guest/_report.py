"""Prints exceptions for the author of a component."""

from __future__ import annotations

# `traceback` imports `ast`, `tokenize` and `unicodedata` on first use. Each instance would have to compile them then.
import ast  # noqa: F401
import sys
import tokenize  # noqa: F401
import traceback
import unicodedata  # noqa: F401
from contextlib import suppress

from ._errors import Error

# Where componentize-py mounts the project.
PROJECT = "/0"


def with_own_paths(stack: str) -> str:
    """Names the project's files as its author does, so that an editor can open them."""
    return stack.replace(f'File "{PROJECT}/', 'File "')


def print_exception(error: BaseException) -> None:
    """Never fails, because the caller of the export has to get the original error."""
    with suppress(Exception):
        if isinstance(error, MemoryError):
            # The variables of the failed functions still have the memory that printing needs.
            traceback.clear_frames(error.__traceback__)
        report = traceback.TracebackException.from_exception(error, lookup_lines=False)
        # For an error of the SDK, the line that has called the SDK matters.
        hidden = "/bellwether_guest/" if isinstance(error, Error) else "/bellwether_guest/_snapshot/world.py"
        report.stack[:] = [frame for frame in report.stack if hidden not in frame.filename]
        print(with_own_paths("".join(report.format())), end="", file=sys.stderr, flush=True)
