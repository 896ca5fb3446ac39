"""The contract that the SDK calls, and the check that a project's WIT is not older."""

from __future__ import annotations

import re

VERSION = "1.4.0"

INCLUDE = f"`include bellwether:sync/imports@{VERSION};`"

UPGRADE = f"run `bellwether wit DIR` with a new folder, replace wit/deps/sync with DIR/sync, and change the world's line to {INCLUDE}"


def outdated_version(declarations: str) -> str | None:
    """An earlier version that the WIT imports, or that is the only one whose files it has. A stage imports none."""
    declarations = declarations.replace("%", "")
    imported = re.findall(r"\bbellwether:sync/[\w-]+@(\d+\.\d+\.\d+)", declarations)
    present = re.findall(r"\bpackage\s+bellwether:sync@(\d+\.\d+\.\d+)", declarations)
    needed = [*imported, max(present, key=_numbers)] if imported and present else imported
    return next((version for version in needed if _numbers(version) < _numbers(VERSION)), None)


def _numbers(version: str) -> list[int]:
    return [int(number) for number in version.split(".")]
