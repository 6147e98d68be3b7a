"""The fixtures of all tests: three nodes, and the path of the extension."""

from collections.abc import Iterator

import pytest

from cluster import Cluster
from kit import pytest_runtest_logreport, run_python  # noqa: F401


@pytest.fixture(scope="session", autouse=True)
def extension(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Sets the variable as the page does. The command's copy stays out of the user's cache."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))
        printed = run_python("-m", "quorate", "sqlite", "extension")
        assert printed.returncode == 0, printed.stderr
        patch.setenv("QUORATE_EXTENSION", printed.stdout.removesuffix("\n"))
        yield


@pytest.fixture
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("nodes")) as nodes:
        nodes.create_tables()
        yield nodes
        for node in range(3):
            print(f"node {node}:\n{nodes.log(node)[-2000:]}")
