"""The fixture that ends a test's nodes, and shows their logs."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kit import pytest_runtest_logreport  # noqa: F401
from nodes import Site


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    made = Site(tmp_path)
    yield made
    for node in made.nodes:
        node.kill()
        print(f"{node.log}:\n{node.logged()[-3000:]}")
