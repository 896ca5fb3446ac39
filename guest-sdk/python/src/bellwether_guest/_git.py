"""What Git ignores. `git check-ignore` cannot tell: a project may have no repository, or be in a folder that is ignored as a whole."""

from __future__ import annotations

import functools
import os
import subprocess
from pathlib import Path

from ._patterns import Patterns


class Ignored:
    def __init__(self, root: Path) -> None:
        self._top = next((folder for folder in (root, *root.parents) if (folder / ".git").exists()), root)
        self._fold = str.lower if _git(self._top, "config", "--bool", "core.ignoreCase") == "true" else str
        self._patterns = functools.cache(lambda file: Patterns(map(self._fold, read_lines(file))))
        self._local_lists, self._tracked = functools.cache(_local_lists), functools.cache(_tracked)

    def __contains__(self, path: Path) -> bool:
        """Judges a file or folder whose parent is allowed. As in Git, the nearest `.gitignore` that names it decides."""
        folders = path.parents[: len(path.parts) - len(self._top.parts)]
        for folder in folders:
            if (found := self._check(folder / ".gitignore", folder, path)) is not None:
                return found
        repository = next((folder for folder in folders if (folder / ".git").exists()), self._top)
        for file in self._local_lists(repository):
            # These lists differ between machines, so they must not take away what is committed.
            for step in (path, *path.parents[: len(path.parts) - len(repository.parts) - 1]):
                if (found := self._check(file, repository, step)) is not None and (step == path or step in self._tracked(repository)):
                    return found and path not in self._tracked(repository)
        return False

    def _check(self, file: Path, folder: Path, path: Path) -> bool | None:
        return self._patterns(file).ignores(self._fold(pattern_name(path, folder)))


def read_lines(file: Path) -> list[str]:
    return file.read_text(encoding="utf-8-sig", errors="surrogateescape").splitlines() if os.path.isfile(file) else []


def pattern_name(path: Path, folder: Path) -> str:
    """As the patterns of a file in that folder see it."""
    return path.relative_to(folder).as_posix() + ("/" if path.is_dir() else "")


def _local_lists(repository: Path) -> list[Path]:
    """That of the repository, and that of the user."""
    usual = Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "git/ignore")
    return [
        repository / (_git(repository, "rev-parse", "--git-path", "info/exclude") or ".git/info/exclude"),
        repository / (_git(repository, "config", "--path", "core.excludesFile") or usual),
    ]


def _tracked(repository: Path) -> set[Path]:
    files = [repository / name for name in _git(repository, "ls-files", "-z").split("\0") if name]
    return {step for file in files for step in (file, *file.parents)}


def _git(folder: Path, *arguments: str) -> str:
    """Nothing if Git is missing or has no answer."""
    try:
        return os.fsdecode(subprocess.run(["git", *arguments], cwd=folder, capture_output=True, check=True).stdout).rstrip("\r\n")
    except (OSError, subprocess.CalledProcessError):
        return ""
