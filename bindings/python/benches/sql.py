"""Everyday statements by ``db.sql`` and ``quorate.dbapi``, beside SQLite in memory.

    python benches/sql.py [--quick]

All give all rows as Python's values. SQLite has run ANALYZE; apsw brings a newer one than sqlite3.
"""

from __future__ import annotations

import random
import sqlite3
from collections.abc import Callable
from datetime import date, timedelta
from functools import partial
from typing import Any

import quorate
from quorate import dbapi
from turns import IS_QUICK, Table, are_same_rows, peer, race

TABLES = [
    "CREATE TABLE shop (id INTEGER PRIMARY KEY, city TEXT NOT NULL)",
    """CREATE TABLE sale (id INTEGER PRIMARY KEY, shop INTEGER NOT NULL, amount INTEGER NOT NULL,
        price REAL NOT NULL, day DATE NOT NULL, state TEXT NOT NULL)""",
    "CREATE INDEX by_state ON sale (state)",
    "CREATE INDEX by_shop ON sale (shop)",
]
SALES, SHOPS = (1000, 100) if IS_QUICK else (200_000, 1000)
TOTAL = "SELECT sum(price) FROM sale"
JOIN = "JOIN shop ON shop.id = sale.shop"

#: A statement with a parameter runs for many keys, any other once in a turn.
CASES = {
    "one column by key": "SELECT price FROM sale WHERE id = ?",
    "six columns by key, one a date": "SELECT * FROM sale WHERE id = ?",
    "update by key, with its commit": "UPDATE sale SET price = price + 1 WHERE id = ?",
    "update of all rows": "UPDATE sale SET price = price + 1",
    "a page in the middle": f"SELECT * FROM sale ORDER BY id LIMIT 20 OFFSET {SALES // 2}",
    "count of all rows": "SELECT count(*) FROM sale",
    "sum of all rows": TOTAL,  # checks the updates, too
    "filter on a number": f"{TOTAL} WHERE amount > 90",
    "filter on a date": f"{TOTAL} WHERE day >= '2022-06-01'",
    "two indexes fit": f"{TOTAL} WHERE state = 'done' AND shop = 7",
    "GROUP BY": "SELECT amount, count(*), sum(price) FROM sale GROUP BY 1 ORDER BY 1",
    "GROUP BY, filtered": "SELECT day, sum(price) FROM sale WHERE amount > 1 GROUP BY 1 ORDER BY 1",
    "the ten dearest": "SELECT * FROM sale ORDER BY price DESC, id LIMIT 10",
    "join of all sales, grouped": f"SELECT city, sum(price) FROM sale {JOIN} GROUP BY 1 ORDER BY 1",
    "join from the shops of one city": f"{TOTAL} {JOIN} WHERE city = 'city 7'",
}


def filled(connection: Any) -> Any:
    cursor = connection.cursor()
    for table in TABLES:
        cursor.execute(table)
    days = [str(date(2020, 1, 1) + timedelta(day)) for day in range(997)]
    shops = [(key, f"city {key % 97}") for key in range(SHOPS)]
    sales = [
        (n, n % SHOPS, n % 101, n % 64 / 4, days[n % 997], "done" if n % 991 else "open")
        for n in range(SALES)
    ]
    cursor.execute("BEGIN")
    cursor.executemany("INSERT INTO shop VALUES (?, ?)", shops)
    cursor.executemany("INSERT INTO sale VALUES (?, ?, ?, ?, ?, ?)", sales)
    cursor.execute("COMMIT")
    return cursor


def repeat(execute: Callable[..., Any], case: tuple[str, list[Any]]) -> list[Any]:
    statement, each = case
    if statement.startswith("SELECT"):
        return [row for values in each for row in execute(statement, values)]
    for values in each:
        execute(statement, values)
    return []


def main() -> None:
    db = quorate.open("bench", "declare database bench;")
    filled(dbapi.connect(db, autocommit=True))
    ways = {"db.sql": db.sql, "dbapi": filled(dbapi.connect(autocommit=True)).execute}
    peers = {"sqlite3": sqlite3.connect(":memory:", isolation_level=None)}
    if apsw := peer("apsw"):
        peers["apsw"] = apsw.Connection(":memory:")
    for name, connection in peers.items():
        ways[name] = filled(connection).execute
        ways[name]("PRAGMA temp_store = MEMORY")
        ways[name]("ANALYZE")
    works = {name: partial(repeat, execute) for name, execute in ways.items()}
    keys = [(key,) for key in random.Random(1).sample(range(SALES), SALES // 40)]
    title = f"microseconds, {SALES} sales in {SHOPS} shops"
    table = Table(title, works, ["db.sql", "dbapi"], list(peers))
    for title, statement in CASES.items():
        each: list[Any] = keys if "?" in statement else [()]
        table.row(title, race(works, [(statement, each)] * 7, are_same_rows), 1e6 / len(each))


if __name__ == "__main__":
    main()
