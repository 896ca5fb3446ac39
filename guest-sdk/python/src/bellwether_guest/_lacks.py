"""Explains a build that has failed for something that a component lacks."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from pathlib import Path

from ._packages import Site
from ._report import PACKAGES, PROJECT

# The modules of the standard library whose compiled part has another name.
_PUBLIC = {"_zstd": "compression.zstd", "_posixshmem": "multiprocessing", "_posixsubprocess": "subprocess"}


@dataclass
class Lack:
    """What `_snapshot.failures` has written."""

    kind: str
    name: str
    stack: list[str]

    @classmethod
    def read(cls, file: Path) -> Lack | None:
        if not file.exists():
            return None
        kind, name, *stack = file.read_text("utf-8").splitlines()
        return cls(kind, name, stack)

    def explain(self, site: Site, problem: str | None) -> str | None:
        """`problem` is that of an extension. The result is None if the error of Python says it all."""
        own = [index for index, file in enumerate(self.stack) if file.startswith(f"{PROJECT}/") and "/build/entry/" not in file]
        files = [file.removeprefix(f"{PACKAGES}/") for file in self.stack[own[-1] if own else 0 :]]
        packages = [package for package in dict.fromkeys(map(site.owner, files)) if package and package.name != "bellwether-guest"]
        if problem is None:
            if self.kind == "feature":
                needed = self.name
            elif self.name.partition(".")[0] in sys.stdlib_module_names or self.name in _PUBLIC:
                needed = f"the module `{_PUBLIC.get(self.name, self.name.lstrip('_'))}` of the standard library"
            else:
                return None
            if not packages:
                return f"the project needs {needed}, which a component lacks: remove that code, or move that work to a service"
            remedy = "use another package, or move that work to a service"
            problem = f"{packages[-1]} cannot work in a component. It needs {needed}, which a component lacks: {remedy}"
        return f"{packages[0]} cannot be imported. {problem}" if packages and not problem.startswith(str(packages[0])) else problem
