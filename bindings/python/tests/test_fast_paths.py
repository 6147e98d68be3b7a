"""The short ways of frequent calls give what the long ones give."""

from __future__ import annotations

import gc
import subprocess
import sys
import weakref
from collections.abc import Iterator
from datetime import UTC, date, datetime, timedelta
from itertools import islice
from typing import Any

import pytest
import quorate
from quorate import exdb

SCHEMA = """declare database d;
class R { int4 k; string text; date day; time hour; datetime at; unique tree<k> by_k; };"""

#: Loops keep short and long records in different places.
RECORDS = [(k, "x" * (k * 37 % 700)) for k in range(150)]


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    with quorate.open("fast", SCHEMA) as opened:
        opened.run(lambda tx: tx.R.insert_many(["k", "text"], RECORDS))
        yield opened


@pytest.fixture
def con() -> Iterator[Any]:
    exdb.init_runtime()
    opened = exdb.open_database("fast", exdb.load_dictionary(SCHEMA))
    with opened.connect() as connection:
        connection.startTransaction()
        for record in RECORDS:
            made = connection.new("R")
            made.k, made.text = record
        connection.commit()
        yield connection
    opened.close()


@pytest.mark.parametrize("write", [False, True])
def test_ranges_may_end_anywhere_in_a_batch(db: quorate.Database, write: bool) -> None:
    with db.transaction(write=write) as tx:
        for end in range(150):
            for part in (slice(end), slice(0, end), slice(end, None, -1)):
                assert list(tx.R[part].tuples("k", "text")) == RECORDS[part]


def test_tuples_and_counts_show_the_writes_of_a_loop(db: quorate.Database) -> None:
    with db.transaction() as tx:
        assert next(tx.R.tuples()) == tuple(dict(tx.R[0]).values())
        with pytest.raises(quorate.UnknownNameError, match="no field key"):
            tx.R.tuples("key")
        loop = tx.R.tuples("k", "text")
        next(loop)
        del tx.R[1], tx.R[2]
        tx.R[3].text = "new"
        tx.R.insert(k=999)
        assert list(loop) == [(3, "new"), *RECORDS[4:]]
        assert len(tx.R) == 149


def test_dates_and_times_come_back(db: quorate.Database) -> None:
    days = [*range(1, 3_652_059, 1499), *range(693_500, 693_700), *range(730_100, 730_500)]
    start, step = datetime(1700, 1, 1, tzinfo=UTC), timedelta(59, 4021, 7919)
    given = [
        (-1 - k, date.fromordinal(day), (start + k * step).time(), start + k * step)
        for k, day in enumerate([*days, date.max.toordinal()])
    ]
    with db.transaction() as tx:
        tx.R.insert_many(["k", "day", "hour", "at"], given)
        assert list(tx.R[-1::-1].tuples("k", "day", "hour", "at")) == given


def test_wrong_calls_with_keywords_write_nothing(db: quorate.Database) -> None:
    tx: Any
    with db.transaction() as tx:
        row = tx.R[0]
        for wrong in [(), (1,), (row, row)]:
            with pytest.raises(TypeError):
                tx.update(*wrong, text="new")
        with pytest.raises(TypeError):
            tx.R.insert(1, k=999)
        with pytest.raises(quorate.UnknownNameError):
            tx.update(row, text="new", txet="new")
        with pytest.raises(quorate.UnknownNameError, match="no field values"):
            row.values()
        assert (row.text, len(tx.R)) == ("", 150)


def test_an_exdb_cursor_is_where_its_loop_stopped(con: Any) -> None:
    con.startTransaction(exdb.MCO_READ_ONLY)
    cursor = con.cursor("R")
    for count in range(2, 151):
        cursor.reset()
        assert [(it.k, it.text) for it in islice(cursor, count)] == RECORDS[:count]
        assert (cursor.current().k, cursor.prev().k) == (count - 1, count - 2)
    cursor.reset()
    assert len(list(islice(cursor, 3))) == 3
    con.rollback()
    with pytest.raises(quorate.TransactionOverError):
        cursor.next()


def test_an_exdb_cursor_goes_on_from_where_it_found(con: Any) -> None:
    con.startTransaction()
    cursor = con.cursor()
    cursor.find("R", "by_k", 147).k = 999
    assert [it.__getattr__("k") for it in cursor] == [148, 149]
    con.remove(cursor.find("R", "by_k", 7))
    assert cursor.prev().k == 6


def test_exdb_objects_in_a_cycle_are_collected(con: Any) -> None:
    with con.database.connect() as other:
        other.startTransaction()
        other.kept = other.new("R"), other.cursor("R")
    gone = weakref.ref(other)
    del other
    gc.collect()
    assert gone() is None


def test_an_insert_shows_nothing_of_the_one_before(db: quorate.Database) -> None:
    with db.transaction() as tx:
        texts = ["longer", "short", "x" * 999, "é"]
        assert [tx.R.insert(k=200 + k, text=text).text for k, text in enumerate(texts)] == texts
        assert tx.R.insert(k=-1).text == ""


def test_a_wrong_range_is_refused_before_its_first_step(db: quorate.Database) -> None:
    with db.transaction(write=False) as tx:
        assert len(list(tx.R[-(2**31) : 2**31 - 1])) == len(RECORDS)
        for key in (2**31, -(2**31) - 1, "1"):
            with pytest.raises(quorate.FieldError):
                tx.R[key:]


def test_a_reader_commits_at_its_snapshot(db: quorate.Database) -> None:
    with db.transaction(write=False) as tx:
        db.run(lambda other: other.R.insert(k=-1))
    assert tx.committed is not None
    assert (tx.committed.index, tx.committed.transaction_id) == (db.index - 1, None)


@pytest.mark.skipif(sys.version_info >= (3, 13), reason="the module for this is gone")
def test_keywords_work_in_a_subinterpreter() -> None:
    inner = f"""import os, quorate
with quorate.open("sub", {SCHEMA!r}).transaction() as tx:
    tx.update(tx.R.insert(k=1), k=2)
os._exit(0)"""
    outer = f"import _xxsubinterpreters as s; s.run_string(s.create(isolated=False), {inner!r})"
    subprocess.run([sys.executable, "-c", outer], check=True, timeout=60)


def test_each_of_many_classes_is_found_by_any_form_of_its_name() -> None:
    names = [f"C{number}" for number in range(200)] + ["sql"]
    classes = "".join(f"class {name} {{ int4 k; }};" for name in [*names, "commit"])
    with quorate.open("many", "declare database d;" + classes) as db, db.transaction() as tx:
        for name in names:
            tables = getattr(tx, sys.intern(name)), getattr(tx, "".join(name)), tx.table(name)
            assert set(map(repr, tables)) == {f"<quorate.Table {name}>"}
        assert callable(getattr(tx, "".join("commit"))) and len(tx.table("commit")) == 0
