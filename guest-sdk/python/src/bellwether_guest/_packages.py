"""The packages that are installed for a project, with their files and dependencies."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable
from importlib import metadata
from pathlib import Path

_REQUIREMENT = re.compile(r"\s*([\w.-]*)\s*(?:\[([^\]]*)\])?")
_EXTRA = re.compile(r"""\bextra\s*==\s*["']([^"']*)""")

_USELESS = (".pyc", ".pyi", ".so", ".pyd", "/RECORD", "/direct_url.json")


def normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name.strip()).lower()


class Package:
    def __init__(self, distribution: metadata.Distribution) -> None:
        fields = distribution.metadata
        self.name, self.version = normalized(fields["Name"]), fields["Version"]
        self.requires: list[str] = fields.get_all("Requires-Dist") or []
        self.is_from_index = distribution.read_text("direct_url.json") is None
        rows = csv.reader((distribution.read_text("RECORD") or "").splitlines())
        self.files = [row[0] for row in rows if row and not row[0].startswith("..")]
        self.top_modules = {file.partition("/")[0].partition(".")[0] for file in self.files}

    def __str__(self) -> str:
        return f"{self.name} {self.version}"


class Site:
    """A folder `site-packages`. `requirements` are the lines of the project's `requirements.txt`."""

    def __init__(self, folder: Path, requirements: list[str]) -> None:
        self.folder = folder
        self.requirements = requirements
        self.packages = {package.name: package for package in map(Package, metadata.distributions(path=[str(folder)]))}

    def used_by(self, imports: Iterable[str]) -> list[Package]:
        """The packages that have these modules, and their dependencies. Tools stay out that way."""
        modules = {name.partition(".")[0] for name in imports}
        # A component has no time zones of a system.
        modules |= {"tzdata"} if "zoneinfo" in modules else set()
        chosen = [part for line in self.requirements for part in _parts(line)]
        needed = [(name, "") for name, package in self.packages.items() if package.top_modules & modules]
        for name, extra in needed:
            lines = [line for line in self.packages[name].requires if extra in ([*map(normalized, _EXTRA.findall(line))] or [""])]
            parts = {part for line in lines for part in _parts(line)} | {part for part in chosen if part[0] == name}
            needed.extend(sorted(part for part in parts - set(needed) if part[0] in self.packages))
        return list(dict.fromkeys(self.packages[name] for name, _ in needed))

    def files_of(self, packages: Iterable[Package]) -> list[str]:
        """Those that a component can use."""
        return [file for package in packages for file in package.files if not file.endswith(_USELESS) and (self.folder / file).is_file()]

    def owner(self, file: str) -> Package | None:
        return next((package for package in self.packages.values() if file in package.files), None)


def _parts(requirement: str) -> list[tuple[str, str]]:
    """`pydantic[email]>=2` has the package itself, and the package with its extra."""
    name, extras = _REQUIREMENT.findall(requirement)[0]
    return [(normalized(name), normalized(extra)) for extra in ("", *extras.split(","))]
