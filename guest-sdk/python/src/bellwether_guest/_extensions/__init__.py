"""Chooses the extensions that a component gets. An extension is a compiled module of a package, and pip installs it for the machine.

The build replaces one in Rust with a library for WASI, but only if an import fails without it. So a package with a fallback in plain
Python needs no compiler. The virtual environment stays as it is.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from .. import _compiled
from .._packages import Package, Site
from .._report import PACKAGES, PROJECT

# componentize-py links each library that it finds in the project's folder.
_LINKED = Path("build/extensions")
_CODEC = _LINKED / f"{_compiled.MODULE}.abi3.so"

_PLAIN_PYTHON = "use a package in plain Python, or move that work to a service"


@dataclass(eq=False)
class _Extension:
    package: Package
    file: Path

    @cached_property
    def has_pyo3(self) -> bool:
        # The module of PyO3's exception for panics.
        return b"pyo3_runtime" in self.file.read_bytes()

    @property
    def is_rust(self) -> bool:
        # The compiler's note of its version, and the paths of the standard library's panics.
        return re.search(rb"rustc version \d|/rustc/[0-9a-f]{40}", self.file.read_bytes()) is not None


@dataclass
class Extensions:
    site: Site
    # By the name of its module, each extension that only the machine can load.
    _native: dict[str, _Extension] = field(default_factory=dict)
    # The source that an extension was made from, as with mypyc.
    _sources: dict[str, str] = field(default_factory=dict)
    # The path of each library for WASI, as the component sees it.
    _linked: dict[str, str] = field(default_factory=dict)
    # Why the component cannot have an extension.
    _problems: dict[str, str] = field(default_factory=dict)
    # The extensions that functions of the project will need.
    _late: dict[str, list[str]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        shutil.rmtree(_LINKED, ignore_errors=True)
        _LINKED.mkdir(parents=True)
        # In the package, Python would take `.so` for a module of the machine. Many projects commit neither `.so` nor `.wasm`.
        shutil.copyfile(Path(_compiled.__file__).with_name("_codec.wasm32"), _CODEC)
        for package in self.site.packages.values():
            for name in (name for name in package.files if name.endswith(".so")):
                file = self.site.folder / name
                stem = file.with_name(file.name.partition(".")[0] or file.name)
                module = ".".join(stem.relative_to(self.site.folder).parts).removesuffix(".__init__")
                if _is_wasm(file):
                    self._linked[module] = f"{PACKAGES}/{name}"
                elif stem.with_suffix(".py").is_file():
                    self._sources[module] = str(stem.with_suffix(".py"))
                elif file.is_file():
                    self._native[module] = _Extension(package, file)

    def for_component(self) -> tuple[dict[str, str], dict[str, str]]:
        """The arguments of `CompiledModules`."""
        unused = "the build has left out this compiled module, because nothing needed it then: import it at the top of app.py"
        return self._linked, {module: self._problems.get(module, unused) for module in self._native if module not in self._linked}

    def provide_for(self, imports: dict[str, bool]) -> None:
        """`imports` are those of `required_imports`. A problem is only noted, because the build shows whether the component has it too."""
        early = {name.partition(".")[0] for name, is_late in imports.items() if not is_late}
        doubtful = []
        for name in imports:
            extensions = [self._native[module] for module in self._modules_of(name)]
            if any(extension.has_pyo3 for extension in extensions) or (extensions and name.partition(".")[0] not in early):
                doubtful.append(name)
        needs = self._needs(doubtful)
        self._late = {name: modules for name, modules in needs.items() if imports[name]}
        self._provide(needs)

    def provide(self, module: str) -> str | None:
        """For an extension that the build of the component has missed. Returns the problem if the component cannot have it."""
        if module in self._problems:
            return self._problems[module]
        modules = [module, *self._needs([module]).get(module, [])]
        self._provide({module: modules})
        return None if module in self._linked else self._problems.get(module) or self._problems[modules[-1]]

    def withdraw(self, report: str) -> bool:
        """Leaves out the libraries that the linker of componentize-py complains about. Returns whether there were any."""
        refused = [module for module, path in self._linked.items() if module in self._native and path in report and "unresolved symbol" in report]
        for module in refused:
            Path(self._linked.pop(module).removeprefix(f"{PROJECT}/")).unlink()
            self._problems[module] = f"{self._native[module].package} needs functions that a component lacks: {_PLAIN_PYTHON}\n{report}"
        return bool(refused)

    def warnings(self) -> list[str]:
        problems = {self._problems[module]: name for name, modules in self._late.items() for module in modules if module in self._problems}
        return [f"a function imports `{name.partition('.')[0]}`, which will fail. {problem}" for problem, name in problems.items()]

    def _modules_of(self, name: str) -> list[str]:
        packages = self.site.used_by([name])
        return [module for module, extension in self._native.items() if extension.package in packages and module not in self._linked]

    def _needs(self, imports: list[str]) -> dict[str, list[str]]:
        """The extensions that each import fails without. A list ends at the first one that the build cannot compile."""
        needs: dict[str, list[str]] = {}
        missing = self.for_component()[1]
        while imports:
            # Not at the top, because most builds would load it for nothing.
            from .probe import probe

            causes = probe(imports, self._sources, missing, Path("build/pycache-probe"))
            for name, module in causes.items():
                needs.setdefault(name, []).append(module)
            imports = [name for name, module in causes.items() if self._native[module].has_pyo3]
            missing = {module: why for module, why in missing.items() if module not in {causes[name] for name in imports}}
        return needs

    def _provide(self, needs: dict[str, list[str]]) -> None:
        working = [name for name, modules in needs.items() if self._is_possible(modules)]
        self._link(module for name in working for module in needs[name])
        # A package can load a dependency on first use, as openai does with jiter.
        working = [name for name in working if all(module in self._linked for module in needs[name])]
        others = sorted({module for name in working for module in self._modules_of(name) if self._native[module].has_pyo3} - set(self._problems))
        self._link(module for modules in self._needs(others).values() if self._is_possible(modules) for module in modules)

    def _is_possible(self, modules: list[str]) -> bool:
        *in_rust, last = modules
        if self._native[last].has_pyo3:
            return True
        package = self._native[last].package
        kind = "an extension in Rust that calls Python's C API directly" if self._native[last].is_rust else "compiled code"
        reason = f"{kind} (`{last}`), and the build can compile only extensions in Rust that use PyO3's safe API: {_PLAIN_PYTHON}"
        self._problems[last] = f"{package} cannot work in a component. It has {reason}"
        for module in in_rust:
            if module != last and self._native[module].package is not package and package in self.site.used_by([module]):
                self._problems[module] = f"{self._native[module].package} cannot work in a component. It needs {package}, which has {reason}"
        return False

    def _link(self, modules: Iterable[str]) -> None:
        for module in modules:
            if module in self._linked or module in self._problems:
                continue
            from .libraries import SUFFIXES, library
            from .tools import Unobtainable

            package, file = self._native[module].package, _LINKED / f"{module}{SUFFIXES[0]}"
            try:
                kept = library(package, module, self.site.requirements)
            except Unobtainable as why:
                self._problems[module] = f"{package} has an extension in Rust, but {why}"
            else:
                shutil.copyfile(kept, file)
                self._linked[module] = f"{PROJECT}/{file.as_posix()}"


def _is_wasm(file: Path) -> bool:
    try:
        with file.open("rb") as opened:
            return opened.read(4) == b"\0asm"
    except OSError:
        return False
