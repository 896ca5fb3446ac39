"""Imports modules of installed packages with the Python of the machine, but without the compiled modules that a component lacks.

That tells an extension that a package needs from one that only makes it faster, and is much quicker than a failed build. No code of the
project runs.
"""

from __future__ import annotations

import importlib
import json
import subprocess
import sys
import tempfile
from pathlib import Path

from .._snapshot.compiled import CompiledModules

_SECONDS = 300

_PROGRAM = f"import sys; sys.path[:] = {{!a}}; import {__name__} as probe; probe.main()"


def probe(imports: list[str], files: dict[str, str], missing: dict[str, str], bytecode: Path) -> dict[str, str]:
    """For each import that fails for lack of a compiled module, the name of that module. It is empty if a package ends the process."""
    with tempfile.TemporaryDirectory() as folder:
        command = [sys.executable, "-I", "-X", f"pycache_prefix={bytecode.absolute()}", "-c", _PROGRAM.format(sys.path)]
        try:
            question = json.dumps([imports, files, missing]).encode()
            subprocess.run(command, input=question, cwd=folder, capture_output=True, timeout=_SECONDS, check=True)
            return dict(json.loads(Path(folder, "causes.json").read_bytes()))
        except (subprocess.SubprocessError, OSError):
            return {}


def main() -> None:
    imports, files, missing = json.load(sys.stdin)
    answer, finder, causes = Path("causes.json").absolute(), CompiledModules(files, missing), {}
    sys.meta_path.insert(0, finder)
    for name in imports:
        try:
            _import(name, missing)
        except Exception as error:  # noqa: BLE001 - the build reports other errors, if the component has them too
            if cause := finder.cause(error):
                causes[name] = cause
    answer.write_text(json.dumps(causes), "utf-8")


def _import(name: str, missing: dict[str, str]) -> None:
    try:
        importlib.import_module(name)
    except ModuleNotFoundError as error:
        module, _, attribute = name.rpartition(".")
        if error.name != name or name in missing or not module:
            raise
        # A package can load its parts on first use.
        getattr(sys.modules[module], attribute, None)
