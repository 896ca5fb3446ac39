"""Reads from the sources of a project which modules it imports, without running them."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from pathlib import Path

# A handler for one of these makes an import optional.
_CAUGHT = {"ImportError", "ModuleNotFoundError", "Exception", "BaseException"}


def all_imports(files: Iterable[Path]) -> set[str]:
    """The modules that these files import, also within functions. `from a import b` counts as `a.b`."""
    names = {"bellwether_guest"}
    for file in files:
        for node in ast.walk(_parse(file)):
            if isinstance(node, ast.Import) or (isinstance(node, ast.ImportFrom) and not node.level):
                names.update(_names(node, ()))
    return names


def required_imports(root: Path) -> dict[str, bool]:
    """The modules outside the project that `app.py` cannot do without. The value is true if only functions import the module.

    An import under an `if` at the top of a module does not count. If it runs, the build notices that by itself.
    """
    found: dict[str, bool] = {}
    seen: set[tuple[Path, bool]] = set()
    waiting = [("app", False)]
    for name, is_late in waiting:
        parts = name.split(".")
        paths = [Path(*parts[:length]) for length in range(1, len(parts) + 1)]
        own = [file for path in paths for file in (path / "__init__.py", path.with_suffix(".py")) if (root / file).is_file()]
        if not own:
            found[name] = is_late and found.get(name, True)
        for file in own:
            if (file, is_late) not in seen:
                seen.add((file, is_late))
                waiting.extend(_required(_parse(root / file), file.parent.parts, is_late=is_late, in_function=False))
    return found


def _parse(file: Path) -> ast.AST:
    try:
        return ast.parse(file.read_bytes() if file.suffix == ".py" else b"")
    except (SyntaxError, ValueError):
        # The component's Python can be newer than this one. It reports the error if there is one.
        return ast.parse("")


def _names(node: ast.Import | ast.ImportFrom, package: tuple[str, ...]) -> list[str]:
    if isinstance(node, ast.Import):
        return [alias.name for alias in node.names]
    start = package[: len(package) + 1 - node.level] if node.level else ()
    return [".".join(filter(None, (*start, node.module, alias.name))) for alias in node.names]


def _required(node: ast.AST, package: tuple[str, ...], *, is_late: bool, in_function: bool) -> Iterator[tuple[str, bool]]:
    if isinstance(node, (ast.Import, ast.ImportFrom)):
        yield from ((name, is_late or in_function) for name in _names(node, package))
    elif not (isinstance(node, ast.expr) or _catches(node) or (isinstance(node, ast.If) and not in_function)):
        in_function = in_function or isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))
        for child in ast.iter_child_nodes(node):
            yield from _required(child, package, is_late=is_late, in_function=in_function)


def _catches(node: ast.AST) -> bool:
    """Whether it is a `try` or a `with suppress(…)` that goes on after a failed import."""
    kinds: list[ast.expr] = []
    if isinstance(node, ast.Try):
        kinds = [handler.type or ast.Name("BaseException") for handler in node.handlers]
    elif isinstance(node, ast.With):
        kinds = [item.context_expr for item in node.items]
    return any(isinstance(part, ast.Name) and part.id in _CAUGHT for kind in kinds for part in ast.walk(kind))
