"""``quorate sqlite run``, as the package's command. The C library's tests have other languages."""

from __future__ import annotations

import json
import os
import shlex
import signal
import sqlite3
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from subprocess import CompletedProcess
from urllib.request import urlopen

import pytest
import quorate
from kit import LIMIT, Child, free_port, run, until
from quorate import sqlite
from quorate.testing import LocalCluster

EMPTY = "declare database d;"
COMMAND = [sys.executable, "-m", "quorate"]
TABLE = "CREATE TABLE t (n); INSERT INTO t VALUES (7)"
HEAD = f"""import os, sqlite3, subprocess, sys
def make(path): sqlite3.connect(path, uri=True).executescript({TABLE!r})
def read(path): return sqlite3.connect(path, uri=True).execute("SELECT n FROM t").fetchone()[0]
"""


@pytest.fixture(autouse=True)
def place(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.getbasetemp()))


@pytest.fixture
def owner(share_dir: Path) -> Iterator[quorate.Database]:
    with quorate.open("d", EMPTY, shared=True) as database:
        yield database


def under(*program: str, folder: str = "data") -> list[str]:
    return [*COMMAND, "sqlite", "run", "--attach", "d", "--folder", folder, "--", *program]


def python(code: str, folder: str = "data") -> CompletedProcess[str]:
    return run(*under(sys.executable, "-c", HEAD + code, folder=folder))


def output(ended: CompletedProcess[str]) -> str:
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def plain(path: str, script: str) -> None:
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript(script)


def test_paths_count_by_where_they_lead(owner: quorate.Database) -> None:
    program = """
os.makedirs("data/eu"), os.mkdir("database"), os.symlink("data/eu", "in")
os.symlink("../database", "data/out")
for path in "data/a.db", "in/../b.db", "file:in/c%20d.db?mode=rwc", "data/out/e.db", "data/../f.db":
    make(path)
os.chdir("data")
sqlite3.connect("a.db").executescript("VACUUM INTO '../backup.db'; VACUUM INTO 'copy.db'")
if os.fork() == 0:
    make("forked.db")
    os._exit(0)
os.wait()
subprocess.run([sys.executable, "-c", "import sqlite3; sqlite3.connect('g').execute('VACUUM')"])
"""
    output(ended := python(program))
    assert "created the directory data" in ended.stderr
    assert "out are not replicated" in ended.stderr
    names = ["a.db", "b.db", "copy.db", "eu%2Fc d.db", "forked.db", "g"]
    assert list(sqlite.files(owner)) == names
    for path in "database/e.db", "f.db", "backup.db":
        plain(path, "SELECT n FROM t")
    with pytest.raises(sqlite3.DatabaseError, match="not a database"):
        plain("data/a.db", "DELETE FROM t")
    program = "print(read('file:other/eu/c d.db?mode=ro'), *sorted(os.listdir('other')))"
    assert output(python(program, "other")) == "7 a.db b.db copy.db eu forked.db g\n"


def test_a_database_is_not_moved_replaced_or_deleted(owner: quorate.Database) -> None:
    program = """
import contextlib, shutil
make("data/a.db"), make("plain.db")
with contextlib.suppress(PermissionError):
    shutil.move("data/a.db", "moved.db")  # after a refused rename, it copies and deletes
subprocess.run(["rm", "-r", "data"])
print(*os.listdir("data"), read("data/a.db"))
os.replace("plain.db", "data/a.db")
"""
    ended = python(program)
    assert (ended.stdout, list(sqlite.files(owner))) == ("a.db 7\n", ["a.db"]), ended.stderr
    assert ended.stderr.count("was not deleted") == 2
    assert ended.stderr.count("was not renamed or replaced") == 2


def test_a_plain_database_is_refused_until_it_is_imported(owner: quorate.Database) -> None:
    Path("data/it's").mkdir(parents=True)
    plain("data/it's/a.db", f"PRAGMA journal_mode = WAL; {TABLE}")
    program = """print(read("data/it's/a.db"))"""
    refused = python(program)
    assert (refused.returncode, refused.stdout) == (125, "")
    output(run(*COMMAND, *shlex.split(refused.stderr.splitlines()[-1])[1:]))
    assert output(python(program)) == "7\n"
    plain("data/it's/a.db.before-quorate", "SELECT n FROM t")


def test_a_sqlite_that_is_not_reached_says_so(owner: quorate.Database) -> None:
    odd = "try: make('data/\\x1b[2J')\nfinally: make('file:data/\\x1b[2J?vfs=unix')"
    said = python(odd).stderr
    assert "cannot replicate" in said and "uses its own VFS" in said and "\x1b" not in said
    ended = python("make('file:data/a.db?vfs=unix')")
    assert ended.returncode == 1 and "uses its own VFS" in ended.stderr
    assert Path("data/a.db").read_bytes() == b""
    unguarded = ["env", "-u", "LD_PRELOAD", sys.executable, "-c", HEAD + "make('data/b.db')"]
    assert "b.db is a plain SQLite database" in run(*under(*unguarded)).stderr


def test_the_program_has_the_process_and_sees_files_come_and_go(owner: quorate.Database) -> None:
    assert run(*under("sh", "-c", "exit 42")).returncode == 42
    assert run(*under("./absent")).returncode == 127
    with Child(*under("sh", "-c", "echo $$; exec cat")) as child:
        assert child.hear() == str(child.pid)
        with closing(sqlite.connect(owner, "new.db")) as app:
            app.executescript(TABLE)
        with closing(sqlite.connect(owner, "..%2Fescaped.db")) as app:
            app.executescript(TABLE)
        until(Path("data/new.db").exists)
        sqlite.remove(owner, "new.db")
        until(lambda: not os.listdir("data"))
        assert not Path("escaped.db").exists()
        child.terminate()
        assert child.wait(LIMIT) == -signal.SIGTERM


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="they are installed for one Python only")
def test_datasette_shows_what_sqlite_utils_writes_at_another_node() -> None:
    Path("secret").write_text(secret := "a secret that only these tests know")
    with LocalCluster(2, EMPTY, secret=secret) as nodes:

        def at(node: int, module: str, line: str) -> list[str]:
            options = f"--secret-file secret --freshness current --folder {node}".split()
            start = [*COMMAND, "sqlite", "run", "--node", nodes._addresses[node], *options]
            return [*start, "--", sys.executable, "-m", module, *line.split()]

        def insert(name: str) -> None:
            row = json.dumps({"name": name})
            output(run(*at(0, "sqlite_utils", "insert 0/app.db item -"), input=row))

        def shown() -> list[str]:
            url = f"http://127.0.0.1:{port}/app/item.json?_shape=array"
            with urlopen(url, timeout=LIMIT) as page:
                return [row["name"] for row in json.load(page)]

        insert("tea")
        output(run(*at(0, "sqlite_utils", "enable-wal 0/app.db")))
        with closing(sqlite.connect(nodes[0], "app.db")) as app:
            assert app.execute("PRAGMA journal_mode").fetchone() == ("wal",)
        port = free_port()
        with Child(*at(1, "datasette", f"1/app.db --port {port}")):
            assert until(shown, despite=OSError, seconds=LIMIT) == ["tea"]
            insert("coffee")
            assert shown() == ["tea", "coffee"]
