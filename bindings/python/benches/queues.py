"""The usual ways to find a queue's next job, by ``quorate.dbapi`` beside sqlite3 in memory.

    python benches/queues.py [--quick]

The table and the queries are the tasks of ``sql/tests/it/everyday.sql``. On a new connection the
time includes opening and closing it.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any

import quorate
from everyday import FILE, ROUNDS, measure
from quorate import dbapi
from turns import IS_QUICK, Table, race

SIZES = [10_000] if IS_QUICK else [100_000, 1_000_000]
CONNECTIONS = 2 if IS_QUICK else 50


def ask_anew(connect: Callable[[], Any], query: str, times: int) -> Any:
    for _ in range(times):
        with closing(connect()) as connection:
            rows = connection.execute(query).fetchall()
    return rows


def compare(db: quorate.Database, rows: int) -> None:
    setup, *queries = FILE.read_text().replace("{rows}", str(rows)).split("\n\n")
    queries = [query for query in queries if "FROM task" in query]
    connects: dict[str, Callable[[], Any]] = {
        "dbapi": partial(dbapi.connect, db, autocommit=True),
        "sqlite3": partial(sqlite3.connect, "file:/q?vfs=memdb", uri=True, isolation_level=None),
    }
    connections = {name: connect() for name, connect in connects.items()}
    for connect in connects.values():
        with closing(connect()) as loading:
            for statement in filter(re.compile("task|VIEW|ANALYZE").search, setup.split(";\n")):
                loading.execute(statement)
    cursors = {name: connection.cursor() for name, connection in connections.items()}
    table = Table(f"microseconds, {rows} tasks", cursors, ["dbapi"], ["sqlite3"])
    for query in queries:
        measure(table, cursors, query)
        text = query.splitlines()[-1]
        works = {name: partial(ask_anew, connect, text) for name, connect in connects.items()}
        seconds = race(works, [CONNECTIONS] * ROUNDS)
        table.row("the same, on a new connection", seconds, 1e6 / CONNECTIONS)
    for connection in connections.values():
        connection.close()


if __name__ == "__main__":
    for size in SIZES:
        with quorate.open("shop", "declare database shop;") as database:
            compare(database, size)
