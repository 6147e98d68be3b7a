"""Several rows of one record: a write through one of them shows in all."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
import quorate

#: Each way to a row of the item "b", in a transaction.
WAYS: dict[str, Callable[[Any], Any]] = {
    "key": lambda tx: tx.Item["b"],
    "get": lambda tx: tx.Item.get("b"),
    "slice": lambda tx: next(tx.Item["b":]),
    "backwards": lambda tx: next(tx.Item["b"::-1]),
    "all": lambda tx: next(tx.Item.by_amount.all(2)),
    "hash": lambda tx: [row for row in tx.Item.by_colour.all("Red") if row.name == "b"][0],
    "get_many": lambda tx: tx.Item.get_many(["a", "b"])[1],
    "loop": lambda tx: [row for row in tx.Item if row.name == "b"][0],
    "list": lambda tx: list(tx.Item)[1],
    "cursor": lambda tx: tx.Item.cursor().seek("b"),
    "reference": lambda tx: tx.get(tx.Item["c"].parent),
}


@pytest.fixture
def items(db: quorate.Database) -> quorate.Database:
    with db.transaction() as tx:
        b = tx.Item.insert(name="b", amount=2)
        tx.Item.insert(name="a", amount=1)
        tx.Item.insert(name="c", amount=3, parent=b)
    return db


def test_every_row_of_a_record_shows_a_write(items: quorate.Database) -> None:
    with items.transaction() as tx:
        rows = {name: way(tx) for name, way in WAYS.items()}
        total = 2
        for writer in rows.values():
            writer.balance += 1
            tx.update(writer, weight=float(total))
            tx.add(writer, "balance", 1)
            total += 2
            seen = {name: (row.balance, dict(row)["weight"]) for name, row in rows.items()}
            assert set(seen.values()) == {(total - 2, total - 2.0)}, seen
    assert {row.balance for row in rows.values()} == {total - 2}, "also after the transaction"
    with items.transaction(write=False) as tx:
        assert tx.Item["b"].balance == total - 2


def test_a_row_that_was_just_inserted_is_one_of_them(db: quorate.Database) -> None:
    with db.transaction() as tx:
        made = tx.Item.insert(name="new")
        found = tx.Item["new"]
        found.amount = 5
        made.amount += 1
        assert (made.amount, found.amount) == (6, 6)
        held = tx.Item["new"]
        tx.Item.insert_many(["name"], [(str(number),) for number in range(500)])
        for row in tx.Item:
            row.amount += 1
        assert (made.amount, held.amount) == (7, 7)


def test_a_loop_meets_a_record_that_the_program_has_too(db: quorate.Database) -> None:
    with db.transaction() as tx:
        names = [f"{number:03}" for number in range(200)]
        tx.Item.insert_many(["name", "balance"], [(name, 1000) for name in names])
    with db.transaction() as tx:
        bank, all_of_them = tx.Item["100"], list(tx.Item)
        for item in tx.Item:
            item.balance -= 10
            bank.balance += 10
        assert sum(item.balance for item in all_of_them) == 200_000
    with db.transaction(write=False) as tx:
        assert sum(item.balance for item in tx.Item) == 200_000


def test_a_refused_write_leaves_the_rows_as_they_were(items: quorate.Database) -> None:
    with items.transaction() as tx:
        one, same = tx.Item["b"], tx.Item["b"]
        one.amount = 7
        for refused in ({"name": "a"}, {"amount": -1}, {"amount": 9, "nothing": 1}):
            with pytest.raises(quorate.Error):
                tx.update(one, **refused)
        assert (one.name, one.amount, same.name, same.amount) == ("b", 7, "b", 7)


def test_other_rows_of_a_deleted_record_say_so(items: quorate.Database) -> None:
    with items.transaction() as tx:
        one, same, by_key = tx.Item["b"], tx.Item["b"], tx.Item["a"]
        same.amount = 5
        tx.delete(one)
        assert (one.name, one.amount) == ("b", 5), "a deleted record can be read"
        del tx.Item["a"]
        for gone in (same, by_key):
            with pytest.raises(quorate.GoneError, match="this Item record was deleted"):
                _ = gone.name
            with pytest.raises(quorate.GoneError):
                dict(gone)
            assert repr(gone) == "<deleted Item>" and "name" in dir(gone)
            assert isinstance(gone, quorate.Row)
        for gone in (one, same):
            with pytest.raises(quorate.GoneError):
                gone.amount = 1
        again = tx.Item.insert(name="b")
        with pytest.raises(quorate.GoneError):
            _ = same.amount
        assert again.amount == 0
    assert one.amount == 5
    with pytest.raises(quorate.GoneError):
        _ = same.amount


def test_a_rolled_back_delete_deletes_nothing(items: quorate.Database) -> None:
    tx = items.transaction()
    one, same = tx.Item["b"], tx.Item["b"]
    tx.delete(one)
    tx.rollback()
    assert (one.amount, same.amount) == (2, 2)
    with items.transaction() as tx:
        tx.update(same, amount=3)
        tx.delete(one)


@pytest.mark.parametrize("serializable", [False, True])
def test_an_older_row_overwrites_no_newer_commit(
    items: quorate.Database, serializable: bool
) -> None:
    changes: list[Callable[[Any, Any], None]] = [
        lambda tx, row: tx.update(row, amount=row.amount + 1),
        lambda tx, row: tx.update(row, balance=1, amount=0),
        lambda tx, row: tx.delete(row),
    ]
    for change in changes:
        with items.transaction(write=False) as tx:
            read = tx.Item["b"]
        with items.transaction() as tx:
            tx.Item["b"].amount += 10
            newest = tx.Item["b"].amount
        tx = items.transaction(serializable=serializable)
        with pytest.raises(quorate.ConflictError, match="Item.amount was changed since this row"):
            change(tx, read)
        assert (tx.Item["b"].amount, tx.Item["b"].balance) == (newest, 0), "nothing was written"
        assert read.amount == newest, "the next attempt works with that"
        change(tx, read)
        tx.rollback()


def test_an_older_row_is_written_where_nothing_is_lost(items: quorate.Database) -> None:
    with items.transaction(write=False) as tx:
        read = list(tx.Item)
    for item in read:
        for _ in range(3):
            with items.transaction() as tx:
                tx.update(item, amount=item.amount + 1)
    assert [item.amount for item in read] == [4, 5, 6]
    with items.transaction() as tx:
        tx.Item["b"].balance = 5
    with items.transaction() as tx:
        tx.update(read[1], amount=0)  # the others wrote another field
        assert (read[1].balance, tx.Item["b"].balance) == (5, 5)
        same = tx.Item["b"]
        same.amount += 1
        tx.update(read[1], amount=read[1].amount + 1)
        assert (same.amount, read[1].amount) == (2, 2), "now it is a row of this transaction"
    with items.transaction() as tx:
        tx.Item["a"].balance = 1
        tx.add(read[0], "balance", 7)  # which does not read the old value
        assert read[0].balance == tx.Item["a"].balance == 8


def test_an_older_row_counts_right_in_a_loop_that_tries_again(items: quorate.Database) -> None:
    with items.transaction(write=False) as tx:
        read = tx.Item["b"]
    others = iter(range(3))

    def add(tx: quorate.Transaction) -> None:
        tx.update(read, amount=read.amount + 1)
        if next(others, None) is not None:
            with items.transaction() as other:
                other.Item["b"].amount += 10

    items.run(add)
    with items.transaction(write=False) as tx:
        assert tx.Item["b"].amount == read.amount == 2 + 30 + 1


def test_a_list_from_before_is_written_once_though_the_commit_is_tried_twice(
    items: quorate.Database,
) -> None:
    with items.transaction() as tx:
        names = [(f"n{number:03}",) for number in range(300)]
        tx.Item.insert_many(["name"], names)
    with items.transaction(write=False) as tx:
        everybody, some = list(tx.Item["n":]), list(tx.Item["n100":])
    attempts = 0

    def count(tx: quorate.Transaction) -> None:
        nonlocal attempts
        attempts += 1
        for item in everybody:
            tx.update(item, amount=item.amount + 1)
        for item in some:
            tx.delete(item)  # it overwrites only this transaction's own write
        if attempts == 1:
            with items.transaction() as other:
                other.Item["n000"].balance = 1

    items.run(count)
    assert attempts == 2
    with items.transaction(write=False) as tx:
        assert [item.amount for item in tx.Item["n":]] == [1] * 100


def test_a_new_record_is_known_in_the_next_transaction(db: quorate.Database) -> None:
    with db.transaction() as tx:
        ticket = tx.Ticket.insert(text="first")
        parent = tx.Item.insert(name="parent")
        child = tx.Item.insert(name="child", parent=parent)
        gone = tx.Item.insert(name="gone")
        orphan = tx.Item.insert(name="orphan", parent=gone)
        assert orphan.parent is not None
        tx.delete(gone)
        assert orphan.parent is None
    with db.transaction() as tx:
        assert tx.get(child.parent).name == "parent" and orphan.parent is None
        for row in (ticket, child, orphan):
            tx.update(row)
        tx.update(ticket, text="second")
        tx.update(child, amount=1)
        tx.delete(orphan)
        assert [row.text for row in tx.Ticket] == ["second"] and tx.Item["child"].amount == 1


def test_an_event_is_no_newer_state(items: quorate.Database) -> None:
    events = items.subscribe("Item")
    with items.transaction() as tx:
        tx.Item["b"].amount = 4
    told = events.next(5)
    assert told is not None
    with items.transaction() as tx:
        tx.update(told.after, balance=1)
        assert (told.after.balance, told.before.balance) == (1, 0)
        with pytest.raises(quorate.ConflictError):
            tx.update(told.before, balance=2)


def test_an_unknown_field_lists_the_known_ones(db: quorate.Database) -> None:
    with db.transaction() as tx:
        row = tx.Item.insert(name="tea")
        with pytest.raises(AttributeError, match="class Item has no field stok.* are name, amount"):
            _ = row.stok
        assert not hasattr(row, "stok") and not hasattr(row, "_repr_html_")
        assert getattr(row, "stok", 7) == 7
