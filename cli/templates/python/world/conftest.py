"""Gives tests the types of the world, and locks and caches in memory."""

import shutil
import subprocess
import sys
import sysconfig
import typing
from pathlib import Path
from unittest.mock import MagicMock

import pytest
from bellwether_guest import testing


def pytest_configure() -> None:
    """Writes the module `wit_world`. Its functions raise `NotImplementedError`: replace them with `monkeypatch`."""
    project, tool = Path(__file__).parent, Path(sysconfig.get_path("scripts"), "componentize-py")
    bindings = project / "build/test-bindings"
    shutil.rmtree(bindings, ignore_errors=True)
    subprocess.run([tool, "--quiet", "--wit-path", project / "wit", "--world", "{{world}}", "bindings", bindings], check=True)
    # The bindings are for the Python of a component, which can be newer than this one.
    for file in bindings.rglob("*.py"):
        file.write_bytes(b"from __future__ import annotations\n" + file.read_bytes())
    vars(typing).setdefault("Self", typing.Any)
    for module in ("runtime", "async_support", "async_support.futures", "async_support.streams"):
        sys.modules[f"componentize_py_{module}"] = MagicMock()
    sys.path.append(str(bindings))


@pytest.fixture(autouse=True)
def empty_store() -> None:
    """Each test begins without locks and entries."""
    testing.reset()
