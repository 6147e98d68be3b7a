"""A stopped cluster starts at any arrangement of old and new addresses, by its settings alone."""

import random

import pytest

from kit import free_port
from nodes import Node, Site
from test_slips import FILL, rows


def start_at(nodes: list[Node], addresses: list[str], listed: list[str], more: list[str]) -> None:
    for node, address in zip(nodes, addresses, strict=True):
        node.address = address
        node.start("--nodes", ",".join(listed), "--listen", address, *more)
    for node in nodes:
        node.wait_until_ready()


@pytest.mark.parametrize("seed", range(4))
def test_random_moves(site: Site, seed: int) -> None:
    more = []
    if seed % 2:
        site.quorate("cert", "ca", "certs")
        site.quorate("cert", "node", "certs", 0, 1, 2)
        site.quorate("cert", "operator", "certs")
        site.environment.update(
            QUORATE_CA="certs/ca.pem",
            QUORATE_CERT="certs/operator.pem",
            QUORATE_KEY="certs/operator.key",
        )
        more = ["--tls", "certs"]
    chance = random.Random(seed)
    nodes = [site.node() for _ in range(3)]
    first = [node.address for node in nodes]
    pool = [*first, f"127.0.0.1:{free_port()}"]
    start_at(nodes, first, first, more)
    site.quorate(*FILL, "--node", first[0])
    expected = ["1"]
    # The first move is a swap beside a node that stays, and the second only a restart.
    swapped = [first[1], first[0], first[2]]
    for addresses in swapped, swapped, *(chance.sample(pool, 3) for _ in range(4)):
        for node in nodes:
            node.stop()
        start_at(nodes, addresses, addresses, more)
        for node in nodes:
            expected.append(str(len(expected) + 1))
            site.quorate("query", "--node", node.address, f"INSERT INTO t VALUES ({expected[-1]})")
        assert rows(site, "--node", nodes[-1].address) == expected


def test_another_order_of_the_list_moves_no_node(site: Site) -> None:
    nodes = [site.node() for _ in range(3)]
    addresses = [node.address for node in nodes]
    start_at(nodes, addresses, addresses, [])
    for node in nodes:
        node.stop()
    start_at(nodes, addresses, addresses[::-1], [])
    site.quorate("status", "--check", "--node", addresses[1])
