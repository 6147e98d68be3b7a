"""The gates of a rolling restart, and a pair whose certificates are revoked or expire."""

import re
import shutil
from pathlib import Path

import pytest

from arbiters import Arbiter
from kit import run, until, when
from test_slips import await_problem, problems


def certified_pair(site, *arbiter_life):
    """Each process has its own copy of the certificates, so that a renewal reaches none."""
    for words in ["ca"], ["node", 0, 1], ["operator"], ["arbiter", *arbiter_life]:
        site.quorate("cert", words[0], "certs", *words[1:])
    nodes, box = [site.node(), site.node()], Arbiter(site)
    listed = ",".join(node.address for node in nodes)
    for node in nodes:
        node.arguments += ["--nodes", listed, "--node-id", node.myid, "--arbiter", box.address]
    site.environment |= {
        "QUORATE_NODE": nodes[0].address,
        "QUORATE_CA": "certs/ca.pem",
        "QUORATE_CERT": "certs/operator.pem",
        "QUORATE_KEY": "certs/operator.key",
    }
    for process in site.nodes:
        install_certificates(process)
        process.arguments += ["--tls", f"certs-{process.myid}"]
        process.start()
    for process in site.nodes:
        process.wait_until_ready()
    await_cover(site)
    return box, nodes


def install_certificates(process):
    folder = process.site.folder
    shutil.copytree(folder / "certs", folder / f"certs-{process.myid}", dirs_exist_ok=True)


def await_cover(site):
    when(site.status, lambda status: status.get("can_lose") == 1)


def serial(site, name):
    return re.search(r"\b[0-9A-F]{16,}\b", site.quorate("cert", "show", f"certs/{name}.pem"))[0]


def commits(site, node):
    table = "CREATE TABLE IF NOT EXISTS t (x INTEGER)"
    words = "query", "--node", node.address, table, "INSERT INTO t VALUES (1)"
    return site.attempt(*words).returncode == 0


@pytest.mark.parametrize("is_leader", [False, True])
def test_a_node_loses_its_vote_before_it_is_revoked_and_regains_it(site, is_leader):
    box, nodes = certified_pair(site)
    leader = site.status()["leader"]
    revoked, sound = (nodes[leader], nodes[1 - leader])[:: 1 if is_leader else -1]
    name = f"node-{revoked.myid}"
    site.quorate("cert", "revoke", "--node", sound.address, serial(site, name))
    assert commits(site, sound)
    # Otherwise an old copy of the revoked node could still win.
    when(lambda: box.get("/")[1], lambda records: f"alone={sound.myid}@" in records)
    when(lambda: revoked.get("/ready")[0], lambda code: code == 503)
    when(lambda: sound.get("/health")[1], lambda health: "certificate was revoked" in health)

    site.quorate("cert", "renew", "certs", name)
    install_certificates(revoked)
    await_cover(site)


def test_a_forced_revocation_needs_no_arbiter_and_the_record_follows(site):
    box, (sound, _) = certified_pair(site)
    box.stop()
    site.quorate("cert", "revoke", "--force", "--node", sound.address, serial(site, "node-1"))
    assert commits(site, sound)
    box.start()
    box.wait_until_ready()
    when(lambda: box.get("/")[1], lambda records: f"alone={sound.myid}@" in records)


def test_a_node_that_revokes_itself_leaves_the_arbiter_to_its_peer(site):
    box, (revoked, sound) = certified_pair(site)
    site.attempt("cert", "revoke", "--node", revoked.address, serial(site, "node-0"))
    until(lambda: commits(site, sound))
    assert "alone=1@" in box.get("/")[1]
    assert "its certificate is revoked" in revoked.get("/health")[1]


def test_a_refused_revocation_does_not_keep_a_node_from_claiming(site):
    box, (survivor, lost) = certified_pair(site)
    box.stop()
    lost.stop()
    refused = site.attempt("cert", "revoke", "--node", survivor.address, serial(site, "node-0"))
    assert "nothing was changed" in refused.stderr
    box.start()
    until(lambda: commits(site, survivor))


def test_a_revoked_arbiter_is_not_used_until_it_has_a_new_certificate(site):
    box, nodes = certified_pair(site)
    site.quorate("cert", "revoke", serial(site, "arbiter"))
    for node in nodes:
        await_problem(site, "arbiter", f"node {node.myid} cannot use its arbiter")
    assert "certificate is revoked" in problems(site, "arbiter")
    assert site.status()["can_lose"] == 0 and commits(site, nodes[0])

    site.quorate("cert", "renew", "certs", "arbiter")
    install_certificates(box)
    await_cover(site)


def test_the_certificate_of_the_arbiter_is_a_problem_until_it_is_renewed(site):
    box, nodes = certified_pair(site, "--days", 10)
    await_problem(site, "certificate", "uses an arbiter whose certificate expires in 9 days")
    when(nodes[0].logged, lambda log: "an arbiter whose certificate expires" in log)
    site.quorate("cert", "renew", "certs", "arbiter", "--days", 365)
    install_certificates(box)
    until(lambda: site.attempt("status", "--check").returncode == 0)


@pytest.mark.parametrize(("offset", "words"), [("-30d", "clock"), ("+400d", "has expired")])
def test_the_arbiter_waits_for_a_valid_certificate(site, offset, words):
    site.quorate("cert", "ca", "certs")
    site.quorate("cert", "arbiter", "certs")
    box, clock = Arbiter(site), site.folder / "clock"
    clock.write_text(offset)
    box.environment = {
        "LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
        "FAKETIME_TIMESTAMP_FILE": str(clock),
        "FAKETIME_CACHE_DURATION": "1",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }
    box.start("--tls", "certs")
    when(box.logged, lambda log: words in log)
    clock.write_text("+0")
    box.wait_until_ready()
    box.stop()


def test_the_check_never_passes_while_a_pair_can_lose_no_node(site):
    _, nodes = certified_pair(site)
    other = Arbiter(site)
    other.start("--tls", "certs")
    nodes[0].stop()
    until(lambda: commits(site, nodes[1]))
    nodes[0].arguments[nodes[0].arguments.index("--arbiter") + 1] = other.address
    nodes[0].start()

    def names_the_cause():
        checked = site.attempt("status", "--check", "--node", nodes[1].address)
        assert checked.returncode != 0, checked.stdout
        return "another arbiter" in checked.stdout

    until(names_the_cause)


def test_a_node_with_a_full_disk_is_not_ready(site):
    nodes = [site.node() for _ in range(3)]
    full = nodes[2]
    full.folder.mkdir()
    mount = f'mount -t tmpfs -o size=6m disk {full.folder} && exec "$@"'
    full.wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c", mount, "sh"]
    if run(*full.wrapper, "true").returncode != 0:
        pytest.skip("no disk can be mounted")
    for node in nodes:
        node.start("--nodes", ",".join(it.address for it in nodes), "--address", node.address)
    for node in nodes:
        node.wait_until_ready("/ready")
    site.environment["QUORATE_NODE"] = nodes[0].address
    site.quorate("query", "CREATE TABLE t (b BLOB)")
    ballast = Path(f"/proc/{full.process.pid}/root{full.folder}/ballast")
    run("sh", "-c", f"head -c 20M /dev/zero > {ballast}")

    def is_full():
        site.quorate("query", "INSERT INTO t VALUES (randomblob(100000))")
        return full.get("/ready")[0] == 503

    until(is_full)
    assert [node.get("/ready")[0] for node in nodes[:2]] == [200, 200]
    ballast.unlink()
    full.wait_until_ready("/ready")
