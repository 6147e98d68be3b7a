"""SQL in programs written for eXtremeDB."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Any

import pytest
from conftest import local_zone
from kit import together
from quorate import exdb

SCHEMA = """
declare database quotes;
class Quote { uint4 key; string symbol = "?"; nullable datetime stamp; unique tree<key> by_key; };
"""


@pytest.fixture
def con() -> Iterator[exdb.Connection]:
    exdb.init_runtime(tmgr="mursiw")
    db = exdb.open_database("quotes", exdb.load_dictionary(SCHEMA))
    with db.connect() as connection:
        yield connection
    db.close()


def keys(con: exdb.Connection) -> list[int]:
    """As they are committed."""
    with con.database.connect() as other:
        other.startTransaction(exdb.MCO_READ_ONLY)
        return [quote.key for quote in other.cursor("Quote")]


def test_statements_begin_a_transaction_that_commit_ends(con: exdb.Connection) -> None:
    cursor, stamp = con.cursor(), datetime(2024, 2, 29, 13, 5)
    with local_zone("Asia/Tokyo"):
        cursor.execute_many("INSERT INTO Quote VALUES (?, 'A', ?)", [(n, stamp) for n in range(5)])
    assert (cursor.rowcount, cursor.description, keys(con)) == (5, None, [])
    con.commit()
    cursor.execute("DELETE FROM Quote")
    con.rollback()
    cursor.execute("SELECT key, stamp FROM Quote WHERE key >= ? ORDER BY key", (1,))
    assert [column[0] for column in cursor.description or ()] == ["key", "stamp"]
    first: Any = cursor.fetchone()
    assert first == (1, stamp) and first.stamp == stamp
    assert cursor.fetchmany(1) == [(2, stamp)]
    assert next(iter(cursor)) == (3, stamp)
    assert (cursor.fetchall(), cursor.fetchone()) == ([(4, stamp)], None)
    con.startTransaction()  # the query's transaction has only read, so it gives way
    found = cursor.find("Quote", "by_key", 3)
    assert found is not None and found.stamp == stamp
    assert (cursor.fetchall(), cursor.rowcount) == ([(4, "A", stamp)], -1)


def test_statements_join_the_transaction_that_the_program_began(con: exdb.Connection) -> None:
    cursor = con.cursor()
    for end, committed in ((con.rollback, []), (con.commit, [1])):
        con.startTransaction()
        cursor.execute("INSERT INTO Quote (key) VALUES (1)")
        assert cursor.execute("SELECT count(*) FROM Quote").fetchall() == [(1,)]
        with pytest.raises(exdb.UsageError, match="is open"):
            con.startTransaction()
        end()
        assert keys(con) == committed
    con.startTransaction(exdb.MCO_READ_ONLY)
    for statement in ("DELETE FROM Quote", "DROP TABLE Quote"):
        with pytest.raises(exdb.UsageError):
            cursor.execute(statement)
    con.commit()
    cursor.execute("CREATE TABLE Trade (price REAL)")
    con.commit()
    assert keys(con) == [1]


def test_sql_and_objects_share_a_transaction_in_any_order(con: exdb.Connection) -> None:
    cursor = con.cursor()
    con.startTransaction()
    quote = con.new("Quote")
    quote.key = 1
    assert cursor.execute_many("UPDATE Quote SET symbol = ?", [["A"], ["B"]]).rowcount == 2
    assert quote.symbol == "B"
    con.commit()
    for end, committed in ((con.rollback, [1]), (con.commit, [1, 3])):
        cursor.execute("INSERT INTO Quote (key) VALUES (2)")
        found = cursor.find("Quote", "by_key", 2)
        assert found is not None
        found.key = 3
        assert cursor.execute("SELECT max(key) FROM Quote").fetchall() == [(3,)]
        end()
        assert keys(con) == committed
    cursor.execute("SAVEPOINT before")
    with pytest.raises(exdb.UsageError, match="its SQL has used a savepoint"):
        con.new("Quote")


def test_with_mursiw_transactions_of_statements_take_turns(con: exdb.Connection) -> None:
    def append() -> None:
        with con.database.connect() as own:
            for _ in range(30):
                cursor = own.cursor().execute("SELECT count(*) FROM Quote")
                cursor.execute("INSERT INTO Quote (key) VALUES (?)", cursor.fetchall()[0])
                own.commit()

    together(append, append, append)
    assert keys(con) == list(range(90))


def test_a_rollback_leaves_the_schema_as_it_was(con: exdb.Connection) -> None:
    cursor = con.cursor()
    cursor.execute("CREATE TABLE kept (n INTEGER)")
    con.commit()
    for end, names in ((con.rollback, []), (con.commit, [("by_n",), ("made",)])):
        con.startTransaction()
        with pytest.raises(exdb.UsageError, match="DROP cannot run inside a transaction"):
            cursor.execute("DROP TABLE kept")
        cursor.execute("CREATE TABLE made (n INTEGER)")
        cursor.execute("CREATE INDEX by_n ON made (n)")
        cursor.execute("INSERT INTO made VALUES (1)")
        end()
        cursor.execute("SELECT name FROM sqlite_master WHERE tbl_name = 'made' ORDER BY 1")
        assert cursor.fetchall() == names
        con.commit()
    assert cursor.execute("SELECT count(*) FROM kept").fetchall() == [(0,)]


def held_quote(con: exdb.Connection) -> exdb.Object:
    con.startTransaction()
    quote = con.new("Quote")
    quote.key = 1
    con.commit()
    return quote


@pytest.mark.parametrize("is_begun", [False, True])
def test_a_held_object_shows_what_sql_wrote(con: exdb.Connection, is_begun: bool) -> None:
    quote = held_quote(con)
    for end, committed in ((con.rollback, [1]), (con.commit, [12])):
        if is_begun:
            con.startTransaction()
        con.cursor().execute("UPDATE Quote SET key = key + 10")
        assert quote.key == 11
        quote.key += 1
        end()
        assert keys(con) == committed


def test_reading_a_held_object_takes_nothing_from_sql(con: exdb.Connection) -> None:
    quote, cursor = held_quote(con), con.cursor()
    cursor.execute("SELECT * FROM Quote")
    assert quote.key == 1
    con.startTransaction()
    for statement in ("INSERT INTO Quote (key) VALUES (2)", "SAVEPOINT a", "RELEASE a"):
        cursor.execute(statement)
        assert quote.key == 1
    con.commit()
    assert keys(con) == [1, 2]


def test_parameters_may_come_from_objects(con: exdb.Connection) -> None:
    held_quote(con)
    for end, committed in ((con.rollback, [1]), (con.commit, [1, 2])):
        con.startTransaction()
        each = ([quote.key + 1] for quote in con.cursor("Quote"))
        assert con.cursor().execute_many("INSERT INTO Quote (key) VALUES (?)", each).rowcount == 1
        end()
        assert keys(con) == committed


@pytest.mark.parametrize("query", ["SELECT 1", "SELECT * FROM Quote"])
def test_a_shared_transaction_stays_read_only(con: exdb.Connection, query: str) -> None:
    quote, cursor = held_quote(con), con.cursor()
    con.startTransaction(exdb.MCO_READ_ONLY)
    cursor.execute(query)
    with pytest.raises(exdb.UsageError):
        quote.key = 2
    with pytest.raises(exdb.UsageError):
        cursor.execute("DELETE FROM Quote")
    con.commit()
    assert keys(con) == [1]


@pytest.mark.parametrize("is_read_first", [False, True])
def test_only_the_changes_of_others_conflict(con: exdb.Connection, is_read_first: bool) -> None:
    quote = held_quote(con)

    def overwrite() -> None:
        con.startTransaction()
        assert not is_read_first or quote.key == 1
        con.cursor().execute("UPDATE Quote SET symbol = 'sql'")
        assert quote.key == 1
        quote.symbol = "object"
        con.commit()

    con.cursor().execute("UPDATE Quote SET symbol = 'void'")
    assert quote.symbol == "void"
    con.rollback()
    overwrite()
    overwrite()
    with con.database.connect() as other:
        other.cursor().execute("UPDATE Quote SET symbol = 'other'")
        other.commit()
    with pytest.raises(exdb.ConflictError):
        overwrite()


def test_a_sum_that_an_object_has_shown_conflicts() -> None:
    exdb.init_runtime(tmgr="mvcc")
    db = exdb.open_database("sums", exdb.load_dictionary(SCHEMA.replace("key;", "key; int8 n;", 1)))
    add = "UPDATE Quote SET n = n + 1 WHERE key = 1"
    with db.connect() as con, db.connect() as other:
        quote = held_quote(con)
        con.cursor().execute(add)
        assert quote.n == 1
        other.cursor().execute(add)
        other.commit()
        with pytest.raises(exdb.ConflictError):
            con.commit()
    db.close()
