"""``quorate.dbapi`` as PEP 249 describes it, and under pandas."""

from __future__ import annotations

import gc
import pickle
from collections.abc import Iterator
from datetime import date
from decimal import Decimal
from pathlib import Path

import pandas
import pytest
import quorate
from quorate import dbapi


@pytest.fixture
def con() -> Iterator[dbapi.Connection]:
    connection = dbapi.connect()
    connection.execute(
        "CREATE TABLE note (id INTEGER PRIMARY KEY, text TEXT NOT NULL, day DATE, data BLOB)"
    )
    yield connection
    connection.close()


def texts(con: dbapi.Connection) -> list[str]:
    """As they are committed."""
    return [row.text for row in con.database.sql("SELECT text FROM note ORDER BY id")]


def add(con: dbapi.Connection, text: str) -> None:
    con.execute("INSERT INTO note (text) VALUES (?)", [text])


@pytest.mark.parametrize(
    "last",
    [
        "SELECT * FROM note",
        "DELETE FROM note",
        "PRAGMA freshness = linearizable",
        "CREATE TEMP VIEW note AS SELECT 'b' AS text",
    ],
)
def test_a_new_connection_has_nothing_of_a_closed_one(con: dbapi.Connection, last: str) -> None:
    freshness = con.execute("PRAGMA freshness").fetchall()
    closed = dbapi.connect(con.database)
    add(closed, "a")
    closed.commit()
    closed.execute(last)
    closed.close()
    con.database.sql("UPDATE note SET text = 'c'")
    new = dbapi.connect(con.database)
    assert new.execute("PRAGMA freshness").fetchall() == freshness
    query = "SELECT text, changes(), total_changes(), last_insert_rowid() FROM note"
    assert new.execute(query).fetchall() == [("c", 0, 0, 0)]
    new.close()


def test_a_cursor_fetches_and_describes(con: dbapi.Connection) -> None:
    assert (dbapi.apilevel, dbapi.threadsafety, dbapi.paramstyle) == ("2.0", 1, "qmark")
    cursor = con.cursor()
    assert (cursor.description, cursor.rowcount) == (None, -1)
    rows = [(text, dbapi.Date(2024, 2, 29), dbapi.Binary(b"x")) for text in "abcd"]
    cursor.executemany("INSERT INTO note VALUES (NULL, ?, ?, ?)", iter(rows))
    assert cursor.rowcount == 4
    with pytest.raises(dbapi.ProgrammingError, match="no rows"):
        cursor.fetchone()
    assert cursor.execute("INSERT INTO note (text) VALUES (:text)", {"text": "e"}).lastrowid == 5
    described = cursor.execute("SELECT * FROM note ORDER BY id").description
    assert described is not None and {len(column) for column in described} == {7}
    kinds = [dbapi.NUMBER, dbapi.STRING, dbapi.DATETIME, dbapi.BINARY]
    assert [[kind for kind in kinds if it[1] == kind] for it in described] == [[k] for k in kinds]
    assert cursor.fetchone() == (1, "a", date(2024, 2, 29), b"x")
    assert [row.id for row in cursor.fetchmany() + cursor.fetchmany(2)] == [2, 3, 4]
    assert [row.text for row in cursor] == ["e"]
    assert (cursor.fetchone(), cursor.fetchall(), cursor.rowcount) == (None, [], 5)
    cursor.close()
    with pytest.raises(dbapi.InterfaceError):
        cursor.execute("SELECT 1")


def test_a_transaction_begins_by_itself_and_reads_one_snapshot(con: dbapi.Connection) -> None:
    add(con, "lost")
    assert con.in_transaction and texts(con) == []
    con.rollback()
    with con:
        add(con, "kept")
    with pytest.raises(KeyError), con:
        add(con, "lost")
        raise KeyError
    count = "SELECT count(*) FROM note"
    assert con.execute(count).fetchone() == (1,)
    con.database.sql("INSERT INTO note (text) VALUES ('later')")
    assert con.execute(count).fetchone() == (1,)
    con.commit()
    assert con.execute(count).fetchone() == (2,)


def test_the_release_of_a_first_savepoint_commits_nothing(con: dbapi.Connection) -> None:
    con.execute("SAVEPOINT one")
    add(con, "lost")
    con.execute("RELEASE one")
    con.rollback()
    assert texts(con) == []


def test_with_autocommit_executemany_commits_all_or_nothing(con: dbapi.Connection) -> None:
    con.autocommit = True
    add(con, "a")
    with pytest.raises(dbapi.IntegrityError):
        con.executemany("INSERT INTO note (text) VALUES (?)", [["b"], [None]])
    con.executemany("INSERT INTO note (text) VALUES (?)", [["c"], ["d"]])
    assert not con.in_transaction and texts(con) == ["a", "c", "d"]


def test_a_change_of_the_schema_never_commits_pending_writes(con: dbapi.Connection) -> None:
    con.execute("SELECT * FROM note")
    con.execute("CREATE TABLE one (x INTEGER)")
    add(con, "pending")
    with pytest.raises(dbapi.NotSupportedError, match="Commit or roll back first"):
        con.execute("CREATE TABLE two (x INTEGER)")
    con.execute("CREATE TEMP TABLE three (x INTEGER)")
    assert texts(con) == []
    con.commit()
    assert texts(con) == ["pending"]


@pytest.mark.parametrize("serializable", [False, True])
def test_the_second_of_two_transactions_conflicts(
    con: dbapi.Connection, serializable: bool
) -> None:
    with con:
        add(con, "a")
        add(con, "b")
    other = dbapi.connect(con.database, serializable=serializable)
    other.execute("SELECT * FROM note")
    other.execute("UPDATE note SET text = 'other' WHERE id = ?", [2 if serializable else 1])
    with con:
        con.execute("UPDATE note SET text = 'first' WHERE id = 1")
    with pytest.raises(quorate.ConflictError) as lost:
        other.commit()
    assert isinstance(lost.value, dbapi.OperationalError) and lost.value.retryable
    assert not other.in_transaction and texts(con) == ["first", "b"]


def test_a_write_that_asks_first_protects_the_answer(con: dbapi.Connection) -> None:
    once = "INSERT INTO note (id, text) SELECT ?, 'x' WHERE NOT EXISTS (SELECT 1 FROM note)"
    other = dbapi.connect(con.database)
    con.execute(once, [1])
    other.execute(once, [2])
    con.commit()
    with pytest.raises(dbapi.ConflictError):
        other.commit()
    other.close()


def test_a_serializable_connection_is_so_after_its_own_begin(con: dbapi.Connection) -> None:
    other = dbapi.connect(con.database, autocommit=True, serializable=True)
    other.execute("begin transaction;")
    other.execute("SELECT * FROM note")
    other.execute("INSERT INTO note (id, text) VALUES (7, 'x')")
    with con:
        add(con, "a")
    with pytest.raises(dbapi.ConflictError):
        other.commit()
    other.close()


def test_a_batch_that_commits_by_itself_runs_again_after_a_conflict(con: dbapi.Connection) -> None:
    def rows() -> Iterator[list[str]]:
        row = ["a"]
        yield row
        con.database.sql("INSERT INTO note (text) VALUES ('first')")
        row[0] = "b"
        yield row

    con.autocommit = True
    assert con.executemany("INSERT INTO note (text) VALUES (?)", rows()).rowcount == 2
    assert texts(con) == ["first", "a", "b"]


def test_a_decimal_is_not_rounded_in_silence(con: dbapi.Connection) -> None:
    con.execute("CREATE TABLE ledger (amount DECIMAL(20, 2), count INTEGER)")
    insert = "INSERT INTO ledger VALUES (?, ?) RETURNING *"
    assert con.execute(insert, [Decimal("0.10"), Decimal(2**53 + 1)]).fetchone() == (0.1, 2**53 + 1)
    for amount in (Decimal(2**53 + 1), Decimal("1234567890123456.78"), Decimal("1e999")):
        with pytest.raises(dbapi.DataError, match="would round"):
            con.execute(insert, [amount, 0])
    with pytest.warns(RuntimeWarning, match="rounds a Decimal") as told:
        con.execute(insert, [Decimal(1) / 3, 0])
    assert told[0].filename == __file__


def test_errors_have_the_classes_of_the_specification(con: dbapi.Connection) -> None:
    add(con, "a")
    cases: list[tuple[str, type[dbapi.Error]]] = [
        ("SELEC 1", dbapi.ProgrammingError),
        ("SELECT ?", dbapi.ProgrammingError),
        ("UPDATE note SET day = 'soon'", dbapi.DataError),
        ("UPDATE note SET text = NULL", dbapi.IntegrityError),
        ("PRAGMA writable_schema", dbapi.NotSupportedError),
    ]
    for statement, kind in cases:
        with pytest.raises(kind):
            con.execute(statement)
    with pytest.raises(dbapi.IntegrityError) as violated:
        con.execute("INSERT INTO note (id, text) VALUES (1, 'b')")
    copy = pickle.loads(pickle.dumps(violated.value))
    assert isinstance(copy, quorate.UniqueViolation) and copy.class_name == "note"
    with pytest.raises(dbapi.ProgrammingError, match="commit or roll back"):
        con.autocommit = True
    con.commit()
    assert texts(con) == ["a"], "a statement that fails leaves its transaction open"
    with pytest.raises(dbapi.ProgrammingError, match="folder="):
        dbapi.connect("shop.db")


def test_connections_share_a_folder_and_the_last_one_frees_it(tmp_path: Path) -> None:
    first, second = dbapi.connect(folder=tmp_path / "db"), dbapi.connect(folder=f"{tmp_path}/db/")
    first.execute("CREATE TABLE note (id INTEGER PRIMARY KEY, text TEXT)")
    with first:
        add(first, "kept")
    add(first, "lost")
    first.close()
    first.close()
    assert second.execute("SELECT text FROM note").fetchall() == [("kept",)]
    database = second.database
    del second
    gc.collect()
    with pytest.raises(quorate.ClosedError):
        database.statistics()
    again = dbapi.connect(folder=tmp_path / "db")
    assert texts(again) == ["kept"]
    again.close()
    with pytest.raises(dbapi.OperationalError, match="is not empty and contains no database"):
        dbapi.connect(folder=tmp_path)


@pytest.mark.filterwarnings("ignore:pandas only supports SQLAlchemy")
def test_pandas_writes_and_reads_through_a_plain_connection(con: dbapi.Connection) -> None:
    frame = pandas.DataFrame({"city": ["Graz", None], "people": [3, 4], "area": [0.5, None]})
    for _ in range(2):
        assert frame.to_sql("cities", con, if_exists="replace") == 2
    read = pandas.read_sql("SELECT * FROM cities ORDER BY 1", con, index_col="index")
    pandas.testing.assert_frame_equal(read, frame, check_names=False, check_index_type=False)
