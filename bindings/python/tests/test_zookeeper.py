"""Sessions on both links, the tree in transactions, and kazoo at ``serve_zookeeper``."""

from __future__ import annotations

import asyncio
import gc
import json
import pickle
import socket
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from queue import Queue
from typing import Any

import pytest
import quorate
from kazoo.client import KazooClient
from kit import LIMIT, run, run_python, together
from quorate import aio
from quorate import zookeeper as zk
from quorate.testing import LocalCluster

SCHEMA = "declare database shop; class Order { string item; list; };"
ANY_PORT = "127.0.0.1:0"


def order(tx: quorate.Transaction, item: str) -> str:
    tx.Order.insert(item=item)
    path = tx.tree.create("/orders/", item.encode(), sequence=True, makepath=True)
    if item == "poison":
        raise ValueError(item)
    return path


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    with quorate.open("shop", SCHEMA, coordination=True, procedures=[order]) as database:
        yield database


@pytest.fixture(params=["local", "remote"])
def session(db: quorate.Database, request: pytest.FixtureRequest) -> Iterator[zk.Session]:
    is_local = request.param == "local"
    with db.session() if is_local else zk.connect(db.serve_zookeeper(ANY_PORT).address) as opened:
        yield opened


@contextmanager
def kazoo(address: str) -> Iterator[Any]:
    client: Any = KazooClient(address)
    client.start(LIMIT)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def change(watch: zk.Watch) -> tuple[str, str]:
    event = watch.next(LIMIT)
    assert event is not None
    return event.type, event.path


def test_znodes_are_written_and_read(session: zk.Session) -> None:
    path, stat = session.create("/a/b/c", None, ephemeral=True, makepath=True, include_data=True)
    assert session.get(path) == (None, stat) and stat.ephemeralOwner == session.id
    stat = session.set("/a", b"\0\xff", version=0)
    assert session.get_children("/a", include_data=True) == (["b"], stat)
    assert session.sync("/a") == "/a"
    zxid, znodes = session.subtree("/a")
    assert list(znodes) == ["/a", "/a/b", path] and zxid == stat.mzxid
    assert znodes["/a"] == (b"\0\xff", stat, [(31, ("world", "anyone"))])
    with pytest.raises(zk.BadVersionError):
        session.delete("/a", version=7, recursive=True)
    assert session.exists(path)
    session.delete("/a", recursive=True)
    assert session.exists("/a") is None


def test_refusals_are_typed(session: zk.Session) -> None:
    with pytest.raises(zk.NoNodeError) as refused:
        session.get("/none")
    copy = pickle.loads(pickle.dumps(refused.value))
    assert isinstance(copy, quorate.Error) and (vars(copy)["path"], copy.code) == ("/none", -101)
    for path in ("", "a", "/a/", "/a//b", "/\0"):
        with pytest.raises(zk.BadArgumentsError):
            session.create(path, makepath=True)
    with pytest.raises(TypeError, match="bytes"):
        session.create("/a", "text")  # type: ignore[call-overload]
    with pytest.raises(quorate.ParameterError):
        session.create("/a", ephemeral=True, ttl=1)
    acl = [zk.ACL(zk.Permissions.ALL, zk.digest_id("ann", "secret"))]
    session.set_acls(session.create("/a"), acl)
    with pytest.raises(zk.NoAuthError):
        session.get("/a")
    session.add_auth("digest", "ann:secret")
    assert session.get_acls("/a")[0] == acl


def test_a_transaction_of_a_session_is_done_whole_or_not_at_all(session: zk.Session) -> None:
    with pytest.raises(zk.BadVersionError) as refused, session.transaction() as multi:
        multi.create("/a")
        multi.check("/a", 3)
    assert refused.value.index == 1
    multi = session.transaction()
    multi.create("/a")
    multi.set_data("/a", b"x")
    multi.check("/a", 1)
    assert multi.commit() == ["/a", session.exists("/a"), True]


def test_callbacks_run_once_and_in_order(session: zk.Session) -> None:
    heard: Queue[Any] = Queue()
    session.exists("/b", lambda _: sys.exit())
    for path in ("/a", "/b", "/a", "/never"):
        session.exists(path, heard.put)
    session.get_children("/", lambda _: heard.put(session.get("/b")[0]))
    session.add_listener(heard.put)
    session.create("/b", b"read in a callback")
    session.create("/a")
    assert heard.get(timeout=LIMIT)[:2] == ("CREATED", "/b")
    assert heard.get(timeout=LIMIT) == b"read in a callback"
    assert heard.get(timeout=LIMIT)[:2] == ("CREATED", "/a")
    assert session.connected and session.close()
    assert [heard.get(timeout=LIMIT) for _ in range(2)] == ["LOST", ("NONE", "/never", -1)]


def test_a_slow_reader_goes_on_from_a_zxid(db: quorate.Database) -> None:
    session = db.session(watch_queue_bytes=1)
    watch = session.watch("/", recursive=True)
    assert watch.next(0.01) is None
    session.ensure_path("/a/b")
    assert change(watch) == ("CREATED", "/a")
    with pytest.raises(zk.WatchLaggedError) as lagged:
        next(watch)
    with session.watch("/", recursive=True, since=lagged.value.zxid) as watch:
        assert change(watch) == ("CREATED", "/a/b")
    assert list(watch) == []
    with pytest.raises(zk.TooOldError):
        session.watch("/", since=1 << 50)


def test_records_and_znodes_are_committed_together(db: quorate.Database) -> None:
    watch = db.session().watch("/orders", recursive=True)
    with pytest.raises(ValueError, match="poison"):
        db.run(lambda tx: order(tx, "poison"))
    with pytest.raises(quorate.ProcedureError):
        db.call("order", "poison")
    paths = ["/orders", db.run(lambda tx: order(tx, "tea")), db.call("order", "jam")]
    assert [change(watch)[1] for _ in paths] == paths
    with db.transaction(write=False) as tx:
        assert [row.item for row in tx.Order] == ["tea", "jam"]
        assert [it.data for it in tx.tree.subtree("/orders").znodes.values()] == [
            b"",
            b"tea",
            b"jam",
        ]
        with pytest.raises(quorate.UsageError):
            tx.tree.set("/orders", b"")
    with pytest.raises(quorate.TransactionOverError):
        tx.tree.get("/")


def test_kazoo_shares_the_tree_and_its_lock_fences_transactions(db: quorate.Database) -> None:
    address = db.serve_zookeeper(ANY_PORT).address
    gc.collect()
    with kazoo(address) as client:
        heard: Queue[Any] = Queue()
        client.exists("/orders", watch=heard.put)
        path = db.call("order", "tea")
        assert heard.get(timeout=LIMIT).type == "CREATED"
        assert client.get(path) == db.session().get(path)
        lock = client.Lock("/lock")
        with lock:
            held = f"/lock/{lock.node}"
            token = client.exists(held).czxid
            tx = db.transaction(serializable=True)
            tx.tree.check_fence(held, token)
            tx.Order.insert(item="late")
    with pytest.raises(quorate.ConflictError):
        tx.commit()
    with pytest.raises(zk.FencedError):
        db.run(lambda tx: tx.tree.check_fence(held, token), serializable=True)
    with pytest.raises(quorate.UsageError, match="serializable"):
        db.run(lambda tx: tx.tree.check_fence(held, token))


def test_a_killed_node_loses_its_sessions_and_can_come_back() -> None:
    options: quorate.options.TreeOptions = {"heartbeat": 0.05}
    with LocalCluster(3, SCHEMA, coordination=options, procedures=[order]) as cluster:
        doomed = cluster[0].session(timeout=2)
        doomed.create("/doomed", ephemeral=True)
        hosts = [cluster[node].serve_zookeeper(ANY_PORT).address for node in range(3)]
        with zk.connect(hosts, timeout=40) as client:
            watch = client.watch("/doomed")
            cluster.kill(0)
            assert change(watch) == ("DELETED", "/doomed") and doomed.state == "LOST"
            cluster.start(0)
            done = threading.Event()

            def keep_busy() -> None:
                while not done.is_set():
                    client.set("/", b"")

            def place_orders() -> None:
                try:
                    for _ in range(5):
                        cluster[0].call("order", "tea", run_limit=LIMIT)
                finally:
                    done.set()

            together(keep_busy, keep_busy, place_orders)
        assert len(cluster[0].session().get_children("/orders")) == 5


def test_closing_the_database_ends_servers_sessions_and_waits(db: quorate.Database) -> None:
    server, session = db.serve_zookeeper(ANY_PORT), db.session()
    watch = session.watch("/")
    with db.transaction(), pytest.raises(quorate.BusyError):
        db.close()
    assert session.connected and zk.connect(server.address).close()

    def wait() -> None:
        with pytest.raises(zk.SessionExpiredError):
            watch.next(LIMIT)

    together(wait, db.close)
    socket.create_server(("127.0.0.1", int(server.address.split(":")[1]))).close()
    with pytest.raises(quorate.ClosedError):
        db.session()


def test_the_tree_is_kept_on_disk_and_in_backups(tmp_path: Path) -> None:
    async def write() -> None:
        async with await aio.open("shop", SCHEMA, durable=folder, coordination=True) as db:
            with await db.serve_zookeeper(ANY_PORT) as server, zk.connect(server.address) as client:
                client.create("/kept", b"1")
            assert (await db.session()).exists("/kept")
            await db.backup(backup)

    folder, backup = tmp_path / "data", tmp_path / "backup"
    quorate.open("shop", SCHEMA, durable=folder).close()
    asyncio.run(write())
    with quorate.open("shop", SCHEMA, durable=folder, coordination=True) as db:
        assert db.session().get("/kept")[0] == b"1"
    with quorate.restore("shop", backup, coordination=True) as db:
        assert db.session().get("/kept")[0] == b"1"


def test_a_database_without_a_tree_says_so() -> None:
    with quorate.open("plain", SCHEMA) as db:
        with pytest.raises(quorate.UsageError, match="coordination=True"):
            db.serve_zookeeper(ANY_PORT)
        with pytest.raises(quorate.UsageError, match="coordination=True"):
            db.run(lambda tx: tx.tree.get("/"))


def test_wrong_options_are_refused_without_their_values(db: quorate.Database) -> None:
    for name, value in [("colour", 1), ("max_watches", -1), ("sasl_users", "sesame"), ("tls", {})]:
        with pytest.raises(quorate.ParameterError, match=name) as refused:
            db.serve_zookeeper(ANY_PORT, **{name: value})  # type: ignore[arg-type]
        assert "sesame" not in str(refused.value)
    for timeout in (-1, 0, float("nan"), "1"):
        with pytest.raises(quorate.ParameterError, match="timeout"):
            db.session(timeout=timeout)  # type: ignore[arg-type]
    with pytest.raises(quorate.ParameterError, match="heartbeat"):
        quorate.open("other", SCHEMA, coordination={"heartbeat": 5})
    with pytest.raises(OSError, match="cannot listen"):
        db.serve_zookeeper(db.serve_zookeeper(ANY_PORT).address)


def test_a_server_has_tls_and_an_admin_port(db: quorate.Database, tmp_path: Path) -> None:
    command = (
        "openssl req -x509 -newkey ed25519 -nodes -subj /CN=app -keyout key -out own"
        " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    )
    run(*command.split(), cwd=tmp_path, check=True)
    own = tmp_path / "own"
    tls: Any = {"key_store": own, "key_file": tmp_path / "key", "trust_store": own}
    server = db.serve_zookeeper(ANY_PORT, tls=tls, admin=ANY_PORT, linearizable=True)
    with zk.connect(server.address, tls=tls) as client:
        client.create("/a", acl=[zk.ACL(31, zk.Id("auth", ""))])
        assert client.get_acls("/a")[0][0].id == ("x509", "CN=app")
        large = bytes(range(256)) * 4000
        client.set("/a", large)
        together(*[lambda: client.set("/a", client.get("/a")[0])] * 4)
        assert client.get("/a")[0] == large
    open_to_all = db.serve_zookeeper(ANY_PORT, tls=tls | {"client_auth": "none"})
    assert zk.connect(open_to_all.address, tls={"trust_store": own}).close()
    run(*command.split(), cwd=tmp_path, check=True)
    with pytest.raises(OSError, match="cannot open a session"):  # another key is trusted now
        zk.connect(open_to_all.address, tls={"trust_store": own}, request_limit=0.5)
    with closing(HTTPConnection(str(server.admin_address), timeout=LIMIT)) as admin:
        admin.request("GET", "/commands/ruok")
        assert json.load(admin.getresponse())["error"] is None


MANNERS = """
import os, signal, socket, sys, threading, quorate
from quorate import zookeeper as zk

with quorate.open("closed", sys.argv[1], coordination=True) as closed:
    closed.serve_zookeeper("127.0.0.1:0")
db = quorate.open("shop", sys.argv[1], coordination=True)
server, sessions = db.serve_zookeeper("127.0.0.1:0"), [db.session(), zk.connect(sys.argv[2])]
for session in sessions:
    session.create("/mine", ephemeral=True)
    session.exists("/never", lambda event: None)
watch = sessions[0].watch("/never")

if os.fork() == 0:
    for use in (watch.next, db.session, sessions[0].sync, sessions[1].sync):
        try:
            use()
        except quorate.ForkedError:
            print("forked")
    server.close()
    sys.exit()
assert os.wait()[1] == 0
assert all(it.exists("/mine") for it in [*sessions, zk.connect(server.address)])

silent = socket.create_server(("127.0.0.1", 0))
signal.signal(signal.SIGALRM, signal.default_int_handler)
for wait in (watch.next, lambda: zk.connect("%s:%d" % silent.getsockname(), request_limit=600)):
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        wait()
    except KeyboardInterrupt:
        print("interrupted")

def write(session):
    while True:
        try:
            session.set("/", b"")
        except zk.ZookeeperError:
            pass

for session in sessions:
    threading.Thread(target=write, args=[session], daemon=True).start()
"""


def test_forks_signals_and_the_end_of_a_program(db: quorate.Database) -> None:
    address = db.serve_zookeeper(ANY_PORT).address
    ended = run_python("-Wignore", "-c", MANNERS, SCHEMA, address)
    assert (ended.returncode, ended.stderr) == (0, "")
    assert ended.stdout.split() == ["forked"] * 4 + ["interrupted"] * 2
    assert db.session().exists("/mine") is None
