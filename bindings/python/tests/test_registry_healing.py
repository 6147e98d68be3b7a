"""Registrations, watchers and locks through each kind of interruption."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from kit import LIMIT, free_addresses, until
from quorate import zookeeper as zk
from quorate.registry import KazooServiceRegistry, NoConnection, funcs
from quorate.testing import LocalCluster
from registry_rig import SCHEMA, Rig, owner, stored


def insist(nd: KazooServiceRegistry, path: str, data: str) -> None:
    """A registry with a short timeout may lose its session on a busy machine."""

    def is_written() -> bool:
        with suppress(NoConnection):
            return nd.set_data(path, data)
        return False

    until(is_written)


def test_a_registration_returns_after_changes_by_other_clients(both: Rig) -> None:
    nd, tree = both.registry(), both.tree
    nd.set_node("/web/a", {"zone": "a"})
    own = owner(tree, "/web/a")

    def is_whole() -> bool:
        return owner(tree, "/web/a") == own and stored(tree, "/web/a", "zone") == "a"

    tree.set("/web/a", b"bogus")
    until(is_whole)
    with tree.transaction() as multi:
        multi.delete("/web/a")
        multi.delete("/web")
    until(is_whole)
    with tree.transaction() as multi:
        multi.delete("/web/a")
        multi.create("/web/a")
    until(is_whole)


def test_a_new_session_has_registrations_watchers_and_logins_but_no_locks(both: Rig) -> None:
    nd, states, heard = both.registry(username="ann", password="pw"), list[bool](), list[Any]()
    nd.get_state(states.append)
    nd.get("/peers", lambda found: heard.append(found["children"]))
    nd.set_node("/web/a")
    lock = nd.get_lock("/job")
    assert lock.acquire()
    lost, fence = nd._zk.session(), lock.fence
    lost.close()
    until(lambda: owner(both.tree, "/web/a") not in (None, lost.id))
    both.tree.create("/peers/b", makepath=True)
    until(lambda: heard[-1] == ["b"] and states == [True, False, True])
    assert not lock.status() and both.tree.get_children("/job") == []
    assert fence is not None
    with pytest.raises(zk.FencedError):
        both.db.run(lambda tx: tx.tree.check_fence(*fence), serializable=True)
    assert lock.acquire()
    nd.rebuild()
    assert lock.status()


def test_start_restores_the_state_that_was_last_asked_for(both: Rig) -> None:
    nd = both.registry()
    for name in "ab":
        nd.set_node(f"/web/{name}")
        nd.set_data(f"/config/{name}", "old")
    nd.get("/web")
    nd.stop()
    assert not nd.get_state() and both.tree.get_children("/web") == []
    both.tree.delete("/config/b")
    with pytest.raises(NoConnection, match="will be written"):
        nd.set_node("/web/b", state=False)
    with pytest.raises(NoConnection, match="not written"):
        nd.set_data("/config/a", "new")
    with pytest.raises(NoConnection):
        nd.get_lock("/job")
    nd.start()
    assert nd.get("/web")["children"] == both.tree.get_children("/config") == ["a"]
    assert stored(both.tree, "/config/a", "string_value") == "old"


def test_all_znodes_return_to_a_cluster_that_restarts_empty(rig: Rig) -> None:
    nd, heard = rig.registry(timeout=0.5, lazy=True), list[Any]()
    nd.get("/web", lambda found: heard.append(found["children"]))
    insist(nd, "/config/shop", "first")
    with suppress(NoConnection):
        nd.set_node("/web/a")
    rig.tree.set("/config/shop", b"second")
    rig.tree.create("/web/gone", makepath=True)
    until(lambda: heard[-1] == ["a", "gone"])
    until(lambda: nd._registrations["/config/shop"]._data == "second")
    rig.db.close()
    db = rig.database()
    rig.serve(db, rig.address)
    tree = db.session(timeout=LIMIT)
    until(lambda: heard[-1] == ["a"] and tree.exists("/web/a"))
    until(lambda: stored(tree, "/config/shop", "string_value") == "second")


def test_the_znode_of_a_session_that_was_given_up_is_taken_over_without_a_gap(rig: Rig) -> None:
    server = rig.db.serve_zookeeper("127.0.0.1:0")
    nd = rig.registry(server.address)
    nd.set_node("/a")
    former, events = owner(rig.tree, "/a"), rig.tree.watch("/a")
    server.close()
    until(lambda: not nd.get_state())
    nd.stop()
    rig.serve(rig.db, server.address)
    nd.start()
    assert owner(rig.tree, "/a") not in (None, former)
    deleted, created = events.next(LIMIT), events.next(LIMIT)
    assert deleted and created and deleted.zxid == created.zxid


def test_a_lazy_registry_starts_from_its_cache_file(rig: Rig, tmp_path: Path) -> None:
    cachefile, address = tmp_path / "cache", free_addresses(1)[0]
    with rig.registry(cachefile=cachefile) as earlier:
        earlier.set_node("/web/old")
        cached = earlier.get("/web")
        earlier.unset("/web/old")
        assert earlier.get("/web")["children"] == []
    with pytest.raises(NoConnection, match=address):
        rig.registry(address, timeout=0.1)
    nd, heard = rig.registry(address, timeout=0.3, lazy=True, cachefile=cachefile), list[Any]()
    assert nd.get("/web") == cached and cached["stat"].numChildren == 1
    assert nd.get("/peers", lambda found: heard.append(found["children"])) is False
    with pytest.raises(NoConnection):
        nd.set_node("/web/new")
    rig.tree.create("/peers/b", makepath=True)
    rig.serve(rig.db, address)
    until(lambda: heard == [None, ["b"]] and nd.get("/web")["children"] == ["new"])
    until(lambda: funcs.load_dict(cachefile)["/web"]["children"] == ["new"])


def test_two_registries_with_one_path_do_not_fight(rig: Rig) -> None:
    first, second, retired = (rig.other(rate_limit_calls=None) for _ in range(3))
    retired.set_node("/a", state=False)
    first.set_node("/a", {"by": 1})
    second.set_node("/a", {"by": 2})
    until(lambda: stored(rig.tree, "/a", "by") == 1)
    settled = rig.tree.exists("/a")
    for nd in (second, retired, first):
        nd.rebuild()
    assert settled and settled.version == 2 and rig.tree.exists("/a") == settled
    first.close()
    until(lambda: stored(rig.tree, "/a", "by") == 2)


def test_the_rate_limit_delays_repairs_but_not_the_program(rig: Rig) -> None:
    nd = rig.registry(rate_limit_calls=2, rate_limit_time=3600)
    for load in range(5):
        nd.set_node("/a", {"load": load})
    for _ in range(2):
        rig.tree.delete("/a")
        until(lambda: rig.tree.exists("/a"))
    rig.tree.delete("/a")
    nd.rebuild()
    assert rig.tree.exists("/a") is None
    assert nd.set_node("/a", "new") and rig.tree.exists("/a")


def test_a_delayed_repair_is_done_later(rig: Rig) -> None:
    rig.registry(rate_limit_calls=1, rate_limit_time=0.05).set_node("/a")
    for _ in range(3):
        rig.tree.delete("/a")
        until(lambda: rig.tree.exists("/a"))


def test_registries_of_a_cluster_outlive_a_node(rig: Rig) -> None:
    cluster = rig.enter_context(LocalCluster(3, SCHEMA, coordination={"heartbeat": 0.05}))
    doomed, near = rig.registry(cluster[0], timeout=0.5, lazy=True), rig.registry(cluster[1])
    far = rig.registry([rig.serve(cluster[node]) for node in range(3)])
    for name, nd in {"doomed": doomed, "near": near, "far": far}.items():
        with suppress(NoConnection):
            nd.set_node(f"/web/{name}")
        nd.get("/web")  # only a first call returns False during an interruption
    until(lambda: near.get("/web")["children"] == ["doomed", "far", "near"])
    cluster.kill(0)
    until(lambda: near.get("/web")["children"] == far.get("/web")["children"] == ["far", "near"])
    assert not doomed.get_state()
