"""Loops that write to the records that they walk: each record is met once, and the loop ends."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import quorate

SCHEMA = """
declare database staff;
class Person {
    signed<4> id; signed<8> pay; signed<4> grade; string name;
    unique tree<id> by_id;
    tree<pay> by_pay;
    tree<pay desc> by_pay_down;
    tree<grade, pay> by_grade;
    hash<grade> of_grade;
    unique hash<name> of_name;
};
class Line { signed<4> id; signed<8> pay; signed<4> grade; string name; list; };
class Named {
    signed<4> id; signed<8> pay; signed<4> grade; string name;
    unique hash<name> of_name;
};
"""

#: A loop reads some records ahead, so many records take another code path than few.
COUNTS = [1, 10, 63, 64, 65, 1000]

#: By the class.
WALKS: dict[str, dict[str, Callable[[Any], Any]]] = {
    "Person": {
        "unique": lambda people: people,
        "tree": lambda people: people.by_pay,
        "descending": lambda people: people.by_pay_down,
        "two parts": lambda people: people.by_grade,
        "hash": lambda people: people.of_name,
        "range": lambda people: people.by_pay[0:],
        "backwards": lambda people: people.by_pay[::-1],
        "unique backwards": lambda people: people[::-1],
        "descending backwards": lambda people: people.by_pay_down[::-1],
        "two parts backwards": lambda people: people.by_grade[::-1],
        "key": lambda people: people.by_grade.all(1),
        "hash key": lambda people: people.of_grade.all(1),
        "cursor": lambda people: people.by_pay.cursor(),
    },
    "Line": {"no index": lambda lines: lines},
    "Named": {"only a hash": lambda named: named},
}


def replace(tx: Any, table: Any, row: Any) -> None:
    values = dict(row)
    tx.delete(row)
    table.insert(**values)


WRITES: dict[str, Callable[[Any, Any, Any], None]] = {
    "up": lambda tx, _, row: tx.update(row, pay=row.pay + 10),
    "down": lambda tx, _, row: tx.update(row, pay=row.pay - 10),
    "to the other end": lambda tx, _, row: tx.update(row, pay=-row.pay),
    "the unique key": lambda tx, _, row: tx.update(row, id=row.id + 10_000),
    "of a hash": lambda tx, _, row: tx.update(row, name=f"{row.name} again"),
    "another grade": lambda tx, _, row: tx.update(row, grade=row.grade + 1),
    "delete": lambda tx, _, row: tx.delete(row),
    "insert": lambda _, table, row: table.insert(
        **{**dict(row), "id": row.id + 10_000, "name": f"{row.name} again"}
    ),
    "replace": replace,
}


@pytest.fixture(scope="module")
def staff() -> Iterator[quorate.Database]:
    with quorate.open("staff", SCHEMA) as db:
        yield db


@pytest.mark.parametrize("count", COUNTS)
@pytest.mark.parametrize("kind", WALKS)
def test_each_record_is_met_once(staff: quorate.Database, kind: str, count: int) -> None:
    people = [(number, 100 + number % 7, 1, f"n{number}") for number in range(count)]
    for (way, walk), (change, write) in itertools.product(WALKS[kind].items(), WRITES.items()):
        for is_new in (False, True):  # the records are there before the transaction, or its own
            tx = staff.transaction()
            tx.table(kind).insert_many(["id", "pay", "grade", "name"], people)
            if not is_new:
                tx.commit()
                tx = staff.transaction()
            table, met = tx.table(kind), []
            for row in walk(table):
                met.append(row.id)
                assert len(met) <= count, f"{way}, {change}: it goes on and on"
                write(tx, table, row)
            assert sorted(met) == list(range(count)), f"{way}, {change}"
            tx.rollback()
            with staff.transaction() as tx:
                for row in tx.table(kind):
                    tx.delete(row)


def test_a_loop_skips_records_that_it_deleted(staff: quorate.Database) -> None:
    tx = staff.transaction()
    tx.Person.insert_many(["id", "name"], [(number, str(number)) for number in range(100)])
    met = []
    for row in tx.Person:
        met.append(row.id)
        ahead = tx.Person.get(row.id + 1)
        if ahead is not None:
            tx.delete(ahead)
    assert met == list(range(0, 100, 2))
    tx.rollback()
