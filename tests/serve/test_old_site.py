"""After `recover`, the nodes that were thought lost return, and form no second cluster."""

import re

import pytest

from kit import until, when
from nodes import Node, Site
from test_slips import FILL, rows


def recover_from(site: Site, survivor: int) -> tuple[Node, list[Node]]:
    """The survivor of a cluster with TLS, and the two lost nodes."""
    site.quorate("cert", "ca", "certs")
    site.quorate("cert", "node", "certs", 0, 1, 2)
    site.quorate("cert", "operator", "certs")
    site.environment.update(
        QUORATE_CA="certs/ca.pem",
        QUORATE_CERT="certs/operator.pem",
        QUORATE_KEY="certs/operator.key",
    )
    lost = site.cluster("--tls", "certs")
    kept = lost.pop(survivor)
    site.environment["QUORATE_NODE"] = kept.address
    site.quorate(*FILL)
    for node in lost:
        node.kill()
    when(site.status, lambda status: not status["quorum"])
    assert "No answer came from nodes" in site.quorate("recover", "--from", kept.address, "--yes")
    site.quorate("query", "INSERT INTO t VALUES (2)")
    return kept, lost


# Only the higher id dials, so the two survivors try both directions.
@pytest.mark.parametrize("survivor", [0, 2])
def test_members_rejoin(site: Site, survivor: int) -> None:
    _, lost = recover_from(site, survivor)
    for node in lost:
        node.start()
    for node in lost:
        node.wait_until_ready("/health/cluster")
        assert rows(site, "--node", node.address) == ["1", "2"]


@pytest.mark.parametrize("survivor", [0, 2])
@pytest.mark.parametrize("fate", ["removed", "revoked", "removed and revoked"])
def test_expelled_nodes_stop_and_keep_their_data(site: Site, survivor: int, fate: str) -> None:
    kept, lost = recover_from(site, survivor)
    for node in lost:
        if "removed" in fate:
            site.quorate("member", "remove", node.myid)
        if "revoked" in fate:
            shown = site.quorate("cert", "show", f"certs/node-{node.myid}.pem")
            site.quorate("cert", "revoke", "--force", re.findall(r"\b[0-9A-F]{30,}\b", shown)[0])
    for node in lost:
        node.start()
    for node in lost:
        node.ended()
        assert "was removed from the cluster, or replaced" in node.logged()
        assert "can be saved up to" in site.quorate("backup", "inspect", node.folder)
    site.quorate("query", "INSERT INTO t VALUES (3)")
    assert rows(site, "--node", kept.address) == ["1", "2", "3"]


def test_a_recovered_standby_is_told_to_take_a_vote(site: Site) -> None:
    *lost, standby = site.cluster()
    site.quorate("member", "rank", standby.myid, 0)
    site.environment["QUORATE_NODE"] = standby.address
    site.quorate(*FILL)
    for node in lost:
        node.kill()
    until(lambda: not site.status()["quorum"])
    recovered = site.attempt("recover", "--from", standby.address, "--yes")
    assert recovered.returncode == 0
    assert "`quorate member rank 2 1`" in recovered.stderr
