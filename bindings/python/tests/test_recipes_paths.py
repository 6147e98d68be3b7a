"""The paths that recipes create, and two kinds of lock on one path."""

from __future__ import annotations

import uuid
from collections.abc import Iterator

import pytest
import quorate
from quorate import zookeeper as zk
from quorate.registry import KazooServiceRegistry
from recipes_kit import LIMIT, SCHEMA, Faults, until


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    options = {"heartbeat": 0.02, "collect_interval": 0.02}
    with quorate.open("paths", SCHEMA, coordination=options) as opened:
        yield opened


@pytest.fixture
def session(db: quorate.Database) -> Iterator[zk.Session]:
    with db.session(timeout=LIMIT) as opened:
        yield opened


def test_paths_end_after_their_last_use(db: quorate.Database, session: zk.Session) -> None:
    session.create("/own")
    lock, pool = session.Lock("/own/orders/7/lock"), session.Semaphore("/own/a/pool", max_leases=2)
    party, barrier = session.Party("/own/party"), session.DoubleBarrier("/own/round", 1)
    with KazooServiceRegistry(db, timeout=LIMIT) as nd:
        for _ in range(2):  # the second round finds its paths gone
            with lock, pool, session.ReadLock("/own/read"), nd.get_lock("/own/nd") as is_held:
                assert is_held and session.get("/own/a/pool")[0] == b"2"
            session.Election("/own/election").run(party.join)
            assert party.leave() and barrier.enter() and barrier.leave()
            session.Barrier("/own/b/gate").create()
            assert session.Barrier("/own/b/gate").remove()
            until(lambda: session.get_children("/own") == [])


def test_a_path_with_something_stored_stays(session: zk.Session) -> None:
    queue = session.LockingQueue("/queue")
    queue.put(b"job")
    assert queue.get() == b"job" and queue.consume()
    session.Counter("/counter").add(1)
    session.Barrier("/gate").create()
    with session.Lock("/accounts/7"):
        session.set("/accounts/7", b"balance")
    with session.Lock("/last"):
        pass
    until(lambda: not session.exists("/last"))
    assert session.get("/accounts/7")[0] == b"balance"
    assert sorted(session.get_children("/queue")) == ["entries", "taken"]
    assert session.exists("/gate") and session.Counter("/counter").value == 1


def test_a_lock_is_taken_although_its_new_path_ends_at_once(session: zk.Session) -> None:
    faults = Faults(session)
    faults.before("create", lambda: None)
    faults.before("create", lambda: session.delete("/l"))
    assert session.Lock("/l").acquire() and faults.have_struck


def test_a_watch_of_a_party_outlives_the_partys_path(session: zk.Session) -> None:
    party, sizes = session.Party("/team"), list[int]()
    party.join()
    watch = session.ChildrenWatch("/team", lambda names: sizes.append(len(names)))
    party.leave()
    until(lambda: sizes[-1] == 0 and not session.exists("/team"))
    party.join()
    until(lambda: sizes[-1] == 1)
    assert watch.is_active


def test_two_kinds_of_lock_on_one_path_refuse_each_other(
    db: quorate.Database, session: zk.Session
) -> None:
    locks = [session.Lock("/p"), session.ReadLock("/p"), session.WriteLock("/p")]
    with KazooServiceRegistry(db, timeout=LIMIT) as nd:
        for lock in locks:
            with lock, pytest.raises(quorate.ParameterError, match="session's lock"):
                nd.acquire_lock("/p", simultaneous=2)
            with nd.get_lock("/p", simultaneous=2):
                with pytest.raises(quorate.ParameterError, match="lock of the registry"):
                    lock.acquire()
                assert len(session.get_children("/p")) == 1


def test_a_lock_that_comes_just_before_a_lease_is_noticed(
    db: quorate.Database, session: zk.Session
) -> None:
    with db.session(timeout=LIMIT) as other:
        lock = other.Lock("/p")
        Faults(session).before("multi", lock.acquire)
        with pytest.raises(quorate.ParameterError):
            session.Semaphore("/p", max_leases=2).acquire()
        assert session.get_children("/p") == [lock.node]


def test_the_programs_own_children_are_no_leases(session: zk.Session) -> None:
    session.create(f"/users/{uuid.uuid4().hex}", makepath=True)
    assert session.Lock("/users").acquire(blocking=False)
