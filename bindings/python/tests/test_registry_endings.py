"""Registrations that are switched off."""

from __future__ import annotations

import pytest
from kit import until
from quorate.registry import EphemeralNode, KazooServiceRegistry, NoConnection
from registry_rig import Rig, stored


def is_forgotten(nd: KazooServiceRegistry) -> bool:
    watches = nd._zk.session()._callbacks._entries
    return not (nd._registrations or nd._zk.followers() or watches)


def test_an_ended_registration_leaves_later_znodes_alone(rig: Rig) -> None:
    nd = rig.registry()
    for name in "abcd":
        nd.set_node(f"/{name}")
    assert nd.unset("/a") and nd.unset("/b", EphemeralNode) and nd.set_node("/c", state=False)
    rig.tree.delete("/d")
    assert nd.unset("/d")
    for name in "abcd":
        rig.tree.create(f"/{name}")
    nd.set_node("/c", state=False)
    nd.stop()
    nd.start()
    assert all(rig.tree.exists(f"/{name}") for name in "abcd")


def test_an_ended_registration_leaves_nothing_in_memory(rig: Rig) -> None:
    nd = rig.registry()
    nd.set_node("/node", {"old": 1})
    for path in ("/data", "/deleted"):
        nd.set_data(path, "text")
    assert nd.unset("/node") and nd.unset("/data") and nd.unset("/never", EphemeralNode)
    rig.tree.delete("/deleted")
    until(lambda: is_forgotten(nd))
    assert not nd._resting
    assert nd.set_node("/node") and stored(rig.tree, "/node", "old") is None


def test_an_end_without_the_cluster_is_done_once_later(rig: Rig) -> None:
    nd = rig.registry()
    nd.set_node("/a")
    nd.stop()
    with pytest.raises(NoConnection, match="will be written"):
        nd.unset("/a")
    nd.start()
    assert rig.tree.exists("/a") is None
    until(lambda: is_forgotten(nd))


def test_a_registration_that_is_switched_on_again_is_defended_again(rig: Rig) -> None:
    nd = rig.registry()
    direct = EphemeralNode(nd._zk, "/direct")
    nd.set_node("/a", {"load": 1})
    nd.set_node("/a", state=False)
    nd.set_node("/a", {"load": 2}, state=False)
    direct.stop()
    rig.tree.create("/direct")  # an object of the program's own keeps its path free
    until(lambda: rig.tree.exists("/direct") is None)
    nd.set_node("/a")
    direct.start()
    for path in ("/a", "/direct"):
        rig.tree.delete(path)
    until(lambda: stored(rig.tree, "/a", "load") == 2 and rig.tree.exists("/direct"))
