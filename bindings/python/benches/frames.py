"""Data frames out of a table and into one, beside DuckDB in memory. All have one thread.

python benches/frames.py [--quick]
"""

from __future__ import annotations

import os
from datetime import date, timedelta
from itertools import count
from typing import Any

import pyarrow
import quorate
from turns import IS_QUICK, Table, peer, race

SALES, ROUNDS = (3000, 1) if IS_QUICK else (200_000, 7)
COLUMNS = """(id BIGINT PRIMARY KEY, shop BIGINT NOT NULL, state TEXT NOT NULL,
    price DOUBLE NOT NULL, day DATE NOT NULL)"""
ALL = "SELECT * FROM sale0"


class Quorate:
    def __init__(self) -> None:
        self.db, self.numbers = quorate.open("frames", "declare database frames;"), count()

    def load(self, frame: Any) -> Any:
        self.db.sql(f"CREATE TABLE {(name := f'sale{next(self.numbers)}')} {COLUMNS}")
        with self.db.transaction() as tx:
            tx.table(name).insert_many(frame)
        return lambda: self.arrow([], name)

    def arrow(self, fields: list[str], name: str = "sale0") -> Any:
        with self.db.transaction(write=False) as tx:
            return pyarrow.table(tx.table(name).arrow(*fields))

    def pandas(self, query: str) -> Any:
        return self.db.sql(query).to_pandas()

    def polars(self, query: str) -> Any:
        return self.db.sql(query).to_polars()


class DuckDb:
    def __init__(self, duckdb: Any) -> None:
        self.db, self.numbers = duckdb.connect(config={"threads": 1}), count()

    def load(self, frame: Any) -> Any:
        self.db.execute(f"CREATE TABLE {(name := f'sale{next(self.numbers)}')} {COLUMNS}")
        self.db.register("frame", frame).execute(f"INSERT INTO {name} FROM frame")
        return lambda: self.arrow([], name)

    def arrow(self, fields: list[str], name: str = "sale0") -> Any:
        return pyarrow.table(self.db.sql(f"SELECT {', '.join(fields) or '*'} FROM {name}"))

    def pandas(self, query: str) -> Any:
        return self.db.sql(query).df()

    def polars(self, query: str) -> Any:
        return self.db.sql(query).pl()


def are_same(*answers: Any) -> bool:
    """A load answers with a function that reads its table, when the clock has stopped."""
    one, other = (pyarrow.table(it() if callable(it) else it) for it in answers)
    return bool(one.num_rows == SALES and one.equals(other.cast(one.schema)))


def main() -> None:
    os.environ["POLARS_MAX_THREADS"] = "1"
    pyarrow.set_cpu_count(1)
    ids = range(SALES)
    sales = pyarrow.table(
        {
            "id": ids,
            "shop": [n * 7 % 2000 for n in ids],
            "state": ["done" if n % 1000 else "open" for n in ids],
            "price": [n % 4001 / 4 for n in ids],
            "day": [date(2024, 1, 1) + timedelta(n * 700 // SALES) for n in ids],
        }
    )
    contenders: dict[str, Any] = {"Quorate": Quorate()}
    if duckdb := peer("duckdb"):
        contenders["DuckDB"] = DuckDb(duckdb)
    for contender in contenders.values():
        assert are_same(sales, contender.load(sales))
    table = Table(
        f"milliseconds, {SALES} rows of five columns", contenders, ["Quorate"], ["DuckDB"]
    )
    for title, work, given in [
        ("a table to Arrow", "arrow", []),
        ("two of its columns to Arrow", "arrow", ["shop", "price"]),
        ("`SELECT *` to pandas", "pandas", ALL),
        ("`SELECT *` to Polars", "polars", ALL),
        ("a new table from Arrow", "load", sales),
        ("a new table from pandas", "load", sales.to_pandas()),
    ]:
        works = {name: getattr(it, work) for name, it in contenders.items()}
        table.row(title, race(works, [given] * ROUNDS, are_same), 1e3)


if __name__ == "__main__":
    main()
