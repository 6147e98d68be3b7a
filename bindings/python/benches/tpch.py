"""22 queries in the shape of TPC-H, beside SQLite and DuckDB in memory. This is no official run.

    python benches/tpch.py [--quick]

The tables and queries in tpch.sql are derived from the TPC Benchmark H of the Transaction
Processing Performance Council. The results cannot be compared with published ones.

SQLite is apsw's, which is as new as Quorate's, after ANALYZE. DuckDB has one thread and no further
indexes. A query that takes SQLite too long is stopped, and counts with its time until then.
"""

from __future__ import annotations

import math
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import pyarrow.csv
import quorate
from turns import IS_QUICK, Table, Work, are_same_rows, peer, race

#: The generator repeats keys at many small scales, though not at these.
SCALE = 0.0031 if IS_QUICK else 0.02
LIMIT_S = 2.5
STATEMENTS = [it.strip() for it in Path(__file__).with_suffix(".sql").read_text().split(";")]
TABLES = {it.split()[2]: it for it in STATEMENTS if it.startswith("CREATE TABLE")}
INDEXES = [it for it in STATEMENTS if it.startswith("CREATE INDEX")]
QUERIES = {it.split()[1]: it.partition("\n")[2] for it in STATEMENTS if it.startswith("-- Q")}


class Sqlite:
    def __init__(self) -> None:
        apsw = peer("apsw")
        self.db: Any = apsw.Connection(":memory:") if apsw else sqlite3.connect(":memory:")
        self.db.execute("PRAGMA temp_store = MEMORY")
        self.deadline = math.inf
        self.db.set_progress_handler(lambda: time.perf_counter() > self.deadline, 100_000)

    def load(self, name: str, frame: Any) -> None:
        columns = [it.cast("string") if it.type == "date32" else it for it in frame.columns]
        rows = zip(*(column.to_pylist() for column in columns), strict=True)
        with self.db:
            self.db.executemany(f"INSERT INTO {name} VALUES ({','.join('?' * len(columns))})", rows)

    def query(self, query: str) -> Any:
        """None if it was stopped."""
        self.deadline = time.perf_counter() + LIMIT_S
        try:
            return self.db.execute(query).fetchall()
        except Exception:
            if time.perf_counter() < self.deadline:
                raise
            return None
        finally:
            self.deadline = math.inf


def generate(db: quorate.Database) -> dict[str, Any]:
    """Fills the tables, and returns their rows."""
    program, frames = Path(sys.executable).with_name("tpchgen-cli"), dict[str, Any]()
    if IS_QUICK and not program.exists():
        print("the rows are left out: tpchgen-cli is not installed")
        return frames
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([str(program), "-s", str(SCALE), "--output-dir", folder], check=True)
        for name in TABLES:
            with db.transaction() as tx:
                schema = pyarrow.table(tx.table(name)).schema
                frames[name] = pyarrow.csv.read_csv(
                    f"{folder}/{name}.tbl",
                    pyarrow.csv.ReadOptions(column_names=[*schema.names, "after the last bar"]),
                    pyarrow.csv.ParseOptions(delimiter="|"),
                    pyarrow.csv.ConvertOptions(column_types=schema, include_columns=schema.names),
                )
                tx.table(name).insert_many(frames[name])
    return frames


def agree(ours: Any, theirs: Any) -> bool:
    return theirs is None or are_same_rows(ours, theirs)


def measure(setting: str, works: dict[str, Work]) -> None:
    table = Table(f"milliseconds, scale {SCALE}, {setting}", works, ["Quorate"], ["SQLite"])
    rows = []
    for title, query in QUERIES.items():
        times = race(works, [query], agree)
        if not IS_QUICK and (fast := {it: works[it] for it in works if times[it] < 0.5}):
            times |= race(fast, [query] * 5, lambda *_: True)  # the first round has compared them
        table.row(title + " (SQLite stopped)" * (times["SQLite"] > LIMIT_S), times, 1e3)
        rows.append(times)
    means = {name: statistics.geometric_mean(row[name] for row in rows) for name in works}
    table.row("**geometric mean**", means, 1e3)


def main() -> None:
    db, sqlite = quorate.open("tpch", "declare database tpch;"), Sqlite()
    works: dict[str, Work] = {"Quorate": lambda query: db.sql(query).rows, "SQLite": sqlite.query}
    if duckdb := peer("duckdb"):
        duck = duckdb.connect(config={"threads": 1})
        works["DuckDB"] = lambda query: duck.execute(query).fetchall()
    for run in works.values():
        for statement in TABLES.values():
            run(statement)
    for name, frame in generate(db).items():
        sqlite.load(name, frame)
        if duckdb:
            duck.from_arrow(frame).insert_into(name)
    for setting, indexes in ("primary keys only", []), ("foreign keys indexed", INDEXES):
        for statement in indexes:
            db.sql(statement)
            sqlite.db.execute(statement)
        sqlite.db.execute("ANALYZE")
        measure(setting, works)


if __name__ == "__main__":
    main()
