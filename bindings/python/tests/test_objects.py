"""The objects of ``quorate.exdb``: they live with their transaction, also those from before."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest
from conftest import SCHEMA
from quorate import GoneError, exdb
from test_exdb import increment


@pytest.fixture
def db() -> Iterator[exdb.Database]:
    exdb.init_runtime(False, "mvcc", False, False, cluster=True)
    database = exdb.open_database("objects", exdb.load_dictionary(SCHEMA))
    yield database
    database.close()


def insert(con: exdb.Connection, *names: str) -> exdb.Object:
    con.startTransaction()
    for name in names:
        made = con.new("Item")
        made.name = name
    con.commit()
    return made


def test_objects_of_one_record_are_one(db: Any) -> None:
    with db.connect() as con:
        made = insert(con, "tea")
        con.startTransaction()
        one, same = (con.cursor().find("Item", "by_name", "tea") for _ in range(2))
        assert made.amount == 0, "an object from before is one of them"
        for item in con.cursor("Item", "by_name"):
            for each in (one, same, item, made):
                each.amount += 1
        assert [each.amount for each in (one, same, item, made)] == [4] * 4
        assert "amount=4" in repr(same)
        con.remove(one)
        assert one.amount == 4
        with pytest.raises(GoneError):
            print(same.amount)
        con.rollback()


def test_an_object_from_before_shows_the_record_as_it_is(db: Any) -> None:
    with db.connect() as con, db.connect() as other:
        made = insert(con, "tea")
        increment(other, "tea")
        assert made.amount == 0, "no transaction is open here"
        con.startTransaction()
        made.amount += 1
        con.commit()
        assert made.amount == 2
        con.startTransaction()
        con.remove(made)
        con.commit()
        con.startTransaction()
        assert made.name == "tea", "a removed record can be read"
        with pytest.raises(GoneError):
            made.amount = 1
        con.rollback()


def test_a_value_from_a_stale_read_overwrites_nothing(db: Any) -> None:
    with db.connect() as con, db.connect() as other:
        made = insert(con, "tea")
        attempts = 0
        while True:
            more = made.amount + 1
            if attempts == 0:
                increment(other, "tea")
            con.startTransaction()
            attempts += 1
            made.amount = more
            try:
                con.commit()
                break
            except exdb.ConflictError as conflict:
                assert "Item.amount" in str(conflict)
        assert (attempts, made.amount) == (2, 2)

        increment(other, "tea")
        con.startTransaction()
        con.remove(made)
        with pytest.raises(exdb.ConflictError):
            con.commit()
        con.startTransaction()
        made.balance = 5  # no other transaction wrote this field
        con.commit()
        con.startTransaction()
        assert (made.amount, made.balance) == (3, 5)
        made.amount = 9
        con.rollback()
        con.startTransaction()
        made.amount = 10
        con.commit()


@pytest.mark.parametrize("count", [10, 64, 65, 1000])
@pytest.mark.parametrize("index", ["by_name", "by_amount", "by_colour"])
def test_a_loop_meets_each_record_once(db: Any, index: str, count: int) -> None:
    with db.connect() as con:
        insert(con, *(f"{number:04}" for number in range(count)))
        con.startTransaction()
        met = 0
        for item in con.cursor("Item", index):
            met += 1
            assert met <= count, "it goes on for ever"
            item.amount, item.colour = item.amount + 10, "Blue"
            copy = con.new("Item")
            copy.name, copy.amount = f"{item.name} again", item.amount + 10
        assert met == count
        cursor, met = con.cursor("Item", index), 0
        while cursor.next() is not None:
            met += 1
        assert met == 2 * count
        con.rollback()


def test_a_moment_comes_back_as_it_was_given(db: Any) -> None:
    local = datetime(2026, 12, 23, 1, 2, 3, 456789)
    summer = local.replace(tzinfo=timezone(timedelta(hours=2)))
    with db.connect() as con:
        for given in (local, summer, local):
            con.startTransaction()
            item = con.new("Item")
            item.name, item.stamp = "now", given
            con.flush()
            assert item.stamp == given
            item.stamp = given + timedelta(days=1)
            con.commit()
            con.startTransaction()
            item = con.cursor().find("Item", "by_name", "now")
            assert item.stamp == given + timedelta(days=1)
            con.remove(item)
            con.commit()
