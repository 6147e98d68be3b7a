"""Workers of a shared database. test_forks.py forks them, and test_servers.py kills them."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import quorate
import sqlalchemy
from conftest import SCHEMA
from kit import LIMIT, Child, free_addresses, in_parallel, started, until
from quorate import aio, dbapi

pytestmark = pytest.mark.usefixtures("share_dir")


@quorate.shared
class Tally:
    def __init__(self, first: int = 0) -> None:
        self.counts = dict.fromkeys(range(2000), first)

    def add(self) -> None:
        self.counts[0] += 1


def note(tx: quorate.Transaction) -> None:
    tx.Line.insert(text="one")


def own(**options: Any) -> quorate.Database:
    return quorate.open(
        "shop", SCHEMA, shared=True, coordination=True, procedures=[note], **options
    )


@pytest.fixture(params=["memory", "durable", "node"])
def owner(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[quorate.Database]:
    cluster = quorate.Cluster(0, free_addresses(1)) if request.param == "node" else None
    with own(cluster=cluster, durable=tmp_path / "d" if request.param == "durable" else None) as db:
        yield db


def test_a_worker_is_an_ordinary_database(owner: quorate.Database) -> None:
    with quorate.attach("shop", timeout=LIMIT) as db:
        changes = db.subscribe("Line")

        def work(side: quorate.Database) -> None:
            """The owner runs Python for this, so a wait with the interpreter's lock would hang."""
            tally = side.share("tally", Tally)
            for _ in range(5):
                side.run(note)
                side.call("note")
                tally.add()

        in_parallel(work, [db, db, owner])
        assert db.sql("SELECT count(*) FROM Line").scalar() == 30
        assert db.shared("tally").counts[0] == 15 and next(changes).kind == "insert"
        with db.session() as session, session.Lock("/a"), owner.session() as other:
            assert not other.Lock("/a").acquire(blocking=False)
        assert db.health()["role"] == "worker" and db.workers() == []
        with pytest.raises(quorate.UsageError, match="a worker cannot"):
            db.remove_node(0)
    until(lambda: owner.workers() == [])


# Its sessions last an hour, so only the owner can end them within a test.
HOLDER = """
import multiprocessing, os, quorate
db = quorate.attach("shop", timeout=60)

def hold(path):
    assert db.session(timeout=3600).Lock(path).acquire()

def die():
    hold("/killed")
    os.kill(os.getpid(), 9)

hold("/parent")
for work in (lambda: hold("/child"), die, db.close):
    child = multiprocessing.get_context("fork").Process(target=work)
    child.start()
    child.join()
    print(child.exitcode, flush=True)
input()
db.close()
input()
"""


def test_a_workers_locks_end_with_its_process_or_its_database(owner: quorate.Database) -> None:
    with Child.python("-c", HOLDER) as holder, owner.session() as session:
        assert [holder.hear() for _ in range(3)] == ["0", "-9", "0"]
        holder.send_signal(signal.SIGSTOP)
        for path in "/child", "/killed":
            assert session.Lock(path).acquire(timeout=LIMIT)
        assert not session.Lock("/parent").acquire(blocking=False)
        holder.send_signal(signal.SIGCONT)
        holder.tell()
        assert session.Lock("/parent").acquire(timeout=LIMIT) and holder.poll() is None


def test_the_owner_lists_its_workers_and_their_snapshots() -> None:
    with own() as owner, quorate.attach("shop") as db:
        assert owner.workers() == [{"pid": os.getpid(), "oldest_snapshot": None}]
        with db.transaction(write=False) as tx:
            owner.run(note)
            assert owner.workers()[0]["oldest_snapshot"] == tx.snapshot
        db.close()
        until(lambda: owner.workers() == [])


def test_a_worker_that_has_waited_finds_the_procedures() -> None:
    called = started(lambda: quorate.attach("shop", wait=LIMIT).call("note"))
    with own(cluster=quorate.Cluster(0, free_addresses(1))):
        called.result()


def test_refusals_say_why() -> None:
    with pytest.raises(quorate.OpenError, match="Start its owner"):
        quorate.attach("shop", wait=0.01)
    with pytest.raises(quorate.ParameterError, match="wait must be .* not nan"):
        quorate.attach("shop", wait=float("nan"))
    with pytest.raises(quorate.ParameterError, match="shared must be .* not ''"):
        quorate.open("shop", SCHEMA, shared="")
    with own(), quorate.attach("shop", read_only=True, max_connections=1) as db:
        with pytest.raises(quorate.OpenError, match="already"):
            own()
        with pytest.raises(quorate.Error, match="read-only"):
            db.run(note)
        with db.transaction(write=False), pytest.raises(quorate.BusyError):
            db.transaction()


def test_objects_show_nothing_of_an_earlier_owner() -> None:
    def settled() -> quorate.Database:
        """Coordination commits once when it starts, and this test compares log indexes."""
        owner = own()
        until(lambda: owner.index == 1)
        return owner

    with settled() as first, quorate.attach("shop", timeout=2) as db:
        first.share("tally", Tally, 1)
        tally, index = db.shared("tally"), db.index
        first.close()
        until(lambda: (status := db.guest_status()) and status["problem"])
        assert tally.counts[0] == 1
        with pytest.raises(quorate.NoQuorumError):
            db.run(note)
        with settled() as second:
            second.share("tally", Tally, 2)
            until(lambda: (status := db.guest_status()) and not status["problem"])
            assert db.index == index and tally.counts[0] == 2
        with own():
            until(lambda: db.index < index)
            with pytest.raises(quorate.NoObjectError):
                _ = tally.counts
            found = started(lambda: db.shared("tally", timeout=3600))
            db.share("tally", Tally, 3)
            assert tally.counts[0] == found.result(LIMIT).counts[0] == 3


def test_each_interface_attaches(db: quorate.Database, tmp_path: Path) -> None:
    async def main() -> None:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(aio.attach("nobody", wait=3600), 0.05)
        async with await aio.attach("other") as worker:
            await worker.run(note)

    db.backup(tmp_path / "backup")
    with quorate.restore("shop", tmp_path / "backup", shared="other"):
        asyncio.run(main())
        with closing(dbapi.connect(attach="other", autocommit=True)) as connection:
            connection.execute("INSERT INTO Line VALUES ('two')")
        with pytest.raises(dbapi.ProgrammingError):
            dbapi.connect(db, attach="other")
        engine = sqlalchemy.create_engine("quorate://?attach=other&wait=1")
        with engine.connect() as pooled:
            assert pooled.exec_driver_sql("SELECT count(*) FROM Line").scalar() == 2
        engine.dispose()


@pytest.mark.parametrize("is_kept", [False, True])
def test_a_row_never_changes_another_record_of_the_next_owner(
    is_kept: bool, tmp_path: Path
) -> None:
    durable = tmp_path / "d" if is_kept else None
    with own(durable=durable):
        db = quorate.attach("shop")
        row = db.run(lambda tx: tx.Line.insert(text="one"))
    with own(durable=durable) as owner, db:
        owner.run(note)
        owner.run(note)
        until(lambda: db.sql("SELECT count(*) FROM Line").scalar() >= 2)
        with db.transaction() as tx:
            assert (tx.get(row) is not None) == is_kept
            if not is_kept:
                with pytest.raises(quorate.GoneError):
                    tx.update(row, text="two")


SHORT_WORKER = """
import pytest, quorate, resource
from quorate import dbapi
db, con = quorate.attach("big"), dbapi.connect(attach="big")
taken = int(open("/proc/self/statm").read().split()[0]) * resource.getpagesize()
resource.setrlimit(resource.RLIMIT_AS, (taken + (24 << 20), -1))
input("attached\\n")
query = "SELECT count(*) FROM Big"
for error, call in [
    (quorate.SegmentFullError, lambda: db.run(lambda tx: None)),
    (quorate.SegmentFullError, lambda: db.sql(query)),
    (dbapi.OperationalError, lambda: con.execute(query)),
    (quorate.OpenError, lambda: quorate.attach("big")),
]:
    with pytest.raises(error, match="ulimit -v"):
        call()
resource.setrlimit(resource.RLIMIT_AS, (-1, -1))
print(db.sql(query).scalar(), *con.execute(query).fetchone(), flush=True)
"""


def test_a_worker_without_addresses_names_its_limit_and_recovers() -> None:
    schema = "declare database big; class Big { blob data; };"
    # An arena that a thread is just reserving would count as taken.
    variables = os.environ | {"MALLOC_ARENA_MAX": "1"}
    with (
        quorate.open("big", schema, shared=True) as db,
        Child.python("-c", SHORT_WORKER, env=variables) as worker,
    ):
        assert worker.hear() == "attached"
        for _ in range(48):
            db.run(lambda tx: tx.Big.insert(data=bytes(1 << 20)))
        assert worker.ask() == "48 48"
