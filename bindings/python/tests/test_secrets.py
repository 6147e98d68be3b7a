"""Clusters with a secret, and keys and secrets that no exception shows."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import quorate
from kit import free_addresses
from quorate import exdb
from quorate.testing import LocalCluster

SCHEMA = "declare database secrets; class Item { string name; list; };"
SECRET = "2c5e8f0b91d3a746"
KEY = "-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMGByqGSM49AgEGCCqGSM49\n-----END PRIVATE KEY-----\n"


def test_only_a_node_with_the_secret_takes_part() -> None:
    nodes: list[tuple[str, int]] = [
        (address, 1 - node) for node, address in enumerate(free_addresses(2))
    ]

    def start(node: int, **options: Any) -> quorate.Database:
        cluster = quorate.Cluster(node, nodes, **options)
        return quorate.open(f"secret{node}", SCHEMA, cluster=cluster)

    with ThreadPoolExecutor(2) as pool:
        first = pool.submit(start, 0, secret=SECRET)
        second = pool.submit(start, 1, secret=SECRET.encode() + b"\n")
        with first.result():
            second.result().close()
            for secret in (None, "", "another secret of nobody"):
                with pytest.raises(
                    quorate.Error, match="secret is missing or does not match|0 bytes"
                ) as refused:
                    start(1, secret=secret, connect_timeout_ms=1000)
                assert SECRET not in str(refused.value)
            changing = {"secret": "another secret of nobody", "former_secret": SECRET}
            for options in (changing, {"secret": SECRET, "secret_optional": True}):
                with start(1, **options) as two, two.transaction() as tx:
                    tx.Item.insert(name="shared")


def test_a_local_cluster_is_open_to_its_user() -> None:
    with LocalCluster(1, SCHEMA) as cluster:
        status = cluster[0].status()
        assert status
        address = status["members"][0]["addr"]
        new = free_addresses(1)[0]
        cluster[0].add_node(new, rank=0)
        with quorate.open("guest", SCHEMA, cluster=quorate.Cluster(1, [address, new])):
            pass
        with pytest.raises(quorate.OpenError, match="secret is missing or does not match"):
            mistaken = quorate.Cluster(1, [address, new], secret=SECRET, connect_timeout_ms=1000)
            quorate.open("stranger", SCHEMA, cluster=mistaken)


@pytest.mark.parametrize(
    "key", [KEY, KEY.encode(), KEY.replace("\n", ""), KEY.split("\n")[1], [KEY]]
)
def test_no_exception_shows_a_key_or_a_secret(key: Any) -> None:
    files: Any = {"cert_file_pem": "node.pem", "pkey_file_pem": "node.key", "ca_file_pem": "ca.pem"}
    node = ["127.0.0.1:1"]
    clusters: list[Callable[[], quorate.Cluster]] = [
        lambda: quorate.Cluster(0, node, tls=key),
        lambda: quorate.Cluster(0, node, secret=[key]),  # type: ignore[arg-type]
        lambda: quorate.Cluster(0, node, former_secret={"a": key}),  # type: ignore[arg-type]
        *(
            lambda field=field: quorate.Cluster(0, node, tls=files | {field: key})
            for field in files
        ),
        lambda: quorate.Cluster(0, node, tls=files | {"cipher_list": key}),
    ]
    for make in clusters:
        cluster = make()
        with pytest.raises((quorate.Error, TypeError)) as refused:
            quorate.open("none", SCHEMA, cluster=cluster)
        shown = f"{refused.value} {refused.value!r} {cluster!r}"
        assert "MIGH" not in shown, shown


def test_a_program_for_extremedb_can_have_one() -> None:
    nodes = [exdb.ClusterNodeParams(free_addresses(1)[0])]
    params = exdb.ClusterParams(0, "TCP", nodes, nwparams={"secret": "short"})
    exdb.init_runtime(cluster=True)
    with pytest.raises(quorate.ParameterError, match="has 5 bytes"):
        exdb.open_database("secret", exdb.load_dictionary(SCHEMA), clusterParams=params)
