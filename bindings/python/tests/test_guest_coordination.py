"""Guests call procedures, and have sessions, locks, the registry and shared objects."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorate
from kit import LIMIT, Child, in_parallel, leader_of, until, when
from quorate.registry import KazooServiceRegistry
from quorate.testing import LocalCluster
from test_settings_file import SCHEMA, SECRET, address, settings, stock

# Takes a lock, and then tells for each line of its input whether it still has it.
HOLDER = f"""
import sys, quorate
session = quorate.visit(sys.argv[1], secret={SECRET!r}, timeout=60).session(timeout=2)
lock = session.Lock(sys.argv[2])
print(lock.acquire(), flush=True)
for line in sys.stdin:
    print(lock.is_held(), flush=True)
"""


@quorate.shared
class Tally:
    def __init__(self) -> None:
        self.count = 0

    def add(self) -> int:
        self.count += 1
        return self.count


def start(count: int) -> LocalCluster:
    return LocalCluster(count, SCHEMA, procedures=[stock], coordination=True, secret=SECRET)


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with start(2) as nodes:
        yield nodes


def address_of(cluster: LocalCluster, node: int = 0) -> str:
    return when(cluster[node].status, bool)["members"][node]["addr"]


def visit(at: str) -> quorate.Database:
    return quorate.visit(at, secret=SECRET, timeout=LIMIT)


def test_guests_call_lock_register_and_share(cluster: LocalCluster) -> None:
    def work(node: int) -> list[int]:
        with visit(address_of(cluster, node)) as guest, guest.session() as session:
            tally = guest.share("tally", Tally)
            with session.Lock("/stock"):
                assert guest.call("stock", "tea") + 1 == guest.call("stock", "jam")
            return [tally.add() for _ in range(10)]

    counts = in_parallel(work, [0, 1, 1])
    assert sorted(count for own in counts for count in own) == list(range(1, 31))
    with visit(address_of(cluster)) as guest, cluster[1].session() as observer:
        guest.run(lambda tx: tx.tree.create("/services"))
        with KazooServiceRegistry(guest) as registry:
            registry.set_node("/services/web:80")
            until(lambda: observer.exists("/services/web:80"))
        until(lambda: not observer.exists("/services/web:80"))


def test_a_frozen_or_killed_guest_loses_its_lock(cluster: LocalCluster) -> None:
    with (
        Child.python("-c", HOLDER, address_of(cluster), "/frozen") as frozen,
        Child.python("-c", HOLDER, address_of(cluster), "/killed") as killed,
        cluster[1].session() as session,
    ):
        assert (frozen.hear(), killed.hear()) == ("True", "True")
        frozen.send_signal(signal.SIGSTOP)
        killed.kill()
        with session.Lock("/frozen"), session.Lock("/killed"):
            frozen.tell()  # the first thing that it does when it wakes
            frozen.send_signal(signal.SIGCONT)
            assert frozen.hear() == "False"


def test_a_lock_stays_when_the_guests_node_dies() -> None:
    with start(3) as cluster:
        leader = leader_of(cluster[0])
        with visit(address_of(cluster, leader)) as guest, guest.session(timeout=LIMIT) as session:
            tally = guest.share("tally", Tally)
            with session.Lock("/lock") as lock:
                cluster.kill(leader)
                session.sync("/")
                assert tally.add() == 1
                guest.run(lock.check, serializable=True)


def test_the_command_leads_and_its_restart_ends_no_session(tmp_path: Path) -> None:
    at = address()
    file = settings(tmp_path, nodes=[at], node_id=0, writer_secret_file="writer")
    (tmp_path / "writer").write_text("the secret of writers")
    quorate.open_node(file, SCHEMA, coordination=True).close()

    def visit_as_writer() -> quorate.Database:
        return quorate.visit(at, secret="the secret of writers", timeout=LIMIT)

    with (
        Child.python("-m", "quorate", "serve", file) as first,
        until(visit_as_writer, despite=quorate.OpenError) as guest,
    ):
        session = guest.session(timeout=LIMIT)
        session.create("/mine", ephemeral=True)
        tally = guest.share("tally", Tally)
        assert tally.add() == 1
        first.kill()
        first.wait()
        until(lambda: not session.connected)
        with Child.python("-m", "quorate", "serve", file), session:
            until(lambda: session.connected)
            assert session.exists("/mine") and tally.add() == 2


def test_a_guest_is_told_why_it_cannot_change_the_tree(tmp_path: Path) -> None:
    at = address()
    file = settings(tmp_path, nodes=[at], node_id=0, reader_secret_file="reader")
    (tmp_path / "reader").write_text("the secret of readers")
    with quorate.open_node(file, SCHEMA, coordination=True) as node:
        node.share("tally", Tally)
        for guest, why in [
            (quorate.visit(at, secret="the secret of readers"), "writer"),
            (quorate.visit(at, secret=SECRET, read_only=True), "read-only"),
            (quorate.visit(at, secret=SECRET, classes="Item"), "does not hold class Zk"),
        ]:
            with guest:
                with pytest.raises(quorate.Error, match=why):
                    guest.session()
                with pytest.raises(quorate.Error, match=why):
                    guest.shared("tally").add()
                with pytest.raises(quorate.Error, match=why):
                    guest.run(lambda tx: tx.tree.create("/new"))
