"""SQLite files under Python's ``sqlite3``. The long comparisons are in ``tests/sqlite``."""

from __future__ import annotations

import gc
import json
import sqlite3
import sys
import weakref
from contextlib import closing
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Any

import pytest
import quorate
import sqlalchemy as sa
from conftest import HAS_LOCK
from kit import in_parallel, run_python, started, until
from quorate import aio, sqlite
from quorate.testing import LocalCluster

EMPTY = "declare database d;"
SECRET, READER = "a secret that only these tests know", "the secret of those who only read"
TABLE = "CREATE TABLE t (n); INSERT INTO t VALUES (0)"


def write(db: Any, script: str, name: str = "app", **options: Any) -> None:
    with closing(sqlite.connect(db, name, timeout=60, **options)) as app:
        app.executescript(script)


def read(db: Any, name: str = "app", **options: Any) -> Any:
    with closing(sqlite.connect(db, name, fresh=True, **options)) as app:
        return app.execute("SELECT n FROM t").fetchone()[0]


def output_of(program: str, *arguments: str) -> str:
    head = "import os, sqlite3, sys, quorate\nfrom quorate import sqlite\n"
    ended = run_python("-c", head + program, *arguments)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def test_a_connection_is_sqlite3s_own_with_its_options(db: quorate.Database) -> None:
    class Own(sqlite3.Connection): ...

    with closing(sqlite.connect(db, "app", isolation_level=None)) as app:
        assert (type(app), app.isolation_level) == (sqlite3.Connection, None)
    with closing(sqlite.connect(db, "app", factory=Own)) as own:
        assert type(own) is Own
    write(aio.Database(db), TABLE)
    assert read(db, "file:%61pp?mode=rw#end", uri=True) == 0
    with pytest.raises(sqlite3.OperationalError, match="readonly"):
        write(db, "DELETE FROM t", read_only=True)


def test_files_of_any_name_are_listed_and_removed(db: quorate.Database) -> None:
    names = ["a b?mode=memory&c#%41", "tëa.db"]
    for name in names:
        write(db, TABLE, name)
    assert sqlite.files(db) == dict.fromkeys(names, 8192)
    sqlite.remove(db, names[0])
    assert list(sqlite.files(db)) == names[1:]
    with pytest.raises(sqlite3.OperationalError, match="has no SQLite file"):
        sqlite.remove(db, names[0])


def test_a_failed_open_gives_the_reason(db: quorate.Database) -> None:
    for name in ["", ":memory:", "a/b", "a\0b", "x" * 256, "file:", "file::memory:"]:
        with pytest.raises(sqlite3.OperationalError, match="not a valid name for a SQLite file"):
            sqlite.connect(db, name, uri=True)
    with pytest.raises(sqlite3.OperationalError, match="Remove vfs="):
        sqlite.connect(db, "file:app?vfs=unix", uri=True)
    with pytest.raises(sqlite3.OperationalError, match='has no SQLite file "app"') as refused:
        sqlite.connect(db, "app", read_only=True)
    assert refused.value.sqlite_errorcode == sqlite3.SQLITE_CANTOPEN
    with pytest.raises(TypeError, match="db must be a database"):
        read("app")
    db.close()
    with pytest.raises(sqlite3.OperationalError, match="is closed"):
        read(db)


def test_attach_stays_in_the_database_whichever_is_registered(db: quorate.Database) -> None:
    with quorate.open("other", EMPTY) as other:
        sqlite.register(other)
        write(db, "ATTACH 'second' AS s; CREATE TABLE s.t (n)")
        engine = sa.create_engine("sqlite:///file:third?vfs=quorate&uri=true")
        with engine.begin() as connection:
            connection.exec_driver_sql("CREATE TABLE t (n)")
        engine.dispose()
        assert (list(sqlite.files(db)), list(sqlite.files(other))) == (["second"], ["third"])


def test_a_connection_keeps_its_database_until_it_goes(tmp_path: Path) -> None:
    db = quorate.open("d", EMPTY, durable=tmp_path)
    app, weak = sqlite.connect(db, "app"), weakref.ref(db)
    del db
    gc.collect()
    app.executescript(TABLE)
    assert weak() is not None
    app.close()
    assert weak() is None
    with quorate.open("d", EMPTY, durable=tmp_path) as again:
        assert read(again) == 0


def test_close_ends_the_writer_and_those_who_wait(tmp_path: Path) -> None:
    db = quorate.open("d", EMPTY, durable=tmp_path)
    with closing(sqlite.connect(db, "app")) as app:
        app.executescript(f"{TABLE}; BEGIN; UPDATE t SET n = 1")
        waiter = started(write, db, "UPDATE t SET n = 2")
        with pytest.raises(sqlite3.OperationalError, match="another connection is writing"):
            sqlite.remove(db, "app", timeout=0.05)
        db.close()
        assert isinstance(waiter.exception(30), sqlite3.OperationalError)
        with quorate.open("d", EMPTY, durable=tmp_path) as again:
            assert read(again) == 0
        with pytest.raises(sqlite3.OperationalError):
            app.commit()


def test_all_nodes_write_and_one_restarts_under_a_connection() -> None:
    with LocalCluster(3, EMPTY) as nodes:
        write(nodes[0], TABLE)
        in_parallel(lambda at: write(nodes[at % 3], "UPDATE t SET n = n + 1;" * 10), range(6))
        with closing(sqlite.connect(nodes[2], "app", timeout=60)) as app:
            app.execute("DELETE FROM t")
            nodes.kill(2)
            nodes.start(2)
            assert read(nodes[2]) == 60


def test_guests_have_their_roles_and_leave_no_ticket_at_exit(tmp_path: Path) -> None:
    program = """
import atexit, threading
sqlite.register()
with sqlite3.connect(f"file:app?vfs=quorate&node={sys.argv[1]}&secret_file={sys.argv[2]}",
                     uri=True, timeout=60) as app:
    app.execute("UPDATE t SET n = 1")
app.close()
app = sqlite.connect(quorate.visit(sys.argv[1], secret=open(sys.argv[2]).read()), "app", timeout=60)
atexit.register(app.executescript, "UPDATE t SET n = n + 1")
threading.Thread(target=lambda kept: threading.Event().wait(), args=[app], daemon=True).start()
"""
    (secret := tmp_path / "secret").write_text(SECRET)
    with LocalCluster(1, EMPTY, secret=SECRET, role_secrets={"reader": READER}) as nodes:
        write(nodes[0], TABLE)
        records = sum(nodes[0].statistics()["records"].values())
        output_of(program, nodes._addresses[0], str(secret))
        with quorate.visit(nodes._addresses[0], secret=READER, timeout=60) as guest:
            assert read(guest) == 2
            assert sum(nodes[0].statistics()["records"].values()) <= records
            with pytest.raises(sqlite3.OperationalError, match="readonly"):
                write(guest, "DELETE FROM t")


@pytest.mark.usefixtures("share_dir")
def test_a_forked_worker_connects_anew() -> None:
    program = """
sqlite.register(db := quorate.attach("d"))
old = sqlite.connect(db, "app", isolation_level=None, timeout=60)
old.execute("UPDATE t SET n = n + 1")
if os.fork() == 0:
    try:
        old.execute("SELECT n FROM t")
    except sqlite3.OperationalError:
        print(old.execute("PRAGMA quorate_error").fetchone())
    old.close()
    for new in sqlite3.connect("file:app?vfs=quorate", uri=True), sqlite.connect(db, "app"):
        new.executescript("PRAGMA busy_timeout = 60000; UPDATE t SET n = n + 1")
    sys.exit()
assert os.wait()[1] == 0
old.execute("UPDATE t SET n = n + 1")
"""
    with quorate.open("d", EMPTY, shared=True) as owner:
        write(owner, TABLE)
        assert "belongs to the parent process" in output_of(program)
        assert read(owner) == 4


@pytest.mark.usefixtures("share_dir")
def test_a_workers_lock_is_listed_until_its_process_ends() -> None:
    def write_lock() -> Any:
        listed = run_python("-m", "quorate", "sqlite", "list", "--attach", "d", "--json")
        return json.loads(listed.stdout)[0].get("write_lock")

    program = """import os, sys, quorate.sqlite
app = quorate.sqlite.connect(quorate.attach("d"), "app")
print(app.execute("UPDATE t SET n = 7").rowcount, flush=True)
sys.stdin.read()
os._exit(0)
"""
    with quorate.open("d", EMPTY, shared=True) as owner:
        write(owner, TABLE)
        with Popen([sys.executable, "-c", program], stdin=PIPE, stdout=PIPE) as worker:
            assert worker.stdout and worker.stdout.readline() == b"1\n"
            assert write_lock()["holder"] == f"process {worker.pid}"
        until(lambda: write_lock() is None)  # without a waiter, silence would never end it
        write(owner, "UPDATE t SET n = n + 1")
        assert read(owner) == 1


@pytest.mark.skipif(not HAS_LOCK, reason="gevent needs the global lock")
def test_greenlets_write() -> None:
    program = """
from gevent import monkey, spawn
monkey.patch_all()
from quorate import sqlite, testing
def work(name):
    sqlite.connect(nodes[0], name).execute("CREATE TABLE t (n)")
with testing.LocalCluster(1, "declare database d;") as nodes:
    [each.get() for each in [spawn(work, name) for name in "ab"]]
    print(*sqlite.files(nodes[0]))
"""
    ended = run_python("-c", program)
    assert ended.stdout == "a b\n", ended.stderr


def test_hidden_symbols_need_extensions(
    db: quorate.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ctypes.CDLL", lambda _: object())
    if hasattr(sqlite3.Connection, "enable_load_extension"):
        write(db, TABLE)
        assert list(sqlite.files(db)) == ["app"]
    else:
        with pytest.raises(
            sqlite3.NotSupportedError, match=r"has no sqlite3_.*extensions is not supported"
        ):
            write(db, TABLE)
