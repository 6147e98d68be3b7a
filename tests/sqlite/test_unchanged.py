"""Real applications under ``quorate sqlite run``, on two nodes, while the leader is killed."""

import json
import os
import sqlite3
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest
from served_cluster import ServedCluster

from conftest import SOURCES
from kit import LIMIT, Child, free_port, run, started, until

QUORATE = [sys.executable, "-m", "quorate"]


class Machines(ServedCluster):
    """Three nodes. The first two run an application, each in a folder of its own."""

    def under(self, node: int, *program: Any, flags: str = "") -> list[Any]:
        place = [] if "--node" in flags else ["--attach", "shop"]
        options = ["--strict", *place, *flags.split(), "--folder", self.files(node)]
        return [*QUORATE, "sqlite", "run", *options, "--", *program]

    def files(self, node: int) -> Path:
        (folder := self.folder / f"files{node}").mkdir(exist_ok=True)
        return folder

    def options(self, node: int) -> Any:
        return {"cwd": self.files(node), "env": self.environment(node)}

    def kill_leader(self) -> None:
        """The leader is on an application's machine. It is back after a new one was elected."""

        def leader(asked: int) -> Any:
            status = self.command("status", "--json", "--node", self.addresses[asked])
            return json.loads(status.stdout or "{}").get("leader")

        def transfer() -> bool:
            self.command("member", "transfer", "0", "--node", self.addresses[1])
            return bool(leader(1) == 0)

        until(transfer)
        self.processes[0].kill()
        until(lambda: leader(1) in (1, 2))
        self.start(0)

    def query(self, name: str, sql: str) -> list[Any]:
        """The answer, which is the same on all nodes."""
        answers = []
        for address in self.addresses:
            export = ["sqlite", "export", "--force", "--node", address, name, "exported"]
            until(lambda words=export: self.command(*words).returncode == 0)  # type: ignore[misc]
            answers.append(ask(self.folder / "exported", sql))
        assert answers[0] == answers[1] == answers[2]
        return answers[0]


@pytest.fixture
def machines() -> Iterator[Machines]:
    # Not under pytest's folder, which other users cannot enter.
    with tempfile.TemporaryDirectory() as folder, Machines(Path(folder), 3) as cluster:
        os.chmod(folder, 0o755)
        yield cluster


def ask(path: Path, sql: str) -> list[Any]:
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return [row[0] for row in connection.execute(sql)]


@contextmanager
def server(*command: Any, **options: Any) -> Iterator[Child]:
    """Ends by SIGTERM, so that it takes its workers along."""
    with Child(*command, stdout=None, **options) as child:
        try:
            yield child
        finally:
            child.terminate()
            child.wait(LIMIT)


GUESTBOOK = """<?php
$db = new PDO("sqlite:book.db", null, null, [PDO::ATTR_ERRMODE => PDO::ERRMODE_EXCEPTION]);
$db->exec("PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS entry (text UNIQUE)");
$db->prepare("INSERT INTO entry VALUES (?)")->execute([$_GET["text"]]);
if ($_GET["text"] == "last") copy("book.db", "backup.db");
echo "signed";
"""
POOL = """[global]
error_log = /dev/stderr
[www]
listen = 127.0.0.1:{port}
user = nobody
group = nogroup
pm = static
pm.max_children = 2
pm.max_requests = 40
catch_workers_output = yes
"""


@pytest.mark.parametrize("drops_root", [False, True])
def test_a_guestbook_under_php_fpm(machines: Machines, drops_root: bool) -> None:
    if drops_root and os.getuid() != 0:
        pytest.skip("only root can become another user")
    ports = [free_port(), free_port()]

    def sign(node: int, text: str) -> bool:
        script = str(machines.files(node) / "index.php")
        request = {
            "SCRIPT_FILENAME": script,
            "REQUEST_METHOD": "GET",
            "QUERY_STRING": f"text={text}",
        }
        client = ["/usr/bin/cgi-fcgi", "-bind", "-connect", f"127.0.0.1:{ports[node]}"]
        return run(*client, env=request, input="").stdout.endswith("signed")

    with ExitStack() as servers:
        for node, port in enumerate(ports):
            machines.files(node).chmod(0o777)
            (machines.files(node) / "index.php").write_text(GUESTBOOK)
            pool = POOL.format(port=port).replace("nobody", "nobody" if drops_root else "root")
            (settings := machines.folder / f"pool{node}.conf").write_text(pool)
            fpm = [max(Path("/usr/sbin").glob("php-fpm*")), "-F", "-R", "-O", "-y", settings]
            flags = f"--node {','.join(machines.addresses)}" if drops_root else ""
            command = machines.under(node, *fpm, flags=flags)
            servers.enter_context(server(*command, **machines.options(node)))
        until(lambda: sign(0, "first"))
        until(lambda: sign(1, "second"))
        killed, signed, count = started(machines.kill_leader), {"first", "second", "last"}, 0
        while not killed.done() or count < 400:
            count += 1
            signed |= {str(count)} if sign(count % 2, str(count)) else set()
        killed.result()
        assert sign(0, "last")
    print(f"{len(signed) - 3} of {count} requests succeeded")
    stored = machines.query("book.db", "SELECT text FROM entry")
    assert signed <= set(stored) and len(signed) > 0.9 * count
    assert ask(machines.files(0) / "backup.db", "SELECT text FROM entry") == stored


TOKEN = "a-token-that-only-these-tests-know"
HUB = """
from jupyterhub.proxy import Proxy

class NoProxy(Proxy):
    should_start = False
    async def add_route(self, *_): pass
    async def delete_route(self, *_): pass
    async def get_all_routes(self): return dict()

c.JupyterHub.proxy_class = NoProxy
c.JupyterHub.hub_port = {port}
c.JupyterHub.authenticator_class = "null"
c.JupyterHub.services = [dict(name="test", api_token="{token}")]
c.JupyterHub.load_roles = [dict(name="test", scopes=["admin:users"], services=["test"])]
"""


def test_jupyterhub_upgrades_its_database_after_a_backup(machines: Machines) -> None:
    older = SOURCES / "jupyterhub-4"
    if not (older / "bin/jupyterhub").exists():
        run(sys.executable, "-m", "venv", older, check=True)
        run(older / "bin/pip", "install", "jupyterhub==4.1.6", timeout=1800, check=True)
    port = free_port()
    (settings := machines.folder / "hub.py").write_text(HUB.format(port=port, token=TOKEN))

    def call(method: str, path: str) -> Any:
        url, headers = f"http://127.0.0.1:{port}/hub/api{path}", {"Authorization": f"token {TOKEN}"}
        with urlopen(Request(url, None, headers, method=method), timeout=LIMIT) as answer:
            return json.load(answer)

    @contextmanager
    def hub(node: int, python: Any, *more: str) -> Iterator[None]:
        program = [python, "-m", "jupyterhub", "-f", settings, "--log-level=WARN", *more]
        with server(*machines.under(node, *program), **machines.options(node)):
            until(lambda: call("GET", "/"), despite=OSError)
            yield

    names = [f"user{number}" for number in range(40)]
    with hub(0, older / "bin/python"):
        for name in names[:20]:
            call("POST", f"/users/{name}")
    revision = "SELECT version_num FROM alembic_version"
    before = machines.query("jupyterhub.sqlite", revision)
    with hub(1, sys.executable, "--upgrade-db"):
        machines.kill_leader()
        for name in names[20:]:
            call("POST", f"/users/{name}")
    with hub(0, sys.executable):
        assert [user["name"] for user in call("GET", "/users")] == names
    assert machines.query("jupyterhub.sqlite", revision) != before
    (backup,) = machines.files(1).glob("jupyterhub.sqlite.*")
    assert ask(backup, revision) == before
    assert ask(backup, "SELECT name FROM users ORDER BY id") == names[:20]
    assert run(*machines.under(1, "true"), **machines.options(1)).returncode == 0


def test_coverage_runs_twice_in_a_row(machines: Machines) -> None:
    program = machines.folder / "program.py"
    program.write_text("import sys\nif sys.argv[1] == 'a':\n    print(1)\nelse:\n    print(2)\n")

    def coverage(node: int, *words: Any) -> str:
        line = machines.under(
            node, sys.executable, "-m", "coverage", *words, flags="--allow-delete"
        )
        ended = run(*line, **machines.options(node))
        assert ended.returncode == 0, ended.stderr
        return ended.stdout

    for node, word, missing in (0, "a", 5), (0, "b", 3), (1, "a", 5), (1, "b", 3):
        killed = started(machines.kill_leader) if (node, word) == (1, "a") else None
        coverage(node, "run", program, word)
        if killed:
            killed.result()
        (report,) = json.loads(coverage(1 - node, "json", "-o", "-"))["files"].values()
        assert report["missing_lines"] == [missing]
