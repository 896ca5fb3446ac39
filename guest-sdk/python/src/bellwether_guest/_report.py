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

# componentize-py mounts the folders of its path as /0, /1 and so on: the project, the entry, and then the packages.
PROJECT, PACKAGES = "/0", "/2"

# The most that a brief report has.
_BRIEF_BYTES, _BRIEF_FRAMES = 4096, 32


def with_own_paths(stack: str) -> str:
    """Names the project's files as its author does, so that an editor can open them."""
    return stack.replace(f'File "{PROJECT}/', 'File "')


def print_exception(error: BaseException, *, brief: bool = False) -> None:
    """Never fails, because the caller of the export has to get the original error.

    `brief` is for a call that goes on. The host stops a guest that prints more than its `output`, or computes for too long.
    """
    with suppress(Exception):
        if isinstance(error, MemoryError):
            # The variables of the failed functions still have the memory that printing needs.
            traceback.clear_frames(error.__traceback__)
        report = traceback.TracebackException.from_exception(error, limit=-_BRIEF_FRAMES if brief else None, lookup_lines=False)
        # For an error of the SDK, the line that has called the SDK matters.
        hidden = "/bellwether_guest/" if isinstance(error, Error) else "/bellwether_guest/_snapshot/world.py"
        report.stack[:] = [frame for frame in report.stack if hidden not in frame.filename]
        parts = map(with_own_paths, report.format())
        # Each part is shortened first, so that a long message leaves room for its class and its line.
        text = _shortened("".join(_shortened(part, _BRIEF_BYTES // 4) for part in parts), _BRIEF_BYTES) if brief else "".join(parts)
        sys.stderr.write(text)
        sys.stderr.flush()


def _shortened(text: str, most: int) -> str:
    """Leaves out the middle of a text that has over `most` bytes."""
    encoded, gap = text.encode(errors="backslashreplace"), b" [...] "
    half = (most - len(gap)) // 2
    return text if len(encoded) <= most else (encoded[:half] + gap + encoded[-half:]).decode(errors="ignore")
