"""The paths that recipes create, and two kinds of lock on one path."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator

import pytest
import quorate
from kit import LIMIT, until
from quorate import zookeeper as zk
from quorate.registry import KazooServiceRegistry
from recipes_kit import SCHEMA, Faults


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    options: quorate.options.TreeOptions = {"heartbeat": 0.02, "collect_interval": 0.02}
    with quorate.open("paths", SCHEMA, coordination=options) as opened:
        yield opened


@pytest.fixture
def session(db: quorate.Database) -> Iterator[zk.Session]:
    with db.session(timeout=LIMIT) as opened:
        yield opened


def test_paths_end_after_their_last_use(db: quorate.Database, session: zk.Session) -> None:
    session.create("/own")
    lock, pool = session.Lock("/own/orders/7/lock"), session.Semaphore("/own/a/pool", max_leases=2)
    with KazooServiceRegistry(db, timeout=LIMIT) as nd:
        for _ in range(2):  # the second round finds its paths gone
            with lock, pool, session.ReadLock("/own/read"), nd.get_lock("/own/nd") as is_held:
                assert is_held and session.get("/own/a/pool")[0] == b"2"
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


def collect(session: zk.Session) -> None:
    """Waits for more rounds of the collector than the paths of these tests would need to end."""
    with session.Lock("/last/a/b/c/d/lock"):
        pass
    until(lambda: session.get_children("/last") == [])


def ensured_below(session: zk.Session, path: str) -> None:
    session.ensure_path(f"{path}/x")
    session.delete(f"{path}/x")


def in_and_out(session: zk.Session, path: str) -> None:
    party = session.Party(path)
    party.join()
    party.leave()


def through_queue(session: zk.Session, path: str) -> None:
    queue = session.Queue(path)
    queue.put(b"job")
    assert queue.get() == b"job"


def cached(session: zk.Session, path: str) -> None:
    cache = session.TreeCache(path)
    cache.start()
    cache.close()


USES: dict[str, Callable[[zk.Session, str], object]] = {
    "ensured": lambda session, path: session.ensure_path(path),
    "above": ensured_below,
    "made": lambda session, path: session.delete(session.create(f"{path}/x", makepath=True)),
    "barrier": lambda session, path: session.Barrier(path).create(),
    "election": lambda session, path: session.Election(path).run(lambda: None),
    "party": in_and_out,
    "queue": through_queue,
    "cache": cached,
}


@pytest.mark.parametrize("below", ["", "/lock", None], ids=["own", "parent", "no_lock"])
def test_a_path_that_is_asked_for_stays(session: zk.Session, below: str | None) -> None:
    for name, use in USES.items():
        path = f"/top/{name}/path"
        if below is None:
            use(session, path)
        else:
            with session.ReadLock(path + below):
                use(session, path)
    collect(session)
    assert [name for name in USES if not session.exists(f"/top/{name}/path")] == []
    assert not session.Barrier("/top/barrier/path").wait(0.01)
    assert session.get_acls("/top/ensured/path")[0] == session.get_acls("/top")[0]


def test_a_transaction_and_a_client_ask_too(db: quorate.Database, session: zk.Session) -> None:
    with zk.Client(db) as client, session.Lock("/top/a/lock"), client.Lock("/top/b/lock"):
        client.ensure_path("/top/b")
        db.run(lambda tx: tx.tree.ensure_path("/top/a"))
    collect(session)
    assert sorted(session.get_children("/top")) == ["a", "b"]


def test_asking_for_an_ordinary_path_changes_nothing(session: zk.Session) -> None:
    session.create("/top/a/b", makepath=True)
    before = session.subtree("/top").znodes
    session.ensure_path("/top/a")
    assert session.subtree("/top").znodes == before


@pytest.mark.parametrize("below", ["", "/7"], ids=["own", "parent"])
def test_a_watch_outlives_the_path_of_a_lock(session: zk.Session, below: str) -> None:
    lock, sizes = session.Lock(f"/top/jobs{below}"), list[int]()
    with lock:
        watch = session.ChildrenWatch("/top/jobs", lambda names: sizes.append(len(names)))
    until(lambda: sizes[-1] == 0 and not session.exists("/top/jobs"))
    collect(session)
    with lock:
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
                with pytest.raises(quorate.ParameterError, match="a registry lock"):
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
