"""DataWatch, ChildrenWatch and TreeCache."""

from __future__ import annotations

import random
import threading
from contextlib import suppress
from queue import Queue
from typing import Any

import pytest
import quorate
from kit import LIMIT, until
from quorate import zookeeper as zk
from quorate.recipes import TreeCache, TreeEvent
from recipes_kit import Faults, Site, watched_paths

both_links = pytest.mark.parametrize("site", [False, True], ids=["local", "tcp"], indirect=True)


@both_links
def test_a_data_watch_follows_a_znode_through_its_life(site: Site) -> None:
    session, heard = site.session(), Queue[Any]()

    @session.DataWatch("/a")
    def changed(data: bytes | None, stat: zk.ZnodeStat | None, event: Any) -> None:
        heard.put((data, stat and stat.data_length, event and event.type))

    assert heard.get_nowait() == (None, None, None)
    session.create("/a", b"1")
    assert heard.get(timeout=LIMIT) == (b"1", 1, "CREATED")
    session.set("/a", b"22")
    assert heard.get(timeout=LIMIT) == (b"22", 2, "CHANGED")
    session.delete("/a")
    assert heard.get(timeout=LIMIT) == (None, None, "DELETED")


def test_a_failing_function_is_called_once_for_each_change(
    site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    session, heard = site.local(), Queue[Any]()
    session.create("/a")

    def changed(data: bytes, stat: object, event: object = None) -> None:
        heard.put(data)
        if data:
            raise TypeError("the function's own")

    watch = session.DataWatch("/a", changed)
    for value in (b"", b"1", b"2"):
        if value:
            session.set("/a", value)
        assert heard.get(timeout=LIMIT) == value
    until(lambda: caplog.text.count("TypeError: the function's own") == 2)
    with pytest.raises(quorate.UsageError):
        watch(changed)


def test_an_ended_watch_leaves_nothing_behind(site: Site) -> None:
    session, threads = site.remote(), set(threading.enumerate())
    session.ensure_path("/a/b")
    stopped = session.ChildrenWatch("/a", lambda children: None)
    declining = session.DataWatch("/a", lambda data, stat: not data)
    orphaned = session.ChildrenWatch("/a/b", lambda children: None)
    with pytest.raises(ZeroDivisionError):
        session.DataWatch("/c", lambda data, stat: 1 / 0)
    cache = session.TreeCache("/a")
    cache.start()
    assert stopped.is_active and declining.is_active and orphaned.is_active
    stopped.stop()
    cache.close()
    session.set("/a", b"enough")
    session.delete("/a/b")
    until(lambda: set(threading.enumerate()) <= threads)
    until(lambda: session.exists("/") and watched_paths(site.address) == (0, 0))
    assert not (stopped.is_active or declining.is_active or orphaned.is_active)
    assert cache.get_data("/a") is None


@both_links
def test_a_children_watch_survives_a_lagging_and_a_failed_read(site: Site) -> None:
    session, other, heard = site.session(), site.local(), Queue[Any]()
    faults = Faults(session)
    faults.before("sync", lambda: other.create("/a"))
    watch = session.ChildrenWatch("/a", lambda *both: heard.put(both), send_event=True)
    assert heard.get_nowait() == ([], None)
    faults.fail("children", zk.ConnectionLoss)
    other.create("/a/b")
    children, event = heard.get(timeout=LIMIT)
    assert (children, event.type) == (["b"], "CHILD") and faults.have_struck
    session.close()
    until(lambda: not watch.is_active)


def test_watches_catch_up_after_their_server_was_away(site: Site) -> None:
    servers = [site.db.serve_zookeeper("127.0.0.1:0", words=["wchs"]) for _ in range(2)]
    other, values, kinds = site.local(), list[Any](), list[int]()
    other.create("/a", b"0")
    with zk.connect([it.address for it in servers], timeout=40) as session:
        faults = Faults(session)
        session.DataWatch("/a", lambda data, _: values.append(data))
        faults.is_suspended = True  # the read after the event cannot be sent
        other.set("/a", b"1")
        passed = threading.Event()
        session.exists("/mark", lambda _: passed.set())
        other.create("/mark")
        assert passed.wait(LIMIT) and values == [b"0"]
        faults.is_suspended = False
        cache = session.TreeCache("/a")
        cache.listen(lambda event: kinds.append(event.event_type))
        cache.start()
        max(servers, key=lambda it: watched_paths(it.address)).close()
        other.create("/a/b")
        until(lambda: values == [b"0", b"1"] and cache.get_children("/a") == frozenset({"b"}))
        until(lambda: TreeEvent.CONNECTION_RECONNECTED in kinds)
    until(lambda: kinds[-1] == TreeEvent.CONNECTION_LOST)
    assert TreeEvent.CONNECTION_SUSPENDED in kinds and cache.get_children("/a") == frozenset({"b"})


@both_links
def test_a_tree_cache_reports_each_kind_of_change(site: Site) -> None:
    session, heard, faults = site.session(), Queue[Any](), Queue[Exception]()
    session.create("/t/a", b"1", makepath=True)
    cache = TreeCache(session, "/t")
    cache.listen(lambda event: 1 / (event.event_type - TreeEvent.INITIALIZED))
    cache.listen(lambda it: heard.put((it.event_type, it.event_data and it.event_data[:2])))
    cache.listen_fault(faults.put)
    with cache:
        assert cache.get_children("/t") == frozenset({"a"}) and cache.get_data("/t/b", 7) == 7
        assert [heard.get(timeout=LIMIT) for _ in range(3)] == [
            (TreeEvent.NODE_ADDED, ("/t", b"")),
            (TreeEvent.NODE_ADDED, ("/t/a", b"1")),
            (TreeEvent.INITIALIZED, None),
        ]
        assert isinstance(faults.get_nowait(), ZeroDivisionError)
        session.set("/t/a", b"2")
        assert heard.get(timeout=LIMIT) == (TreeEvent.NODE_UPDATED, ("/t/a", b"2"))
        session.delete("/t/a")
        assert heard.get(timeout=LIMIT) == (TreeEvent.NODE_REMOVED, ("/t/a", b"2"))
        with pytest.raises(ValueError, match="outside"):
            cache.get_data("/t2")
    with pytest.raises(quorate.UsageError):
        cache.start()


@pytest.mark.parametrize("trouble", ["none", "full queue", "large tree", "failed read"])
def test_a_tree_cache_and_its_events_end_equal_to_the_tree(site: Site, trouble: str) -> None:
    session = site.local(watch_queue_bytes=1 if trouble == "full queue" else 1 << 20)
    writer, faults, chance = site.local(), Faults(session), random.Random(trouble)
    writer.ensure_path("/t/a/b")
    if trouble == "large tree":
        faults.fail("subtree", zk.MarshallingError)
    elif trouble == "failed read":
        faults.fail("get", zk.ConnectionLoss)
    cache, replayed = session.TreeCache("/t"), dict[str, Any]()

    @cache.listen
    def replay(event: TreeEvent) -> None:
        if (znode := event.event_data) is not None:
            assert (znode.path in replayed) == (event.event_type != TreeEvent.NODE_ADDED)
            replayed[znode.path] = znode.data
            if event.event_type == TreeEvent.NODE_REMOVED:
                del replayed[znode.path]

    problems = list[Exception]()
    cache.listen_fault(problems.append)
    with cache:
        for number in range(80):
            path = "/".join(["/t", *chance.choices("ab", k=chance.randrange(4))])
            if chance.random() < 0.3:
                writer.delete(path, recursive=True)
            else:
                with suppress(zk.NodeExistsError):
                    writer.create(path, makepath=True)
                writer.set(path, b"%d" % number)
        writer.ensure_path("/t/end")
        tree = {path: znode.data for path, znode in writer.subtree("/t").znodes.items()}
        until(lambda: replayed == tree)
        for path in tree:
            assert cache.get_children(path) == frozenset(writer.get_children(path))
    assert problems == [] and faults.have_struck


def test_a_tree_cache_that_is_far_behind_loads_again(site: Site) -> None:
    session, may_go_on = site.local(), threading.Event()
    cache, faults = session.TreeCache("/t"), Faults(session)
    cache.listen(lambda _: may_go_on.wait(LIMIT))
    with cache:
        with site.local().transaction() as multi:
            for _ in range(500):
                multi.create("/t/brief")
                multi.delete("/t/brief")
            multi.create("/t/last")
        assert session.exists("/t/last")  # so its events are queued
        may_go_on.set()
        until(lambda: cache.get_children("/t") == frozenset({"last"}))
    assert faults.ops.count("get") < 100
