"""A power cut breaks the last write of one log, and another node stays dead."""

import re
import signal

import pytest

from kit import until, when
from nodes import Node, Site
from test_slips import problems

WORD = "the last write"


def words(site: Site, node: Node) -> str:
    return site.attempt("query", "--node", node.address, "SELECT x FROM t").stdout


def tear(node: Node) -> None:
    [file] = [it for it in node.folder.glob("log/*.log") if WORD.encode() in it.read_bytes()]
    with file.open("r+b") as log:
        log.seek(log.read().index(WORD.encode()))
        log.write(bytes(len(WORD)))


def cut_power(site: Site) -> list[Node]:
    """Nodes 0 and 1 acknowledge a commit that node 2 lacks. Node 1 then loses it."""
    nodes = site.cluster()
    site.quorate("query", "CREATE TABLE t (x TEXT)", "INSERT INTO t VALUES ('first')")
    until(lambda: "first" in words(site, nodes[2]))
    nodes[2].kill()
    until(lambda: site.status()["leader"] in (0, 1))
    site.quorate("query", f"INSERT INTO t VALUES ('{WORD}')")
    for node in nodes[:2]:
        node.signal(signal.SIGSTOP)
    for node in nodes[:2]:
        node.kill()
    tear(nodes[1])
    return nodes


def test_the_survivors_continue_if_one_has_the_broken_write(site: Site) -> None:
    survivors = cut_power(site)[:2]
    for node in survivors:
        node.start()
    for node in survivors:
        node.wait_until_ready()
    assert WORD in words(site, survivors[1])
    site.quorate("query", "INSERT INTO t VALUES ('later')")


@pytest.mark.parametrize("way_out", ["node", "command", "setting"])
def test_the_survivors_wait_if_only_the_dead_node_has_it(site: Site, way_out: str) -> None:
    dead, *survivors = cut_power(site)
    for node in survivors:
        node.start(*(["--accept-loss-after", "2s"] if way_out == "setting" else []))
    if way_out != "setting":
        for node in survivors:
            until(lambda node=node: "problems" in site.status("--node", node.address))
            text = when(
                lambda node=node: problems(site, "no_quorum", "--node", node.address),
                lambda text: "Start node 0 with its own data" in text,
            )
    if way_out == "node":
        dead.start()
    elif way_out == "command":
        [command] = re.findall("`quorate (recover .*)`", text)
        site.quorate(*command.split(), "--yes")
    for node in survivors:
        node.wait_until_ready()
    kept = words(site, survivors[1])
    assert "first" in kept
    assert (WORD in kept) == (way_out == "node")
    assert ("commits may be lost" in survivors[0].logged()) == (way_out == "setting")
