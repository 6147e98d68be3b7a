"""`quorate arbiter` as a process: its flags, its status port, signals and kills."""

import json
import re
import signal
import socket
import time
from contextlib import closing
from pathlib import Path

import pytest

from arbiters import Arbiter, Caller, RefusedError
from kit import LIMIT, until
from nodes import Site

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/command.md"
SECRET = b"the secret of the nodes"
LONE = "quorate-pair cluster=ab generation=3.17 alone=1@cd beat=4 <b>"
BOTH = "quorate-pair cluster=ef generation=3.18 alone=nobody"


def started(site: Site) -> Arbiter:
    (site.folder / "secret").write_bytes(SECRET + b"\n")
    arbiter = Arbiter(site)
    arbiter.arguments += ["--secret-file", "secret"]
    arbiter.start()
    arbiter.wait_until_ready()
    return arbiter


def test_the_status_port_shows_pairs_and_trouble_with_the_disk(site: Site) -> None:
    arbiter = started(site)
    with closing(Caller(arbiter.address, SECRET)) as node:
        assert [node.swap(2, "", BOTH), node.swap(1, "", LONE)] == [BOTH, LONE]
        text = arbiter.get("/status.json")[1]
        lone, both = json.loads(text)["pairs"]
        assert (lone["id"], lone["record"], lone["alone"]) == (f"{1:032x}", LONE, 1)
        assert (len(lone["connected"]), both["connected"], both["alone"]) == (1, [], None)
        assert "<" not in text and f"node 1   {LONE}" in arbiter.get("/")[1]
        (arbiter.folder / "unfinished").mkdir()  # no new file can be made
        with pytest.raises(RefusedError, match="cannot write"):
            node.swap(1, LONE, BOTH)
        assert (node.read(1), arbiter.get("/health")[0]) == (LONE, 503)
        metrics = dict(re.findall(r"(?m)^quorate_arbiter_(\w+) (\d+)$", arbiter.get("/metrics")[1]))
        assert metrics == dict.fromkeys(metrics, "1") | {
            "pairs": "2",
            "swaps_total": "2",
            "mismatched_swaps_total": "0",
            "refused_connections_total": "0",
        }
        assert len(metrics) == 9 and all(f"`{name}`" in PAGE.read_text() for name in metrics)
        (arbiter.folder / "unfinished").rmdir()
        assert node.swap(1, LONE, BOTH) == BOTH and arbiter.get("/health")[0] == 200
    arbiter.stop()


def test_no_kill_takes_a_record_back(site: Site) -> None:
    arbiter, record = started(site), ""
    for cycle in range(8):
        with closing(Caller(arbiter.address, SECRET)) as node:
            found = node.read(1)
            assert found in (record, f"{record}+")
            record = node.swap(1, found, str(cycle))
            node.ask(1, record, f"{record}+")
            time.sleep(cycle * 0.0004)  # each kill meets another step of the write
            arbiter.kill()
        arbiter.start()
        arbiter.wait_until_ready()
    assert record == "7" and "discarded all records" not in arbiter.logged()


def test_sighup_replaces_the_secret_and_ends_older_connections(site: Site) -> None:
    arbiter = started(site)
    with closing(Caller(arbiter.address, SECRET)) as node:
        (site.folder / "secret").write_text("short")
        arbiter.signal(signal.SIGHUP)
        until(lambda: "keeps its previous settings" in arbiter.logged(), "the refusal")
        assert node.read(1) == ""
        (site.folder / "secret").write_bytes(SECRET.upper())
        arbiter.signal(signal.SIGHUP)
        assert node.socket.recv(1) == b""
    with pytest.raises(RefusedError, match="verdict 2"):
        Caller(arbiter.address, SECRET)
    Caller(arbiter.address, SECRET.upper()).close()


def test_the_certificate_of_the_command_serves_and_is_renewed(site: Site) -> None:
    for words in ["ca"], ["node", "0"], ["operator"], ["arbiter"], ["renew", "arbiter"]:
        site.quorate("cert", words[0], "certs", *words[1:])
    assert "role    arbiter" in site.quorate("cert", "show", "certs/arbiter.pem")
    arbiter, certs = Arbiter(site), site.folder / "certs"
    arbiter.start("--tls", certs)
    arbiter.wait_until_ready()
    with closing(Caller(arbiter.address, certs=certs)) as node:
        assert node.swap(1, "", BOTH) == BOTH
    with pytest.raises(RefusedError, match="verdict 3"):
        Caller(arbiter.address, certs=certs, name="operator")


def started_with_tls(site: Site) -> Arbiter:
    for words in ["ca"], ["node", "0"], ["arbiter"]:
        site.quorate("cert", words[0], "certs", *words[1:])
    arbiter = Arbiter(site)
    arbiter.start("--tls", "certs")
    arbiter.wait_until_ready()
    return arbiter


def test_a_certificate_that_a_new_connection_loads_ends_the_older_ones(site: Site) -> None:
    arbiter, certs = started_with_tls(site), site.folder / "certs"
    with closing(Caller(arbiter.address, certs=certs)) as older:
        site.quorate("cert", "renew", "certs", "arbiter")
        with closing(Caller(arbiter.address, certs=certs)) as newer:
            assert newer.read(1) == ""
        with pytest.raises(OSError):
            older.read(1)


def test_under_tls_a_check_of_the_port_is_no_refusal(site: Site) -> None:
    arbiter = started_with_tls(site)
    host, _, port = arbiter.address.rpartition(":")
    for refusals, said in enumerate([b"", b"GET / HTTP/1.0\r\n" * 10_000]):
        with socket.create_connection((host, int(port)), LIMIT) as caller:
            caller.sendall(said)
            caller.shutdown(socket.SHUT_WR)
            assert caller.recv(1) == (b"\x15" if said else b""), "an alert, or only the end"
        Caller(arbiter.address, certs=site.folder / "certs").close()  # the count is made by now
        assert f"refused_connections_total {refusals}\n" in arbiter.get("/metrics")[1]


def test_slips_are_refused_with_their_remedy(site: Site) -> None:
    arbiter, free = started(site), Arbiter(site).address
    site.quorate("cert", "ca", "certs")
    (site.folder / "data/log").mkdir(parents=True)
    for status, part, listen, folder, *more in [
        ("2", "beyond loopback", arbiter.address.replace("127.0.0.1", "0.0.0.0"), "new"),
        ("2", "is not an address", "7100", "new"),
        ("2", "quorate cert arbiter", free, "new", "--tls", "certs"),
        ("2", "no effect without tls", free, "new", "--cipher-list", "x"),
        ("2", "--secret-file", free, "new", "--secret-file", "missing"),
        ("1", "Use a free address", arbiter.address, "new", "--insecure"),
        ("1", "another arbiter uses it", free, str(arbiter.folder), "--insecure"),
        ("1", "it contains log", free, "data", "--insecure"),
    ]:
        ended = site.attempt("arbiter", "--listen", listen, "--folder", folder, *more)
        assert str(ended.returncode) == status and part in " ".join(ended.stderr.split()), ended
    assert not (site.folder / "new").exists() and not (site.folder / "data/lock").exists()
    assert "address of an arbiter" in site.refusal("status", "--node", arbiter.address)
    node = site.node()
    node.start("--nodes", f"{arbiter.address},{node.address}", "--node-id", "1")
    until(lambda: "address of an arbiter" in node.get("/health")[1], "why", despite=OSError)
