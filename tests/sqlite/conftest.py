"""Other projects' programs and tests must give the same results on three nodes as on a plain file.

Their files are fetched into ``target/sqlite-sources``.
"""

import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from quorate import sqlite
from quorate.testing import LocalCluster

SOURCES = Path(__file__).parents[2] / "target/sqlite-sources"
SECRET = "a secret that only these tests know"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--every", type=int, default=1, help="of sqllogictest, each Nth file a folder")


@pytest.fixture
def nodes() -> Iterator[LocalCluster]:
    with LocalCluster(3, "declare database d;", secret=SECRET) as cluster:
        yield cluster


def checkout(repository: str) -> Path:
    folder = SOURCES / repository
    if not folder.exists():
        url = f"https://github.com/{repository}"
        subprocess.run(["git", "clone", "--quiet", "--depth=1", url, folder], check=True)
    return folder


def dump(connection: sqlite3.Connection) -> list[str]:
    """Checks the file, and closes the connection."""
    with closing(connection):
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return list(connection.iterdump())


def dump_of_all(nodes: LocalCluster, name: str) -> list[str]:
    """The file's dump, which is the same on each node."""
    dumps = [dump(sqlite.connect(nodes[at], name, fresh=True, read_only=True)) for at in range(3)]
    assert dumps[0] == dumps[1] == dumps[2]
    return dumps[0]
