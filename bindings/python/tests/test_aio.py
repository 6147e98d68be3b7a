"""Databases in asyncio programs, and clusters for tests."""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path

import pytest
import quorate
import quorate.aio
from conftest import SCHEMA
from kit import free_addresses, run_python
from quorate.testing import LocalCluster


def test_commits_are_awaited_and_changes_come() -> None:
    async def main() -> None:
        async with await quorate.aio.open("async", SCHEMA) as db:
            changes = db.changes("Item")
            first = asyncio.ensure_future(anext(changes))
            await asyncio.sleep(0.05)  # it has subscribed
            async with db.transaction() as tx:
                tx.Item.insert(name="tea")
            assert (await first).after.name == "tea"
            await changes.aclose()

            def buy(tx: quorate.Transaction) -> None:
                tx.Item["tea"].amount += 1

            await asyncio.gather(*(db.run(buy) for _ in range(20)))
            async with db.transaction(write=False) as tx:
                assert tx.Item["tea"].amount == 20
            with pytest.raises(ZeroDivisionError):
                async with db.transaction() as tx:
                    del tx.Item["tea"]
                    _ = 1 / 0
            async with db.transaction(write=False, freshness="linearizable") as tx:
                assert "tea" in tx.Item

        db = await quorate.aio.open("ending", SCHEMA)

        async def listen() -> list[str]:
            return [change.after.name async for change in db.changes("Item")]

        listening = asyncio.ensure_future(listen())
        await asyncio.sleep(0.05)  # it has subscribed
        async with db.transaction() as tx:
            tx.Item.insert(name="last")
        await db.close()
        assert await listening == ["last"]

    asyncio.run(main())


def test_the_async_interface_has_every_method() -> None:
    def public(of: object) -> set[str]:
        return {name for name in dir(of) if not name.startswith("_")}

    missing = public(quorate.Database) - public(quorate.aio.Database)
    assert missing == {"subscribe"}, "which is `changes` there"
    assert {"open", "restore"} <= public(quorate.aio)


def test_nodes_are_asked_and_backups_made(tmp_path: Path) -> None:
    async def main() -> None:
        cluster = quorate.Cluster(0, free_addresses(1))
        async with await quorate.aio.open("one", SCHEMA, cluster=cluster) as db:
            changes = db.changes("Item", kinds="update")
            listening = asyncio.ensure_future(anext(changes))
            await asyncio.sleep(0.05)  # it has subscribed
            tx = db.blocking.transaction()
            tx.Item.insert(name="tea")
            committed = await db.commit(tx, everywhere=True)
            assert committed.transaction_id
            assert await db.outcome(committed.transaction_id) == ("committed", db.index)
            async with db.transaction() as tx:
                tx.Item["tea"].amount = 2
            assert (await listening).changed == ("amount",)
            status = db.status()
            assert db.name == "one" and status and db.statistics()["records"]["Item"] == 1
            await db.backup(tmp_path / "backup")
            address, moved_to = free_addresses(2)
            assert await db.add_node(address, 0) == 1
            await db.set_address(1, moved_to)
            await db.set_rank(1, 2)
            status = db.status()
            assert status and status["members"][1]["addr"] == moved_to
            await db.remove_node(1)
            await db.detach()
        async with await quorate.aio.restore("two", tmp_path / "backup") as db:
            async with db.transaction(write=False) as tx:
                assert tx.Item["tea"].amount == 2

    asyncio.run(main())


WAITING = """
import asyncio, socket, quorate.aio, quorate.testing
here, nowhere = addresses = quorate.testing.free_addresses(2)

async def main():
    cluster = quorate.Cluster(0, addresses, connect_timeout_ms=600_000)
    opening = asyncio.ensure_future(quorate.aio.open("alone", SCHEMA, cluster=cluster))
    while True:
        await asyncio.sleep(0.01)
        try:
            socket.create_connection(("127.0.0.1", int(here.split(":")[1]))).close()
            break
        except OSError:
            pass
    opening.cancel()
    try:
        await opening
    except asyncio.CancelledError:
        print("cancelled")

asyncio.run(main())  # waits for its threads
"""

MISSING = """
import socket, quorate, quorate.testing
with quorate.testing.LocalCluster(3, SCHEMA, connect_timeout_ms=600_000) as cluster:
    cluster.kill(1)
    cluster.kill(2)
    port = int(cluster._addresses[2].split(":")[1])
    with socket.create_server(("127.0.0.1", port)):
        try:
            cluster.start(1, 2)  # node 1 would wait for node 2
        except quorate.OpenError as error:
            print("in use" in str(error))
"""


@pytest.mark.parametrize(("program", "says"), [(WAITING, "cancelled"), (MISSING, "True")])
def test_a_cancelled_open_stops_waiting(program: str, says: str) -> None:
    done = run_python("-c", f"SCHEMA = {SCHEMA!r}\n{program}")
    assert done.stdout == says + "\n", done.stderr


def test_a_killed_node_comes_back(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "quorate")
    with LocalCluster(3, SCHEMA) as cluster:
        for node in range(3):
            with cluster[node].transaction() as tx:
                tx.Item.insert(name=f"by {node}")
        cluster.kill(1)
        with pytest.raises(LookupError):
            _ = cluster[1]
        with cluster[2].transaction() as tx:
            tx.Item.insert(name="meanwhile")
        cluster.start(1)
        with cluster[1].transaction(write=False) as tx:
            assert [row.name for row in tx.Item] == ["by 0", "by 1", "by 2", "meanwhile"]
    loggers = {record.name for record in caplog.records}
    assert any(name.startswith("quorate.cluster") for name in loggers), loggers
