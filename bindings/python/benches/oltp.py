"""Transactions in the shapes of TATP and TPC-C, beside sqlite3 in memory.

    python benches/oltp.py [--quick]

These are no official runs. All contenders run the same transactions on one thread; their answers
are compared, and in the end all their rows.
"""

from __future__ import annotations

import itertools
import random
import sqlite3
from collections.abc import Callable
from functools import partial
from types import ModuleType
from typing import Any

import quorate
import tatp
import tpcc
from quorate import dbapi
from turns import IS_QUICK, Table, race

#: The types of a workload's columns, in a schema and in SQL.
TYPES = {"I": ("int8", "INTEGER"), "T": ("string", "TEXT"), "R": ("double", "REAL")}

#: The names of transactions, with their arguments.
Script = list[tuple[str, tuple[Any, ...]]]


def fields(columns: str) -> dict[str, tuple[str, str]]:
    return {name: TYPES[kind] for name, kind in map(str.split, columns.split(","))}


def in_quorate(name: str, work: ModuleType, rows: dict[str, list[Any]]) -> quorate.Database:
    schema = "declare database oltp;"
    for table, (columns, key) in work.TABLES.items():
        members = [f"{types[0]} {field};" for field, types in fields(columns).items()]
        indexes = {"by_key": key} | {it: on for it, (of, on) in work.INDEXES.items() if of == table}
        members += [f"unique tree<{parts}> {index};" for index, parts in indexes.items()]
        schema += f"class {table} {{ {' '.join(members)} }};"
    db = quorate.open(f"{work.__name__}_{name}", schema)
    for table, (columns, _) in work.TABLES.items():
        with db.transaction() as tx:
            tx.table(table).insert_many(list(fields(columns)), rows[table])
    return db


def in_sqlite(work: ModuleType, rows: dict[str, list[Any]]) -> sqlite3.Connection:
    db = sqlite3.connect(":memory:", isolation_level=None)
    db.executescript("PRAGMA temp_store = MEMORY; BEGIN")
    for table, (columns, key) in work.TABLES.items():
        declared = [f"{field} {types[1]} NOT NULL" for field, types in fields(columns).items()]
        layout = "WITHOUT ROWID" if "," in key else ""  # either way the rows are in the key's tree
        db.execute(f"CREATE TABLE {table} ({', '.join(declared)}, PRIMARY KEY ({key})) {layout}")
        db.executemany(f"INSERT INTO {table} VALUES ({','.join('?' * len(declared))})", rows[table])
    for index, (table, parts) in work.INDEXES.items():
        db.execute(f"CREATE UNIQUE INDEX {index} ON {table} ({parts})")
    db.execute("COMMIT")
    db.execute("ANALYZE")
    return db


def natively(db: quorate.Database, work: ModuleType, script: Script) -> list[Any]:
    answers = []
    for kind, arguments in script:
        with db.transaction(write=kind not in work.READING) as tx:
            answers.append(getattr(work.Native, kind)(tx, *arguments))
    return answers


def by_sql(execute: Callable[..., Any], work: ModuleType, script: Script) -> list[Any]:
    answers = []
    for kind, arguments in script:
        if has_several := kind not in work.SINGLE:
            execute("BEGIN")
        answers.append(getattr(work.Sql, kind)(execute, *arguments))
        if has_several:
            execute("COMMIT")
    return answers


def are_same(ours: list[Any], theirs: list[Any]) -> bool:
    """The native interface gives a whole record as a dict."""
    return [tuple(it.values()) if type(it) is dict else it for it in ours] == theirs


def measure(table: Table, title: str, work: ModuleType, count: int) -> None:
    rows, chance, serials = work.rows(), random.Random(4), itertools.count()
    native, other = (in_quorate(name, work, rows) for name in ("native", "dbapi"))
    sqlite = in_sqlite(work, rows)
    works = {
        "native": partial(natively, native, work),
        "dbapi": partial(by_sql, dbapi.connect(other, autocommit=True).cursor().execute, work),
        "sqlite3": partial(by_sql, sqlite.cursor().execute, work),
    }
    parts = {f"**{title}, the mix**": (work.MIX, count)}
    # In the mix's proportions, or the deliveries would run out of orders.
    parts |= {it.replace("_", " "): ({it: 1}, count * n // 100) for it, n in work.MIX.items()}
    for part, (mix, size) in parts.items():
        rounds = (chance.choices([*mix], [*mix.values()], k=size) for _ in range(15))
        scripts = (
            [(it, work.arguments(it, chance, next(serials))) for it in kinds] for kinds in rounds
        )
        table.row(part, race(works, scripts, are_same), 1e6 / size)
    for name, (_, key) in work.TABLES.items():
        query = f"SELECT * FROM {name} ORDER BY {key}"
        assert native.sql(query).rows == other.sql(query).rows == [*sqlite.execute(query)], name


def main() -> None:
    ours = ["native", "dbapi"]
    table = Table("microseconds a transaction", [*ours, "sqlite3"], ours, ["sqlite3"])
    measure(table, "TATP", tatp, 200 if IS_QUICK else 5000)
    measure(table, "TPC-C", tpcc, 50 if IS_QUICK else 300)


if __name__ == "__main__":
    main()
