"""``quorate sqlite run``, as the package's command. The C library's tests have other languages."""

from __future__ import annotations

import json
import os
import shlex
import signal
import sqlite3
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

import pytest
import quorate
from kit import LIMIT, Child, free_addresses, free_port, run, until
from quorate import sqlite
from quorate.testing import LocalCluster
from under_run import COMMAND, EMPTY, HEAD, TABLE, begun, output, plain, python, rows, shell, under

pytestmark = pytest.mark.usefixtures("run_place")

SECRET = "a secret that only these tests know"
#: A program that has lost the preloaded library, as a static one has.
UNGUARDED = ["env", "-u", "LD_PRELOAD", sys.executable, "-c"]
BY_NAME = f"""import ctypes
lib, db = ctypes.CDLL("libsqlite3.so.0"), ctypes.c_void_p()
def make(path):
    assert lib.sqlite3_open(path, ctypes.byref(db)) == 0
    assert lib.sqlite3_exec(db, {TABLE.encode()!r}, None, None, None) == 0
    assert lib.sqlite3_close(db) == 0
"""
WAYS = {
    "deep binding": "import os, sys; sys.setdlopenflags(os.RTLD_NOW | os.RTLD_DEEPBIND)\n"
    + HEAD
    + "make('data/a.db')",
    "by name": BY_NAME + "make(b'data/a.db')",
    "configured first": BY_NAME + "assert lib.sqlite3_config(2) == 0; make(b'data/a.db')",
    "after a shutdown": BY_NAME + "make(b'data/b.db'); lib.sqlite3_shutdown(); make(b'data/a.db')",
    "no environment": HEAD + "os.environ.clear(); make('data/a.db')",
    "without locks": HEAD + "make('file:data/a.db?vfs=unix-none')",
}


@pytest.mark.parametrize("way", WAYS)
def test_a_shared_sqlite_is_replicated(empty_owner: quorate.Database, way: str) -> None:
    output(run(*under(sys.executable, "-c", WAYS[way])))
    with closing(sqlite.connect(empty_owner, "a.db", read_only=True)) as app:
        assert app.execute("SELECT n FROM t").fetchall() == [(7,)]


@pytest.mark.parametrize("is_guest", [False, True])
def test_a_daemon_connects_again_after_closing_all_descriptors(
    share_dir: Path, is_guest: bool
) -> None:
    program = """import time
make("data/a.db"), os.closerange(3, 1024)
logs = [open(f"log{number}", "w") for number in range(900)]
make("data/b.db")
began = time.process_time()
time.sleep(2)
print(read("data/a.db"), time.process_time() - began < 1)
for log in logs: assert os.path.samestat(os.fstat(log.fileno()), os.stat(log.name))"""
    (address,) = free_addresses(1)
    with Child(*COMMAND, *f"serve --share d --listen {address}".split()):
        ended = python(program, flags=f"--node {address}" if is_guest else "")
    assert output(ended) == "7 True\n", "the threads that lost their descriptors are idle"
    assert not any(log.stat().st_size for log in Path().glob("log*"))


def test_the_extension_is_loaded_by_its_path(empty_owner: quorate.Database) -> None:
    path = output(run(*COMMAND, "sqlite", "extension")).strip()
    program = f"""import ctypes, signal
lib, db = ctypes.CDLL("libsqlite3.so.0"), ctypes.c_void_p()
lib.sqlite3_open(b":memory:", ctypes.byref(db)), lib.sqlite3_enable_load_extension(db, 1)
assert lib.sqlite3_load_extension(db, {path.encode()!r}, None, None) == 0
assert lib.sqlite3_exec(db, b"SELECT quorate_error()", None, None, None) == 0
lib.sqlite3_close(db)
make("file:app?vfs=quorate&attach=d")
# Only this thread could take the signal.
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM]), os.kill(os.getpid(), signal.SIGTERM)
print(read("file:app?vfs=quorate&attach=d"), len(os.listdir("/proc/self/task")) > 1)"""
    assert output(run(sys.executable, "-c", HEAD + program)) == "7 True\n"


def test_a_cleared_secret_stays_hidden_from_the_program(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_SECRET", SECRET)
    program = """import ctypes
os.environ.clear(), make("data/a.db")
print(ctypes.CDLL(None).getenv(b"QUORATE_SECRET"))"""
    with LocalCluster(1, EMPTY, secret=SECRET) as nodes:
        assert output(python(program, flags=f"--node {nodes._addresses[0]}")) == "0\n"
        assert list(sqlite.files(nodes[0])) == ["a.db"]


def test_the_companion_reads_a_secret_that_is_passed_as_a_descriptor() -> None:
    Path("secret").write_text(SECRET)
    program = HEAD + "make('data/a.db'); print(os.path.getsize('data/a.db'))"
    with LocalCluster(1, EMPTY, secret=SECRET) as nodes:
        flags = f"--node {nodes._addresses[0]} --secret-file /dev/fd/5"
        line = shlex.join(under(sys.executable, "-c", program, flags=flags))
        assert output(run("sh", "-c", f"{line} 5<secret")) == "8192\n"


@pytest.mark.skipif(os.getuid() != 0, reason="only root can become another user")
def test_a_program_gives_up_the_rights_of_root(
    empty_owner: quorate.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_SECRET", SECRET)
    launcher = ["setpriv", "--reuid=1234", "--regid=1234", "--clear-groups"]
    with tempfile.TemporaryDirectory() as folder, LocalCluster(1, EMPTY, secret=SECRET) as nodes:
        os.chown(folder, 1234, 1234)
        guest = f"--node {nodes._addresses[0]}"
        dropped = f"os.setgid(1234), os.setuid(1234), make('{folder}/a.db')"
        output(python(dropped, folder, guest))
        copy = [*launcher, "cp", f"{folder}/a.db", f"{folder}/copy"]
        output(run(*under(*copy, folder=folder, flags=guest)))
        assert rows(f"{folder}/copy") == [7]
        refused = python(dropped, folder)
        assert refused.returncode == 1 and "has changed to user 1234" in refused.stderr


def test_paths_count_by_where_they_lead(empty_owner: quorate.Database) -> None:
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
    assert list(sqlite.files(empty_owner)) == names
    for path in "database/e.db", "f.db", "backup.db":
        plain(path, "SELECT n FROM t")
    with pytest.raises(sqlite3.DatabaseError, match="not a database"):
        plain("data/a.db", "DELETE FROM t")
    program = "print(read('file:other/eu/c d.db?mode=ro'), *sorted(os.listdir('other')))"
    assert output(python(program, "other")) == "7 a.db b.db copy.db eu forked.db g\n"


def test_a_plain_database_is_refused_until_it_is_imported(empty_owner: quorate.Database) -> None:
    Path("data/it's").mkdir(parents=True)
    plain("data/it's/a.db", f"PRAGMA journal_mode = WAL; {TABLE}")
    program = """print(read("data/it's/a.db"))"""
    refused = python(program)
    assert (refused.returncode, refused.stdout) == (125, "")
    output(run(*COMMAND, *shlex.split(refused.stderr.splitlines()[-1])[1:]))
    assert output(python(program)) == "7\n"
    plain("data/it's/a.db.before-quorate", "SELECT n FROM t")


def test_a_plain_database_is_reported(empty_owner: quorate.Database) -> None:
    said = python("make('data/\\x1b[2J')").stderr
    assert "cannot replicate" in said and "\x1b" not in said
    ended = run(*under(*UNGUARDED, HEAD + "make('data/b.db')"))
    assert ended.returncode == 0 and "b.db is a plain SQLite database" in ended.stderr


def test_strict_stops_all_processes_at_a_plain_database(empty_owner: quorate.Database) -> None:
    stubborn = "import signal, time; signal.signal(15, signal.SIG_IGN); make('data/b.db')\n"
    script = shlex.join([*UNGUARDED, f"{HEAD}{stubborn}time.sleep(600)"])
    # It returns only when the orphan and the stubborn child have closed their output.
    ended = shell(f"(sleep 600 &); {script}; echo went on", "--strict")
    assert (ended.returncode, ended.stdout) == (-signal.SIGTERM, "")
    assert "stopping the application" in ended.stderr and rows("data/b.db") == [7]
    output(run(*COMMAND, *shlex.split(ended.stderr.split("\n  quorate ")[1].splitlines()[0])))
    assert output(python("print(read('data/b.db'))", flags="--strict")) == "7\n"


@pytest.mark.parametrize("is_guest", [False, True])
def test_the_command_and_a_new_process_wait_for_the_node(share_dir: Path, is_guest: bool) -> None:
    (address,) = free_addresses(1)
    place = f"--node {address}" if is_guest else ""
    serve = [*COMMAND, *f"serve --folder node --share d --listen {address}".split()]
    with begun("print(); input(); make('data/a.db')", flags=place, stderr=subprocess.PIPE) as app:
        assert app.stderr and "waiting up to 40 s" in app.stderr.readline()
        with Child(*serve):
            app.hear()
        app.tell()
        time.sleep(1)
        assert app.poll() is None
        with Child(*serve):
            assert app.wait(LIMIT) == 0, app.stderr.read()
    assert run(*under("true", flags=f"{place} --timeout 1")).returncode == 125


EXCLUSIVE = """
app = sqlite3.connect(f"{os.environ['QUORATE_SQLITE_FOLDER']}/a.db", 0.2, isolation_level=None)
print(*app.execute("PRAGMA locking_mode = EXCLUSIVE").fetchone())
app.executescript("CREATE TABLE IF NOT EXISTS t (n); INSERT INTO t VALUES (1)")
"""
OBEYS = "print('started')\nfor line in sys.stdin: print(app.execute(line).fetchall())"


def test_exclusive_mode_warns_unless_it_is_strict(empty_owner: quorate.Database) -> None:
    ended = python(EXCLUSIVE)
    assert output(ended) == "normal\n" and "pass --strict" in ended.stderr


def test_exclusive_mode_keeps_out_an_instance_on_another_node() -> None:
    with LocalCluster(3, EMPTY) as nodes:
        flags = [f"--strict --node {address}" for address in nodes._addresses]

        def is_kept_out() -> bool:
            ended = python(EXCLUSIVE, "other", flags[1])
            assert ended.returncode == 0 or "database is locked" in ended.stderr, ended.stderr
            return ended.returncode != 0

        with begun(EXCLUSIVE + OBEYS, flags=flags[0]) as first:
            assert (first.hear(), first.hear()) == ("exclusive", "started")
            assert is_kept_out()
            assert first.ask("INSERT INTO t VALUES (2)") == "[]"
            assert first.ask("PRAGMA locking_mode") == "[('exclusive',)]"
            assert is_kept_out()
            assert first.ask("PRAGMA locking_mode = NORMAL") == "[('normal',)]"
            assert not is_kept_out()
            first.ask("PRAGMA locking_mode = EXCLUSIVE")
            assert first.ask("SELECT count(*) FROM t") == "[(3,)]"
            assert is_kept_out()
        assert not is_kept_out(), "the holder was killed"


def test_the_program_inherits_no_ignored_signal(empty_owner: quorate.Database) -> None:
    mask = int(output(shell("grep SigIgn /proc/self/status")).split()[1], 16)
    assert not mask & (1 << signal.SIGXFSZ - 1 | 1 << signal.SIGPIPE - 1)


def test_the_program_has_the_process_and_sees_files_come_and_go(
    empty_owner: quorate.Database,
) -> None:
    assert run(*under("sh", "-c", "exit 42")).returncode == 42
    assert run(*under("./absent")).returncode == 127
    with Child(*under("sh", "-c", "echo $$; exec cat")) as child:
        assert child.hear() == str(child.pid)
        with closing(sqlite.connect(empty_owner, "new.db")) as app:
            app.executescript(TABLE)
        with closing(sqlite.connect(empty_owner, "..%2Fescaped.db")) as app:
            app.executescript(TABLE)
        until(Path("data/new.db").exists)
        sqlite.remove(empty_owner, "new.db")
        until(lambda: not os.listdir("data"))
        assert not Path("escaped.db").exists()
        child.terminate()
        assert child.wait(LIMIT) == -signal.SIGTERM


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="they are installed for one Python only")
def test_datasette_shows_what_sqlite_utils_writes_at_another_node() -> None:
    Path("secret").write_text(SECRET)
    with LocalCluster(2, EMPTY, secret=SECRET) as nodes:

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
