"""An operator's slips: the status names each while the node runs, and the last copy is kept."""

import os
import shutil
import signal
from pathlib import Path

import pytest

from kit import until, when
from test_serve import single

FILL = "query", "CREATE TABLE t (x INTEGER)", "INSERT INTO t VALUES (1)"


def rows(site, *source):
    return site.quorate("query", *source, "--csv", "SELECT x FROM t").split()[1:]


def problems(site, kind, *more):
    return " ".join(it["text"] for it in site.status(*more)["problems"] if it["kind"] == kind)


def await_problem(site, kind, words, *more):
    when(lambda: problems(site, kind, *more), lambda text: words in text)


def restart(node, *more):
    node.start(*more)
    node.wait_until_ready()


def empty_the_log(folder):
    for file in folder.glob("log/*.log"):
        file.write_bytes(b"")


@pytest.mark.parametrize("slip", [shutil.rmtree, empty_the_log])
def test_a_node_without_its_files_reports_it_and_saves_its_data(site, slip):
    node = single(site)
    site.quorate(*FILL)
    slip(node.folder)
    await_problem(site, "storage", "deleted or replaced")
    node.signal(signal.SIGTERM)
    node.ended()
    assert rows(site, "--db", *node.folder.glob("rescued-*.backup")) == ["1"]


def test_a_moved_folder_and_a_replaced_key_are_problems_until_they_are_back(site):
    site.quorate("key", "new", "key")
    node = single(site, "--key-file", "key")
    site.quorate(*FILL)
    for folder in node.folder, node.folder / "checkpoint-1":
        moved = folder.rename(site.folder / "moved")
        await_problem(site, "restart", f"{folder.name} was moved")
        moved.rename(folder)
    (node.folder / "node.json").write_text("")
    until((node.folder / "node.json").read_text)
    kept = (site.folder / "key").rename(site.folder / "kept")
    site.quorate("key", "new", "key")
    await_problem(site, "restart", "contains a different key")
    kept.replace(site.folder / "key")
    until(lambda: not problems(site, "restart"))
    node.stop()
    restart(node)
    assert rows(site) == ["1"]


def test_a_replaced_secret_is_a_problem(site):
    for name in "secret", "copy":
        (site.folder / name).write_text("the secret of this cluster")
    site.cluster("--secret-file", "secret")
    site.quorate(*FILL, "--secret-file", "copy")
    (site.folder / "secret").write_text("the secret of another cluster")
    await_problem(site, "restart", "former_secret_file", "--secret-file", "copy")


def test_a_schema_file_that_no_longer_fits_is_a_problem(site):
    schema, text = site.folder / "d.ddl", "declare database d; class t { %s; };"
    schema.write_text(text % "string x")
    single(site, "--schema", schema)
    site.quorate("query", "INSERT INTO t VALUES ('one')")
    schema.write_text(text % "double x")
    await_problem(site, "restart", "changed schema")
    schema.write_text(text % "string x; nullable double y")
    until(lambda: not problems(site, "restart"))


def test_the_key_of_a_certificate_encrypts_no_new_data(site):
    site.quorate("cert", "ca", "certs")
    site.quorate(*FILL, "--db", "plain")
    for command in [
        ("serve", "--folder", "node", "--listen", site.node().address, "--key-file"),
        (*FILL, "--db", "new", "--key-file"),
        ("key", "change", "plain", "--to"),
    ]:
        assert "PEM" in site.refusal(*command, "certs/ca.key")
    assert rows(site, "--db", "plain") == ["1"]
    site.quorate(*FILL, "--db", "new")


def test_a_first_node_without_its_folder_rejoins_the_nodes_that_grew_around_it(site):
    first = single(site)
    site.quorate(*FILL)
    for _ in range(2):
        single(site, "--join", first.address)
    until(lambda: site.status()["can_lose"] == 1)
    first.stop()
    shutil.rmtree(first.folder)
    restart(first)
    assert rows(site) == ["1"]


def test_an_interrupted_restore_begins_no_empty_cluster(site):
    site.quorate(*FILL, "--db", "source")
    site.quorate("backup", "save", "source", "saved")
    first, second = site.node(), site.node()
    for node in first, second:
        node.arguments += ["--nodes", f"{first.address},{second.address}", "--node-id", node.myid]
    first.start("--restore", "saved")
    until(lambda: "the backup is loaded" in first.logged())
    first.kill()
    second.start()
    first.start()
    until(lambda: "its restore was interrupted" in first.logged())
    first.kill()
    restart(first, "--restore", "saved")
    assert rows(site, "--node", first.address) == ["1"]


def test_a_node_that_returns_after_recover_keeps_its_newer_commits_encrypted(site):
    site.quorate("key", "new", "key")
    key = "--key-file", "key"
    first, second, behind = site.cluster(*key)
    site.quorate(*FILL)
    behind.stop()
    site.quorate("query", "INSERT INTO t VALUES (2)")
    first.kill()
    second.kill()
    behind.start()
    until(lambda: site.attempt("recover", "--node", behind.address, "--yes").returncode == 0)
    restart(first)
    await_problem(site, "set_aside", "before-recovery")
    site.quorate("backup", "save", *first.folder.glob("before-recovery-*"), "saved", *key)
    assert rows(site, "--db", "saved", *key) == ["1", "2"]
    assert "key" in site.refusal("query", "--db", "saved", "SELECT 1")


def test_an_import_keeps_addresses_and_quotes_and_refuses_rows_that_would_expire(site):
    (site.folder / "d.ddl").write_text("""declare database d;
        class Route { uint4 net; uint1 bits; string note; prefix<net, bits> by_net; };
        class Lease { string note; datetime until; expires<until>; };""")
    site.quorate("query", "--db", "d", "--schema", "d.ddl", "SELECT 1")
    (site.folder / "Route.tsv").write_text('net\tbits\tnote\n1.128.128.128\t32\t"old" one\n')
    site.quorate("import", "--db", "d", "Route.tsv")
    query = "SELECT note FROM Route WHERE net = '1.128.128.128'"
    assert '"old" one' in site.quorate("query", "--db", "d", query)
    (site.folder / "Lease.csv").write_text("note\nsoon\n")
    assert "has no column until" in site.refusal("import", "--db", "d", "Lease.csv")
    site.quorate("query", "--db", "copy", input=site.quorate("query", "--db", "d", ".dump"))
    assert "of the database d\n" in site.quorate("query", "--db", "copy", ".dump")


def test_the_check_warns_of_more_memory_than_the_machine_has(site):
    check = "serve", "--check", "--folder", "node", "--memory"
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    assert machine >= 32 << 30 or "may kill" in site.quorate(*check, "32GiB")
    assert "may kill" not in site.quorate(*check, "64MiB")


def test_a_node_whose_clock_is_late_waits_for_its_certificate_to_begin(site):
    site.quorate("cert", "ca", "certs")
    site.quorate("cert", "node", "certs", 0)
    node, clock = site.node(), site.folder / "clock"
    clock.write_text("-30d")
    node.environment = node.environment | {
        "LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
        "FAKETIME_TIMESTAMP_FILE": str(clock),
        "FAKETIME_CACHE_DURATION": "1",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }
    node.start("--listen", node.address, "--tls", "certs")
    when(node.logged, lambda log: "Check this machine's clock" in log)
    clock.write_text("+0")
    node.wait_until_ready()
