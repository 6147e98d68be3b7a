"""The status of a cluster, the health of a node, and the server of both."""

from __future__ import annotations

import asyncio
import json
import socket
from http.client import HTTPConnection
from pathlib import Path

import pytest
import quorate
from kit import LIMIT, free_port, run_python, when
from quorate import aio
from quorate.options import TlsOptions
from quorate.status import Status
from quorate.testing import LocalCluster

SCHEMA = "declare database notes; class Note { string text; list; };"


def get(address: str, path: str, host: str | None = None) -> tuple[int, str]:
    connection = HTTPConnection(address, timeout=60)
    try:
        connection.request("GET", path, headers={"Host": host} if host else {})
        reply = connection.getresponse()
        return reply.status, reply.read().decode()
    finally:
        connection.close()


def is_free(address: str) -> bool:
    host, port = address.rsplit(":", 1)
    try:
        socket.create_server((host, int(port))).close()
    except OSError:
        return False
    return True


def test_one_node_tells_the_health_of_all_and_names_a_lost_one() -> None:
    def is_well(status: Status) -> bool:
        others = status["members"][1:]
        has_heard = all(one["health"] and one["round_trip"] is not None for one in others)
        is_calm = status["can_lose"] == 1 and not status["problems"]
        return has_heard and is_calm and all(one["lag"] == 0 for one in others)

    with LocalCluster(3, SCHEMA) as cluster:
        status = when(cluster[0].status, is_well)
        for member in status["members"]:
            assert member["health"] is not None
            assert member["health"]["name"] == cluster[member["node_id"]].name
            assert member["health"]["storage"] == "memory"
        assert status["members"][0]["round_trip"] is None
        cluster.kill(2)
        lost = ("down", 2)
        status = when(
            cluster[0].status,
            lambda now: (
                now["can_lose"] == 0
                and lost in [(one["kind"], one["node_id"]) for one in now["problems"]]
            ),
        )
        assert any("node 2" in problem["text"] for problem in status["problems"])


def test_the_status_has_guests_and_the_days_left_on_certificates(tmp_path: Path) -> None:
    def tls(owner: str) -> TlsOptions:
        pem, key = tmp_path / f"{owner}.pem", tmp_path / f"{owner}.key"
        return {"cert_file_pem": pem, "pkey_file_pem": key, "ca_file_pem": tmp_path / "ca.pem"}

    for words in "ca .", "node . 0 --days 12", "operator .":
        run_python("-m", "quorate", "cert", *words.split(), cwd=tmp_path, check=True)
    address = f"127.0.0.1:{free_port()}"
    cluster = quorate.Cluster(0, [address], tls=tls("node-0"))
    with (
        quorate.open("notes", SCHEMA, cluster=cluster) as db,
        quorate.visit(address, tls=tls("operator"), timeout=LIMIT),
    ):
        status = when(db.status, lambda now: now["guests"])
        assert [(it["node_id"], it["role"]) for it in status["guests"]] == [(0, "operator")]
        assert [it["kind"] for it in status["problems"]] == ["certificate"]
        own, ca = db.health()["certificates"]
        assert (own["kind"], ca["kind"]) == ("node", "ca") and own["days_left"] in (11, 12)


def test_a_database_alone_has_a_health_and_no_status(tmp_path: Path) -> None:
    with quorate.open("notes", SCHEMA, durable=tmp_path / "notes") as db:
        db.run(lambda tx: tx.Note.insert(text="one"))
        health = db.health()
        assert db.status() is None
        assert (health["storage"], health["ready"], health["commits"]) == ("ok", True, 1)
        assert (health["index"], health["problems"]) == (db.index, [])
        assert health["version"] == quorate.__version__
        assert 0 < health["used_bytes"] < health["allowed_bytes"]
    with pytest.raises(quorate.ClosedError):
        db.health()


def test_the_status_page_is_served_until_the_database_is_closed() -> None:
    with quorate.open("notes", SCHEMA) as db:
        address = db.serve_status("127.0.0.1:0", host_names="notes.example").address
        code, metrics = get(address, "/metrics")  # the program has dropped the server by now
        assert code == 200 and "quorate_" in metrics
        assert json.loads(get(address, "/health", "notes.example")[1])["database"] == "notes"
        assert get(address, "/health", "other.example")[0] >= 400
        with pytest.raises(OSError, match="free HOST:PORT"):
            db.serve_status(address)
        with db.serve_status("127.0.0.1:0") as second:
            assert second.url == f"http://{second.address}/"
        assert is_free(second.address) and not is_free(address)
    assert is_free(address)
    with pytest.raises(quorate.ClosedError):
        db.serve_status("127.0.0.1:0")


def test_asyncio_programs_have_health_and_page_too() -> None:
    async def main() -> None:
        async with await aio.open("notes", SCHEMA) as db:
            server = await db.serve_status("127.0.0.1:0")
            assert db.health()["name"] == "notes"
            assert get(server.address, "/")[0] == 200

    asyncio.run(main())
