"""Locks, semaphores and elections: order, fencing, faults, and kazoo on the same path."""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Callable
from functools import partial
from queue import Queue
from typing import Any

import pytest
import quorate
from kit import LIMIT, started, threads_named, together, until
from quorate import recipes
from quorate import zookeeper as zk
from quorate.testing import LocalCluster
from recipes_kit import SCHEMA, Faults, Send, Site, watched_paths

Exclusive = recipes.Lock | recipes.Semaphore
Make = Callable[[zk.Session, str], Exclusive]
both_kinds = pytest.mark.parametrize("make", [recipes.Lock, recipes.Semaphore])
both_links = pytest.mark.parametrize("site", [False, True], ids=["local", "tcp"], indirect=True)


def ephemerals(session: zk.Session) -> list[str]:
    return [path for path, it in session.subtree("/").znodes.items() if it.stat.ephemeralOwner]


def until_ephemerals(session: zk.Session, count: int) -> None:
    until(lambda: len(ephemerals(session)) == count)


@both_kinds
@pytest.mark.parametrize("first_number", [0, 2**31 - 3, -3])
def test_waiters_go_in_order_and_each_watches_another_znode(
    site: Site, make: Make, first_number: int
) -> None:
    site.set_next_sequence("/l" if make is recipes.Lock else "/l-__lock__", first_number)
    session, turns = site.local(), list[tuple[int, Any]]()

    def take_turn(number: int, lock: Exclusive) -> None:
        with lock:
            turns.append((number, lock.token))

    with make(session, "/l"):
        waiters = []
        for number in range(5):
            waiters.append(started(take_turn, number, make(site.remote(), "/l")))
            until_ephemerals(session, number + 2)
        until(lambda: watched_paths(site.address) == (5, 5))
        assert turns == []
    for waiter in waiters:
        waiter.result(LIMIT)
    assert [number for number, _ in turns] == [0, 1, 2, 3, 4]
    assert [token for _, token in turns] == sorted({token for _, token in turns})


@both_kinds
def test_a_wait_that_ends_leaves_no_znode_watch_or_thread(site: Site, make: Make) -> None:
    session, threads = site.remote(), set(threading.enumerate())
    lock = make(session, "/l")
    with make(site.local(), "/l"):
        assert not lock.acquire(blocking=False)
        for timeout in (0, 0.01, -1):
            with pytest.raises(recipes.LockTimeout):
                lock.acquire(timeout=timeout)
        assert set(threading.enumerate()) <= threads
        waiter = started(lock.acquire)
        until_ephemerals(session, 2)
        lock.cancel()
        assert isinstance(waiter.exception(LIMIT), recipes.CancelledError)
        assert len(ephemerals(session)) == 1 and not lock.release()
        session.sync()
        until(lambda: session.exists("/") and watched_paths(site.address) == (0, 0))
    assert lock.acquire(timeout=0) and lock.is_acquired and lock.release()


@both_kinds
def test_ctrl_c_during_a_wait_leaves_the_line(site: Site, make: Make) -> None:
    session = site.remote()

    def interrupt() -> None:
        until(lambda: watched_paths(site.address) == (1, 1))
        signal.raise_signal(signal.SIGINT)

    with make(site.local(), "/l"):
        lock = make(session, "/l")
        with pytest.raises(KeyboardInterrupt):
            started(interrupt)
            lock.acquire(timeout=LIMIT)
        until_ephemerals(session, 1)
    assert lock.acquire(timeout=LIMIT)


def test_a_create_that_arrives_after_ctrl_c_is_removed(site: Site) -> None:
    session, late = site.local(), list[Send]()
    session.create("/l")
    faults = Faults(session)

    def interrupted(send: Send) -> None:
        late.append(send)
        raise KeyboardInterrupt

    faults.replace("create", interrupted)
    with pytest.raises(KeyboardInterrupt):
        session.Lock("/l").acquire()
    until(lambda: faults.ops.count("sync") >= 2)
    late[0]()
    until_ephemerals(session, 0)


@both_links
@both_kinds
def test_a_lost_lock_is_noticed_and_fences_transactions(site: Site, make: Make) -> None:
    session = site.session()
    old, new = make(session, "/l"), make(site.session(), "/l")
    with pytest.raises(zk.FencedError):
        site.db.run(old.check, serializable=True)
    assert old.acquire() and old.is_held() and not old.wait_lost(0.01)
    site.db.run(old.check, serializable=True)
    waiter, noticing = started(make(session, "/l").acquire), started(old.wait_lost)
    until_ephemerals(session, 2)
    tx = site.db.transaction(serializable=True)
    old.check(tx)
    tx.Entry.insert(holder="old")
    session.close()
    assert noticing.result(LIMIT) and not old.is_acquired and not old.is_held()
    assert isinstance(waiter.exception(LIMIT), zk.SessionExpiredError)
    with pytest.raises(quorate.ConflictError):
        tx.commit()
    with pytest.raises(zk.FencedError):
        site.db.run(old.check, serializable=True)
    assert not old.release()
    with new:
        assert new.fence is not None
        noticing = started(new.wait_lost)
        site.local().delete(new.fence.path)
        assert noticing.result(LIMIT) and not new.is_held() and not new.release()


def test_a_holder_without_a_quorum_gives_up_and_a_waiter_times_out() -> None:
    with LocalCluster(2, SCHEMA, coordination={"heartbeat": 0.05}) as cluster:
        lock = None
        while lock is None:  # on a loaded machine so short a session may expire early
            session = cluster[0].session(timeout=1)
            try:
                lock = session.Lock("/l").__enter__()
            except zk.SessionExpiredError:
                pass
        cluster.kill(1)
        assert lock.wait_lost(LIMIT) and not lock.is_held()
        with pytest.raises((recipes.LockTimeout, zk.SessionExpiredError)):
            session.Lock("/other").acquire(timeout=0.01)


@both_kinds
@pytest.mark.parametrize("is_done", [False, True])
def test_writes_in_doubt_make_one_znode_and_leave_none(
    site: Site, make: Make, is_done: bool
) -> None:
    session = site.local()
    lock = make(session, "/l")
    with lock:
        faults = Faults(session)
    faults.fail("create", is_done=is_done)
    faults.fail("sync", zk.ConnectionLoss)
    if make is recipes.Semaphore:
        faults.fail("multi", is_done=is_done)
    faults.fail("delete", is_done=is_done)
    assert lock.acquire(timeout=LIMIT) and lock.fence is not None
    assert ephemerals(session) == [lock.fence.path]
    site.db.run(lock.check, serializable=True)
    assert lock.release() and faults.have_struck
    until_ephemerals(session, 0)


def test_znodes_are_removed_after_a_suspension(site: Site) -> None:
    session, threads = site.local(), threads_named("quorate-cleanup")
    faults, held = Faults(session), session.Lock("/l")
    held.acquire()
    faults.fail("create", is_done=True, meanwhile=lambda: setattr(faults, "is_suspended", True))
    with pytest.raises(recipes.LockTimeout):
        session.Lock("/l").acquire(timeout=0.02)
    assert not session.Lock("/free").acquire(blocking=False)
    assert held.release() and len(ephemerals(session)) == 2
    faults.is_suspended = False
    until(lambda: threads_named("quorate-cleanup") <= threads)
    assert ephemerals(session) == []


@both_kinds
def test_a_waiter_whose_znodes_are_deleted_queues_again(site: Site, make: Make) -> None:
    session = site.local()
    lock = make(site.remote(), "/a/l")
    with pytest.warns(RuntimeWarning, match="lost inside"), make(session, "/a/l") as holder:
        waiter = started(lock.acquire)
        until(lambda: watched_paths(site.address) == (1, 1))
        assert holder.fence is not None
        (ticket,) = set(ephemerals(session)) - {holder.fence.path}
        with session.transaction() as multi:
            for path in (ticket, holder.fence.path, "/a/l"):
                multi.delete(path)
        assert waiter.result(LIMIT) and lock.is_held() and len(ephemerals(session)) == 1


def test_a_callback_may_wait_for_a_lock(site: Site) -> None:
    session, acquired = site.local(), Queue[bool]()
    with session.Lock("/l"):
        session.exists("/go", lambda _: acquired.put(session.Lock("/l").acquire()))
        session.create("/go")
        until_ephemerals(session, 2)
    assert acquired.get(timeout=LIMIT)


def test_readers_share_and_do_not_overtake_a_writer(site: Site) -> None:
    session = site.local()
    one, two, late = (session.ReadLock("/l", name) for name in ("one", "two", "late"))
    writer = session.WriteLock("/l", "writer")
    assert one.acquire(False) and two.acquire(False) and not writer.acquire(False)
    writing = started(writer.acquire)
    until(lambda: writer.contenders() == ["one", "two", "writer"])
    reading = started(late.acquire)
    until_ephemerals(session, 4)
    assert two.release() and not session.ReadLock("/l").acquire(False) and not writing.done()
    assert one.release() and writing.result(LIMIT) and not reading.done()
    assert writer.release() and reading.result(LIMIT)


class Room:
    """Counts the threads that hold a lock at one time."""

    def __init__(self) -> None:
        self._inside: list[None] = []
        self.crowds: list[int] = []

    def visit(self, lock: Any) -> None:
        for _ in range(8):
            with lock:
                self._inside.append(None)
                time.sleep(0.0005)
                self.crowds.append(len(self._inside))
                self._inside.pop()


def test_threads_that_share_a_lock_object_take_turns(site: Site) -> None:
    lock, room = site.local().Lock("locks/shared/"), Room()
    together(*[partial(room.visit, lock)] * 4)
    assert room.crowds == [1] * 32
    with lock:
        assert not lock.acquire(timeout=0.01) and lock.is_held()


@pytest.mark.parametrize(("kind", "leases"), [("Lock", ()), ("Semaphore", (2,))])
def test_kazoo_and_quorate_exclude_each_other(site: Site, kind: str, leases: tuple[int]) -> None:
    clients = [site.local(), site.kazoo(), site.remote(), site.kazoo(), site.local()]
    locks = [getattr(it, kind)("/l", f"n{n}", *leases) for n, it in enumerate(clients)]
    room, limit = Room(), max(leases, default=1)
    for holders in (locks[:limit], locks[1 : limit + 1]):
        assert all(lock.acquire(blocking=False) for lock in holders)
        assert not locks[3].acquire(blocking=False) and not locks[4].acquire(blocking=False)
        listing = "lease_holders" if leases else "contenders"
        assert sorted(getattr(locks[3], listing)()) == sorted(getattr(locks[4], listing)())
        assert all(lock.release() for lock in holders)
    together(*[partial(room.visit, lock) for lock in locks])
    assert len(room.crowds) == 40 and max(room.crowds) <= limit


def test_the_locks_of_other_libraries_are_respected(site: Site) -> None:
    session = site.local()
    with site.kazoo().ReadLock("/l"):
        assert not session.WriteLock("/l").acquire(False)
    session.create("/l/_c_1-lock-", b"\xff", sequence=True)
    lock = session.Lock("/l", extra_lock_patterns=["-(lock)-"])
    assert not lock.acquire(False) and lock.contenders() == ["\ufffd"]
    assert session.Lock("/l").acquire(False)


def test_a_persistent_lock_outlives_its_session(site: Site) -> None:
    session = site.local()
    lock = session.Lock("/l")
    assert lock.acquire(ephemeral=False) and lock.release() and lock.acquire(ephemeral=False)
    session.close()
    with pytest.raises(zk.SessionExpiredError):
        lock.release()
    assert lock.is_acquired and not site.local().Lock("/l").acquire(False)


def test_contenders_that_do_not_wait_get_exactly_the_free_leases(site: Site) -> None:
    results = list[bool]()
    semaphores = [site.local().Semaphore("/s", max_leases=3) for _ in range(6)]
    together(*[partial(lambda it: results.append(it.acquire(False)), it) for it in semaphores])
    assert sorted(results) == [False] * 3 + [True] * 3
    holder = next(it for it in semaphores if it.is_acquired)
    assert holder.acquire(False) and len(holder.lease_holders()) == 3


@pytest.mark.parametrize("leases", [1, 2])
def test_a_contender_in_the_line_counts_as_one_lease(site: Site, leases: int) -> None:
    session = site.local()
    slow, quick = (it.Semaphore("/s", max_leases=leases) for it in (session, site.local()))
    Faults(session).before("multi", lambda: quick.acquire(False))
    assert slow.acquire() and quick.is_acquired == (leases == 2)


def test_wrong_arguments_are_refused(site: Site) -> None:
    session = site.local()
    session.Semaphore("/s", max_leases=2).acquire()
    for wrong in (
        session.Semaphore("/s", max_leases=3).acquire,
        site.kazoo().Semaphore("/s", max_leases=3).acquire,
        lambda: session.Semaphore("/s", max_leases=0),
        lambda: session.Lock("/l").acquire(timeout=float("nan")),
    ):
        with pytest.raises(ValueError):
            wrong()
    with pytest.raises(zk.BadArgumentsError):
        session.Lock("/\0").acquire()
    assert len(ephemerals(session)) == 1


def test_the_next_contender_leads_when_the_leader_is_lost(site: Site) -> None:
    sessions, leaders = [site.local() for _ in range(3)], list[str]()
    elections = [it.Election("/e", name) for it, name in zip(sessions, "abc", strict=True)]

    def lead(election: recipes.Election) -> None:
        leaders.append(election.lock.data.decode())
        election.lock.wait_lost()
        raise recipes.CancelledError("the function's own")

    runs = []
    for election in elections:
        runs.append(started(election.run, lead, election))
        until_ephemerals(sessions[2], len(runs))
    until(lambda: leaders == ["a"])
    assert elections[2].contenders() == ["a", "b", "c"]
    elections[1].cancel()
    assert runs[1].result(LIMIT) is None
    sessions[0].close()
    until(lambda: leaders == ["a", "c"])
    assert isinstance(runs[0].exception(LIMIT), recipes.CancelledError)
