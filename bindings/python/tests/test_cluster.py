"""Nodes of a cluster: every node has every node's writes."""

from __future__ import annotations

import os
import sys
import threading
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
import quorate
from conftest import SCHEMA
from kit import free_addresses, in_parallel, outputs_of_nodes, until, when
from quorate.testing import LocalCluster

SAMPLES = Path(__file__).parents[1] / "samples"


def test_one_node_reads_another_nodes_write(monkeypatch: pytest.MonkeyPatch) -> None:
    raised: list[object] = []
    monkeypatch.setattr(sys, "unraisablehook", lambda told: raised.append(told.exc_value))
    addresses, heard, lock = free_addresses(3), [set[str]() for _ in range(3)], threading.Lock()

    def start(node: int) -> quorate.Database:
        def notify(event: str, details: str, about: tuple[int, str, int]) -> None:
            with lock:
                heard[node].add(event)
            if event == "connected":
                raise RuntimeError("a callback that raises harms nobody")

        cluster = quorate.Cluster(node, addresses, notify_callback=notify, commit_limit_ms=20_000)
        return quorate.open(f"node{node}", SCHEMA, cluster=cluster)

    nodes = in_parallel(start, range(3))
    with nodes[1].transaction() as tx:
        tx.Item.insert(name="shared")
    tx = nodes[2].transaction(freshness="linearizable")
    tx.Item["shared"].amount = 7
    committed = tx.commit(everywhere=True, limit=10)
    for node in nodes:
        with node.transaction(write=False, freshness=committed.index) as tx:
            assert tx.Item["shared"].amount == 7
    status = nodes[0].status()
    assert status and status["ready"] and len(status["members"]) == 3
    in_parallel(quorate.Database.stop, nodes)
    with pytest.raises(quorate.StoppedError):
        nodes[0].transaction()
    with nodes[0].transaction(write=False) as tx:
        assert len(tx.Item) == 1, "the data stays readable"
    for node in nodes:
        node.close()
    assert all({"connected", "formed"} <= events for events in heard)
    assert any("harms nobody" in str(error) for error in raised)


def test_a_cluster_shares_its_stock() -> None:
    addresses = ",".join(free_addresses(3))
    said = outputs_of_nodes(lambda node: [SAMPLES / "shared_stock.py", node, addresses])
    words = [line.split() for line in said]
    assert sum(int(line[3]) for line in words) == 100


def test_a_newer_schema_reaches_programs_that_run() -> None:
    addresses = free_addresses(2)

    def start(node: int, schema: str) -> quorate.Database:
        cluster = quorate.Cluster(node, [(addresses[0], 1), (addresses[1], 0)])
        return quorate.open(f"aging{node}", schema, cluster=cluster)

    first, second = in_parallel(start, range(2), [SCHEMA, SCHEMA])
    with first.transaction() as tx:
        line = tx.Line.insert(text="old")
    second.detach()
    second.close()
    newer = SCHEMA.replace("class Line {", "class Line { unsigned<4> number = 7;")
    second = start(1, newer)
    while "number" not in dir(line):
        with first.transaction() as tx:  # by the program that knows nothing of it
            tx.update(line, text="new")
    assert dict(line) == {"text": "new", "number": 7}
    second.close()
    first.close()


def test_programs_with_different_schemas_run_side_by_side() -> None:
    addresses = free_addresses(2)

    def start(node: int, members: str) -> quorate.Database:
        cluster = quorate.Cluster(node, [(addresses[0], 1), (addresses[1], 0)])
        schema = SCHEMA.replace("class Line {", f"class Line {{ {members}")
        return quorate.open(f"joined{node}", schema, cluster=cluster)

    first, second = in_parallel(start, range(2), ["", ""])
    for members in ("nullable string note;", "unique hash<text> by_text; nullable string remark;"):
        second.detach()
        second.close()
        second = start(1, members)
    with second.transaction() as tx:
        tx.Line.insert(text="one", remark="mine")
        assert dict(tx.Line["one"]) == {"text": "one", "note": None, "remark": "mine"}
    with pytest.raises(quorate.UniqueViolation), first.transaction() as tx:
        tx.Line.insert(text="one")  # by the program that knows nothing of the index
    second.detach()
    second.close()
    with pytest.raises(quorate.OpenError, match="keep the type"):
        start(1, "nullable date note;")
    first.close()


def test_one_of_two_nodes_goes_on_while_the_other_restarts() -> None:
    with LocalCluster(2, SCHEMA) as cluster:
        for restarted, other in ((1, 0), (0, 1)):
            cluster[restarted].detach()
            with cluster[other].transaction() as tx:
                tx.Item.insert(name=f"while {restarted} is away")
            cluster.kill(restarted)
            cluster.start(restarted)
            with cluster[restarted].transaction(write=False) as tx:
                assert f"while {restarted} is away" in tx.Item


def test_a_node_that_the_quorum_needs_stays() -> None:
    with LocalCluster(3, SCHEMA) as cluster:

        def can_lose(node: int) -> int | None:
            status = cluster[node].status()
            return status["can_lose"] if status else None

        cluster.kill(2)
        until(lambda: all(can_lose(node) == 0 for node in (0, 1)))
        with pytest.raises(quorate.NoQuorumError, match="stays a member"):
            cluster[1].detach()
        with pytest.raises(quorate.ClusterError, match="force=True"):
            cluster[0].remove_node(1)
        with pytest.raises(quorate.ClusterError, match="without node 2"):
            cluster[0].set_rank(1, 0)
        cluster[1].remove_node(2, force=True)


def test_members_come_and_go_while_it_runs() -> None:
    with LocalCluster(3, SCHEMA) as cluster:

        def status() -> quorate.status.Status:
            found = cluster[0].status()
            assert found
            return found

        def is_known_to_lead(node: int) -> bool:
            return status()["leader"] == node

        for leader in (1, 2):
            cluster[0].transfer_leadership(leader)
            until(partial(is_known_to_lead, leader))
        cluster[0].set_rank(1, 2)
        assert [member["qrank"] for member in status()["members"]] == [1, 2, 1]
        [address] = free_addresses(1)
        assert cluster[0].add_node(address) == 3
        everybody = [member["addr"] for member in status()["members"]]
        with quorate.open("fourth", SCHEMA, cluster=quorate.Cluster(3, everybody)) as fourth:
            with fourth.transaction() as tx:
                tx.Item.insert(name="from the fourth")
            cluster[0].remove_node(3)
        with pytest.raises(quorate.UsageError, match="no node 3"):
            cluster[0].set_rank(3, 1)
        with pytest.raises(quorate.UsageError, match="has a quorum"):
            cluster[0].recover()


def test_pending_commits_are_awaited_later() -> None:
    with LocalCluster(3, SCHEMA) as cluster:
        pending = []
        for number in range(50):
            tx = cluster[1].transaction()
            row = tx.Ticket.insert(text=str(number))
            pending.append((tx, row, tx.commit_async()))
        for tx, row, handle in pending:
            assert not tx.is_open
            while (committed := handle.wait(0.01)) is None:
                pass
            assert tx.committed and tx.committed.index == committed.index
            with cluster[1].transaction(write=False) as later:
                assert later.get(quorate.Transaction.handle(row)).id == row.id
        assert sorted(row.id for _, row, _ in pending) == list(range(1, 51))
        tx = cluster[1].transaction()
        tx.Ticket.insert(text="a child's")
        handle = tx.commit_async()
        child = os.fork()
        if child == 0:
            with suppress(quorate.ForkedError):
                handle.wait(5)
                os._exit(1)
            del handle
            os._exit(0)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        assert handle.wait()


def test_a_refused_recovery_can_be_forced() -> None:
    [nobody] = free_addresses(1)
    with LocalCluster(2, SCHEMA, arbiter=nobody) as cluster:
        cluster.kill(1)
        when(cluster[0].status, lambda status: not status["quorum"])
        with pytest.raises(quorate.UsageError, match=r"arbiter is unavailable.*force=True"):
            cluster[0].recover()
        cluster[0].recover(force=True)
        when(cluster[0].status, lambda status: status["ready"])
        with cluster[0].transaction() as tx:
            tx.Item.insert(name="new")


def test_a_survivor_goes_on_alone_if_it_is_told_to() -> None:
    with LocalCluster(3, SCHEMA, commit_limit_ms=500) as cluster:
        with cluster[0].transaction() as tx:
            tx.Item.insert(name="kept")
            tx.commit(everywhere=True)
        for node in (0, 1):
            cluster.kill(node)
        when(cluster[2].status, lambda status: not status["quorum"])  # else it may be in doubt
        tx = cluster[2].transaction()
        tx.Item.insert(name="refused")
        with pytest.raises(quorate.NoQuorumError):
            tx.commit()
        recovery = cluster[2].recover()
        assert recovery["survivor_index"] >= 1 and recovery["may_be_lost"]
        with cluster[2].transaction() as tx:
            assert [row.name for row in tx.Item] == ["kept"]
            tx.Item.insert(name="new")
