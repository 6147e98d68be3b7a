"""The program of test_forks.py that uses its parent's objects in a child, and prints each use that
does not raise ``ForkedError``. Its argument names a way to fork."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Callable
from functools import partial

import fork_ways
import quorate
from conftest import SCHEMA
from quorate import aio, dbapi, exdb
from quorate.testing import free_addresses


@quorate.shared
class Counter:
    def __init__(self) -> None:
        self.count = 0

    def add(self) -> None:
        self.count += 1


def uses_of_tables(db: quorate.Database) -> dict[str, Callable[[], object]]:
    db.run(lambda tx: tx.Line.insert(text="one"))
    tx, events, sql = db.transaction(), db.subscribe(), dbapi.connect(db)
    table, rows = tx.Line, iter(tx.Line)
    row = table.insert(text="two")
    sql.execute("INSERT INTO Line VALUES ('three')")
    return {
        "transaction": db.transaction,
        "sql": lambda: db.sql("SELECT * FROM Line"),
        "statistics": db.statistics,
        "close": db.close,
        "len": lambda: len(table),
        "insert": lambda: table.insert(text="four"),
        "next": lambda: next(rows),
        "assign": lambda: setattr(row, "text", "five"),
        "commit": tx.commit,
        "events": lambda: next(events),
        "execute": lambda: sql.execute("SELECT * FROM Line"),
        "commit of SQL": sql.commit,
    }


def uses_of_coordination(db: quorate.Database) -> dict[str, Callable[[], object]]:
    counter, session = db.share("counter", Counter), db.session()
    counter.add()
    assert counter.count == 1
    return {
        "attribute": lambda: counter.count,
        "method": counter.add,
        "shared": lambda: db.shared("counter"),
        "session": lambda: session.exists("/"),
        "lock": session.Lock("/lock").acquire,
    }


def uses_of_exdb() -> dict[str, Callable[[], object]]:
    idle, busy = (open_exdb().connect(), exdb.connect("faces"))
    busy.startTransaction()
    busy.new("Line").text = "six"
    return {
        "startTransaction": idle.startTransaction,
        "cursor": lambda: list(busy.cursor("Line")),
        "commit of exdb": busy.commit,
    }


def open_exdb() -> exdb.Database:
    exdb.init_runtime()
    return exdb.open_database("faces", exdb.load_dictionary(SCHEMA))


async def use_a_loop() -> None:
    async with await aio.open("loop", SCHEMA) as db:
        await db.sql("SELECT * FROM Line")


def child(uses: dict[str, Callable[[], object]], address: str) -> None:
    signal.alarm(100)
    for name, use in uses.items():
        try:
            print(name, "gave", use())
        except quorate.ForkedError:
            pass
    # The child's own databases work, also under the names and with the threads of its parent's.
    dbapi.connect(address).execute("SELECT * FROM Line")
    open_exdb().connect().startTransaction()
    asyncio.run(use_a_loop())
    print("done", flush=True)


def main(fork: Callable[[], int]) -> None:
    address = free_addresses(1)[0]
    db = quorate.open("node", SCHEMA, cluster=quorate.Cluster(0, [address]), coordination=True)
    uses = uses_of_coordination(db) | uses_of_tables(db) | uses_of_exdb()
    guest = quorate.visit(address, timeout=60)
    uses |= {f"{name} in a guest": use for name, use in uses_of_tables(guest).items()}
    uses["cursor of a guest"] = partial(dbapi.connect(address).execute, "SELECT * FROM Line")
    asyncio.run(use_a_loop())
    if (worker := fork()) == 0:
        child(uses, address)
        os._exit(0)
    os.waitpid(worker, 0)
    print("count", db.shared("counter").count, flush=True)
    os._exit(0)


if __name__ == "__main__":
    # Without the hooks the child gets Python's lock as it is, so no thread may be asking for it.
    sys.setswitchinterval(100)
    main(fork_ways.FORKS[sys.argv[1]])
