"""Nodes whose limits differ: each gets a large transaction, and is restarted under its limit."""

import resource

import pytest

from kit import until
from nodes import Node, Site
from test_housekeeping import numbers
from test_slips import await_problem, restart

MIB = 1 << 20


def start(site: Site, *limits: str) -> list[Node]:
    """Node 0 leads, and the next nodes get the limits."""
    nodes = site.cluster("--memory", "256MiB")
    for node, limit in zip(nodes[1:], limits, strict=False):
        node.stop()
        node.wrapper = ["prlimit", limit]
        restart(node)
    site.attempt("member", "transfer", 0)
    site.quorate("query", "CREATE TABLE t (id INTEGER PRIMARY KEY, v INTEGER, body BLOB)")
    site.quorate("query", "CREATE INDEX by_v ON t (v)")
    return nodes


def fill(site: Site, batches: int, rows: int, length: int) -> None:
    for first in range(0, batches * rows, rows):
        values = f"i + {first}, (i + {first}) * 2654435761 % 4294967296, zeroblob({length})"
        site.quorate("query", f"{numbers(rows)} INSERT INTO t SELECT {values} FROM n")


def has_rows(site: Site, node: Node, count: int) -> bool:
    query = "SELECT 'has ' || count(*) || '.' FROM t"
    return f"has {count}." in site.attempt("query", "--node", node.address, query).stdout


def test_followers_with_limits_apply_a_large_delete_and_start_again(site: Site) -> None:
    nodes = start(site, f"--data={192 * MIB}", f"--as={1024 * MIB}")
    fill(site, 10, 10_000, 0)
    site.quorate("query", "DELETE FROM t WHERE id > 7")
    for node in nodes[1:]:
        until(lambda node=node: has_rows(site, node, 7))
        node.kill()
        restart(node)
        assert has_rows(site, node, 7)
        assert "out of memory" not in node.logged()


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_follower_without_memory_says_so_and_catches_up(site: Site, is_restarted: bool) -> None:
    short = start(site, f"--data={128 * MIB}:")[1]
    assert short.process
    fill(site, 140, 100, 10_000)
    await_problem(site, "memory", "node 1 cannot apply commits: it is out of memory")
    assert short.get("/health")[0] == 503
    if is_restarted:
        short.stop()
        short.wrapper = ()
        short.start()
    else:
        resource.prlimit(short.process.pid, resource.RLIMIT_DATA, (resource.RLIM_INFINITY,) * 2)
    short.wait_until_ready()
    until(lambda: has_rows(site, short, 14_000))
