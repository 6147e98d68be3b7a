"""sqllogictest's statements run on one node and its queries on another, beside a plain file.

The plain file is the judge: the recorded answers are those of an older SQLite.
"""

import re
import sqlite3
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from quorate import sqlite
from quorate.testing import LocalCluster

from conftest import checkout, dump, dump_of_all


def records(path: Path) -> Iterator[tuple[str, str]]:
    """The kind and the SQL of each record that is meant for SQLite."""
    for record in re.split(r"\n\s*\n", path.read_text()):
        lines = [line for line in record.splitlines() if line and not line.startswith("#")]
        for at, line in enumerate(lines):
            word, *rest = line.split()
            if word in ("skipif", "onlyif") and (rest[0] == "sqlite") == (word == "skipif"):
                break
            if word == "halt":
                return
            if word in ("statement", "query"):
                yield word, "\n".join(lines[at + 1 :]).partition("\n----")[0]
                break


def answer(connection: sqlite3.Connection, sql: str) -> str:
    """As text, in which 1 differs from 1.0."""
    try:
        cursor = connection.execute(sql)
        return repr((cursor.fetchall(), cursor.rowcount))
    except sqlite3.Error as error:
        return f"error: {error!r}"


def compare(path: Path, nodes: LocalCluster, file: Path) -> Counter[str]:
    counts = Counter(file=1)
    with (
        closing(sqlite3.connect(file, isolation_level=None)) as plain,
        closing(sqlite.connect(nodes[0], "app", isolation_level=None)) as writer,
        closing(sqlite.connect(nodes[1], "app", isolation_level=None)) as reader,
    ):
        for connection in plain, writer:
            connection.executescript("PRAGMA synchronous = OFF; PRAGMA user_version = 1")
        has_temporaries = False  # only their own connection sees them
        for kind, sql in records(path):
            has_temporaries |= "CREATE TEMP" in sql
            ours = reader if kind == "query" and not has_temporaries else writer
            if ours is reader and nodes[1].index < nodes[0].index:
                nodes[1].transaction(write=False, freshness="linearizable").rollback()
            expected = answer(plain, sql)
            assert answer(ours, sql) == expected, f"{path}: {sql}"
            counts.update({kind: 1, "error on both": expected.startswith("error")})
    assert dump_of_all(nodes, "app") == dump(sqlite3.connect(file)), path
    sqlite.remove(nodes[0], "app")
    file.unlink()
    return counts


def test_sqllogictest(nodes: LocalCluster, tmp_path: Path, pytestconfig: pytest.Config) -> None:
    root, counts = checkout("gregrahn/sqllogictest") / "test", Counter[str]()
    for folder in sorted({path.parent for path in root.rglob("*.test")}):
        is_varied = folder.name == "evidence"  # small files, of which no two are alike
        step = 1 if is_varied else pytestconfig.getoption("every")
        for path in sorted(folder.glob("*.test"))[::step]:
            counts += compare(path, nodes, tmp_path / "plain")
        counts["folder"] += 1
        print(f"up to {folder.relative_to(root)}: {dict(counts)}", flush=True)
    assert counts["query"] > 0
