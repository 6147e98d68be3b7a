"""What a node does beside commits: it reports when that fails, and leaves them their resources."""

import json
import signal
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from kit import LIMIT, run, until, when
from nodes import Node, Site
from servers import quorate_command
from test_serve import single
from test_slips import await_problem, restart

TIMER = "--backup-interval", "1s", "--backup-folder"


def numbers(count: int) -> str:
    return f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count})"


def metric(node: Node, name: str) -> float:
    lines = node.get("/metrics")[1].splitlines()
    return sum(float(it.split()[-1]) for it in lines if it.startswith(f"quorate_{name} "))


def passes_check(site: Site) -> bool:
    return site.attempt("status", "--check").returncode == 0


def test_a_failing_backup_is_a_problem_on_all_nodes_until_one_is_written(site: Site) -> None:
    last = site.cluster()[2]
    assert "last backup: none known\nencryption at rest: off" in site.quorate("status")
    last.stop()
    (site.folder / "disk").write_text("")
    restart(last, *TIMER, "disk/backups")
    await_problem(site, "backup", "node 2 did not write its last scheduled backup")
    assert not passes_check(site)
    until(lambda: metric(last, 'problems{kind="backup"}') == 1)
    assert "Check that backup_folder" in last.get("/health")[1]
    (site.folder / "disk").unlink()
    until(lambda: passes_check(site))
    assert " s ago" in site.quorate("status")
    assert json.loads(last.get("/status.json")[1])["own"]["last_backup_unix_ms"]


def test_a_backup_is_skipped_while_it_would_take_the_room_of_the_log(site: Site) -> None:
    node, disk = site.node(), site.folder / "disk"
    disk.mkdir()
    mount = f'mount -t tmpfs -o size=128m disk {disk} && exec "$@"'
    node.wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c", mount, "sh"]
    if run(*node.wrapper, "true").returncode != 0:
        pytest.skip("no disk can be mounted")
    node.arguments = ["--folder", disk / "data", "--status", node.status, "--listen", node.address]
    site.environment["QUORATE_NODE"] = node.address
    restart(node, *TIMER, disk / "backups", "--backup-keep", 1)
    assert node.process
    inside = Path(f"/proc/{node.process.pid}/root{disk}")
    until(lambda: list(inside.glob("backups/*.backup")))
    (inside / "ballast").write_bytes(bytes(70 << 20))
    await_problem(site, "backup", "the log and the checkpoints need")
    assert len(list(inside.glob("backups/*"))) == 1
    site.quorate("query", "CREATE TABLE t (x TEXT)")
    (inside / "ballast").unlink()
    until(lambda: passes_check(site))


def test_a_rolling_encryption_passes_the_check_and_names_the_nodes_that_are_left(
    site: Site,
) -> None:
    site.quorate("key", "new", "key")
    nodes = site.cluster()
    for node in nodes:
        node.stop()
        site.quorate("key", "change", node.folder, "--to", "key")
        restart(node, "--key-file", "key")
        until(lambda: passes_check(site))
        wanted = [it.myid <= node.myid for it in nodes]
        when(
            lambda: [(it["health"] or {}).get("encrypted") for it in site.status()["members"]],
            wanted.__eq__,
        )
        screen = site.quorate("status")
        assert f"encryption of node {node.myid}: on, key " in screen
        assert screen.count("stores its data unencrypted") == wanted.count(False)
        assert [metric(it, "encrypted") for it in nodes] == wanted
    assert nodes[2].logged().count("stores its data unencrypted") == 1


@pytest.mark.parametrize("ending", [signal.SIGTERM, signal.SIGKILL])
def test_a_killed_import_leaves_no_file_and_no_page(site: Site, ending: signal.Signals) -> None:
    node = single(site)
    with closing(sqlite3.connect(site.folder / "big.db")) as source:
        source.execute(f"CREATE TABLE t AS {numbers(1_500)} SELECT randomblob(100000) FROM n")

    def pages() -> float:
        return metric(node, 'records{class="quorate_sqlite_page"}')

    words = [quorate_command(), "sqlite", "import", "big.db"]
    with subprocess.Popen(words, cwd=site.folder, env=site.environment) as importer:
        until(pages)
        importer.send_signal(ending)
        assert importer.wait(LIMIT) == -ending
    assert site.quorate("sqlite", "list") == ""
    until(lambda: not pages(), seconds=5 if ending == signal.SIGTERM else 45 + LIMIT)
    node.stop()
