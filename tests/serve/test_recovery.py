"""`recover` and a restore use what the running nodes know, and a damaged log keeps its start."""

import shutil

from kit import until
from nodes import Site
from test_serve import single
from test_slips import FILL, await_problem, problems, restart, rows
from test_torn_logs import WORD, tear


def test_a_single_node_names_its_damaged_log_and_recovers_up_to_the_damage(site: Site) -> None:
    site.quorate("key", "new", "key")
    node = single(site, "--key-file", "key")
    site.quorate(*FILL)
    site.quorate("query", "INSERT INTO t VALUES (2)")
    node.stop()
    [file] = [it for it in node.folder.glob("log/*.log") if any(it.read_bytes())]
    with file.open("r+b") as log:
        log.truncate(file.stat().st_size - 4096)
    for _ in range(2):
        node.kill()
        node.start()
        until(lambda: "problems" in site.status())
        await_problem(site, "set_aside", str(node.folder / "log.damaged-1"))
        await_problem(site, "no_quorum", "node 0 may have lost log entries")
    site.quorate("recover", "--from", node.address, "--yes")
    node.wait_until_ready()
    assert rows(site) == ["1", "2"]
    assert not problems(site, "set_aside")


def test_a_damaged_write_ends_what_recover_keeps(site: Site) -> None:
    node = single(site)
    site.quorate("query", "CREATE TABLE t (x TEXT)", "INSERT INTO t VALUES ('first')")
    for text in WORD, "later", "latest":
        site.quorate("query", f"INSERT INTO t VALUES ('{text}')")
    node.stop()
    tear(node)
    node.start()
    until(lambda: site.attempt("recover", "--from", node.address, "--yes").returncode == 0)
    node.wait_until_ready()
    assert rows(site) == ["first"]


def test_a_restore_warns_if_it_joins_an_earlier_restore_of_its_backup(site: Site) -> None:
    site.quorate(*FILL, "--db", "source")
    site.quorate("backup", "save", "source", "saved")
    nodes = site.cluster("--restore", "saved")
    assert not any("was not restored" in node.logged() for node in nodes)
    site.quorate("query", "INSERT INTO t VALUES (2)")
    nodes[0].stop()
    shutil.rmtree(nodes[0].folder)
    restart(nodes[0])
    assert "began with the same backup earlier" in nodes[0].logged()


def test_a_write_at_a_node_that_started_without_a_quorum_says_so(site: Site) -> None:
    nodes = site.cluster()
    site.quorate(*FILL)
    for node in nodes:
        node.stop()
    nodes[0].start()
    until(lambda: "problems" in site.status())
    refusal = site.refusal("query", "--timeout", "2", "INSERT INTO t VALUES (2)")
    assert "not committed: node 0 has no quorum" in refusal
