"""``Transaction.sql``: SQL and objects in one transaction."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import quorate
from kit import together

SCHEMA = "declare database d; class T { int8 k; int8 n = 0; autoid id; unique tree<k> by_k; };"


def double(tx: quorate.Transaction) -> int:
    row = tx.T.insert(k=9, n=2)
    tx.sql("UPDATE T SET n = 2 * n")
    return int(row.n)


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    with quorate.open("d", SCHEMA, procedures=[double]) as database:
        database.sql("INSERT INTO T (k) VALUES (1), (2), (3)")
        yield database


def test_each_sees_the_writes_of_the_other(db: quorate.Database) -> None:
    with db.transaction() as tx:
        one, two, three = tx.T
        one.n = 5
        tx.sql("UPDATE T SET n = n + ? WHERE k = 1", [1])
        one.n += 1
        tx.sql("DELETE FROM T WHERE k = 2")
        assert tx.sql("REPLACE INTO T (k) VALUES (3)").last_id == tx.T[3].id
        for gone in (two, three):
            with pytest.raises(quorate.GoneError):
                _ = gone.n
        with pytest.raises(quorate.UniqueViolation):
            tx.sql("UPDATE T SET k = 1, n = 0")
        assert one.n == tx.sql("SELECT sum(n) FROM T").scalar() == 7
        assert db.sql("SELECT sum(n) FROM T").scalar() == 0
    assert db.sql("SELECT k, n FROM T ORDER BY k").rows == [(1, 7), (3, 0)]
    with pytest.raises(quorate.TransactionOverError):
        tx.sql("SELECT 1")


def test_a_loop_sees_the_writes_of_statements(db: quorate.Database) -> None:
    with db.transaction() as tx:
        seen = [(row.n, tx.sql("UPDATE T SET n = n + 1").changes) for row in tx.T]
        tx.rollback()
    assert seen == [(0, 3), (1, 3), (2, 3)]
    assert db.sql("SELECT sum(n) FROM T").scalar() == 0


def test_the_transaction_keeps_its_rules(db: quorate.Database) -> None:
    with pytest.raises(quorate.ConflictError), db.transaction() as tx:
        for run in (tx.sql, db.sql):
            run("UPDATE T SET n = n + 1 WHERE k = 1")
    with pytest.raises(quorate.UsageError), db.transaction(write=False) as tx:
        tx.sql("DELETE FROM T WHERE k = 1")
    assert db.call("double") == 4


def test_single_statements_add_without_conflicts(db: quorate.Database) -> None:
    def add() -> None:
        for _ in range(300):
            db.sql("UPDATE T SET n = n + 1 WHERE k = 1")

    together(add, add, add)
    assert (db.sql("SELECT sum(n) FROM T").scalar(), db.statistics()["conflicts"]) == (900, 0)
