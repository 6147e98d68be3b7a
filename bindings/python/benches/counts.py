"""The instructions of single statements from Python, counted by callgrind.

    cargo xtask python counts

It fails if a count is above its ceiling. The counts include the interpreter's own, so the ceilings
hold for the optimised package on one build of Python: that of Debian 12, on x86-64.
"""

from __future__ import annotations

import gc
import itertools
import os
import random
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import quorate
from quorate import dbapi

import sql

#: About 4 % above the present counts. Lower them after a change that saves instructions.
CEILINGS = {
    "a column by key, `db.sql`": 5700,
    "a column by key, `dbapi`": 4000,
    "update by key, with its commit": 8000,
    "insert, with its commit": 9200,
    "upsert, with its commit": 8550,
    "`BEGIN`, read, update, insert, `COMMIT`": 24_000,
    "join: the orders of an address": 19_600,
    "each row of an update with a `WHERE`": 1770,
}
CALLS = 500
SALES = 20_000

READ = "SELECT price FROM sale WHERE id = ?"
UPDATE = "UPDATE sale SET price = price + 1 WHERE id = ?"
INSERT = "INSERT INTO shop VALUES (?, ?)"
UPSERT = "INSERT INTO tally VALUES (?, 1) ON CONFLICT (id) DO UPDATE SET n = n + excluded.n"
JOIN = """SELECT orders.id, orders.total FROM orders
JOIN customer ON customer.id = orders.customer_id
WHERE customer.email = ? ORDER BY orders.id DESC LIMIT ? OFFSET ?"""
ORDERS = [
    "CREATE TABLE tally (id INTEGER PRIMARY KEY, n INTEGER NOT NULL)",
    "CREATE TABLE customer (id INTEGER PRIMARY KEY, email TEXT NOT NULL UNIQUE)",
    "CREATE TABLE orders (id INTEGER PRIMARY KEY, customer_id INTEGER NOT NULL, total REAL)",
    "CREATE INDEX by_customer ON orders (customer_id)",
    "INSERT INTO tally SELECT id, 0 FROM sale",
    "INSERT INTO customer SELECT id, 'c' || id || '@example.org' FROM shop",
    "INSERT INTO orders SELECT id, shop, price FROM sale WHERE id < 10000",
]


def works() -> Iterator[tuple[Callable[[], object], int]]:
    """For each ceiling its work, and how many operations that makes."""
    sql.SALES = SALES
    # Under callgrind on a busy machine, filling the tables can take more than the usual minute.
    db = quorate.open("counts", "declare database counts;", transaction_limit_ms=600_000)
    execute = sql.filled(dbapi.connect(db, autocommit=True)).execute
    for statement in ORDERS:
        execute(statement)
    keys = [(key,) for key in random.Random(1).sample(range(SALES), CALLS)]
    shops = iter([(10**6 + n, "city 1234") for n in range(6 * CALLS)])

    def each(statement: str, rows: Iterator[tuple[object, ...]]) -> None:
        for row in rows:
            execute(statement, row)

    def transactions() -> None:
        for key in keys:
            execute("BEGIN")
            execute(READ, key).fetchone()
            execute(UPDATE, key)
            execute(INSERT, next(shops))
            execute("COMMIT")

    yield lambda: [row for key in keys for row in db.sql(READ, key)], CALLS
    yield lambda: [row for key in keys for row in execute(READ, key)], CALLS
    yield lambda: each(UPDATE, iter(keys)), CALLS
    yield lambda: each(INSERT, itertools.islice(shops, CALLS)), CALLS
    yield lambda: each(UPSERT, iter(keys)), CALLS
    yield transactions, CALLS
    yield lambda: [execute(JOIN, ("c77@example.org", 5, 0)).fetchall() for _ in keys], CALLS
    yield lambda: execute("UPDATE sale SET price = price + 1 WHERE amount >= 0"), SALES


def run_counted() -> None:
    """Callgrind ends a count at each `getppid`, which nothing else here calls."""
    gc.disable()
    for work, operations in works():
        work()
        work()
        os.getppid()
        work()
        os.getppid()
        print(operations)


def counts() -> list[int]:
    with tempfile.TemporaryDirectory() as folder:
        options = ["--tool=callgrind", "--dump-before=getppid", f"--callgrind-out-file={folder}/c"]
        command = ["valgrind", "--quiet", *options, sys.executable, __file__, "--counted"]
        printed = subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": "0"})
        found = []
        for number, operations in enumerate(printed.split(), 1):
            [total] = re.findall(r"(?m)^totals: (\d+)", Path(folder, f"c.{2 * number}").read_text())
            found.append(int(total) // int(operations))
        return found


def main() -> None:
    print("| statement | instructions | ceiling |\n| --- | --- | --- |")
    above = []
    for (name, ceiling), count in zip(CEILINGS.items(), counts(), strict=True):
        print(f"| {name} | {count} | {ceiling} |")
        if count > ceiling:
            above.append(name)
    if above:
        sys.exit(f"more instructions than the ceiling allows: {'; '.join(above)}")


if __name__ == "__main__":
    if "--counted" in sys.argv:
        run_counted()
    else:
        main()
