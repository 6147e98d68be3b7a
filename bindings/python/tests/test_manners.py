"""Threads, forks, signals, conflicts, events: how the package behaves beside others."""

from __future__ import annotations

import gc
import importlib.metadata
import os
import signal
import subprocess
import threading
import time
from pathlib import Path

import pytest
import quorate
from conftest import SCHEMA
from kit import Child, free_addresses, run_python, together


def test_transactions_that_meet_are_run_again(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert(name="counter")

    def count() -> None:
        def add(tx: quorate.Transaction) -> None:
            tx.Item["counter"].amount += 1

        for _ in range(50):
            db.run(add)

    together(*[count] * 4)
    with db.transaction(write=False) as tx:
        assert tx.Item["counter"].amount == 200


def test_the_second_commit_gets_the_conflict(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert(name="contested")
    first, second = db.transaction(), db.transaction()
    for tx in (first, second):
        tx.Item["contested"].amount += 1
    committed = first.commit()
    assert committed.index == db.index and committed.transaction_id is not None
    assert db.outcome(committed.transaction_id) == ("committed", committed.index)
    with pytest.raises(quorate.ConflictError) as conflict:
        second.commit()
    assert conflict.value.retryable and conflict.value.code == 87
    assert not second.is_open


def test_events_come_in_order_and_name_changed_fields(db: quorate.Database) -> None:
    events = db.subscribe("Item")
    with db.transaction() as tx:
        tx.Item.insert(name="tea", amount=1)
        tx.Line.insert(text="not asked for")
    with db.transaction() as tx:
        tx.Item["tea"].amount = 2
    with db.transaction() as tx:
        del tx.Item["tea"]
    inserted, updated, deleted = (events.next(5) for _ in range(3))
    assert inserted and updated and deleted
    assert (inserted.kind, updated.kind, deleted.kind) == ("insert", "update", "delete")
    assert (inserted.before, deleted.after) == (None, None)
    assert updated.before and updated.after
    assert (updated.before.amount, updated.after.amount, updated.changed) == (1, 2, ("amount",))
    assert [events.next(seconds) for seconds in (0, 0.01, 0.05, 0.07, 0.17)] == [None] * 5
    with pytest.raises(quorate.UsageError):
        updated.after.amount = 3


def test_events_can_be_chosen_by_class_kind_and_field(db: quorate.Database) -> None:
    wanted = [
        db.subscribe("Item", kinds="insert"),
        db.subscribe("Item", "Line", kinds=["insert", "delete"]),
        db.subscribe("Item", kinds="update", fields="amount"),
        db.subscribe("Item", fields=["amount", "sold"]),
        db.subscribe(kinds=["update"]),
    ]
    with db.transaction() as tx:
        tx.Item.insert(name="tea")
        tx.Line.insert(text="a line")
    for change in ({"amount": 1}, {"balance": 1}, {"sold": True}):
        db.run(lambda tx, change=change: tx.update(tx.Item["tea"], **change))  # type: ignore[misc]
    with db.transaction() as tx:
        del tx.Item["tea"]

    def told(events: quorate.Events) -> list[str]:
        return [
            " ".join([change.kind, *change.changed])
            for change in iter(lambda: events.next(0), None)
        ]

    everything = ["insert", "update amount", "update balance", "update sold", "delete"]
    assert [[line for line in told(events)] for events in wanted] == [
        ["insert"],
        ["insert", "insert", "delete"],
        ["update amount"],
        ["insert", "update amount", "update sold", "delete"],
        everything[1:4],
    ]
    for kinds, fields in (("created", None), ([], None), (None, [])):
        with pytest.raises(quorate.ParameterError):
            db.subscribe("Item", kinds=kinds, fields=fields)
    with pytest.raises(quorate.UnknownNameError, match="amuont"):
        db.subscribe("Item", fields="amuont")


def test_a_database_closes_only_when_it_is_idle() -> None:
    db = quorate.open("closing", SCHEMA)
    tx = db.transaction()
    with pytest.raises(quorate.BusyError, match="1 transaction is still open"):
        db.close()
    tx.rollback()
    db.close()
    db.close()
    with pytest.raises(quorate.ClosedError):
        db.transaction()


def test_a_forgotten_transaction_warns(db: quorate.Database) -> None:
    with pytest.warns(ResourceWarning, match="never committed"):
        tx = db.transaction()
        tx.Item.insert(name="lost")
        del tx
    with db.transaction() as tx:
        assert "lost" not in tx.Item


def test_an_open_transaction_does_not_hide_an_exception() -> None:
    with pytest.raises(KeyError), quorate.open("errors", SCHEMA) as db:
        tx = db.transaction()
        _ = tx.Item["nothing"]
    tx.rollback()
    with pytest.raises(KeyError):
        _ = db.transaction().Item["nothing"]
    db.close()


def test_many_threads_have_a_transaction_each(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert(name="counter")
    meeting = threading.Barrier(50)

    def read() -> None:
        with db.transaction(write=False) as tx:
            meeting.wait()
            assert tx.Item["counter"].amount == 0

    together(*[read] * 50)
    assert not meeting.broken


def test_a_node_ends_though_its_callbacks_refer_to_its_owner() -> None:
    address = free_addresses(1)

    class Program:
        def __init__(self) -> None:
            cluster = quorate.Cluster(0, address, notify_callback=self.notify)
            self.db = quorate.open("circle", SCHEMA, cluster=cluster)

        def notify(self, *_: object) -> None: ...

    program = Program()
    del program
    gc.collect()
    Program().db.close()  # its address is free again


def test_a_forked_child_is_refused_and_does_no_harm(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert(name="parent's")
    child = os.fork()
    if child == 0:
        status = 1
        try:
            db.transaction()
        except quorate.ForkedError:
            with quorate.open("own", SCHEMA) as own, own.transaction() as tx:
                tx.Item.insert(name="child's")
            with db:
                pass  # nothing is closed
            status = 0
        finally:
            os._exit(status)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    with db.transaction() as tx:
        assert [row.name for row in tx.Item] == ["parent's"]


def test_a_closed_node_is_gone_though_a_forked_child_lives() -> None:
    address = free_addresses(1)
    with quorate.open("first", SCHEMA, cluster=quorate.Cluster(0, address)):
        child = os.fork()
        if child == 0:
            time.sleep(60)
            os._exit(0)
    try:
        with quorate.open("second", SCHEMA, cluster=quorate.Cluster(0, address)) as db:
            assert db.status()
        assert os.waitpid(child, os.WNOHANG) == (0, 0), "it was opened when the child had ended"
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


def test_ctrl_c_interrupts_the_wait_for_a_cluster() -> None:
    nodes = free_addresses(3)
    program = (
        "import quorate, socket, sys\n"
        "print('waiting', flush=True)\n"
        "try:\n"
        f"    quorate.open('alone', {SCHEMA!r}, cluster=quorate.Cluster(0, {nodes!r}))\n"
        "finally:\n"
        f"    port = int({nodes[0]!r}.split(':')[1])\n"
        "    socket.create_server(('127.0.0.1', port)).close()  # nobody listens there any more\n"
    )
    with Child.python("-c", program, stderr=subprocess.PIPE) as process:
        assert process.hear() == "waiting"
        time.sleep(0.3)
        process.send_signal(signal.SIGINT)
        _, errors = process.communicate(timeout=10)
    assert "KeyboardInterrupt" in errors and "OSError" not in errors, errors


def test_parameters_are_named_when_they_are_wrong() -> None:
    with pytest.raises(quorate.ParameterError, match="no parameter segment_size"):
        quorate.open("x", SCHEMA, segment_size=1)  # type: ignore[call-arg]
    with pytest.raises(quorate.ParameterError, match="invalid value many for max_connections"):
        quorate.open("x", SCHEMA, max_connections="many")  # type: ignore[arg-type]
    with pytest.raises(quorate.ParameterError, match="node_id is 7"):
        quorate.open("x", SCHEMA, cluster=quorate.Cluster(7, ["127.0.0.1:1"]))
    with pytest.raises(quorate.ParameterError, match="canceller must be .* not 7"):
        quorate.open("x", SCHEMA, cluster=quorate.Cluster(0, ["127.0.0.1:1"], canceller=7))  # type: ignore[arg-type]


def test_the_version_is_that_of_the_installed_package() -> None:
    # `__version__` is spelled as the command and the status spell it, and the wheel's by PEP 440.
    assert quorate.__version__.replace("-dev", ".dev0") == importlib.metadata.version("quorate-db")


def test_warnings_are_shown_though_a_program_sets_up_no_logging() -> None:
    program = (
        "import quorate\n"
        f"cluster = quorate.Cluster(0, {free_addresses(1)!r}, insecure=True)\n"
        f"db = quorate.open('told', {SCHEMA!r}, cluster=cluster)\n"  # and ends at once
    )
    done = run_python("-c", program)
    assert done.returncode == 0 and "opened with `insecure`" in done.stderr


@pytest.mark.parametrize("name", ["inventory.db", "data/inventory"])
def test_a_name_like_a_path_warns_that_nothing_is_kept(
    name: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with quorate.open(name, SCHEMA) as db, db.transaction() as tx:
        tx.Item.insert(name="works as before")
    (told,) = caplog.records
    assert told.levelname == "WARNING"
    assert f"{name!r} is in memory only" in told.message and "durable=" in told.message
    caplog.clear()
    quorate.open(name, SCHEMA, durable=tmp_path / "kept").close()
    quorate.open(name, SCHEMA, cluster=quorate.Cluster(0, free_addresses(1))).close()
    quorate.open("inventory", SCHEMA).close()
    assert not [line for line in caplog.records if "in memory only" in line.message]


def test_closing_a_node_prints_no_warning() -> None:
    cluster = f"quorate.Cluster(0, {free_addresses(1)})"
    program = f"import quorate; quorate.open('quiet', {SCHEMA!r}, cluster={cluster}).close()"
    ended = run_python("-c", program)
    assert (ended.returncode, ended.stderr) == (0, "")


def test_a_path_is_no_name() -> None:
    with pytest.raises(TypeError, match="durable="):
        quorate.open(Path("inventory"), SCHEMA)  # type: ignore[arg-type]


def test_data_on_disk_is_there_again(tmp_path: os.PathLike[str]) -> None:
    for number in range(3):
        with quorate.open("kept", SCHEMA, durable=tmp_path) as db, db.transaction() as tx:
            assert len(tx.Item) == number
            tx.Item.insert(name=str(number))


def test_a_program_may_end_without_closing_anything() -> None:
    program = (
        "import quorate, quorate.testing\n"
        f"cluster = quorate.testing.LocalCluster(3, {SCHEMA!r}, notify_callback=lambda *_: None)\n"
        "events = cluster[0].subscribe()\n"
        "with cluster[1].transaction() as tx:\n"
        "    tx.Item.insert(name='last')\n"
        "import os\n"
        "child = os.fork()\n"
        "if child:\n"
        "    assert os.waitpid(child, 0)[1] == 0\n"
    )
    for _ in range(3):
        done = run_python("-W", "ignore", "-c", program)
        assert (done.returncode, done.stderr) == (0, "")


def test_commits_may_be_waited_for_later(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert(name="contested")
    handles = []
    for number in range(100):
        tx = db.transaction()
        tx.Item.insert(name=str(number))
        handles.append(tx.commit_async())
        with pytest.raises(quorate.TransactionOverError, match="handed over"):
            tx.commit()
    indexes = [committed.index for committed in map(wait, handles)]
    assert indexes == sorted(set(indexes))
    assert wait(handles[0]).index == indexes[0]
    first, second = db.transaction(), db.transaction()
    for tx in (first, second):
        tx.Item["contested"].amount += 1
    assert wait(first.commit_async()).transaction_id
    assert first.committed
    with pytest.raises(quorate.ConflictError):
        wait(second.commit_async())


def wait(handle: quorate.CommitHandle) -> quorate.Committed:
    committed = handle.wait(30)
    assert committed
    return committed


def test_a_backup_and_its_increments_make_the_same_database(tmp_path: Path) -> None:
    def insert(db: quorate.Database, name: str) -> None:
        with db.transaction() as tx:
            tx.Item.insert(name=name)

    full, since, other = tmp_path / "full", tmp_path / "since", tmp_path / "other"
    with quorate.open("first", SCHEMA, durable=tmp_path / "first") as db:
        insert(db, "one")
        index = db.backup(full)
        insert(db, "two")
        assert db.backup(since, since=index) == db.index
        with pytest.raises(FileExistsError):
            db.backup(full)
        with pytest.raises(quorate.BackupError, match="full backup"):
            db.backup(other, since=db.index + 1)
        assert not other.exists()
    with quorate.restore("second", full, since, durable=tmp_path / "second") as db:
        insert(db, "three")
    with quorate.open("second", SCHEMA, durable=tmp_path / "second") as db:
        with db.transaction(write=False) as tx:
            assert {row.name for row in tx.Item} == {"one", "two", "three"}
    with pytest.raises(FileNotFoundError, match="other"):
        quorate.restore("third", other)
    with pytest.raises(quorate.OpenError, match="one full backup"):
        quorate.restore("third", since)
