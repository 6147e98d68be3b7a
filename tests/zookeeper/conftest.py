"""The fixture that makes ensembles and ends them after the test."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from kit import pytest_runtest_logreport  # noqa: F401
from servers import Ensemble, Kind


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[Callable[..., Ensemble]]:
    """`ensemble(kind, size, settings=..., properties=...)` configures servers to be started."""
    made: list[Ensemble] = []

    def make(kind: Kind, size: int = 1, **options: Any) -> Ensemble:
        made.append(Ensemble(kind, tmp_path / f"ensemble-{len(made)}", size, **options))
        return made[-1]

    yield make
    for each in made:
        each.kill()
        for server in each.servers:
            print(f"{server.log}:\n{server.log_tail()}")
