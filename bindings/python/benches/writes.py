"""Everyday writes by ``quorate.dbapi``, beside SQLite in memory.

    python benches/writes.py [--quick]

Each statement commits by itself. After each form, all contenders must have the same rows.
"""

from __future__ import annotations

import itertools
import random
import sqlite3
import statistics
from collections.abc import Sequence
from functools import partial
from typing import Any

from quorate import dbapi
from turns import IS_QUICK, Table, are_same_rows, peer, race

ITEMS = 2000 if IS_QUICK else 200_000
CALLS = ITEMS // 100
ROUNDS = 7

TABLES = [
    """CREATE TABLE item (id INTEGER PRIMARY KEY, shop INTEGER NOT NULL, stock INTEGER NOT NULL,
        price REAL NOT NULL, note TEXT NOT NULL)""",
    "CREATE INDEX by_shop ON item (shop)",
    "CREATE TABLE counter (id INTEGER PRIMARY KEY, n INTEGER NOT NULL)",
    "CREATE TABLE event (id INTEGER PRIMARY KEY, item INTEGER NOT NULL)",
    "CREATE TABLE post (id INTEGER PRIMARY KEY AUTOINCREMENT, item INTEGER NOT NULL)",
]
SUMS = """SELECT count(*), sum(id), sum(shop), sum(stock), sum(price), sum(length(note)) FROM item
UNION ALL SELECT count(*), sum(id), sum(n), 0, 0, 0 FROM counter
UNION ALL SELECT count(*), sum(id), sum(item), 0, 0, 0 FROM event
UNION ALL SELECT count(*), 0, sum(item), 0, 0, 0 FROM post"""

#: The steps of a call are separated by semicolons. Its parameter is the id of an item.
FORMS = {
    "update by key": "UPDATE item SET note = 'seen' WHERE id = ?",
    "addition by key": "UPDATE item SET stock = stock + 1 WHERE id = ?",
    "update by key, with a condition": (
        "UPDATE item SET stock = stock - 1 WHERE id = ? AND stock > 0"
    ),
    "update by key, with an expression": "UPDATE item SET stock = max(stock - 1, 0) WHERE id = ?",
    "update by key, with `RETURNING`": (
        "UPDATE item SET stock = stock + 1 WHERE id = ? RETURNING stock"
    ),
    "update of an indexed column": "UPDATE item SET shop = shop + 1 WHERE id = ?",
    "update of a small range": "UPDATE item SET stock = 5 WHERE id BETWEEN ?1 AND ?1 + 4",
    "update by an index, five rows": "UPDATE item SET note = 'sale' WHERE shop = ?",
    "upsert": (
        "INSERT INTO counter VALUES (?, 1) ON CONFLICT (id) DO UPDATE SET n = n + excluded.n"
    ),
    "insert, unless the key is there": "INSERT INTO counter VALUES (?, 1) ON CONFLICT DO NOTHING",
    "`REPLACE`": "REPLACE INTO counter VALUES (?, 1)",
    "insert": "INSERT INTO event (item) VALUES (?)",
    "insert of five rows": "INSERT INTO event (item) VALUES (?1), (?1), (?1), (?1), (?1)",
    "insert, with `RETURNING id`": "INSERT INTO post (item) VALUES (?) RETURNING id",
    "delete and insert by key": (
        "DELETE FROM counter WHERE id = ?;INSERT INTO counter VALUES (?, 1)"
    ),
    "`BEGIN`, read, update, insert, `COMMIT`": (
        "BEGIN;SELECT price FROM item WHERE id = ?;UPDATE item SET stock = stock + 1 WHERE id = ?;"
        "INSERT INTO event (item) VALUES (?);COMMIT"
    ),
}

#: Each runs once in a round. The delete takes other rows each time: `?` is the round's number.
BULK = {
    "update of all rows": "UPDATE item SET price = price + 1",
    "update of all rows, with a `WHERE`": "UPDATE item SET price = price + 1 WHERE stock >= 0",
    "update of all rows, computed": "UPDATE item SET price = price * 1.01",
    "delete of an eighth of the rows": "DELETE FROM item WHERE id % 8 = ?",
}


def filled(connection: Any) -> Any:
    cursor = connection.cursor()
    for table in TABLES:
        cursor.execute(table)
    items = [(n, n // 5 * 5, n % 101, n % 64 / 4, "new") for n in range(ITEMS)]
    cursor.execute("BEGIN")
    cursor.executemany("INSERT INTO item VALUES (?, ?, ?, ?, ?)", items)
    cursor.executemany("INSERT INTO counter VALUES (?, 0)", [(n,) for n in range(ITEMS)])
    cursor.execute("COMMIT")
    return cursor


def calls(form: str, keys: Sequence[int]) -> list[tuple[str, tuple[int, ...], bool]]:
    """Each statement with its parameters, and true if it gives rows."""
    return [
        (step, (key,) if "?" in step else (), "SELECT" in step or "RETURNING" in step)
        for key, step in itertools.product(keys, form.split(";"))
    ]


def run(cursor: Any, statements: list[tuple[str, tuple[int, ...], bool]]) -> None:
    for statement, values, gives_rows in statements:
        cursor.execute(statement, values)
        if gives_rows:
            cursor.fetchall()


def main() -> None:
    peers = {"sqlite3": sqlite3.connect(":memory:", isolation_level=None)}
    if apsw := peer("apsw"):
        peers["apsw"] = apsw.Connection(":memory:")
    connections = {"dbapi": dbapi.connect(autocommit=True), **peers}
    cursors = {name: filled(connection) for name, connection in connections.items()}
    works = {name: partial(run, cursor) for name, cursor in cursors.items()}

    def measure(table: Table, title: str, rounds: list[Any], factor: float) -> float:
        seconds = race(works, rounds)
        ours, *theirs = (cursor.execute(SUMS).fetchall() for cursor in cursors.values())
        if not all(are_same_rows(ours, rows) for rows in theirs):
            raise AssertionError(f"the contenders disagree after {title}")
        table.row(title, seconds, factor)
        return min(seconds[name] for name in peers) / seconds["dbapi"]

    chance = random.Random(1)
    table = Table(f"microseconds, {ITEMS} rows", works, ["dbapi"], list(peers))
    ratios = []
    for title, form in FORMS.items():
        rounds = [calls(form, chance.sample(range(0, ITEMS, 5), CALLS)) for _ in range(ROUNDS)]
        ratios.append(measure(table, title, rounds, 1e6 / CALLS))
    print(f"\ngeometric mean {statistics.geometric_mean(ratios):.2f}")
    table = Table(f"milliseconds, {ITEMS} rows", works, ["dbapi"], list(peers))
    for title, form in BULK.items():
        measure(table, title, [calls(form, [number]) for number in range(ROUNDS)], 1e3)


if __name__ == "__main__":
    main()
