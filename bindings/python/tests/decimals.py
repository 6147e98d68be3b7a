"""Runs random statements on decimals, and compares their results with a model and with PostgreSQL.

    python tests/decimals.py --minutes 60   new seeds, also against PostgreSQL's NUMERIC
    python tests/decimals.py --seed 17      one seed, with its statements

Results are compared by value. PostgreSQL divides to 400 places here, and then rounds as the guide
says.
"""

from __future__ import annotations

import argparse
import itertools
import os
import re
import subprocess
import sys
import tempfile
import time
import warnings
from collections.abc import Iterator
from contextlib import closing, contextmanager
from decimal import Decimal
from fractions import Fraction
from pathlib import Path
from random import Random
from typing import Any

from decimal_statements import DIGITS, Author, Statement, as_fraction, make_tables, order_key
from quorate import dbapi

STATEMENTS = 40
TABLE = (
    "CREATE TABLE {} (id INTEGER PRIMARY KEY, n INTEGER, a {decimal}, b {decimal}, u {}, d DATE)"
)
INDEXES = ["t (a)", "t (b DESC, a)", "t (u)", "t (d)", "s (a)", "s (n, b)"]
WRITTEN = "SELECT id, n, a, b FROM t"

#: ``snap`` removes the error of the 400 places before a step that could magnify it.
FUNCTIONS = f"""
CREATE FUNCTION snap(x numeric) RETURNS numeric RETURN trim_scale(round(x, 300));
CREATE FUNCTION over(a numeric, b numeric) RETURNS numeric
  RETURN CASE WHEN snap(b) <> 0 THEN round(a, 400) / b END;
CREATE FUNCTION rest(a numeric, b numeric) RETURNS numeric RETURN a - b * trunc(snap(over(a, b)));
CREATE FUNCTION to_digits(x numeric) RETURNS numeric
  RETURN CASE WHEN scale(snap(x)) < 250 THEN snap(x)
    ELSE round(x, greatest({DIGITS} + 300 - length(trunc(abs(x) * 1e300)::text), 0)) END;
"""

Rows = list[tuple[Any, ...]]


class Postgres:
    """A connection through ``psql``."""

    END = "end of the rows"

    def __init__(self, psql: subprocess.Popen[str]) -> None:
        self.psql = psql

    def run(self, script: str) -> Rows:
        assert self.psql.stdin
        assert self.psql.stdout
        print(f"{script};\n\\echo {self.END}", file=self.psql.stdin, flush=True)
        rows: Rows = []
        for line in self.psql.stdout:
            if line.strip() == self.END:
                return rows
            rows.append(tuple(Fraction(it) if it else None for it in line.strip().split("|")))
        raise RuntimeError(f"PostgreSQL has refused {script}")


@contextmanager
def postgres(seconds: int) -> Iterator[Postgres]:
    """A server of Debian's package, on a socket in a new folder. It refuses to run as root."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
    user: Any = {"user": "nobody"} if os.getuid() == 0 else {}
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o777)
        data = f"{folder}/data"
        initdb = [f"{programs}/initdb", "--no-sync", "--auth=trust", "--username=judge", data]
        subprocess.run(initdb, check=True, capture_output=True, cwd=folder, **user)
        words = ["timeout", "--signal=INT", str(seconds), f"{programs}/postgres", "-D", data]
        words += ["-k", folder, "-h", "", "-F", "--jit=off", "--log_min_messages=fatal"]
        server = subprocess.Popen(words, cwd=folder, stderr=subprocess.DEVNULL, **user)
        try:
            address = ["--host", folder, "--username=judge", "--dbname=postgres", "--quiet"]
            while subprocess.run([programs / "pg_isready", *address]).returncode:
                assert server.poll() is None, "PostgreSQL did not start"
                time.sleep(0.1)
            psql = [f"{programs}/psql", *address, "-XAt", "--set=ON_ERROR_STOP=1"]
            pipes: Any = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
            with subprocess.Popen(psql, **pipes) as client:
                judge = Postgres(client)
                judge.run(f"SET client_min_messages = error; {FUNCTIONS}")
                yield judge
        finally:
            server.terminate()
            server.wait()


def run_ours(connection: dbapi.Connection, statement: Statement) -> Rows | str:
    """The rows, or the error."""
    try:
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            if re.search(r"20300101|\(d (=|<>)", f"{statement.ours} {statement.values}"):
                warnings.filterwarnings("ignore", "d is compared with a value that it can never")
            cursor = connection.execute(statement.ours, statement.values)
            rows = (connection.execute(WRITTEN) if statement.is_write else cursor).fetchall()
    except dbapi.Error as error:
        return str(error)
    finally:
        connection.rollback()
    if warned:
        return f"the warning {warned[0].message}"
    if any(isinstance(it, float | str) for row in rows for it in row):
        return f"{rows}, which are not all decimals"
    return [tuple(map(as_fraction, row)) for row in rows]


def shown(rows: Rows | str) -> str:
    def digits(it: Any) -> str:
        return str(Decimal(it.numerator) / it.denominator if isinstance(it, Fraction) else it)

    return rows if isinstance(rows, str) else "; ".join(" ".join(map(digits, it)) for it in rows)


def differences(seed: int, judge: Postgres | None = None, is_shown: bool = False) -> Iterator[str]:
    dice = Random(seed)
    tables = make_tables(dice)
    script = [f"CREATE INDEX i{at} ON {it}" for at, it in enumerate(dice.sample(INDEXES, 3))]
    for name, rows in tables.items():
        for row in rows:
            values = ", ".join("NULL" if it is None else f"'{it}'" for it in row.values())
            script.append(f"INSERT INTO {name} VALUES ({values})")
            row.update({key: as_fraction(it) for key, it in row.items()})
    if judge:
        creations = [TABLE.format(name, "uuid", decimal="numeric") for name in tables]
        judge.run(";".join(["DROP TABLE IF EXISTS t, s", *creations, *script]))
    with closing(dbapi.connect()) as connection:
        creations = [TABLE.format(name, "UUID_TEXT", decimal="DECIMAL_TEXT") for name in tables]
        for sql in creations + script:
            connection.execute(sql)
        connection.commit()
        if is_shown:
            print(*creations, *script, sep=";\n")
        for _ in range(STATEMENTS):
            statement = Author(dice, tables).statement()
            if is_shown:
                print(statement.ours, statement.values)
            yield from (
                f"seed {seed}: {it}" for it in compare(statement, connection, tables, judge)
            )


def compare(
    statement: Statement, connection: dbapi.Connection, tables: Any, judge: Postgres | None
) -> Iterator[str]:
    def in_order(rows: Any) -> Any:
        return (
            rows if statement.is_ordered or isinstance(rows, str) else sorted(rows, key=order_key)
        )

    ours = in_order(run_ours(connection, statement))
    verdicts = {"the model": statement.model(tables)}
    if judge:
        write = f"BEGIN; {statement.theirs}; {WRITTEN}; ROLLBACK"
        verdicts["PostgreSQL"] = judge.run(write if statement.is_write else statement.theirs)
    for name, rows in verdicts.items():
        if ours != in_order(rows):
            yield (
                f"{statement.ours}\n  with {statement.values}\n"
                f"  Quorate: {shown(ours)}\n  {name}: {shown(in_order(rows))}"
            )


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--first", type=int, default=time.time_ns() % 10**9, help="the first seed")
    parser.add_argument("--seed", type=int, help="run only this one, and print its statements")
    options = parser.parse_args()
    is_replay = options.seed is not None
    end = time.monotonic() + options.minutes * 60
    seeds = itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(options.first))
    count = found = 0
    with postgres(int(options.minutes * 60) + 300) as judge:
        for seed in [options.seed] if is_replay else seeds:
            count += STATEMENTS
            for difference in differences(seed, judge, is_replay):
                print(difference, flush=True)
                found += 1
    print(f"{count} statements from seed {options.seed or options.first}, {found} differences")
    return not found


if __name__ == "__main__":
    sys.exit(not main())
