"""The registry's interface, on a database in the process and on an address."""

from __future__ import annotations

import json
import os
import re
import sys
import threading
from queue import Queue
from typing import Any

import pytest
import quorate
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from kit import LIMIT, together, until
from quorate import zookeeper as zk
from quorate.registry import KazooServiceRegistry, exceptions, funcs
from quorate.registry.__main__ import main
from quorate.registry.contrib.django import utils as django
from registry_rig import SCHEMA, Rig, owner, stored


def test_a_program_reads_its_own_registrations_at_once(both: Rig) -> None:
    nd = both.registry()
    assert nd.get("/web") == {"path": "/web", "stat": None, "data": None, "children": []}
    names = [f"host{number:02}:80" for number in range(20)]
    for count, name in enumerate(reversed(names), 1):
        assert nd.set_node(f"/web/eu/{name}", data={"zone": "a"}) is True
        assert nd.get("/web/eu")["children"] == names[-count:]
    assert nd.get("/web")["children"] == ["eu"]
    assert nd.get("/web/eu")["stat"] == both.tree.exists("/web/eu")
    found = nd.get("web//eu/host00:80/")
    assert found["path"] == "web//eu/host00:80/" and found["stat"].ephemeralOwner
    assert re.fullmatch(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d", found["data"].pop("created"))
    assert found["data"] == {"pid": os.getpid(), "zone": "a"}
    assert "created" in nd.get("web//eu/host00:80/")["data"]


def test_state_and_data_of_a_registration_change(both: Rig) -> None:
    nd, data = both.registry(), {"load": [1]}
    nd.set_node("/a", data)
    nd.set_node("/a", data)
    assert nd.get("/a")["stat"].version == 0
    data["load"].append(2)
    nd.set_node("/a", data)
    nd.set_node("/a", state=False)
    assert nd.get("/a")["stat"] is None
    nd.set_node("/a")
    assert nd.get("/a")["data"]["load"] == [1, 2]
    nd.set_data("/a", "kept")
    assert owner(both.tree, "/a") == 0 and stored(both.tree, "/a", "string_value") == "kept"
    assert nd.unset("/a") and nd.unset("/never") and both.tree.exists("/a") is None
    nd.set_node("/never")
    nd.stop()
    assert both.tree.exists("/never") is None


def test_persistent_data_is_written_only_when_it_differs(both: Rig) -> None:
    nd = both.registry()
    for value in (1, 1, True, True):
        nd.set_data("/config", {"on": value})
    assert nd.get("/config")["stat"].version == 1
    both.tree.set("/config", b" by hand\n")
    until(lambda: nd.get("/config")["data"] == {"string_value": "by hand"})
    nd.rebuild()
    assert both.tree.get("/config")[0] == b" by hand\n"
    nd.set_data("/config", {"on": True})
    nd.close()
    assert stored(both.tree, "/config", "on") is True


def test_callbacks_may_raise_block_and_use_the_registry(both: Rig) -> None:
    nd, heard, go_on = both.registry(), Queue[Any](), threading.Event()
    both.callback(go_on.set)

    def fail(found: dict[str, Any]) -> None:
        sys.exit("on purpose") if found["children"] else 1 / 0

    def mirror(found: dict[str, Any]) -> None:
        for name in found["children"]:
            nd.set_node(f"/mirror/{name}")
        heard.put(nd.get("/mirror")["children"])
        if found["children"]:
            go_on.wait(LIMIT)

    with pytest.raises(ZeroDivisionError):
        nd.get("/web", fail)
    nd.get("/web", mirror)
    nd.add_callback("/web", mirror)
    assert heard.get_nowait() == [] and heard.empty()
    with both.tree.transaction() as multi:
        multi.create("/web")
        multi.create("/web/a")
    assert heard.get(timeout=LIMIT) == ["a"]
    both.tree.delete("/mirror/a")
    both.tree.create("/web/b")
    until(lambda: both.tree.exists("/mirror/a") and nd.get("/web")["children"] == ["a", "b"])
    assert heard.empty()
    go_on.set()
    assert heard.get(timeout=LIMIT) == ["a", "b"]


def test_a_watcher_follows_a_path_that_is_deleted_and_made_again(both: Rig) -> None:
    nd, heard = both.registry(), list[Any]()
    nd.get("/web", lambda found: heard.append(found["children"]))
    for name in "ab":
        both.tree.create(f"/web/{name}", makepath=True)
        until(lambda name=name: heard[-1] == [name])  # type: ignore[misc]
        both.tree.delete("/web", recursive=True)
        until(lambda: nd.get("/web")["stat"] is None and heard[-1] == [])


def test_locks_admit_their_number_of_holders(both: Rig) -> None:
    first, second, third = both.registry(), both.other(), both.other()
    with first.get_lock("/job", simultaneous=2) as is_held:
        assert is_held is True and second.acquire_lock("/job", "second", simultaneous=2)
        with third.get_lock("/job", simultaneous=2, wait=0.01) as is_held:
            assert is_held is False
        assert not third.acquire_lock("/job", simultaneous=2, wait=0)

        def take() -> None:
            assert third.acquire_lock("/job", simultaneous=2, wait=LIMIT)

        def give() -> None:
            until(lambda: both.tree.get_children("/job-__lock__"))
            assert second.release_lock("/job")

        together(take, give)
    assert len(both.tree.get_children("/job")) == 1
    assert third.release_lock("/job") and third.release_lock("/unknown")
    assert both.tree.get_children("/job") == []


def test_blocks_of_one_lock_nest_and_exclude_other_threads(rig: Rig) -> None:
    nd = rig.registry()

    def try_it() -> None:
        with nd.get_lock("/job", wait=0) as is_held:
            assert not is_held

    with nd.get_lock("/job"):
        with nd.get_lock("/job") as is_held:
            assert is_held
        together(try_it)
        assert nd.get_lock("/job").status() and rig.tree.get_children("/job")
    assert not nd.get_lock("/job").status()


@pytest.mark.parametrize("ending", ["release", "stop"])
def test_another_thread_ends_the_wait_for_a_lock(rig: Rig, ending: str) -> None:
    assert rig.other().acquire_lock("/job")
    nd = rig.registry()
    lock = nd.get_lock("/job", wait=None)

    def wait() -> None:
        assert lock.acquire() is False

    def give_up() -> None:
        until(lambda: rig.tree.get_children("/job-__lock__"))
        (lock.release if ending == "release" else nd.stop)()

    together(wait, give_up)


def test_each_server_has_one_registry(rig: Rig) -> None:
    made: list[KazooServiceRegistry] = []
    together(*[lambda: made.append(KazooServiceRegistry(server=rig.address, timeout=LIMIT))] * 3)
    first = rig.enter_context(made[0])
    assert made == [first] * 3 and KazooServiceRegistry([f"{rig.address}/"]) is first
    apart = rig.registry(rig.database())
    assert KazooServiceRegistry() is first
    assert apart.set_node("/apart") and first.get("/apart")["stat"] is None
    first.close()
    assert rig.registry() is not first


def test_a_chroot_holds_all_paths(rig: Rig) -> None:
    nd = rig.registry([rig.serve(rig.db), f"{rig.address}/apps/shop"])
    assert nd.set_node("/web/a") and nd.acquire_lock("/job")
    assert nd.get("/")["children"] == ["job", "job-__lock__", "web"]
    assert rig.tree.exists("/apps/shop/web/a") and rig.tree.get_children("/apps/shop/job")
    assert nd._zk.create("/web/", sequence=True) == "/web/0000000001"


def test_a_password_protects_a_registration_and_its_parent(both: Rig) -> None:
    nd, stranger = both.registry(username="ann", password="secret"), both.other()
    nd.set_node("/services/web/a")
    guarded = [(31, zk.digest_id("ann", "secret")), (1, ("world", "anyone"))]
    assert nd._zk.get_acls("/services/web")[0] == nd._zk.get_acls("/services/web/a")[0] == guarded
    assert nd._zk.get_acls("/services")[0] == [(31, ("world", "anyone"))]
    assert stranger.get("/services/web")["children"] == ["a"]
    assert stranger.unset("/services/web/a") is stranger.set_node("/services/web/b") is False
    stranger.set_username("ann")
    stranger.set_password("secret")
    until(lambda: both.tree.exists("/services/web/b"))
    private: Any = [make_digest_acl("bob", "pw", all=True)]
    both.other(username="bob", password="pw", acl=private).set_data("/private")
    with pytest.raises(zk.NoAuthError):
        nd.get("/private")


def test_kazoo_shares_the_znodes_and_the_locks(rig: Rig) -> None:
    nd = rig.registry(rig.db)
    client: Any = KazooClient(rig.address, timeout=LIMIT)
    client.start(LIMIT)
    rig.callback(client.close)
    rig.callback(client.stop)
    nd.set_node("/web/a", "text")
    form = rb'\{"pid":%d,"created":"[-\d :]{19}","string_value":"text"\}' % os.getpid()
    assert re.fullmatch(form, client.get("/web/a")[0])
    theirs = client.Semaphore("/job")
    with theirs:
        assert not nd.acquire_lock("/job", wait=0)
    assert nd.acquire_lock("/job", name="ours")
    assert not theirs.acquire(blocking=False) and theirs.lease_holders() == ["ours"]


def test_mistakes_are_refused_and_change_nothing(rig: Rig) -> None:
    with pytest.raises(exceptions.ReadOnly, match="readonly"):
        rig.other(readonly=True).set_node("/a")
    nd = rig.registry()
    nd.set_node("/a", "first")
    for path in ("/a/../b", "/a\n"):
        with pytest.raises(quorate.ParameterError):
            nd.set_node(path)
    for write in (nd.set_node, nd.set_data):
        with pytest.raises(quorate.ParameterError, match="limit"):
            write("/a", "x" * 1_000_000)
        with pytest.raises(TypeError):
            write("/a", {"a set": {1}})
    rig.tree.delete("/a")
    until(lambda: stored(rig.tree, "/a", "string_value") == "first")
    with pytest.raises(quorate.ParameterError, match="invalid server address"):
        rig.registry("127.0.0.1:port", lazy=True)
    with quorate.open("plain", SCHEMA) as db, pytest.raises(quorate.UsageError):
        rig.registry(db)


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=5,
)


@settings(max_examples=40, deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))
@given(st.dictionaries(st.text(), VALUES, max_size=3), st.text(), st.binary())
def test_data_survives_its_encoding(data: dict[str, Any], text: str, value: bytes) -> None:
    found = funcs.decode(funcs.encode(data))
    assert found and found == {"pid": os.getpid(), "created": found["created"], **data}
    assert (funcs.decode(funcs.encode(text)) or {})["string_value"] == text
    assert isinstance(funcs.decode(b"{" + value), dict)


def test_values_of_other_clients_are_texts() -> None:
    assert [funcs.decode(it) for it in (None, b"", b" \n")] == [None, None, {}]
    for text in ("[1]", "{'a': 1}", '{"a":' * 100_000 + "}"):
        assert funcs.decode(text.encode()) == {"string_value": text}
    assert funcs.decode(b"\xff") == {"string_value": "\ufffd"}


def test_the_django_helper_waits_for_a_child(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = {"PORT": rig.address.split(":")[1], "CACHEFILE": None, "TIMEOUT": LIMIT}
    for name, value in {**settings, "_service_registry": None}.items():
        monkeypatch.setattr(django, name, value)
    rig.enter_context(django.get_service_registry())
    heard: list[Any] = []
    assert django.get("/web", wait=0.01)["children"] == []
    together(
        lambda: django.get("/web", heard.append, wait=LIMIT),
        lambda: rig.tree.create("/web/a", makepath=True),
    )
    assert heard[0]["children"] == ["a"]


def test_the_command_shows_a_subtree(rig: Rig, capsys: pytest.CaptureFixture[str]) -> None:
    rig.tree.create("/web/a:80", b'{"on":"yes","say":"\\u001b","n":[1e22]}', makepath=True)

    def show(*arguments: str) -> str:
        assert main(["get", "/web", "--server", rig.address, *arguments]) == 0
        return capsys.readouterr().out

    assert show("-r", "--outputformat=dir") == "/web\n/web/a:80\n"
    assert json.loads(show("-d", "--outputformat=json")) == {"/web": {"data": None}}
    assert show("-rd").splitlines() == [
        "/web:",
        "  children:",
        '  - "/web/a:80":',
        "      children: []",
        "      data:",
        '        "n":',
        "        - 1.0e+22",
        '        "on": "yes"',
        '        say: "\\x1b"',
        "  data: null",
    ]
    assert main(["get", "/none", "-s", rig.address]) == 1
