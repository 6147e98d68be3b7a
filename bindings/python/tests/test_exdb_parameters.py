"""The cluster parameters of eXtremeDB's manual: each is taken, adjusted aloud or refused by its own
name."""

from __future__ import annotations

import threading
from pathlib import Path
from ssl import DER_cert_to_PEM_cert
from typing import Any

import pytest
import quorate
from conftest import SCHEMA
from kit import free_addresses, in_parallel, run, self_signed
from quorate import exdb
from quorate._exdb import runtime


@pytest.fixture(autouse=True)
def _runtime(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runtime, "opened", {})
    monkeypatch.setattr(runtime, "chosen", runtime.Runtime(False, False, True))


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Self-signed certificates ``a`` and ``b``, and ``both`` in one file."""
    folder = tmp_path_factory.mktemp("certificates")
    for name in "ab":
        self_signed(folder / f"{name}.pem", folder / f"{name}.key")
    for name, parts in {"both": ("a.pem", "b.pem"), "whole": ("a.key", "a.pem")}.items():
        (folder / f"{name}.pem").write_text("".join((folder / it).read_text() for it in parts))
    return folder


def ssl(files: Path, name: str, **more: Any) -> dict[str, Any]:
    return {"cert_file_pem": files / f"{name}.pem", "pkey_file_pem": files / f"{name}.key", **more}


def params(addresses: list[str], node: int = 0, **given: Any) -> exdb.ClusterParams:
    nodes = [exdb.ClusterNodeParams(address) for address in addresses]
    return exdb.ClusterParams(**{"nodeId": node, "nwtype": "TCP", "nodes": nodes, **given})


def opened(cluster: exdb.ClusterParams) -> exdb.Database:
    name = f"node{cluster.nodeId}"
    return exdb.open_database(name, exdb.load_dictionary(SCHEMA), clusterParams=cluster)


SOCKETS = (
    "connectInterval", "socketSendBuf", "socketRecvBuf", "keepAliveTime", "keepAliveProbes",
    "socketDomain", "compressionLevel",
)  # fmt: skip
SIZES = "conn_pool_factor", "sync_msg_objects", "sync_msg_size", "clusterSendBuf", "clusterRecvBuf"


@pytest.mark.parametrize("value", [0, 1, 1 << 20, 1 << 40])
def test_every_size_opens_a_cluster(value: int, caplog: pytest.LogCaptureFixture) -> None:
    network: dict[str, Any] = {**dict.fromkeys(SOCKETS, value), "ssl_params": None}
    window = exdb.ClusterWindow(value, value, value)
    mask = exdb.MCO_CLUSTER_MODE_EARLY_DATA_SEND
    sizes: dict[str, Any] = dict.fromkeys(SIZES, value)
    cluster = params(free_addresses(1), nwparams=network, window=window, mode_mask=mask, **sizes)
    opened(cluster).close()
    assert (f"clusterSendBuf is {value}" in caplog.text) == (value != 0)


def test_a_quorum_callback_without_a_result_makes_no_objection() -> None:
    asked: list[list[int]] = []
    addresses = free_addresses(2)
    nodes = [params(addresses, node, quorumCallback=asked.append) for node in range(2)]
    for db in in_parallel(opened, nodes):
        db.close()
    assert asked
    for node in nodes:
        node.nwparams, node.quorumCallback = {"connectTimeout": 1000}, lambda _: False
    with pytest.raises(quorate.OpenError):
        in_parallel(opened, nodes)


def test_attributes_count_when_the_database_is_opened() -> None:
    cluster = params(free_addresses(1))
    cluster.nodeId = 7
    with pytest.raises(exdb.ParameterError, match="nodeId is 7"):
        opened(cluster)


def test_errors_use_the_programs_names(files: Path) -> None:
    cases: list[tuple[dict[str, Any], str]] = [
        ({"clusterRecvBuf": -1}, "clusterRecvBuf must be .* not -1"),
        ({"nwparams": {"connectTimeout": "5s"}}, "connectTimeout must be .* not '5s'"),
        ({"nwtype": "UDP"}, 'invalid nwtype "UDP"'),
        ({"mode_mask": 64}, "MCO_CLUSTER_MODE_DEBUG_OUTPUT"),
        ({"nwparams": {"ssl_params": ssl(files, "none")}}, "none.pem"),
    ]
    for given, words in cases:
        with pytest.raises(exdb.ParameterError, match=words):
            opened(params(free_addresses(1), **given))


def test_beyond_loopback_unverified_tls_needs_permission(files: Path) -> None:
    network = {"ssl_params": ssl(files, "a", verify_mode=exdb.MCO_SSL_VERIFY_NONE)}
    with pytest.raises(exdb.ParameterError, match=r"nwparams\['insecure'\]"):
        opened(params(["node.invalid:1"], nwparams=network))


def form(*each: dict[str, Any], limit_ms: int = 60_000) -> None:
    """Opens a node for each ``ssl_params``, and commits on the first."""
    addresses = free_addresses(len(each))

    def start(node: int) -> tuple[exdb.Database, exdb.Connection, threading.Thread]:
        network = {"ssl_params": each[node], "connectTimeout": limit_ms}
        db = opened(params(addresses, node, nwparams=network))
        con = db.connect()
        listener = threading.Thread(target=con.listen, daemon=True)
        listener.start()
        return db, con, listener

    nodes = in_parallel(start, range(len(each)))
    with nodes[0][0].connect() as con:
        con.startTransaction()
        con.new("Line").text = "shared"
        con.commit()
    in_parallel(lambda node: node[1].stop(), nodes)
    for db, con, listener in nodes:
        listener.join()
        con.close()
        db.close()


def test_nodes_share_one_certificate(files: Path, caplog: pytest.LogCaptureFixture) -> None:
    mode = exdb.MCO_SSL_VERIFY_PEER | exdb.MCO_SSL_VERIFY_FAIL_IF_NO_PEER_CERT
    rest = {"cipher_list": "HIGH", "max_cert_list": 102400, "options": 4, "tmp_dh": None}
    form(ssl(files, "a", verify_mode=mode, **rest), {"cert_file_pem": files / "whole.pem"})
    assert "only nodes with the same cert_file_pem" in caplog.text


def test_nodes_list_their_self_signed_certificates(files: Path) -> None:
    form(*(ssl(files, name, ca_file_pem=files / "both.pem") for name in "ab"))


@pytest.mark.parametrize("order", [1, -1])
def test_a_node_with_another_certificate_stays_out(files: Path, order: int) -> None:
    """The stranger trusts the node, so only the node's own check can keep it out."""
    pair = ssl(files, "a"), ssl(files, "b", ca_file_pem=files / "both.pem")
    with pytest.raises(quorate.OpenError):
        form(*pair[::order], limit_ms=1500)


def test_a_certificate_of_version_1_is_refused_by_its_own_name(tmp_path: Path) -> None:
    self_signed(tmp_path / "new.der", tmp_path / "KEY.pem", "-outform", "DER")
    # Newer versions of openssl make only v3, so the version is cut out.
    der = (tmp_path / "new.der").read_bytes()
    old = der.replace(bytes.fromhex("a003020102"), b"", 1)
    (tmp_path / "CERT.pem").write_text(DER_cert_to_PEM_cert(old))
    given = {"cert_file_pem": tmp_path / "CERT.pem", "pkey_file_pem": tmp_path / "KEY.pem"}
    with pytest.raises(quorate.ParameterError, match=r"cert_file_pem holds an X\.509 v1") as raised:
        form(given)
    assert "ca_file_pem" not in str(raised.value)
    run(*str(raised.value).split("`")[1].split(), cwd=tmp_path, check=True)
    form(given, given)


def test_verification_is_off_only_on_request(files: Path, caplog: pytest.LogCaptureFixture) -> None:
    form(*(ssl(files, name, verify_mode=0) for name in "ab"))
    assert "nodes are not authenticated" in caplog.text


def test_the_arbiter_is_a_key_of_nwparams() -> None:
    addresses = free_addresses(1)
    with pytest.raises(quorate.ParameterError, match="invalid arbiter address .* a node has this"):
        opened(params(addresses, nwparams={"arbiter": addresses[0]}))
