"""The data of each child in the result of ``get``."""

from __future__ import annotations

import copy
import json
import pickle
from pathlib import Path
from typing import Any

import pytest
from kit import free_addresses, until
from quorate import zookeeper as zk
from quorate.registry import watcher
from registry_rig import Rig


def test_children_are_a_list_that_gives_data_by_name(rig: Rig) -> None:
    nd = rig.registry()
    assert nd.get("/web")["children"] == []
    for zone in "xy":
        nd.set_node("/web/a:80", {"zone": zone})
        assert nd.get("/web")["children"]["a:80"]["zone"] == zone
    rig.tree.create("/web/empty")
    rig.tree.create("/web/hidden", b"secret", [zk.ACL(31, zk.digest_id("ann", "secret"))])
    until(lambda: len(nd.get("/web")["children"]) == 3)
    children, names = nd.get("/web")["children"], ["a:80", "empty", "hidden"]
    assert (
        issubclass(type(children), list) and children == json.loads(json.dumps(children)) == names
    )
    assert (children[0], children[1:], children.keys()) == ("a:80", names[1:], names)
    assert children.values()[1:] == [None, None] and dict(children) == dict(children.items())
    assert children.get("missing", 5) == 5
    with pytest.raises(KeyError):
        children["missing"]
    children["a:80"]["zone"] = "the reader's own"
    for twin in (children, copy.deepcopy(children), pickle.loads(pickle.dumps(children))):
        assert twin == names and twin["a:80"]["zone"] == "y"


def test_callbacks_hear_of_a_childs_data_also_in_the_next_session(rig: Rig) -> None:
    nd, heard = rig.registry(), list[Any]()
    rig.tree.create("/web/a", b'{"load": 0}', makepath=True)
    nd.get("/web", lambda found: heard.append(dict(found["children"])))
    rig.tree.set("/web/a", b'{"load": 1}')
    until(lambda: heard[-1] == {"a": {"load": 1}})
    with rig.tree.transaction() as multi:
        multi.delete("/web/a")
        multi.create("/web/a", b'{"load": 2}')
    until(lambda: heard[-1] == {"a": {"load": 2}})
    nd.stop()
    rig.tree.set("/web/a", b'{"load": 3}')
    nd.start()
    until(lambda: heard[-1] == {"a": {"load": 3}})


def test_only_the_data_that_is_needed_is_read(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watcher, "_EAGER_CHILDREN_MAX", 2)
    for name in "abc":
        rig.tree.create(f"/many/{name}", b"old", makepath=True)
    nd, read, get = rig.registry(), list[str](), zk.Session.get

    def counted(session: zk.Session, path: str, watch: Any = None) -> Any:
        read.extend([path] if path != "/many" else [])
        return get(session, path, watch)

    monkeypatch.setattr(zk.Session, "get", counted)
    children = nd.get("/many")["children"]
    assert children == ["a", "b", "c"] and read == []
    assert children["b"] == {"string_value": "old"} and len(read) == 3
    rig.tree.set("/many/b", b"new")
    until(lambda: nd.get("/many")["children"]["b"] == {"string_value": "new"})
    assert read[3:] == ["/many/b"]


def test_the_cache_file_has_the_data_of_the_children(rig: Rig, tmp_path: Path) -> None:
    with rig.registry(cachefile=tmp_path / "cache") as earlier:
        earlier.set_node("/web/a", {"zone": "x"})
        earlier.get("/web")
    nd = rig.registry(free_addresses(1)[0], timeout=0.1, lazy=True, cachefile=tmp_path / "cache")
    assert nd.get("/web")["children"]["a"]["zone"] == "x"
