"""Matches the lines of a `.gitignore` against a path itself. pathspec gets single names, because it also matches all within a folder."""

from __future__ import annotations

import re
from collections.abc import Iterable

from pathspec import GitIgnoreSpec


class Patterns:
    def __init__(self, lines: Iterable[str]) -> None:
        self._patterns = [_Pattern(line) for line in lines if line and not line.startswith("#")]

    def ignores(self, name: str) -> bool | None:
        """What the last matching line says, if there is one. The name of a folder ends with a slash."""
        return next((pattern.ignores for pattern in reversed(self._patterns) if pattern.matches(name)), None)


def is_pattern(line: str) -> bool:
    """pathspec refuses some lines that match nothing in Git, such as one that ends with a backslash."""
    try:
        GitIgnoreSpec.from_lines([line])
    except (ValueError, re.error):
        return False
    return True


class _Pattern:
    def __init__(self, line: str) -> None:
        self.ignores = not line.startswith("!")
        # Spaces at the end count only after a backslash.
        line = re.sub(r"(\\.)| +$", r"\1", line.removeprefix("!"))
        self._needs_folder = line.endswith("/")
        line = line.removesuffix("/")
        steps = line.removeprefix("/").split("/") if "/" in line else ["**", line]
        if steps[-1] == "**":
            steps.append("*")
        self._steps = [None if step == "**" else GitIgnoreSpec.from_lines(filter(is_pattern, [f"/{step}/"] if step else [])) for step in steps]

    def matches(self, name: str) -> bool:
        if self._needs_folder and not name.endswith("/"):
            return False
        parts = name.removesuffix("/").split("/")
        # How many parts can remain. From the end, because the last name rules out most patterns.
        remaining = {len(parts)}
        for step in reversed(self._steps):
            if step is None:
                remaining = set(range(max(remaining, default=-1) + 1))
            else:
                remaining = {count - 1 for count in remaining if count and step.match_file(f"{parts[count - 1]}/")}
        return 0 in remaining
