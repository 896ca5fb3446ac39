"""Chooses the files of a project that its component gets. A component is passed on and can serve its files, so secrets stay out."""

from __future__ import annotations

import os
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path

from pathspec import GitIgnoreSpec

from ._git import Ignored, pattern_name, read_lines
from ._patterns import is_pattern
from ._private_keys import has_private_key

# Names of files and folders that often have secrets, in lower case.
_SECRETS = [".*", "*.env", "*.env.*", "bellwether.toml*", "*.key", "*.pem", "*.p12", "*.pfx", "*.jks", "id_rsa*", "id_ecdsa*", "id_ed25519*"]
_SECRETS += ["*.tfstate", "*.tfstate.*", "*.tfvars", "*.tfvars.json"]
_SECRETS += [f"{name}.{kind}" for name in ("secrets", "credentials") for kind in ("json", "toml", "yaml", "yml")]

# What builds and tests need. The build does not report that it leaves these out.
_TOOLS = GitIgnoreSpec.from_lines(
    ["/.*", "__pycache__/", "node_modules/", "/build/", "/vendor/", "/wit/", "/*.wasm", "/tests/", "test_*.py", "*_test.py", "conftest.py"]
)

# Every project has these, and no component misses them.
_USUAL = {"README.md", "build.sh", "pyproject.toml", "requirements.txt"}


def project_files(root: Path, data: list[str] | None = None) -> list[Path]:
    """The files to pack: modules, and what the patterns in `data` match, or all without those. Also prints them, and what stays out."""
    project = _Project(root.resolve(), data)
    files = list(project.walk(project.root, (project.root,)))
    _report("warning: correct these lines of .componentignore, which match nothing", project.wrong_lines)
    _report("packed", _by_folder(files))
    _report("left out (see .componentignore in the SDK's manual)", project.left_out)
    _report("left out for a private key (see .componentignore in the SDK's manual)", project.keys)
    _report("left out (list data after --data in build.sh)", (name for name in _by_folder(project.unlisted) if name not in _USUAL))
    return [root / file for file in files]


def withheld(root: Path, read: Iterable[str]) -> list[str]:
    """Those of the files that stay out because they may have secrets. A build that has read one keeps its data in the component's memory."""
    project = _Project(root.resolve(), None)
    return [name for name in read if project.withholds(project.root / name)]


def _by_folder(files: list[Path]) -> list[str]:
    counts = Counter(f"{file.parts[0]}/" if len(file.parts) > 1 else file.name for file in files)
    return [f"{name} ({count})" if name.endswith("/") else name for name, count in counts.items()]


def _report(title: str, names: Iterable[str]) -> None:
    if listed := ", ".join(names):
        print(f"{title}: {listed}", file=sys.stderr)


class _Project:
    def __init__(self, root: Path, data: list[str] | None) -> None:
        self.root = root
        self.left_out: list[str] = []
        self.keys: list[str] = []
        self.unlisted: list[Path] = []
        lines = read_lines(root / ".componentignore")
        self.wrong_lines = [line for line in lines if not is_pattern(line)]
        self._own = GitIgnoreSpec.from_lines(filter(is_pattern, lines))
        # A pattern or a parent folder is not enough to add a secret.
        self._named = {root / line[1:].strip().strip("/") for line in lines if line.startswith("!")}
        self._data = None if data is None else GitIgnoreSpec.from_lines(line[1:] if line.startswith("./") else line for line in data)
        self._ignored = Ignored(root)

    def walk(self, folder: Path, parents: tuple[Path, ...]) -> Iterator[Path]:
        for path in sorted(folder.iterdir()):
            name, target = pattern_name(path, self.root), Path(os.path.realpath(path))
            # A link can lead in a circle, and a virtual environment can have any name.
            if target in parents or os.path.exists(path / "pyvenv.cfg"):
                continue
            if not (self._allows(path) and self._allows_target(path, target)):
                self.left_out += [] if _TOOLS.match_file(name) else [name]
            elif path.is_dir():
                yield from self.walk(path, (*parents, target))
            elif not path.is_file():
                continue
            elif not self._is_wanted(name):
                self.unlisted.append(Path(name))
            elif path not in self._named and has_private_key(path):
                self.keys.append(name)
            else:
                yield Path(name)

    def withholds(self, path: Path) -> bool:
        steps = [step for step in (*reversed(path.parents), path) if self.root in step.parents]
        # The build's own files and the installed packages are not the project's.
        if not path.is_file() or steps[0].name in ("build", "vendor") or any((step / "pyvenv.cfg").exists() for step in steps):
            return False
        # Tests are left out only for their size, and a warm-up can use them.
        is_test = _TOOLS.match_file(pattern_name(path, self.root)) and not any(map(self._is_secret, steps))
        is_allowed = is_test or all(self._allows(step) and self._allows_target(step, Path(os.path.realpath(step))) for step in steps)
        return not is_allowed or (path not in self._named and has_private_key(path))

    def _allows_target(self, path: Path, target: Path) -> bool:
        if target == path or path in self._named:
            return True
        if self.root not in target.parents:
            # The rest is within a linked folder that is named.
            return not path.is_symlink()
        return all(self._allows(step) for step in (target, *target.parents) if self.root in step.parents)

    def _allows(self, path: Path) -> bool:
        """Judges a file or folder whose parent is allowed."""
        if self._is_secret(path):
            return False
        name = pattern_name(path, self.root)
        is_left_out = self._own.check_file(name).include
        return not (_TOOLS.match_file(name) or path in self._ignored if is_left_out is None else is_left_out)

    def _is_secret(self, path: Path) -> bool:
        has_name = path.name != ".well-known" and any(fnmatchcase(path.name.lower(), secret) for secret in _SECRETS)
        # Flask keeps the configuration of an installation in `instance/`.
        return (has_name or pattern_name(path, self.root) == "instance/") and path not in self._named

    def _is_wanted(self, name: str) -> bool:
        return self._data is None or name.endswith(".py") or self._data.match_file(name) or self._own.check_file(name).include is False
