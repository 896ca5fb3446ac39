"""Gives tests the types of the world, and locks and caches in memory."""

from pathlib import Path

import pytest
from bellwether_guest import testing


def pytest_configure() -> None:
    """Writes the module `wit_world`. A test answers its functions with `testing.answer_imports`."""
    testing.load_world(Path(__file__).parent, "{{world}}")


@pytest.fixture(autouse=True)
def empty_store() -> None:
    """Each test begins without locks, entries, settings and answers."""
    testing.reset()
