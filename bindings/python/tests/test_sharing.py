"""One database for several processes of a machine: ``init_runtime(is_shm=True)``."""

from __future__ import annotations

import contextlib
import gc
import os
import pickle
import shutil
import signal
import socket
import tempfile
import textwrap
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from enum import StrEnum
from pathlib import Path
from typing import Any, cast
from zoneinfo import ZoneInfo

import pytest
import quorate
import test_exdb
import test_objects
from conftest import SCHEMA
from kit import Child, free_addresses, run_python, until
from quorate import (
    BusyError,
    ClosedError,
    ForkedError,
    Handle,
    OpenError,
    UsageError,
    exdb,
)
from quorate.exdb import _Attached

NAME = f"shared{os.getpid()}"

PROGRAM = f"""
import sys, time
from quorate import exdb
exdb.init_runtime(is_shm=True)
NAME, SCHEMA = {NAME!r}, {SCHEMA!r}

def count(con, times):
    for _ in range(times):
        while True:
            con.startTransaction()
            item = con.cursor().find("Item", "by_name", "all")
            item.amount = item.amount + 1
            try:
                con.commit()
            except exdb.ConflictError:
                continue
            break
"""

OWNER = """
db = exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
print("ready", flush=True)
time.sleep(60)
"""


def run(program: str) -> Child:
    """Another process, which prints a line once it is ready."""
    child = Child.python("-c", PROGRAM + textwrap.dedent(program), stdin=None)
    assert child.stdout and child.hear() == "ready"
    child.stdout.close()
    return child


@pytest.fixture
def db() -> Iterator[exdb.Database]:
    exdb.init_runtime(is_shm=True)
    database = exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
    yield database
    close(database)


@pytest.fixture
def place(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The folder of the sockets, with a path that is short enough for their addresses."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        monkeypatch.setenv("QUORATE_SHARE_DIR", folder)
        yield Path(folder)


def refusal_elsewhere(name: str, before: str = "") -> str:
    """The error of another process that opens a database of this name."""
    opens = f"{before}\nexdb.open_database({name!r}, exdb.load_dictionary(SCHEMA))"
    return run_python("-c", PROGRAM + opens).stderr


def close(database: exdb.Database) -> None:
    def is_closed() -> bool:
        database.close()
        return True

    until(is_closed, despite=BusyError)  # the owner may not have noticed a guest's end yet


class Guests:
    """Connects as another process would, but from this one."""

    def __init__(self, name: str) -> None:
        self._name = name

    def connect(self) -> exdb.Connection:
        return _Attached(self._name).connect()


@pytest.mark.parametrize(
    "behaviour",
    [
        test_exdb.test_objects_are_inserted_once_their_fields_are_there,
        test_exdb.test_search_finds_on_both_sides_of_a_key,
        test_exdb.test_events_of_the_schema_are_waited_for,
        test_exdb.test_references_are_objects,
        test_exdb.test_an_autoid_is_there_before_the_commit,
        test_exdb.test_objects_exchange_their_unique_keys,
        test_objects.test_objects_of_one_record_are_one,
        test_objects.test_an_object_from_before_shows_the_record_as_it_is,
        test_objects.test_a_value_from_a_stale_read_overwrites_nothing,
        test_objects.test_a_moment_comes_back_as_it_was_given,
    ],
)
def test_a_guest_does_all_that_the_owner_does(
    db: exdb.Database, behaviour: Callable[[Any], None]
) -> None:
    behaviour(Guests(db.name))


def test_processes_write_the_same_records(db: exdb.Database) -> None:
    with db.connect() as con:
        con.startTransaction()
        con.new("Item").name = "all"
        con.commit()
        program = "con = exdb.connect(NAME); print('ready', flush=True); count(con, 50)"
        guests = [run(program), run(program)]
        for _ in range(50):
            test_exdb.increment(con, "all")
        assert [guest.wait(timeout=60) for guest in guests] == [0, 0]
        con.startTransaction(exdb.MCO_READ_ONLY)
        found = con.cursor().find("Item", "by_name", "all")
        assert found is not None and found.amount == 150


def test_writers_of_all_processes_take_turns() -> None:
    exdb.init_runtime(tmgr="mursiw", is_shm=True)
    database = exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
    with database.connect() as con:
        con.startTransaction()
        con.new("Item").name = "all"
        con.commit()
        guests = [
            run("""
                con = exdb.connect(NAME)
                print("ready", flush=True)
                for _ in range(50):
                    con.startTransaction()
                    con.cursor().find("Item", "by_name", "all").amount += 1
                    con.commit()
                con.startTransaction()
                con.new("Item").name = "never"
                time.sleep(0.1)  # others wait, and this one ends without a word
            """)
            for _ in range(2)
        ]
        assert [guest.wait(timeout=60) for guest in guests] == [0, 0]
        con.startTransaction()
        assert [(item.name, item.amount) for item in con.cursor("Item", "by_name")] == [
            ("all", 100)
        ]
        con.rollback()
    until(lambda: not database._connections)
    database.close()


@pytest.mark.parametrize("who", ["owner", "guest"])
def test_waits_end_in_all_processes(db: exdb.Database, who: str) -> None:
    guests = Guests(db.name)
    waiting = [db.connect(), guests.connect(), guests.connect()]
    heard: list[object] = []
    threads = [
        threading.Thread(target=lambda con=con: heard.append(con.waitEvent("issued")))
        for con in waiting
    ]
    for thread in threads:
        thread.start()
    with db.connect() if who == "owner" else guests.connect() as con:
        while any(thread.is_alive() for thread in threads):
            con.releaseAllEvents()
            time.sleep(0.01)
    assert heard == [None] * 3
    for con in waiting:
        con.close()


def test_a_killed_guests_transaction_is_rolled_back(db: exdb.Database) -> None:
    guest = run("""
        con = exdb.connect(NAME)
        con.startTransaction()
        con.new("Item").name = "half"
        con.flush()
        print("ready", flush=True)
        time.sleep(60)
    """)
    with pytest.raises(BusyError, match="1 connection"):
        db.close()
    guest.kill()
    guest.wait()
    with db.connect() as con:
        con.startTransaction(exdb.MCO_READ_ONLY)
        assert con.cursor().find("Item", "by_name", "half") is None


def test_a_guest_notices_that_its_owner_is_gone() -> None:
    owner = run("""
        db = exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
        print("ready", flush=True)
        time.sleep(60)
    """)
    exdb.init_runtime(is_shm=True)
    with pytest.raises(OpenError, match="another process"):
        exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
    con = exdb.connect(NAME)
    con.startTransaction()
    con.new("Item").name = "lost"
    owner.kill()
    owner.wait()
    with pytest.raises(ClosedError, match="ended the connection"):
        con.commit()
    con.close()
    with pytest.raises(ClosedError, match="no other process shares it"):
        exdb.connect(NAME)


def test_a_forked_child_makes_a_connection_of_its_own(db: exdb.Database) -> None:
    con = Guests(db.name).connect()
    child = os.fork()
    if child == 0:
        status = 1
        try:
            con.startTransaction()
        except ForkedError:
            with Guests(db.name).connect() as own:
                own.startTransaction()
                status = 0
        finally:
            os._exit(status)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    con.startTransaction()
    con.close()


def test_a_malformed_message_ends_only_its_connection(place: Path, db: exdb.Database) -> None:
    with Guests(db.name).connect() as con:
        for data in (pickle.dumps((None, 0, "begin")), b"", b"\x80"):
            with socket.socket(socket.AF_UNIX) as peer, contextlib.suppress(ConnectionError):
                peer.settimeout(30)
                peer.connect(str(place / NAME))
                peer.sendall(len(data).to_bytes(4) + data)
                while peer.recv(1 << 16):
                    pass
        con.startTransaction()
        con.new("Item").name = "the others go on"
        con.commit()
        with pytest.raises(UsageError, match="only the process that opened the database"):
            con.listen()


def test_a_handle_means_the_same_elsewhere() -> None:
    handle = Handle(1, 2, 3)
    assert pickle.loads(pickle.dumps(handle)) == handle


def test_fields_may_have_any_name() -> None:
    names = ["method", "target", "self", "keys", "_class", "_connection", "_fields", "_record"]
    names += ["_row", "name"]
    fields = " ".join(f"unsigned<4> {name};" for name in names)
    schema = f"declare database odd; class Odd {{ {fields} unique tree<name> by_name; }};"
    exdb.init_runtime(is_shm=True)
    database = exdb.open_database(NAME, exdb.load_dictionary(schema))
    with Guests(NAME).connect() as con:
        con.startTransaction()
        made = con.new("Odd")
        for number, name in enumerate(names):
            setattr(made, name, number)
        con.commit()
        con.startTransaction()
        found = con.cursor().find("Odd", "by_name", len(names) - 1)
        for name in names:
            setattr(found, name, getattr(found, name) + 10)
        assert [getattr(found, name) for name in names] == list(range(10, 10 + len(names)))
        con.rollback()
    until(lambda: not database._connections)
    database.close()


class Colour(StrEnum):
    BLUE = "Blue"


def test_values_of_other_classes_are_sent_as_plain_ones(db: exdb.Database) -> None:
    with Guests(db.name).connect() as con:
        con.startTransaction()
        made = con.new("Item")
        made.name, made.colour = "tea", Colour.BLUE
        made.stamp = datetime(2026, 12, 20, 12, tzinfo=ZoneInfo("Europe/Vienna"))
        con.flush()
        with pytest.raises(exdb.Error, match="cannot hold"):
            made.data = (byte for byte in b"")
        con.commit()
        con.startTransaction()
        found = con.cursor().find("Item", "by_name", "tea")
        assert found is not None and found.colour == "Blue" and found.stamp.hour == 11


def test_a_key_that_cannot_go_over_spoils_nothing(db: exdb.Database) -> None:
    with Guests(db.name).connect() as con:
        con.startTransaction()
        con.new("Item").name = "tea"
        con.flush()
        cursor = con.cursor("Item", "by_name")
        for _ in range(2):
            with pytest.raises(exdb.Error, match="cannot hold a value of type object"):
                cursor.find("Item", "by_name", object())
            with pytest.raises(exdb.Error, match="cannot hold a value of type object"):
                cursor.find("Item", "by_colour", object())
            found = cursor.find("Item", "by_name", "tea")
            assert found and found.name == "tea"


def test_an_interrupted_answer_is_not_taken_for_the_next_one() -> None:
    def interrupt(signal: int, frame: object) -> None:
        raise TimeoutError("too long")

    exdb.init_runtime(tmgr="mursiw", is_shm=True)
    database = exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
    before = signal.signal(signal.SIGALRM, interrupt)
    try:
        with database.connect() as holder, Guests(NAME).connect() as con:
            waits: list[Callable[[], Any]] = [con.startTransaction, lambda: con.waitEvent("issued")]
            for wait in waits * 2:
                holder.startTransaction()
                with pytest.raises(TimeoutError):
                    signal.setitimer(signal.ITIMER_REAL, 0.1)
                    wait()
                holder.rollback()
                con.releaseAllEvents()
            con.startTransaction()
    finally:
        signal.signal(signal.SIGALRM, before)
        close(database)


def test_an_error_of_the_work_does_not_end_the_connection(
    db: exdb.Database, tmp_path: Path
) -> None:
    with Guests(db.name).connect() as con:
        (tmp_path / "backup").write_text("something else")
        with pytest.raises(OSError):
            con.createBackup(tmp_path / "backup")
        assert con.getStats()


def test_a_child_does_not_keep_its_parents_connection(db: exdb.Database) -> None:
    con = Guests(db.name).connect()
    child = os.fork()
    if child == 0:
        signal.pause()
    try:
        con.close()
        until(lambda: not db._connections)
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


def test_a_connection_that_is_forgotten_ends(db: exdb.Database) -> None:
    gc.disable()
    try:
        con = Guests(db.name).connect()
        con.startTransaction()
        assert db._connections
        del con
        until(lambda: not db._connections)
    finally:
        gc.enable()


def test_guests_after_a_restore_find_its_records(db: exdb.Database, tmp_path: Path) -> None:
    file, other = tmp_path / "backup", tmp_path / "other"
    with quorate.open("other", "declare database other; class A { string b; list; };") as unlike:
        unlike.backup(other)
    guests = Guests(db.name)
    with db.connect() as con:
        con.startTransaction()
        con.new("Item").name = "restored"
        con.commit()
        con.createBackup(file)
        con.startTransaction()
        con.deleteAll("Item")
        con.commit()
        with guests.connect(), pytest.raises(BusyError, match="other connections are open"):
            con.restoreBackup(file)
        until(lambda: len(db._connections) <= 1)
        with pytest.raises(UsageError, match="a different schema"):
            con.restoreBackup(other)
        con.restoreBackup(file)
        with guests.connect() as guest:
            guest.startTransaction()
            assert [item.name for item in guest.cursor("Item")] == ["restored"]


def test_the_backup_of_a_guest_gets_its_name_last(tmp_path: Path) -> None:
    exdb.init_runtime(is_shm=True)
    with run(OWNER) as owner, exdb.connect(NAME) as con, ThreadPoolExecutor() as pool:
        owner.send_signal(signal.SIGSTOP)
        backup = pool.submit(con.createBackup, tmp_path / "backup")
        until(lambda: list(tmp_path.iterdir()))
        assert not (tmp_path / "backup").exists()
        owner.kill()
        assert isinstance(backup.exception(), ClosedError)
    assert not list(tmp_path.iterdir())


def test_a_guest_writes_the_file_of_its_backup(db: exdb.Database, tmp_path: Path) -> None:
    guest = run(f"""
        import os
        os.chdir({str(tmp_path)!r})
        exdb.connect(NAME).createBackup("backup")
        print("ready", flush=True)
    """)
    assert guest.wait(timeout=60) == 0
    assert (tmp_path / "backup").stat().st_mode & 0o777 == 0o600
    until(lambda: not db._connections)
    with db.connect() as con:
        con.restoreBackup(tmp_path / "backup")


@pytest.mark.parametrize("name", ["x" * 500, "a/../b", ".", "", "\n", "shop.lock"])
def test_any_name_can_be_shared(name: str) -> None:
    exdb.init_runtime(is_shm=True)
    database = exdb.open_database(name, exdb.load_dictionary(SCHEMA))
    try:
        with Guests(name).connect() as con:
            con.startTransaction()
        assert "OpenError: another process has" in refusal_elsewhere(name)
    finally:
        until(lambda: not database._connections)
        database.close()
    with pytest.raises(ClosedError, match="no other process shares it"):
        exdb.connect(name)


def test_processes_with_other_environments_meet(
    db: exdb.Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    assert "OpenError: another process has" in refusal_elsewhere(db.name)
    Guests(db.name).connect().close()


def test_the_place_is_one_that_nobody_else_can_enter(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / ("long" * 40) / "quorate"
    folder.mkdir(parents=True)
    exdb.init_runtime(is_shm=True)
    monkeypatch.setenv("QUORATE_SHARE_DIR", str(folder))
    folder.chmod(0o755)
    with pytest.raises(OpenError, match="has mode 0755, not 0700"):
        exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
    folder.chmod(0o700)
    database = exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
    Guests(NAME).connect().close()
    close(database)
    assert not list(folder.iterdir())
    folder.rmdir()
    folder.symlink_to(tmp_path)
    with pytest.raises(OpenError, match="no directory is private to this user"):
        exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
    if os.getuid() == 0:
        folder.unlink()
        folder.mkdir(0o700)
        os.chown(folder, 1234, 1234)
        with pytest.raises(OpenError, match="belongs to user 1234"):
            exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))


def as_another_user(work: Callable[[], None]) -> int:
    """Runs the work in a child as another user; returns its exit status, 0 on success."""
    child = os.fork()
    if child == 0:
        status = 1
        try:
            os.setgroups([])
            os.setgid(1234)
            os.setuid(1234)
            work()
            status = 0
        except (PermissionError, ClosedError):
            status = 7
        finally:
            os._exit(status)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


@pytest.mark.skipif(os.getuid() != 0, reason="only root can become another user")
def test_another_user_comes_in_nowhere(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    exdb.init_runtime(is_shm=True)
    folder = Path(tempfile.mkdtemp(dir="/tmp")) / "quorate"  # others can enter the one above
    folder.parent.chmod(0o755)
    monkeypatch.setenv("QUORATE_SHARE_DIR", str(folder))
    address = str(folder / NAME)
    database = exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
    try:

        def ask() -> None:
            with socket.socket(socket.AF_UNIX) as peer:
                peer.connect(address)
                if not peer.recv(1):
                    raise PermissionError

        assert as_another_user(ask) == 7, "the folder keeps others out"
        assert as_another_user(lambda: exdb.connect(NAME).close()) == 7
        folder.chmod(0o755)
        (folder / NAME).chmod(0o777)
        assert as_another_user(ask) == 7, "if it does not, the process does"
        folder.chmod(0o700)
        Guests(NAME).connect().close()
    finally:
        until(lambda: not database._connections)
        database.close()
        shutil.rmtree(folder.parent)


def test_an_older_release_is_named_where_it_has_the_database(place: Path) -> None:
    exdb.init_runtime(is_shm=True)
    with socket.socket(socket.AF_UNIX) as older:
        older.bind(f"\0quorate/{os.getuid()}/{NAME}")
        older.listen()
        with pytest.raises(OpenError, match="older release"):
            exdb.open_database(NAME, exdb.load_dictionary(SCHEMA))
        assert not list(place.iterdir())
        with pytest.raises(ClosedError, match="older release"):
            exdb.connect(NAME)


def test_another_release_is_refused(place: Path) -> None:
    exdb.init_runtime(is_shm=True)
    with socket.socket(socket.AF_UNIX) as older, ThreadPoolExecutor() as pool:
        older.settimeout(30)
        older.bind(str(place / NAME))
        older.listen()
        connecting = pool.submit(exdb.connect, NAME)
        with older.accept()[0] as peer, pytest.raises(ClosedError, match="older release"):
            peer.sendall(b"\0\0\0\7(\0\0\0\2nn")
            connecting.result()


def test_a_limit_on_files_is_named() -> None:
    limit = "import resource; resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))"
    refusal = refusal_elsewhere(NAME, limit)
    assert "OpenError: is_shm" in refusal and "`ulimit -f` allows only 1048576" in refusal


def test_objects_and_sql_are_read_while_the_owner_is_frozen() -> None:
    exdb.init_runtime(is_shm=True)
    with run(OWNER) as owner, exdb.connect(NAME) as con:
        con.cursor().execute("INSERT INTO Line (text) VALUES ('tea')")
        con.commit()
        owner.send_signal(signal.SIGSTOP)
        assert con.cursor().execute("SELECT text FROM Line").fetchall() == [("tea",)]
        con.startTransaction(exdb.MCO_READ_ONLY)
        assert con.cursor("Line").first()
        con.commit()
        owner.kill()


def test_a_connection_does_not_pass_to_the_next_owner() -> None:
    exdb.init_runtime(is_shm=True)
    with ThreadPoolExecutor() as pool, run(OWNER):
        old = exdb.connect(NAME)
        waiting = pool.submit(old.waitEvent, "issued")
    assert isinstance(waiting.exception(), ClosedError)
    with old, run(OWNER), exdb.connect(NAME) as new:
        new.startTransaction()
        new.new("Item").name = "tea"
        new.commit()
        with pytest.raises(ClosedError, match="ended the connection"):
            old.startTransaction()


def test_all_processes_share_the_limit_and_a_killed_one_frees_its_turn() -> None:
    exdb.init_runtime(tmgr="mursiw", is_shm=True)
    database = exdb.open_database(NAME, exdb.load_dictionary(SCHEMA), db_max_connections=3)
    holder = run("""
        con = exdb.connect(NAME)
        con.startTransaction()
        print("ready", flush=True)
        time.sleep(60)
    """)
    with holder, Guests(NAME).connect() as one, Guests(NAME).connect() as other:
        assert one.database._native is other.database._native
        for connect in (database.connect, Guests(NAME).connect):
            with pytest.raises(BusyError, match="all 3 connections"):
                connect()
        holder.kill()
        one.startTransaction()
        with pytest.raises(UsageError, match="would deadlock"):
            other.startTransaction()
        database.connect().close()
    close(database)


def test_a_forked_child_leaves_its_parents_transaction_alone(db: exdb.Database) -> None:
    guest = run("""
        import os
        con = exdb.connect(NAME)
        con.startTransaction()
        con.new("Item").name = "tea"
        cursor = con.cursor("Item")
        cursor.first()
        for closes in (True, False):
            if os.fork() == 0:
                try:
                    cursor.next()
                except exdb.Error:
                    sys.exit(con.close() if closes else 0)
                sys.exit(1)
            assert os.wait()[1] == 0
        con.commit()
        print("ready", flush=True)
    """)
    assert guest.wait(timeout=60) == 0


def test_a_guest_writes_through_a_node_and_stops_it() -> None:
    exdb.init_runtime(is_shm=True, cluster=True)
    params = exdb.ClusterParams(0, "TCP", [exdb.ClusterNodeParams(free_addresses(1)[0])])
    database = exdb.open_database(NAME, exdb.load_dictionary(SCHEMA), clusterParams=params)
    with database.connect() as own, Guests(NAME).connect() as con:
        listener = threading.Thread(target=own.listen, daemon=True)
        listener.start()
        con.startTransaction()
        con.new("Item").name = "tea"
        con.commit()
        assert con.getClassStats("Item") == {"records": 1}
        con.stop()
        listener.join()
        with pytest.raises(exdb.StoppedError):
            con.startTransaction()
            con.new("Item").name = "late"
            con.commit()
    close(database)


def test_the_owner_need_not_use_exdb() -> None:
    exdb.init_runtime(is_shm=True)
    with quorate.open("other", SCHEMA, shared=NAME):
        test_exdb.test_events_of_the_schema_are_waited_for(cast(Any, Guests(NAME)))
    with pytest.raises(ClosedError, match="no other process shares it"):
        exdb.connect(NAME)
