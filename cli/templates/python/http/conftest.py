import pytest
from bellwether_guest import testing


@pytest.fixture(autouse=True)
def empty_store() -> None:
    """Outside a component, locks and caches are in memory. Each test begins without any."""
    testing.reset()
