"""Chooses the files of a project that its component gets. A component is passed on and can serve its files, so secrets stay out."""

from __future__ import annotations

import os
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path

from pathspec import GitIgnoreSpec

# Names of files and folders that often have secrets, in lower case.
_SECRETS = [".*", "*.env", "*.env.*", "bellwether.toml*", "*.key", "*.pem", "*.p12", "*.pfx", "*.jks", "id_rsa*", "id_ecdsa*", "id_ed25519*"]
_SECRETS += [f"{name}.{kind}" for name in ("secrets", "credentials") for kind in ("json", "toml", "yaml", "yml")]

# What builds and tests need. The build does not report that it leaves these out.
_TOOLS = GitIgnoreSpec.from_lines(
    ["/.*", "__pycache__/", "node_modules/", "/build/", "/vendor/", "/wit/", "/*.wasm", "/tests/", "test_*.py", "*_test.py", "conftest.py"]
)

_MAX_REPORTED = 12


def project_files(root: Path) -> list[Path]:
    """The files to pack. Also prints them, and what stays out."""
    project = _Project(root.resolve())
    files = list(project.walk(project.root, (project.root,)))
    counts = Counter(f"{file.parts[0]}/" if len(file.parts) > 1 else file.name for file in files)
    _report("packed", (f"{name} ({count})" if name.endswith("/") else name for name, count in counts.items()))
    _report("left out (see .componentignore in the SDK's manual)", project.left_out)
    return [root / file for file in files]


def _report(title: str, names: Iterable[str]) -> None:
    if listed := list(names):
        more = f" and {len(listed) - _MAX_REPORTED} more" if len(listed) > _MAX_REPORTED else ""
        print(f"{title}: {', '.join(listed[:_MAX_REPORTED])}{more}", file=sys.stderr)


def _lines(file: Path) -> list[str]:
    return file.read_text(encoding="utf-8-sig", errors="surrogateescape").splitlines() if file.is_file() else []


def _name(path: Path, folder: Path) -> str:
    """As the patterns of a file in that folder see it."""
    return path.relative_to(folder).as_posix() + ("/" if path.is_dir() else "")


class _Project:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.left_out: list[str] = []
        lines = _lines(root / ".componentignore")
        self._own = GitIgnoreSpec.from_lines(lines)
        # A pattern or a parent folder is not enough to add a secret.
        self._named = {root / line[1:].strip().strip("/") for line in lines if line.startswith("!")}
        self._repository = next((folder for folder in (root, *root.parents) if (folder / ".git").exists()), root)
        self._gitignores: dict[Path, GitIgnoreSpec] = {}

    def walk(self, folder: Path, parents: tuple[Path, ...]) -> Iterator[Path]:
        for path in sorted(folder.iterdir()):
            name, target = _name(path, self.root), Path(os.path.realpath(path))
            # A link can lead in a circle, and a virtual environment can have any name.
            if target in parents or os.path.exists(path / "pyvenv.cfg"):
                continue
            if not (self._allows(path) and self._allows_target(path, target)):
                self.left_out += [] if _TOOLS.match_file(name) else [name]
            elif path.is_dir():
                yield from self.walk(path, (*parents, target))
            elif path.is_file():
                yield Path(name)

    def _allows_target(self, path: Path, target: Path) -> bool:
        if target == path or path in self._named:
            return True
        if self.root not in target.parents:
            # The rest is within a linked folder that is named.
            return not path.is_symlink()
        return all(self._allows(step) for step in (target, *target.parents) if self.root in step.parents)

    def _allows(self, path: Path) -> bool:
        """Judges a file or folder whose parent is allowed."""
        name = _name(path, self.root)
        # Flask keeps the configuration of an installation in `instance/`.
        is_secret = name == "instance/" or (path.name != ".well-known" and any(fnmatchcase(path.name.lower(), secret) for secret in _SECRETS))
        if is_secret and path not in self._named:
            return False
        is_left_out = self._own.check_file(name).include
        return not (_TOOLS.match_file(name) or self._is_ignored(path) if is_left_out is None else is_left_out)

    def _is_ignored(self, path: Path) -> bool:
        """As in Git, the nearest `.gitignore` that names a file decides."""
        for folder in path.parents[: len(path.parts) - len(self._repository.parts)]:
            if folder not in self._gitignores:
                self._gitignores[folder] = GitIgnoreSpec.from_lines(_lines(folder / ".gitignore"))
            check = self._gitignores[folder].check_file
            found = check(_name(path, folder))
            # pathspec also applies a folder's pattern to all within it, but that folder has been judged.
            if found.include is not None and (folder == path.parent or found.index != check(_name(path.parent, folder)).index):
                return found.include
        return False
