"""Barriers, parties, counters and queues, also under faults and beside kazoo."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
import quorate
from kit import LIMIT, started, together, until
from quorate import recipes
from quorate import zookeeper as zk
from recipes_kit import Faults, Site, watched_paths

both_links = pytest.mark.parametrize("site", [False, True], ids=["local", "tcp"], indirect=True)
both_queues = pytest.mark.parametrize("kind", ["Queue", "LockingQueue"])


def test_a_barrier_holds_until_it_is_removed(site: Site) -> None:
    session, other = site.remote(), site.local()
    barrier = session.Barrier("/a/b")
    assert barrier.wait(0) and not barrier.remove()
    Faults(session).before("sync", other.Barrier("/a/b").create)  # as if the read lagged
    assert not barrier.wait(0.01)
    waiter = started(barrier.wait)
    until(lambda: watched_paths(site.address) == (1, 1))
    other.set("/a/b", b"a change is no removal")
    assert not barrier.wait(0.01) and not waiter.done()
    assert site.kazoo().Barrier("/a/b").remove() and waiter.result(LIMIT)


def test_a_removal_in_doubt_spares_the_next_barrier(site: Site) -> None:
    session = site.local()
    barrier, faults = session.Barrier("/b"), Faults(session)
    barrier.create()
    faults.fail("delete")
    faults.fail("delete", is_done=True, meanwhile=barrier.create)
    assert barrier.remove() and faults.have_struck and session.exists("/b")


@both_links
def test_a_double_barrier_keeps_rounds_apart(site: Site) -> None:
    steps = list[int]()

    def work(barrier: recipes.DoubleBarrier) -> None:
        for round in range(5):
            steps.append(2 * round)
            assert barrier.enter(LIMIT) and barrier.participating
            steps.append(2 * round + 1)
            assert barrier.leave(LIMIT) and not barrier.participating

    together(*[partial(work, site.session().DoubleBarrier("/b", 3)) for _ in range(3)])
    assert steps == sorted(steps) and len(steps) == 30
    assert site.local().get_children("/b") == []


def test_a_slow_member_learns_that_the_barrier_has_opened(site: Site) -> None:
    session, other = site.local(), site.local()
    quick = other.DoubleBarrier("/b", 2)
    Faults(session).before("persistent", lambda: quick.enter() and quick.leave(0))
    assert session.DoubleBarrier("/b", 2).enter(LIMIT)


def test_dead_members_neither_open_nor_block_a_double_barrier(site: Site) -> None:
    session, doomed = site.local(), site.local()
    session.ensure_path("/b/ready")
    barrier = session.DoubleBarrier("/b", 2)
    assert not barrier.enter(0.01) and session.get_children("/b") == []
    together(barrier.enter, doomed.DoubleBarrier("/b", 2).enter)
    leaving = started(barrier.leave)
    doomed.close()
    assert leaving.result(LIMIT) and session.get_children("/b") == []


@pytest.mark.parametrize("kazoos_name", ["0", "g"])
def test_a_double_barrier_works_with_kazoo(site: Site, kazoos_name: str) -> None:
    ours, theirs = site.local().DoubleBarrier("/b", 2), site.kazoo().DoubleBarrier("/b", 2)
    theirs.node_name, theirs.create_path = kazoos_name, f"/b/{kazoos_name}"
    together(ours.enter, theirs.enter)
    leaving = started(theirs.leave)
    until(lambda: not ours.client.exists("/b/ready"))
    assert not leaving.done() and ours.leave(LIMIT)
    leaving.result(LIMIT)


@pytest.mark.parametrize("kind", ["Party", "ShallowParty"])
def test_a_party_lists_its_living_members(site: Site, kind: str) -> None:
    session, doomed = site.local(), site.local()
    clients = {"a-1": session, "b": doomed, "c": site.kazoo()}
    ours, lost, theirs = (getattr(it, kind)("/p", name) for name, it in clients.items())
    assert list(ours) == [] and not ours.leave()
    theirs.join()
    faults = Faults(session)
    faults.fail("create", is_done=True)
    for party in (ours, ours, lost):
        party.join()
    assert sorted(ours) == sorted(theirs) == ["a-1", "b", "c"] and len(ours) == 3
    doomed.close()
    faults.fail("delete", is_done=True)
    assert ours.participating and not lost.participating
    assert ours.leave() and list(ours) == ["c"] and faults.have_struck


@pytest.mark.parametrize("options", [{}, {"default": 0.5}, {"support_curator": True}])
def test_a_counter_adds_up_with_kazoo(site: Site, options: dict[str, Any]) -> None:
    ours = site.local().Counter("/c/n", **options)
    start, step = ours.value, ours.default_type(3)

    def count(counter: Any) -> None:
        for _ in range(10):
            counter -= step

    theirs = site.kazoo()
    counters = [ours, site.remote().Counter("/c/n", **options), theirs.Counter("/c/n", **options)]
    together(*[partial(count, counter) for counter in [ours, *counters]])
    ours += step
    assert (ours.pre_value, ours.post_value) == (start - 120, start - 117)
    assert [counter.value for counter in counters] == [start - 117] * 3


def test_a_change_in_doubt_is_repeated_only_if_it_surely_failed(site: Site) -> None:
    session, other = site.local(), site.local().Counter("/c")
    counter, faults = session.Counter("/c"), Faults(session)
    faults.fail("set")
    faults.fail("set", meanwhile=lambda: other.add(10))
    assert counter.add(1) == 11
    stay_away = partial(faults.fail, "sync", zk.ConnectionLoss)
    for fault in (
        partial(faults.fail, "set", is_done=True),
        partial(faults.fail, "set", meanwhile=lambda: other.add(1)),
        partial(faults.fail, "set", is_done=True, meanwhile=stay_away),
    ):
        before = counter.value
        fault()
        with pytest.raises(zk.WriteInDoubtError):
            counter += 1
        assert counter.value == before + 1


def take(queue: Any) -> Any:
    if not hasattr(queue, "consume"):
        return queue.get()
    value = queue.get(0)
    assert value is None or queue.consume()
    return value


@both_links
@both_queues
@pytest.mark.parametrize("first_number", [2**31 - 2, -2])
def test_entries_come_by_priority_and_then_in_order(
    site: Site, kind: str, first_number: int
) -> None:
    site.set_next_sequence("/q" if kind == "Queue" else "/q/entries", first_number)
    queue = getattr(site.session(), kind)("/q")
    for value in (b"a", b"", b"c", b"d"):
        queue.put(value)
    assert take(queue) == b"a"
    queue.put(b"last", 999)
    queue.put(b"e")
    queue.put(b"urgent", priority=0)
    assert len(queue) == 6
    assert [take(queue) for _ in range(7)] == [b"urgent", b"", b"c", b"d", b"e", b"last", None]


@both_queues
def test_each_entry_goes_to_one_consumer_of_kazoo_or_quorate(site: Site, kind: str) -> None:
    theirs, taken = site.kazoo(), list[bytes]()
    clients = [site.local(), site.remote(), site.local(watch_queue_bytes=1), theirs]
    queues = [getattr(client, kind)("/q") for client in clients]
    assert [take(queue) for queue in queues] == [None] * 4
    values = [b"%02d" % number for number in range(40)]
    for number, value in enumerate(values):
        queues[number % 4].put(value)
    assert [take(queue) for queue in queues] == values[:4]
    together(*[partial(taken.extend, iter(partial(take, queue), None)) for queue in queues[:3]])
    queues[0].put(b"more")
    assert sorted(taken) == values[4:] and take(queues[3]) == b"more"


@both_queues
def test_a_queue_is_listed_once_and_is_empty_only_after_a_sync(site: Site, kind: str) -> None:
    session, producer = site.local(), getattr(site.local(), kind)("/q")
    queue, faults = getattr(session, kind)("/q"), Faults(session)
    faults.before("sync", lambda: producer.put(b"lagging"))
    assert take(queue) == b"lagging"
    faults.ops.clear()
    for _ in range(5):
        producer.put(b"x")
        assert take(queue) == b"x"
    assert "children" not in faults.ops


def test_a_queue_neither_repeats_nor_hides_a_write_in_doubt(site: Site) -> None:
    session = site.local()
    queue, faults = session.Queue("/q"), Faults(session)
    queue.put(b"a")
    faults.fail("create", is_done=True)
    with pytest.raises(zk.WriteInDoubtError):
        queue.put(b"b")
    faults.fail("delete")
    assert queue.get() == b"a"
    faults.fail("delete", is_done=True)
    with pytest.raises(recipes.EntryInDoubtError) as doubt:
        queue.get()
    assert doubt.value.value == b"b" and queue.get() is None


@both_links
def test_a_locked_entry_returns_when_its_consumer_is_lost(site: Site) -> None:
    doomed = site.session()
    first, second = doomed.LockingQueue("/q"), site.session().LockingQueue("/q")
    waiter = started(first.get)
    second.put_all([b"a", b"b"])
    assert waiter.result(LIMIT) == first.get() == b"a" and first.holds_lock()
    assert second.get() == b"b" and second.release() and not second.release()
    assert second.get() == b"b" and second.consume() and second.get(0.01) is None
    waiter, fence = started(second.get), first.fence
    doomed.close()
    assert waiter.result(LIMIT) == b"a" and fence is not None
    with pytest.raises(zk.FencedError):
        site.db.run(lambda tx: tx.tree.check_fence(*fence), serializable=True)
    assert not first.holds_lock() and not first.consume() and len(second) == 1


def test_a_consumer_does_not_touch_the_lock_of_its_successor(site: Site) -> None:
    session = site.local()
    old, new = session.LockingQueue("/q"), site.kazoo().LockingQueue("/q")
    old.put(b"a")
    for finish in (old.consume, old.release):
        assert old.get() == b"a" and new.get(0) is None and old.fence is not None
        session.delete(old.fence.path)
        assert new.get(LIMIT) == b"a" and not finish() and new.release()


@pytest.mark.parametrize("is_done", [False, True])
def test_a_locking_queue_settles_its_writes_in_doubt(site: Site, is_done: bool) -> None:
    session = site.local()
    queue = session.LockingQueue("/q")
    queue.put_all([b"a", b"b"])
    faults = Faults(session)
    faults.fail("multi", is_done=is_done)
    faults.fail("multi", is_done=is_done)
    assert queue.get(LIMIT) == b"a" and queue.consume() and faults.have_struck
    assert len(queue) == 1 and session.get_children("/q/taken") == []
    faults.fail("multi", KeyboardInterrupt, is_done=True)
    with pytest.raises(KeyboardInterrupt):
        queue.get()
    assert site.local().LockingQueue("/q").get(LIMIT) == b"b"


def test_wrong_values_change_nothing(site: Site) -> None:
    session: Any = site.local()
    queue, counter = session.LockingQueue("/q"), session.Counter("/c", support_curator=True)
    counter += 2**31 - 1
    wrong: Callable[[], object]
    for wrong in (
        lambda: queue.put("text"),
        lambda: queue.put(b"", "1"),
        lambda: queue.put_all([b"a", None]),
        lambda: counter.add(1.0),
    ):
        with pytest.raises(TypeError):
            wrong()
    for wrong in (
        lambda: queue.put(b"", 1000),
        lambda: counter.add(1),
        lambda: session.Counter("/c").add(1),
        lambda: session.ShallowParty("/p", "a/b"),
        lambda: session.DoubleBarrier("/b", 0),
    ):
        with pytest.raises(quorate.ParameterError):
            wrong()
    assert len(queue) == 0 and counter.value == 2**31 - 1
