"""``db.sql``: results, values, errors, and its manners towards threads, signals and forks."""

from __future__ import annotations

import asyncio
import os
import pickle
import signal
import subprocess
import sys
import threading
import time
import warnings
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from datetime import date, datetime, timedelta, timezone
from pathlib import Path
from typing import Any
from unittest import mock

import numpy
import pandas
import pytest
import quorate
from conftest import FULL, HAS_LOCK, SCHEMA, local_zone
from kit import run_python, together, until
from quorate import aio, dbapi
from quorate.testing import LocalCluster

COUNTS = """
declare database counts;
class Count { int8 key; nullable uint8 value; unique tree<key> by_key; };
"""

#: Never ends, and needs no memory.
ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n"


@pytest.fixture
def counts() -> Iterator[quorate.Database]:
    with quorate.open("counts", COUNTS) as db:
        db.sql("INSERT INTO Count VALUES (1, 0), (2, 5)")
        yield db


def test_a_result_has_rows_names_and_changes(counts: quorate.Database) -> None:
    result = counts.sql("SELECT key, value AS count, key * 0.5 FROM Count WHERE key >= ?", [1])
    assert result.columns == ("key", "count", "key * 0.5")
    assert result.types == ("INTEGER", "UINT8", None)
    assert result.rows == result[:] == list(result) == [(1, 0, 0.5), (2, 5, 1.0)]
    assert (len(result), result[-1].count, result.scalar(), result.changes) == (2, 5, 1, 0)
    assert result.dicts()[0] == {"key": 1, "count": 0, "key * 0.5": 0.5}
    assert result[0]._replace(count=9)._asdict() == {"key": 1, "count": 9, "key * 0.5": 0.5}
    assert pickle.loads(pickle.dumps(result[1])).key == 2
    assert counts.sql("SELECT key FROM Count WHERE key = :key", {"key": 3}).scalar() is None
    changed = counts.sql("UPDATE Count SET value = value + 1")
    assert (changed.changes, repr(changed)) == (2, "<quorate.Result: 2 rows changed>")
    with pytest.raises(quorate.UsageError, match="AS"):
        counts.sql("SELECT key, key FROM Count").dicts()


def test_a_result_shows_itself_as_a_short_table_of_harmless_text(db: quorate.Database) -> None:
    shown = repr(db.sql("SELECT ? AS text, 1234 AS n, NULL AS x", ["a\x1b[2J\n"]))
    assert shown.splitlines() == [
        "text           n     x",
        "----------  ----  ----",
        r"a\x1b[2J\n  1234  None",
        "(1 row)",
    ]
    long = repr(db.sql("SELECT hex(zeroblob(999)) AS x FROM json_each(?)", [list(range(50))]))
    assert long.endswith("...\n(50 rows, 20 shown)") and len(long) < 1000


def test_data_frames_take_a_result(counts: quorate.Database) -> None:
    result = counts.sql("SELECT key, iif(key = 1, 1, 2.5) AS mixed FROM Count")
    expected = {"key": [1, 2], "mixed": [1.0, 2.5]}
    assert (
        pandas.DataFrame(result).to_dict("list") == result.to_pandas().to_dict("list") == expected
    )
    assert list(counts.sql("SELECT * FROM Count WHERE 0").to_pandas()) == ["key", "value"]
    if HAS_LOCK:
        import polars

        assert result.to_polars().to_dict(as_series=False) == expected
        square = polars.DataFrame(counts.sql("SELECT * FROM Count"))
        assert square.to_dict(as_series=False) == {"key": [1, 2], "value": [0, 5]}


def test_each_type_goes_in_and_out_as_rows_have_it(db: quorate.Database) -> None:
    with db.transaction() as tx:
        parent = tx.Item.insert(name="parent")
    values = FULL | {"parent": quorate.Transaction.handle(parent)}
    names, marks = ", ".join(values), ", ".join(f":{name}" for name in values)
    db.sql(f"INSERT INTO Item ({names}) VALUES ({marks})", values)
    with db.transaction(write=False) as tx:
        assert dict(tx.Item[FULL["name"]]) == values
    [row] = db.sql("SELECT * FROM Item WHERE parent = ?", [parent]).dicts()
    assert [(it, type(it)) for it in row.values()] == [(it, type(it)) for it in values.values()]
    for name, value in values.items():
        assert db.sql(f"SELECT name FROM Item WHERE {name} = ?", [value]).rows == [("tëa",)], name
    assert db.sql("SELECT max(day) FROM Item").scalar() == "1970-01-01", "an expression is text"
    assert db.sql("SELECT day FROM Item WHERE sold UNION ALL SELECT 'never'").rows == [
        (FULL["day"],),
        ("never",),
    ]


def test_values_of_other_libraries_are_parameters(counts: quorate.Database) -> None:
    cases: list[tuple[Any, Any]] = [
        (numpy.int32(7), 7),
        (numpy.float32(0.5), 0.5),
        (numpy.bool_(True), 1),
        (numpy.datetime64("2024-02-29"), "2024-02-29"),
        (pandas.Timestamp("2024-02-29 14:05", tz="Europe/Vienna"), "2024-02-29 13:05:00"),
        (pandas.NA, None),
        (pandas.NaT, None),
        (float("nan"), None),
        (bytearray(b"ab"), b"ab"),
        (numpy.array([1, 2]), "[1,2]"),
        ({"a": [date(2024, 2, 29), b"\xff", float("inf")]}, '{"a":["2024-02-29","FF","inf"]}'),
    ]
    for given, stored in cases:
        assert counts.sql("SELECT ?", [given]).scalar() == stored, given
    counts.sql("INSERT INTO Count VALUES (?, ?)", (3, 2**64 - 1))
    assert counts.sql("SELECT value FROM Count WHERE key = 3").scalar() == 2**64 - 1


def test_values_that_sql_or_python_lack_are_field_errors(db: quorate.Database) -> None:
    circle: list[Any] = []
    circle.append(circle)
    for wrong in (2**64, object(), "\ud800", circle, timedelta(1)):
        with pytest.raises(quorate.FieldError):
            db.sql("SELECT ?", [wrong])
    with local_zone("Asia/Tokyo"), pytest.raises(quorate.FieldError, match="no time zone"):
        db.sql("SELECT ?", [datetime(2024, 2, 29)])
    db.sql("INSERT INTO Line VALUES (?)", [datetime(2024, 2, 29, tzinfo=timezone.utc)])
    with db.transaction() as tx:
        tx.Item.insert(name="far")
    db.sql("UPDATE Item SET day = '+12345-01-01'")
    with pytest.raises(quorate.FieldError, match="9999"):
        db.sql("SELECT day FROM Item")


def test_errors_keep_their_meaning_and_change_nothing(counts: quorate.Database) -> None:
    with pytest.raises(quorate.UniqueViolation) as violated:
        counts.sql("INSERT INTO Count VALUES (3, 0), (1, 0)")
    assert (violated.value.class_name, violated.value.index) == ("Count", "by_key")
    with pytest.raises(quorate.SqlError, match="kye") as wrong:
        counts.sql("SELECT 'ë', kye FROM Count")
    assert wrong.value.offset == 12
    cases: list[tuple[str, Any, type[Exception]]] = [
        ("INSERT INTO Count VALUES (NULL, 0)", (), quorate.ConstraintError),
        ("UPDATE Count SET value = -1", (), quorate.FieldError),
        ("SELECT ?", (), quorate.SqlError),
        ("SELECT ?", "a", quorate.SqlError),
        ("SELECT ?", 5, quorate.SqlError),
        ("DELETE FROM Count; SELECT 1", (), quorate.SqlError),
        ("PRAGMA writable_schema", (), quorate.SqlRefusedError),
        ("BEGIN", (), quorate.SqlRefusedError),
        ("/* one */ CREATE TEMP TABLE t (x)", (), quorate.SqlRefusedError),
    ]
    for statement, parameters, kind in cases:
        with pytest.raises(kind):
            counts.sql(statement, parameters)
    assert counts.sql("SELECT * FROM Count").rows == [(1, 0), (2, 5)]


def test_the_last_id_is_that_of_this_statement(db: quorate.Database) -> None:
    first = db.sql("INSERT INTO Ticket (text) VALUES ('a')").last_id
    assert first == db.sql("SELECT id FROM Ticket").scalar()
    assert db.sql("UPDATE Ticket SET text = 'b'").last_id is None
    assert db.sql("SELECT 1").last_id is None


def test_a_table_from_sql_is_a_class_and_hides_no_method(db: quorate.Database) -> None:
    db.sql("CREATE TABLE sql (id INTEGER PRIMARY KEY, text TEXT)")
    assert db.sql("INSERT INTO sql (text) VALUES ('a')").last_id == 1
    with db.transaction(write=False) as tx:
        assert tx.sql[1].text == "a"  # type: ignore[index]


def test_threads_share_a_database_and_lose_no_update(counts: quorate.Database) -> None:
    def add() -> None:
        for _ in range(100):
            counts.sql("UPDATE Count SET value = value + 1 WHERE key = 1")

    together(add, add, add, add)
    assert counts.sql("SELECT value FROM Count WHERE key = 1").scalar() == 400


def test_closing_ends_all_sessions_so_that_the_folder_is_free(tmp_path: Path) -> None:
    db = quorate.open("counts", COUNTS, durable=tmp_path)
    db.sql("INSERT INTO Count VALUES (1, 1)")
    idle = dbapi.connect(db)
    idle.execute("SELECT * FROM Count")
    with pytest.raises(quorate.BusyError):
        db.close()
    idle.rollback()
    db.close()
    with quorate.open("counts", COUNTS, durable=tmp_path) as again:
        assert again.sql("SELECT * FROM Count").rows == [(1, 1)]
    with pytest.raises(quorate.ClosedError):
        db.sql("SELECT 1")
    with pytest.raises(dbapi.InterfaceError, match="closed"):
        idle.execute("SELECT 1")
    idle.close()


@contextmanager
def interrupted(when: Callable[[], bool]) -> Iterator[pytest.ExceptionInfo[KeyboardInterrupt]]:
    """Presses Ctrl-C once ``when`` holds, from a thread that must be able to run meanwhile."""

    def press() -> None:
        with suppress(TimeoutError):  # the statement must end in any case
            until(when)
        os.kill(os.getpid(), signal.SIGINT)

    thread = threading.Thread(target=press)
    with pytest.raises(KeyboardInterrupt) as raised:
        thread.start()
        yield raised
    thread.join()


def is_in_a_statement(db: quorate.Database) -> Callable[[], bool]:
    """True once the calling thread has been seen twice, 50 ms apart, inside of ``db.sql``."""
    thread = threading.get_ident()

    def look() -> bool:
        return sys._current_frames()[thread].f_code is type(db).sql.__code__

    def twice() -> bool:
        was_there = look()
        time.sleep(0.05)
        return was_there and look()

    return twice


@pytest.mark.parametrize("is_durable", [False, True])
def test_ctrl_c_ends_a_long_statement(tmp_path: Path, is_durable: bool) -> None:
    with quorate.open("counts", COUNTS, durable=tmp_path if is_durable else None) as db:
        for statement in (ENDLESS, f"INSERT INTO Count VALUES (1, ({ENDLESS}))"):
            with interrupted(is_in_a_statement(db)):
                db.sql(statement)
            assert db.sql("SELECT count(*) FROM Count").scalar() == 0
        assert db.sql("INSERT INTO Count VALUES (1, 1)").changes == 1


def test_commits_of_the_main_thread_share_helper_threads(tmp_path: Path) -> None:
    def helpers() -> set[str]:
        found = set()
        for task in Path("/proc/self/task").iterdir():
            try:
                if (task / "comm").read_text() == "quorate-waits\n":
                    found.add(task.name)
            except OSError:
                pass  # a thread of an earlier test has just ended
        return found

    before, seen = helpers(), set[str]()
    with quorate.open("counts", COUNTS, durable=(tmp_path, 1000)) as db:
        for key in range(10):
            db.sql("INSERT INTO Count VALUES (?, 0)", [key])
            seen |= helpers() - before
    assert len(seen) < 10


def test_ctrl_c_is_heard_while_a_commit_waits() -> None:
    with LocalCluster(1, COUNTS) as cluster:
        cluster[0].sql("INSERT INTO Count VALUES (1, 1)")
        status = cluster[0].status()
        assert status is not None
        guest = quorate.visit(status["members"][0]["addr"], secret=True, timeout=120)
    with guest:  # its only node is gone, so its commits wait
        with interrupted(is_in_a_statement(guest)) as raised:
            guest.sql("UPDATE Count SET value = 2")
        assert "commit is still in progress" in raised.value.__notes__[0]
        assert guest.sql("SELECT value FROM Count").scalar() == 1


def test_a_node_without_a_quorum_reads_and_does_not_write() -> None:
    with LocalCluster(2, COUNTS, commit_limit_ms=300) as cluster:
        cluster.kill(1)
        with pytest.raises((quorate.NoQuorumError, quorate.InDoubtError)):
            cluster[0].sql("INSERT INTO Count VALUES (1, 1)")
        connection = dbapi.connect(cluster[0])
        connection.execute("INSERT INTO Count VALUES (2, 2)")
        with pytest.raises((dbapi.NoQuorumError, dbapi.InDoubtError)):
            connection.commit()
        assert cluster[0].sql("SELECT * FROM Count").rows == []


def test_a_forked_child_is_refused_and_can_open_its_own(counts: quorate.Database) -> None:
    connection = dbapi.connect(counts)
    connection.execute("UPDATE Count SET value = 9")
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        child = os.fork()
    if child == 0:
        code = 1
        try:
            for call in (counts.sql, connection.execute):
                with pytest.raises(quorate.ForkedError):
                    call("SELECT 1")
            connection.close()
            code = 0 if quorate.open("own", COUNTS).sql("SELECT 7").scalar() == 7 else 2
        finally:
            os._exit(code)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    connection.commit()
    assert counts.sql("SELECT sum(value) FROM Count").scalar() == 18


def test_asyncio_programs_await_statements_and_cancel_long_ones() -> None:
    async def main() -> quorate.Database:
        db = await aio.open("shop", SCHEMA)
        endless = asyncio.create_task(db.sql(ENDLESS))
        await asyncio.gather(*(db.sql("INSERT INTO Line VALUES (?)", [n]) for n in range(20)))
        assert (await db.sql("SELECT count(*) FROM Line")).scalar() == 20
        endless.cancel()
        return db.blocking

    asyncio.run(main()).close()  # the loop's end waits for the statement


WITHIN_A_ULIMIT = """
import resource, quorate
db = quorate.open("d", "declare database d; class T { int8 n; };")
db.sql("SELECT 1")
status = dict(line.split(":", 1) for line in open("/proc/self/status"))
room = (int(status["VmData"].split()[0]) << 10) + (200 << 20)
resource.setrlimit(resource.RLIMIT_DATA, (room, room))
endless = "WITH RECURSIVE c(n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM c) "
for rest in ("SELECT zeroblob(99999) FROM c", "SELECT n FROM c", "INSERT INTO T SELECT n FROM c"):
    try:
        db.sql(endless + rest)
    except quorate.SqlMemoryError as error:
        print("memory_limit" in str(error), db.sql("SELECT count(*) FROM T").scalar())
"""


def test_a_statement_without_an_end_stays_within_the_memory_of_its_process() -> None:
    ended = run_python("-c", WITHIN_A_ULIMIT)
    assert (ended.returncode, ended.stdout) == (0, "True 0\n" * 3), ended.stderr


def test_the_command_warns_and_leaves_nothing_of_an_open_transaction(tmp_path: Path) -> None:
    def query(*statements: str) -> subprocess.CompletedProcess[str]:
        return run_python("-m", "quorate", "query", "--db", tmp_path / "db", "--csv", *statements)

    made = query("PRAGMA foreign_keys = OFF", "CREATE TABLE kept (n INT REFERENCES other)")
    assert made.returncode == 0 and "warning: the foreign keys of kept" in made.stderr
    tried = query("BEGIN", "CREATE TABLE made (n INT)", "DROP TABLE kept")
    assert tried.returncode == 1 and "DROP cannot run inside a transaction" in tried.stderr
    assert query("SELECT name FROM sqlite_master").stdout.split() == ["name", "kept"]


def test_a_mock_can_spy_on_statements() -> None:
    with quorate.open("counts", COUNTS) as db, closing(dbapi.connect(db)) as connection:
        for owner, name in [(db, "sql"), (connection.cursor(), "execute")]:
            real = getattr(type(owner), name)
            with mock.patch.object(type(owner), name, autospec=True, side_effect=real) as spy:
                assert [*getattr(owner, name)("SELECT 1")] == [(1,)]
            spy.assert_called_once_with(owner, "SELECT 1")


@pytest.mark.parametrize("count", [0, 1, 2, 3000])
def test_a_result_of_any_length_is_a_sequence(count: int) -> None:
    with quorate.open("counts", COUNTS) as db:
        numbers = "WITH s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s) SELECT n FROM s LIMIT ?"
        rows = [(n + 1,) for n in range(count)]
        uses: list[Callable[[Any], object]] = [list, len, lambda it: it[:], lambda it: it[::-1]]
        for use in uses:
            assert use(db.sql(numbers, (count,))) == use(rows)
        assert db.sql(numbers, (count,)).scalar() == (1 if rows else None)
        assert db.sql(numbers, (count,)).dicts() == [{"n": n} for (n,) in rows]
        with pytest.raises(IndexError):
            db.sql(numbers, (count,))[count]
