"""Cursors whose rows are made when they are fetched, and ``executemany`` in batches."""

from __future__ import annotations

import warnings
from collections.abc import Iterator
from itertools import islice
from typing import Any

import pytest
from quorate import dbapi

ROWS = [(n,) for n in range(1500)]
ALL = "SELECT n FROM t ORDER BY n"


@pytest.fixture
def con() -> Iterator[dbapi.Connection]:
    connection = dbapi.connect()
    connection.execute("CREATE TABLE t (n INTEGER PRIMARY KEY)")
    with connection:
        assert connection.executemany("INSERT INTO t VALUES (?)", ROWS).rowcount == len(ROWS)
    yield connection
    connection.close()


def test_a_query_without_an_end_gives_rows(con: dbapi.Connection) -> None:
    endless = "WITH RECURSIVE c(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM c) SELECT n FROM c"
    with con.execute(endless) as cursor:
        assert [*islice(cursor, len(ROWS))] == ROWS
    assert cursor.rowcount == -1
    assert con.execute(endless).execute(endless).fetchone() == (0,)
    con.commit()


@pytest.mark.parametrize("other", ["", ALL, "DELETE FROM t", "COMMIT", "DROP TABLE t"])
def test_a_cursor_keeps_its_rows_whatever_comes_between(con: dbapi.Connection, other: str) -> None:
    cursor = con.execute(ALL)
    first = cursor.fetchmany(20)
    second = con.execute(other) if other else cursor
    assert (cursor.rowcount, first + [*cursor]) == (len(ROWS), ROWS)
    assert other != ALL or second.fetchall() == ROWS


@pytest.mark.parametrize("commits", [False, True])
def test_a_late_error_never_looks_like_the_end(con: dbapi.Connection, commits: bool) -> None:
    cursor = con.execute("SELECT json(iif(n = 900, '[', n)) FROM t ORDER BY n")
    if commits:
        con.commit()
    for _ in range(2):
        with pytest.raises(dbapi.DataError):
            list(cursor)


def test_with_autocommit_a_cursor_holds_nothing(con: dbapi.Connection) -> None:
    con.autocommit = True
    cursor = con.execute(ALL)
    con.database.close()
    assert cursor.fetchall() == ROWS


def test_a_closed_connection_gives_no_rows(con: dbapi.Connection) -> None:
    cursors = [con.execute(ALL), con.cursor()]
    con.close()
    for cursor in cursors:
        with pytest.raises(dbapi.InterfaceError):
            next(cursor)


def test_a_subclass_shapes_the_rows_of_a_loop(con: dbapi.Connection) -> None:
    class Dicts(dbapi.Cursor):
        def fetchone(self) -> Any:
            row = super().fetchone()
            return row and row._asdict()

    assert [*Dicts(con).execute(ALL + " LIMIT 1")] == [{"n": 0}]


@pytest.mark.parametrize("wrong", [(0,), (2**70,), ("x",), (), {"m": 1}])
def test_executemany_keeps_the_rows_before_an_error(con: dbapi.Connection, wrong: Any) -> None:
    with pytest.raises(dbapi.DatabaseError):
        con.executemany("INSERT INTO t VALUES (:n)", [{"n": -1}, [-2], (-3,), wrong, (-4,)])
    assert con.execute("SELECT sum(n) FROM t WHERE n < 0").fetchone() == (-6,)


def test_gathered_rows_are_counted_after_a_close(con: dbapi.Connection) -> None:
    cursors = [con.execute(ALL), con.execute(ALL)]
    con.commit()
    cursors[0].close()
    con.close()
    assert [cursor.rowcount for cursor in cursors] == [len(ROWS)] * 2


def test_gathered_rows_come_while_the_connection_is_busy(con: dbapi.Connection) -> None:
    """A pool gives the connection to the next thread. A warning comes in mid-statement too."""
    cursor = con.execute(ALL)
    con.rollback()
    rows: list[Any] = []
    with warnings.catch_warnings():
        warnings.simplefilter("always")
        warnings.showwarning = lambda *_, **__: rows.extend(cursor)
        con.execute("PRAGMA foreign_keys = ON")
    assert rows == ROWS


def test_a_subclass_keeps_its_own_names(con: dbapi.Connection) -> None:
    names = "_execute _reset _description _rowcount _lastrowid _one _close _raise".split()
    with type("Own", (dbapi.Cursor,), dict.fromkeys(names))(con) as cursor:
        assert cursor.executemany("DELETE FROM t WHERE n = ?", [(0,)]).rowcount == 1
        assert (cursor.description, cursor.lastrowid) == (None, None)
        with pytest.raises(dbapi.ProgrammingError):
            cursor.fetchone()
        assert cursor.execute(ALL).fetchone() == (1,)
