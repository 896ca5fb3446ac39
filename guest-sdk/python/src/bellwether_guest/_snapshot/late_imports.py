"""Reports the modules that a call has imported. Each new instance compiles them again, which can take longer than all else in the call."""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from importlib.machinery import SourceFileLoader
from typing import Any

# The size of the sources whose compilation is worth a line in the log.
_NOTABLE_BYTES = 100_000

# The most modules in a report.
_NAMED = 40


@dataclass
class _Imports:
    # The modules that no other late module has imported.
    outermost: list[str] = field(default_factory=list)
    depth: int = 0
    compiled_bytes: int = 0
    is_reported: bool = False


_imports = _Imports()


def watch() -> None:
    """Call it at the end of the build."""
    loaders: Any = SourceFileLoader
    execute, compile_source = loaders.exec_module, loaders.source_to_code

    def exec_module(loader: Any, module: Any) -> None:
        _imports.depth += 1
        try:
            execute(loader, module)
        finally:
            _imports.depth -= 1
        # A module that was loaded from a path has no `import` statement.
        if _imports.depth == 0 and loader.name in sys.modules:
            _imports.outermost.append(loader.name)

    def source_to_code(loader: Any, source: Any, *more: Any, **options: Any) -> Any:
        _imports.compiled_bytes += len(source) if isinstance(source, (bytes, str)) else 0
        return compile_source(loader, source, *more, **options)

    loaders.exec_module, loaders.source_to_code = exec_module, source_to_code


def report() -> None:
    """Call it at the end of a call. An instance prints at most one report."""
    if _imports.compiled_bytes < _NOTABLE_BYTES or _imports.is_reported or not _imports.outermost:
        return
    _imports.is_reported = True
    # The import of a module also imports its packages.
    names = [name for name in _imports.outermost if not any(other.startswith(f"{name}.") for other in _imports.outermost)]
    problem = f"a call has imported {_imports.compiled_bytes // 1000} kB of modules, which each new instance compiles again"
    print(f"warning: {problem}: add `import {', '.join(names[:_NAMED])}` at the top of app.py", file=sys.stderr)
