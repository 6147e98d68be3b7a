"""Well-known sample databases load unchanged."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from quorate import sqlite
from quorate.testing import LocalCluster

from conftest import checkout, dump, dump_of_all

CHINOOK = "lerocha/chinook-database"
DUMPS = {
    "chinook": (CHINOOK, "ChinookDatabase/DataSources/Chinook_Sqlite.sql"),
    "autoincrement": (CHINOOK, "ChinookDatabase/DataSources/Chinook_Sqlite_AutoIncrementPKs.sql"),
    "northwind": ("jpwhite3/northwind-SQLite3", "src/create.sql"),
    "sakila-schema": ("jOOQ/sakila", "sqlite-sakila-db/sqlite-sakila-schema.sql"),
}


@pytest.mark.parametrize("name", DUMPS)
def test_a_dump_loads(name: str, nodes: LocalCluster, tmp_path: Path) -> None:
    repository, file = DUMPS[name]
    script = (checkout(repository) / file).read_text("utf-8-sig")
    for connection in sqlite3.connect(tmp_path / name), sqlite.connect(nodes[1], name):
        with closing(connection):
            connection.executescript(f"PRAGMA synchronous = OFF; {script}\n; VACUUM")
    expected = dump(sqlite3.connect(tmp_path / name))
    assert dump_of_all(nodes, name) == expected
    assert sqlite.files(nodes[0]) == {name: (tmp_path / name).stat().st_size}
    print(f"{name}: {sum(line.startswith('INSERT') for line in expected)} rows")
