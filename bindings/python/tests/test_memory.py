"""The memory limit holds against old readers, schema changes and data too large for a guest."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import free_addresses, in_parallel
from quorate import dbapi

SCHEMA = "declare database t; class A { int8 k; int8 n; string v; unique tree<k> by_k; };"
LONG_FIELD = f'string w = "{"z" * 2000}";'
WIDER = SCHEMA.replace("string v;", f"string v; {LONG_FIELD}")
ADD_COLUMN = f"ADD COLUMN w TEXT DEFAULT '{'z' * 2000}'"
SECRET = "a secret that only these tests know"
MIB = 1 << 20

#: So many copies of the data are more than a node of 4 MiB has addresses for.
ROUNDS = 40


def open_node(node: int, addresses: list[str], **options: Any) -> quorate.Database:
    cluster = quorate.Cluster(node, addresses, secret=SECRET, election_timeout_ms=2000)
    return quorate.open("t", SCHEMA, cluster=cluster, **options)


def fill(db: quorate.Database, keys: range, length: int) -> None:
    db.run(lambda tx: tx.A.insert_many(["k", "v"], [(k, "v" * length) for k in keys]))


@pytest.fixture(scope="module")
def nodes() -> Iterator[dict[str, quorate.Database]]:
    """A leader, a follower and a guest, each half full."""
    addresses = free_addresses(2)
    options: dict[str, Any] = {"segment_size_bytes": 4 * MIB, "max_connections": 50}
    with ExitStack() as stack:
        opened = in_parallel(lambda node: open_node(node, addresses, **options), range(2))
        both = [stack.enter_context(db) for db in opened]
        fill(both[0], range(20), 100_000)
        status = both[0].status()
        assert status is not None and status["leader"] is not None
        guest = quorate.visit(addresses[0], secret=SECRET, timeout=60, **options)
        leader, follower = both[status["leader"]], both[1 - status["leader"]]
        yield {"leader": leader, "follower": follower, "guest": stack.enter_context(guest)}


def rewrite(leader: quorate.Database, reader: quorate.Database, number: int) -> None:
    """Replaces all data, and waits until the reader's node shows that."""
    leader.sql("UPDATE A SET n = ?, v = ?", (number, chr(ord("0") + number) * 100_000))
    reader.transaction(write=False, freshness=leader.index).rollback()
    assert reader.statistics()["memory_bytes"] < 21 * MIB


@pytest.mark.parametrize("role", ["leader", "follower", "guest"])
def test_the_oldest_idle_transactions_end_and_the_node_lives(
    nodes: dict[str, quorate.Database], role: str
) -> None:
    with ExitStack() as stack:
        idle = []
        for number in range(ROUNDS):
            rewrite(nodes["leader"], nodes[role], number)
            idle.append(stack.enter_context(nodes[role].transaction(write=False)))
        with pytest.raises(quorate.ExpiredError, match=r"old versions .* too much memory"):
            idle[0].A[0]
        assert idle[-3].A[0].n == ROUNDS - 3


def test_the_oldest_idle_connections_of_a_pool_end_and_can_begin_again(
    nodes: dict[str, quorate.Database],
) -> None:
    with ExitStack() as stack:
        pool, half_read = [], []
        for number in range(ROUNDS):
            rewrite(nodes["leader"], nodes["follower"], number)
            pool.append(dbapi.connect(nodes["follower"]))
            stack.callback(pool[-1].close)
            pool[-1].execute("BEGIN")
            half_read.append(pool[-1].execute("SELECT n FROM A"))
            assert half_read[-1].fetchone() == (number,)
            if number == 1:
                pool[-1].execute("DELETE FROM A")
        with pytest.raises(dbapi.OperationalError, match="among the oldest"):
            pool[0].execute("SELECT n FROM A")
        with pytest.raises(dbapi.OperationalError, match="among the oldest"):
            pool[1].commit()
        pool[0].rollback()
        assert pool[0].execute("SELECT n FROM A").fetchone() == (ROUNDS - 1,)
        assert pool[-3].execute("SELECT n FROM A").fetchone() == (ROUNDS - 3,)


@pytest.mark.parametrize("is_durable", [False, True])
@pytest.mark.parametrize("kind", ["", "local"])
def test_a_schema_change_beyond_the_limit_is_refused(
    tmp_path: Path, is_durable: bool, kind: str
) -> None:
    schema, folder = SCHEMA.replace("class", f"{kind} class"), tmp_path if is_durable else None
    with quorate.open("t", schema, durable=folder, segment_size_bytes=MIB) as db:
        fill(db, range(500), 1)
        with pytest.raises(quorate.Error, match="segment_size_bytes"):
            db.sql(f"ALTER TABLE A {ADD_COLUMN}")
        db.sql("ALTER TABLE A ADD COLUMN small INTEGER DEFAULT 1")
        fill(db, range(500, 501), 1)
        assert db.sql("SELECT sum(small) FROM A").scalar() == 501


def test_a_newer_program_beyond_the_limit_is_refused_at_open(tmp_path: Path) -> None:
    with quorate.open("t", SCHEMA, durable=tmp_path) as db:
        fill(db, range(1000), 1)
    with pytest.raises(quorate.OpenError, match=r"the new schema: .* exceed segment_size_bytes"):
        quorate.open("t", WIDER, durable=tmp_path, segment_size_bytes=MIB).close()
    with quorate.open("t", WIDER, durable=tmp_path, segment_size_bytes=4 * MIB) as db:
        assert db.sql("SELECT count(w) FROM A").scalar() == 1000


def test_a_node_says_that_its_newer_schema_waits_for_memory(tmp_path: Path) -> None:
    addresses = free_addresses(1)
    with open_node(0, addresses, durable=tmp_path) as db:
        fill(db, range(1000), 1)
    for wait_ms in [1000, 4000, 16_000, 60_000]:  # a busy machine may not get so far at first
        cluster = quorate.Cluster(0, addresses, secret=SECRET, connect_timeout_ms=wait_ms)
        with pytest.raises(quorate.OpenError) as refused:
            quorate.open("t", WIDER, cluster=cluster, durable=tmp_path, segment_size_bytes=MIB)
        if "under the new schema than segment_size_bytes allows" in str(refused.value):
            return
    pytest.fail(str(refused.value))


def test_data_beyond_its_limit_opens_can_change_and_says_why_it_cannot_grow(tmp_path: Path) -> None:
    with quorate.open("t", SCHEMA, durable=tmp_path) as db:
        fill(db, range(120), 100_000)
    with quorate.open("t", SCHEMA, durable=tmp_path, segment_size_bytes=MIB) as db:
        with pytest.raises(quorate.SegmentFullError, match=r"records use \d+ bytes"):
            fill(db, range(120, 121), 1)
        db.sql("UPDATE A SET n = 1 WHERE k = 5")
        db.sql("CREATE TABLE more (a INTEGER)")


def test_a_guest_that_is_too_small_says_so_and_asks_no_further() -> None:
    addresses = free_addresses(1)
    small: dict[str, Any] = {"secret": SECRET, "timeout": 60, "segment_size_bytes": MIB}
    with open_node(0, addresses) as node, quorate.visit(addresses[0], **small) as guest:
        fill(node, range(2), 100_000)
        guest.transaction(write=False, freshness="linearizable").rollback()
        fill(node, range(2, 10), 100_000)
        with pytest.raises(quorate.NotFreshError):
            guest.transaction(write=False, freshness=node.index).rollback()
        standing = guest.guest_status()
        assert standing is not None and standing["node_id"] is None
        assert "does not fit in the guest" in str(standing["problem"])
        assert guest.sql("SELECT count(*) FROM A").scalar() == 2
        with pytest.raises(quorate.NoQuorumError, match="does not fit in the guest"):
            guest.sql("DELETE FROM A")
        with pytest.raises(
            quorate.OpenError, match=r"does not fit in the guest.*segment_size_bytes"
        ):
            quorate.visit(addresses[0], **small).close()
        quorate.visit(addresses[0], classes=[], **small).close()
