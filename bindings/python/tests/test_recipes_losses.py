"""Holders learn of a loss before another takes over, and sessions do not end unnoticed."""

from __future__ import annotations

import gc
import signal
import subprocess
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from queue import Queue
from typing import Any

import pytest
from kit import LIMIT, Child, Relay, started, until
from quorate import zookeeper as zk
from quorate.registry import KazooServiceRegistry
from quorate.testing import LocalCluster
from recipes_kit import SCHEMA, Site

#: Takes locks, and says what they tell at once after a line of input.
PAUSED = """
import sys
from quorate import zookeeper

session = zookeeper.connect(sys.argv[1], timeout=3)
lock = session.Lock("/lock")
lock.acquire()
print("held", flush=True)
sys.stdin.readline()
print(lock.is_acquired, lock.wait_lost(0), flush=True)
sys.stdin.readline()
"""


def test_every_holder_that_is_cut_off_knows_it_when_another_takes_over(site: Site) -> None:
    other = site.local()
    with Relay(site.address) as relay, zk.connect(relay.address, timeout=3) as session:
        holders: list[Any] = [session.Lock("/a"), session.ReadLock("/b"), session.Semaphore("/c")]
        party, barrier = session.Party("/d"), session.DoubleBarrier("/e", 1)
        assert all(holder.acquire() for holder in holders) and barrier.enter()
        party.join()
        assert party.participating and barrier.participating
        relay.is_cut = True
        # This call's first request gets no answer.
        watchdog = started(holders[0].wait_lost)
        with other.Lock("/a"):
            assert not any(holder.is_acquired for holder in holders)
            assert all(holder.wait_lost(0) for holder in holders)
            assert not party.participating and not barrier.participating
            assert watchdog.result(0)


def test_a_holder_on_a_node_without_a_quorum_knows_it_without_having_looked() -> None:
    with LocalCluster(2, SCHEMA, coordination={"heartbeat": 0.05}) as cluster:
        lock = cluster[0].session(timeout=3).Lock("/l")
        lock.acquire()
        cluster.kill(1)
        until(lambda: not lock.is_acquired)
        assert lock.wait_lost(0) and lock.client.state == "SUSPENDED"


def test_a_paused_holder_knows_at_once_and_the_log_tells_of_the_expiry(site: Site) -> None:
    with Child.python("-c", PAUSED, site.address, stderr=subprocess.PIPE) as holder:
        assert holder.stderr and holder.hear() == "held"
        holder.send_signal(signal.SIGSTOP)
        assert site.local().Lock("/lock").acquire(timeout=LIMIT)
        holder.tell()
        holder.send_signal(signal.SIGCONT)
        assert holder.hear() == "False True"
        assert "has expired" in started(holder.stderr.readline).result(LIMIT)


@pytest.mark.parametrize("is_remote", [False, True], ids=["local", "tcp"])
def test_an_idle_holder_stays_confirmed(site: Site, is_remote: bool) -> None:
    session = zk.connect(site.address, timeout=3) if is_remote else site.db.session(timeout=3)
    with session, session.Lock("/l") as lock:
        assert lock._held is not None
        lease, seen = lock._held.lease, [3.0]

        def has_grown() -> bool:
            seen.append(lease.left())
            return seen[-1] > seen[-2]

        until(has_grown)
        assert lock.is_acquired and not lock.wait_lost(0)


@contextmanager
def unconfirmed() -> Iterator[None]:
    """Stands in for a long pause, from which the session then recovers."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("quorate.recipes._leases.Lease.left", lambda _: 0)
        yield


@pytest.mark.parametrize("kind", ["Lock", "ReadLock", "Semaphore"])
@pytest.mark.parametrize("look", [lambda it: not it.is_acquired, lambda it: it.wait_lost(0)])
def test_a_reported_loss_is_final(site: Site, kind: str, look: Callable[[Any], bool]) -> None:
    session = site.local()
    lock = getattr(session, kind)("/l")
    assert lock.acquire()
    with unconfirmed():
        assert look(lock)
    assert not lock.is_acquired and lock.wait_lost(0)
    until(lambda: session.get_children("/l") == [])
    assert not lock.release() and lock.acquire(blocking=False)
    token = lock.token
    with unconfirmed():
        assert look(lock)
    assert lock.acquire(blocking=False) and lock.token > token  # without a release
    assert lock.is_acquired and lock.is_held() and lock.release()
    assert session.get_children("/l") == []


def test_a_late_release_leaves_the_next_thread_its_lock(site: Site) -> None:
    lock = site.local().Lock("/l")
    with pytest.warns(RuntimeWarning, match="lost inside"), lock:
        waiter = started(lock.acquire)
        assert lock._held is not None
        lock._held.lease.end()
        assert lock.wait_lost(0) and waiter.result(LIMIT)
    assert lock.is_held() and lock.release()


def test_a_member_that_was_told_of_its_loss_has_left(site: Site) -> None:
    session = site.local()
    party, barrier = session.Party("/p"), session.DoubleBarrier("/b", 1)
    for _ in range(2):
        party.join()
        assert barrier.enter() and party.participating and barrier.participating
        assert len(party) == 1
        with unconfirmed():
            assert not party.participating and not barrier.participating
        assert not party.participating and not barrier.participating
        until(lambda: len(party) == 0 and session.get_children("/b") == ["ready"])
    assert not party.leave() and barrier.leave()


def test_a_lock_of_the_registry_is_given_up_once_it_is_reported_lost(site: Site) -> None:
    with KazooServiceRegistry(site.db, timeout=LIMIT) as nd:
        lock, session = nd.get_lock("/l", wait=0), site.local()
        assert lock.acquire()
        fence = lock.fence
        with unconfirmed():
            assert lock.acquire() and lock.fence == fence and not lock.status()
        until(lambda: session.get_children("/l") == [])
        assert not lock.status() and lock.acquire() and lock.status() and lock.fence != fence
        assert lock.release() and session.get_children("/l") == []


def in_transaction(session: zk.Session) -> None:
    with session.transaction() as multi:
        multi.create("/mine", ephemeral=True)


@pytest.mark.parametrize(
    "use",
    [
        lambda session: session.Lock("/l").acquire(),
        lambda session: session.Semaphore("/s").acquire(),
        lambda session: session.Party("/p").join(),
        lambda session: session.create("/mine", ephemeral=True),
        in_transaction,
        lambda session: session.exists("/a", print),
        lambda session: session.add_listener(lambda _: None),
    ],
)
def test_a_session_that_owns_something_lives_until_it_is_closed(
    site: Site, use: Callable[[zk.Session], object]
) -> None:
    session = site.db.session(timeout=LIMIT)
    use(session)
    reference = weakref.ref(session)
    del session
    gc.collect()
    kept = reference()
    assert kept is not None and kept.connected and kept.close()
    del kept
    until(lambda: gc.collect() is None or reference() is None)


def test_a_session_that_has_given_everything_back_is_collected(site: Site) -> None:
    session = zk.connect(site.address, timeout=40)
    with session.Lock("/l"), session.Semaphore("/s"), suppress(zk.NoNodeError):
        session.create("/missing/parent", ephemeral=True)
    reference = weakref.ref(session)
    del session
    gc.collect()
    assert reference() is None


def test_a_watch_function_is_called_after_its_session_was_dropped(site: Site) -> None:
    heard = Queue[zk.WatchedEvent]()
    site.db.session(timeout=LIMIT).exists("/a", heard.put)
    gc.collect()
    site.local().create("/a")
    assert heard.get(timeout=LIMIT).type == "CREATED"
