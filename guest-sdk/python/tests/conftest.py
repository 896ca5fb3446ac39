import pytest

from bellwether_guest import testing

pytest.register_assert_rewrite("cases")


@pytest.fixture(autouse=True)
def empty_store():
    testing.reset()
