"""How to test a program that runs on a cluster: with one in the test's own process.

It needs neither addresses nor other programs:

    pytest samples/test_stock.py
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from quorate.testing import LocalCluster
from shared_stock import SCHEMA, order


@pytest.fixture
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(3, SCHEMA) as cluster:
        with cluster[0].transaction() as tx:
            tx.Item.insert(name="tea", left=2)
            tx.commit(everywhere=True)  # else a node may not have it yet
        yield cluster


def test_the_last_one_is_sold_once(cluster: LocalCluster) -> None:
    assert [order(cluster[node], node, "tea") for node in range(3)] == [True, True, False]


def test_a_node_that_dies_takes_no_order_with_it(cluster: LocalCluster) -> None:
    assert order(cluster[0], 0, "tea")
    cluster.kill(0)
    assert order(cluster[1], 1, "tea")
    cluster.start(0)
    with cluster[0].transaction(write=False, freshness="linearizable") as tx:
        assert sorted(placed.node for placed in tx.Order) == [0, 1]
