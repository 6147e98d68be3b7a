"""Guests: a program outside of a cluster reads, writes, backs up and follows it."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorate
import sqlalchemy as sa
from conftest import HAS_LOCK
from quorate import aio, dbapi
from quorate.testing import LocalCluster

SCHEMA = """
declare database shop;
class Item { string name; int8 stock; unique tree<name> by_name; };
class Note { string text; list; };
"""
SECRET = "a secret that only these tests know"


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(2, SCHEMA, secret=SECRET) as nodes:
        nodes[0].sql("INSERT INTO Item VALUES ('tea', 3)")
        yield nodes


@pytest.fixture
def address(cluster: LocalCluster) -> str:
    status = cluster[0].status()
    assert status is not None
    return str(status["members"][0]["addr"])


def test_a_guest_reads_writes_follows_and_backs_up(
    cluster: LocalCluster, address: str, tmp_path: Path
) -> None:
    with quorate.visit(address, secret=SECRET, timeout=60) as guest:
        status = guest.guest_status()
        assert status is not None and status["addr"] and cluster[0].guest_status() is None
        assert (guest.status(), guest.health()["role"]) == (None, "guest")
        assert guest.sql("SELECT stock FROM Item WHERE name = 'tea'").scalar() == 3
        guest.sql("INSERT INTO Note VALUES ('from the guest')")
        with cluster[1].transaction(freshness="linearizable", write=False) as tx:
            assert "from the guest" in [note.text for note in tx.Note]
        changes = guest.subscribe("Item")
        cluster[1].sql("INSERT INTO Item VALUES ('jam', 1)")
        change = changes.next(60)
        assert change is not None and change.after.name == "jam"
        if HAS_LOCK:
            import polars

            with guest.transaction(write=False) as tx:
                assert "jam" in polars.DataFrame(tx.Item)["name"]
        guest.sql("CREATE TABLE more (x INTEGER)")
        guest.sql("DROP TABLE more")
        guest.backup(tmp_path / "outside.backup")
    with quorate.restore("copy", tmp_path / "outside.backup") as copy:
        assert copy.sql("SELECT stock FROM Item WHERE name = 'jam'").scalar() == 1


def test_a_guest_may_choose_classes_and_only_read(address: str) -> None:
    with quorate.visit(address, secret=SECRET, classes="Item", read_only=True, timeout=60) as guest:
        assert guest.sql("SELECT * FROM Item")
        with pytest.raises(quorate.UsageError, match="Note"):
            guest.sql("SELECT * FROM Note")
        with pytest.raises(quorate.CommitError):
            guest.sql("DELETE FROM Item")


def test_a_visit_that_fails_says_why(address: str) -> None:
    with pytest.raises(quorate.OpenError, match="secret") as refused:
        quorate.visit(address, secret="another secret, which is as long", timeout=60)
    assert "as long" not in str(refused.value)
    with pytest.raises(quorate.UnknownNameError, match="Item"):
        quorate.visit(address, secret=SECRET, classes=["Itme"], timeout=60)
    with pytest.raises(quorate.ParameterError, match="host:port"):
        quorate.visit("127.0.0.1")
    with pytest.raises(quorate.ParameterError, match="durable"):
        quorate.visit(address, durable="folder")  # type: ignore[call-arg]
    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(dbapi.OperationalError):
        dbapi.connect(f"127.0.0.1:{silent.getsockname()[1]}", timeout=0.05)


def test_connections_to_one_node_share_a_guest(address: str) -> None:
    engine = sa.create_engine(sa.make_url(f"quorate://{address}?timeout=60").set(password=SECRET))
    plain = dbapi.connect(address, secret=SECRET, timeout=60.0)
    with engine.begin() as connection:
        connection.execute(sa.text("INSERT INTO Item VALUES ('rice', 2)"))
    assert plain.execute("SELECT stock FROM Item WHERE name = 'rice'").fetchall() == [(2,)]
    plain.close()
    assert plain.database.guest_status() is not None, "the engine still uses it"
    engine.dispose()
    with pytest.raises(quorate.ClosedError):
        plain.database.guest_status()


def test_asyncio_programs_visit_too(address: str) -> None:
    async def main() -> None:
        async with await aio.visit(address, secret=SECRET, timeout=60) as guest:
            assert guest.guest_status() is not None
            assert (await guest.sql("SELECT stock FROM Item WHERE name = 'tea'")).scalar() == 3

    asyncio.run(main())
