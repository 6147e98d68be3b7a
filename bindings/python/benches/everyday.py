"""The queries that a service runs all day, by ``quorate.dbapi`` beside sqlite3 in memory.

    python benches/everyday.py [--quick]

The tables and queries are those of ``sql/tests/it/everyday.sql``. Both have the same indexes, and
have run ANALYZE. Quorate returns dates as ``datetime``, and sqlite3 as text.
"""

from __future__ import annotations

import re
import sqlite3
import statistics
import time
from contextlib import closing
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import quorate
from quorate import dbapi
from turns import IS_QUICK, Table, are_same_rows, race

FILE = Path(__file__).parents[3] / "sql/tests/it/everyday.sql"
SIZES = [10_000] if IS_QUICK else [10_000, 1_000_000]
ROUNDS = 7
#: The slower contender repeats a query for about this long in each round.
TURN_SECONDS = 0.001 if IS_QUICK else 0.01

#: It is the last row, since it changes the data. Each job is followed by a new one.
CLAIM = """-- name: claiming a job of a backlog, and adding one
UPDATE job SET state = 'done' WHERE id = (
  SELECT id FROM job WHERE state = 'waiting' ORDER BY id LIMIT 1) RETURNING id"""
ADD = """INSERT INTO job (kind, state, phase, priority, run_at)
VALUES ('mail', 'waiting', 'waiting', 0, '2024-01-01 00:00:00')"""


def repeat(cursor: Any, query: str, values: Any, times: int) -> Any:
    adds = query.startswith("UPDATE")
    for _ in range(times):
        rows = cursor.execute(query, values).fetchall()
        if adds:
            cursor.execute(ADD)
    return rows


def is_same(ours: list[Any], theirs: list[Any]) -> bool:
    def naive(value: Any) -> Any:
        return value.replace(tzinfo=None) if isinstance(value, datetime) else value

    return are_same_rows([[*map(naive, row)] for row in ours], theirs)


def compare(rows: int) -> None:
    setup, *queries = FILE.read_text().replace("{rows}", str(rows)).split("\n\n")
    lite = sqlite3.connect(":memory:", isolation_level=None)
    lite.executescript(setup)
    with quorate.open("shop", "declare database shop;") as db:
        with closing(dbapi.connect(db, autocommit=True)) as loading:
            for statement in setup.split(";\n"):
                loading.execute(statement)
        with closing(dbapi.connect(db, autocommit=True)) as api:
            cursors = {"dbapi": api.cursor(), "sqlite3": lite.cursor()}
            table = Table(f"microseconds, {rows} orders", cursors, ["dbapi"], ["sqlite3"])
            ratios = [measure(table, cursors, query) for query in [*queries, CLAIM]]
    lite.close()
    slow = sum(ratio < 0.33 for ratio in ratios)
    print(f"\ngeometric mean {statistics.geometric_mean(ratios):.2f}", end="; ")
    print(f"{slow} of {len(ratios)} below 0.33")


def measure(table: Table, cursors: dict[str, Any], query: str) -> float:
    """Prints a row of the table, and returns its ratio."""
    notes = dict(re.findall(r"^-- (\w+): (.*)$", query, re.MULTILINE))
    query = re.sub(r"(?m)^--.*\n", "", query)
    values = ()
    if "values" in notes:
        values = cursors["sqlite3"].execute(f"SELECT {notes['values']}").fetchone()
    works = {name: partial(repeat, cursor, query, values) for name, cursor in cursors.items()}
    for _ in range(2):  # the first run compiles
        start = time.perf_counter()
        for work in works.values():
            work(1)
        times = max(1, int(TURN_SECONDS / (time.perf_counter() - start)))
    seconds = race(works, [times] * ROUNDS, is_same)
    table.row(notes["name"], seconds, 1e6 / times)
    return seconds["sqlite3"] / seconds["dbapi"]


if __name__ == "__main__":
    for size in SIZES:
        compare(size)
