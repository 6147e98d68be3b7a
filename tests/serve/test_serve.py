"""`quorate serve` as a process: its settings, signals, log and timers, and SQL from outside."""

import json
import os
import signal
import socket
import subprocess

from kit import LIMIT, until, when
from servers import quorate_command


def single(site, *more):
    node = site.node()
    node.arguments += ["--listen", node.address, *more]
    node.start()
    node.wait_until_ready()
    site.environment.setdefault("QUORATE_NODE", node.address)
    return node


def test_a_wrong_file_names_the_line_and_the_nearest_key_and_changes_nothing(site):
    (site.folder / "node.toml").write_text('folder = "data"\n\nbackup_foldr = "b"\n')
    ended = site.attempt("serve", "node.toml")
    assert ended.returncode == 2
    assert all(part in ended.stderr for part in ("3: ", "backup_foldr", "backup_folder"))
    assert os.listdir(site.folder) == ["node.toml"]


def test_one_node_grows_to_three_and_a_leader_hands_over_when_it_is_stopped(site):
    first = single(site)
    site.quorate("query", "CREATE TABLE t (x INTEGER)", "INSERT INTO t VALUES (1)")
    nodes = [first, *(single(site, "--join", first.address) for _ in range(2))]
    leader = nodes[when(site.status, lambda status: status["can_lose"] == 1)["leader"]]
    until(lambda: "would start a second cluster" in first.logged())
    for _ in range(2):  # a script may run twice
        site.quorate("member", "rank", 2, 1)
    assert "nothing was changed" in site.refusal("member", "add", "a" * 70_000)
    leader.stop()
    assert "leadership was transferred to node" in leader.logged()
    site.quorate("query", "--node", nodes[leader.myid - 1].address, "INSERT INTO t VALUES (2)")
    leader.start()
    leader.wait_until_ready()
    assert site.quorate("query", "--csv", "SELECT sum(x) s FROM t") == "s\n3\n"
    site.quorate("member", "remove", 2)
    assert nodes[2].ended() == 3


def test_tables_are_made_and_altered_from_outside_and_the_log_names_the_caller(site):
    nodes = site.cluster("--log-format", "json")
    script = """
        CREATE TABLE "old items" (id INTEGER PRIMARY KEY, name TEXT, junk TEXT);
        INSERT INTO "old items" (name) VALUES ('tea'), ('tea');
        ALTER TABLE "old items" ADD COLUMN price REAL DEFAULT 2.5;
        ALTER TABLE "old items" DROP COLUMN junk;
        ALTER TABLE "old items" RENAME TO items;
        CREATE INDEX by_name ON items (name);
        CREATE TABLE copy AS SELECT * FROM items;
        BEGIN; CREATE TABLE undone (x TEXT); ROLLBACK;
    """
    site.quorate("shell", input=script)
    assert "two records" in site.refusal("query", "CREATE UNIQUE INDEX one ON items (name)")
    assert "no such table" in site.refusal("query", "SELECT * FROM undone")
    copy = site.quorate("query", "--node", nodes[2].address, "--csv", "SELECT * FROM copy")
    assert copy == "id,name,price\n1,tea,2.5\n2,tea,2.5\n"
    nodes[0].stop()
    lines = [json.loads(line) for line in nodes[0].logged().splitlines()]
    named = [line for line in lines if line.get("caller") == "the cluster's secret"]
    changes = [line["change"] for line in named if "change" in line]
    assert {"-old items.junk", "-old items +items", "+items.by_name", "-undone"} <= set(changes)


def test_sighup_takes_new_secrets_and_keeps_the_old_ones_after_a_mistake(site):
    for name in "nodes", "old", "new":
        (site.folder / name).write_text(f"the secret that is called {name}\n")
    settings = site.folder / "node.toml"
    settings.write_text('folder = "data"\nsecret_file = "nodes"\nreader_secret_file = "old"\n')
    node = single(site, settings)
    assert "role reader" in site.refusal("query", "CREATE TABLE t (x TEXT)", "--secret-file", "old")
    settings.write_text(settings.read_text().replace('"old"', '"missing"'))
    node.signal(signal.SIGHUP)
    until(lambda: "keeps its previous settings" in node.logged())
    site.quorate("query", "SELECT 1", "--secret-file", "old")
    settings.write_text(settings.read_text().replace('"missing"', '"new"'))
    node.signal(signal.SIGHUP)
    until(lambda: site.attempt("query", "SELECT 1", "--secret-file", "new").returncode == 0)
    site.refusal("status", "--secret-file", "old")


def test_a_waiting_node_answers_probes_and_systemd_and_ends_on_request(site):
    node, absent = site.node(), site.node()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{node.address}")
        systemd.settimeout(LIMIT)
        node.environment["NOTIFY_SOCKET"] = f"@{node.address}"
        node.start("--nodes", f"{node.address},{absent.address}", "--node-id", 0)
        ready = when(lambda: systemd.recv(4096).decode(), lambda told: "READY=1" in told)
        assert absent.address in ready
        assert (node.get("/")[0], node.get("/health")[0]) == (200, 503)
        node.stop()
        until(lambda: b"STOPPING=1" in systemd.recv(4096))


def test_a_node_that_its_peers_refuse_is_not_ready_and_takes_a_new_secret_on_sighup(site):
    for name in "right", "own":
        (site.folder / name).write_text(f"the secret that is called {name}\n")
    peer, node = site.node(), site.node()
    nodes = ("--nodes", f"{peer.address},{node.address}")
    peer.start(*nodes, "--node-id", 0, "--secret-file", "right")
    until(lambda: "waiting for node 1" in peer.logged())
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{node.address}")
        systemd.settimeout(LIMIT)
        node.environment["NOTIFY_SOCKET"] = f"@{node.address}"
        node.start(*nodes, "--node-id", 1, "--secret-file", "own")
        # The second warning comes long after a node that only waits would be ready.
        until(lambda: node.logged().count("the cluster is not ready") > 1)
        (site.folder / "own").write_text((site.folder / "right").read_text())
        node.signal(signal.SIGHUP)
        assert b"serves" in when(lambda: systemd.recv(4096), lambda told: b"READY=1" in told)


def test_a_node_that_is_only_dialled_is_not_ready_with_a_certificate_of_another_ca(site):
    for folder in "right", "other":
        site.quorate("cert", "ca", folder)
        site.quorate("cert", "node", folder, 0, 1)
    node, peer = site.node(), site.node()
    nodes = ("--nodes", f"{node.address},{peer.address}")
    peer.start(*nodes, "--node-id", 1, "--tls", "right")
    until(lambda: "waiting for node 0" in peer.logged())
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{node.address}")
        systemd.settimeout(LIMIT)
        node.environment["NOTIFY_SOCKET"] = f"@{node.address}"
        node.start(*nodes, "--node-id", 0, "--tls", "other")

        def warns_again_while_it_is_probed():
            host, port = node.address.split(":")
            socket.create_connection((host, int(port))).close()  # as a load balancer does
            return node.logged().count("the cluster is not ready") > 1

        until(warns_again_while_it_is_probed, despite=ConnectionError)
        node.signal(signal.SIGTERM)
        while b"STOPPING=1" not in (told := systemd.recv(4096)):
            assert b"READY=1" not in told


def test_a_needed_node_is_removed_only_by_force_and_says_that_its_stop_takes_the_quorum(site):
    nodes = site.cluster()
    when(site.status, lambda status: status["can_lose"] == 1)
    nodes[2].stop()
    assert "breaks the quorum" not in nodes[2].logged()
    when(site.status, lambda status: status["can_lose"] == 0)
    for slip in ("remove", 1), ("rank", 1, 0):
        assert "--force" in site.refusal("member", *slip)
    site.attempt("member", "remove", 1, "--force", "--timeout", 1)
    when(site.status, lambda status: status["members"][1]["wanted_rank"] == 0)
    until(lambda: [node.get("/health")[0] for node in nodes[:2]] == [200, 200])
    nodes[1].stop()
    assert "breaks the quorum" in nodes[1].logged()


def test_a_log_that_nobody_reads_holds_nothing_up(site):
    node = site.node()
    file, node.log = node.log, site.folder / "pipe"
    os.mkfifo(node.log)
    with open(os.open(node.log, os.O_RDWR | os.O_NONBLOCK), "wb", buffering=0) as pipe:
        while pipe.write(b"x" * 4096):
            pass
        node.start("--nodes", node.address, "--log-level", "debug")
        node.log = file
        node.wait_until_ready()
        site.quorate("query", "--node", node.address, "CREATE TABLE t (x TEXT)")
        node.stop()


def test_backups_come_on_a_timer_and_through_a_pipe_and_restore_another_list(site):
    node = single(site, "--backup-folder", "kept", "--backup-interval", "1s", "--backup-keep", 2)
    site.quorate("query", "CREATE TABLE t (x INTEGER)", "INSERT INTO t VALUES (7)")
    backup = [quorate_command(), "backup", "-"]
    (site.folder / "piped").write_bytes(subprocess.check_output(backup, env=site.environment))
    before = node.logged().count("a backup was written")
    until(lambda: node.logged().count("a backup was written") >= before + 3)
    assert "quorate_last_backup_timestamp_seconds 1" in node.get("/metrics")[1]
    node.stop()
    _, newest = sorted((site.folder / "kept").iterdir())
    assert site.quorate("backup", "verify", newest) == site.quorate("backup", "verify", "piped")
    (site.folder / "cut").write_bytes(newest.read_bytes()[:-20])
    assert site.attempt("serve", "--listen", node.address, "--restore", "cut").returncode == 2
    nodes = site.cluster("--restore", "piped")
    assert "{0: 1, 1: 1, 2: 1}" in nodes[0].logged().partition("the node serves")[0]
    site.quorate("query", "INSERT INTO t VALUES (1)")
    for each in nodes:
        each.kill()
    for each in nodes:  # as a supervisor does, with the same arguments
        each.start()
    nodes[0].wait_until_ready()
    assert site.quorate("query", "--csv", "SELECT sum(x) s FROM t") == "s\n8\n"


def test_a_renewed_certificate_keeps_its_rights(site):
    site.quorate("cert", "ca", "certs")
    user = ["cert", "user", "certs", "ann", "--classes", "t,Größe 1", "--role"]
    assert "only to the role reader" in site.refusal(*user, "writer")
    site.refusal("cert", "user", "certs", "../ann", "--role", "reader")
    site.quorate(*user, "reader")
    assert "nothing was renewed" in site.refusal("cert", "renew", "certs", "ann", "ca")
    old = site.quorate("cert", "show", "certs/ann.pem").splitlines()
    site.quorate("cert", "renew", "certs", "ann", "--days", 700)
    new = site.quorate("cert", "show", "certs/ann.pem").splitlines()
    assert old[:2] == new[:2] == ["name    ann", "role    reader of t, Größe 1"]
    assert old[2] != new[2] and old[3] < new[3]
    assert (site.folder / "certs/ann.key").stat().st_mode & 0o077 == 0


def test_a_backup_outlives_the_renewals_of_the_key_that_encrypted_it(site):
    site.quorate("cert", "ca", "certs")
    site.quorate("cert", "node", "certs", 0)
    site.quorate("cert", "operator", "certs")
    key, old = ["--key-file", "certs/node-0.key"], (site.folder / "certs/node-0.key").read_text()
    single(site)
    site.quorate("backup", *key, "full.backup")
    for _ in range(2):
        site.quorate("cert", "renew", "certs", "node-0", "operator")
        site.quorate("backup", "verify", *key, "full.backup")
    site.refusal("backup", "verify", "--key-file", "certs/operator.key", "full.backup")
    kept = site.folder / "certs/replaced/node-0.key.1"
    assert kept.read_text() == old and kept.stat().st_mode & 0o077 == 0


def test_a_node_that_was_killed_right_after_a_revocation_gives_that_reader_nothing(site):
    site.quorate("cert", "ca", "certs")
    site.quorate("cert", "node", "certs", 0, 1, 2)
    site.quorate("cert", "operator", "certs")
    site.quorate("cert", "user", "certs", "ann", "--role", "reader")
    operator, ann = (
        ["--ca", "certs/ca.pem", "--cert", f"certs/{name}.pem", "--key", f"certs/{name}.key"]
        for name in ("operator", "ann")
    )
    nodes = site.cluster("--tls", "certs")
    site.quorate("backup", "before", *ann)
    site.quorate("cert", "revoke", "certs/ann.pem", *operator)
    for node in nodes:
        node.kill()
    nodes[0].start()
    until(lambda: site.attempt("backup", "saved", *operator).returncode == 0)
    site.refusal("backup", "stolen", *ann)
