"""Waits of each kind among greenlets: ``green_program.py gevent|eventlet early|late FOLDER``.

Only another greenlet ends each wait, so a call that blocks the thread hangs or runs out of time.
"""

from __future__ import annotations

import os
import sys
from importlib import import_module

LIBRARY, WHEN, FOLDER = sys.argv[1:]
if WHEN == "late":  # as with Gunicorn's --preload
    for name in ("quorate.registry", "quorate.dbapi"):
        import_module(name)
    if child := os.fork():
        sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
green = import_module(LIBRARY)
(green.monkey_patch if LIBRARY == "eventlet" else import_module("gevent.monkey").patch_all)()

# ruff: noqa: E402
import faulthandler
import logging
import signal
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import quorate
from kit import LIMIT, in_parallel, started, until
from quorate import dbapi, recipes, zookeeper
from quorate.registry import KazooServiceRegistry
from quorate.testing import LocalCluster

SCHEMA = "declare database green; class Note { string text; list; };"
ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"
SECRET = "the secret of this one test"
may_answer: list[bool] = []


def answer(tx: quorate.Transaction) -> int:
    while not may_answer:
        os.sched_yield()
    return 42


@quorate.shared
class Tally:
    def __init__(self) -> None:
        self.count = 0

    def add(self) -> None:
        self.count += 1


def ended_by(wait: Callable[[], Any], end: Callable[[], object]) -> Any:
    waiter = started(wait)
    time.sleep(0.01)
    assert not waiter.done()
    end()
    return waiter.result(LIMIT)


def times_out(wait: Callable[[], object]) -> None:
    with suppress(green.Timeout), green.Timeout(0.03):
        wait()
        raise AssertionError("it did not wait")


def write(db: quorate.Database, times: int = 1) -> None:
    for _ in range(times):
        db.run(lambda tx: tx.Note.insert(text="a"))


def unknown_name(db: quorate.Database) -> None:
    """The guest has lost its node, so the statement waits until it can call the name unknown."""
    status = db.status()
    assert status is not None
    address = status["members"][0]["addr"]
    with quorate.visit(address, secret=SECRET, freshness="current", timeout=2 * LIMIT) as guest:
        guest.sql("SELECT * FROM Note")
        db.close()
        times_out(lambda: guest.sql("SELECT * FROM missing"))


def records(db: quorate.Database) -> None:
    assert ended_by(db.subscribe("Note").next, lambda: write(db)).after.text == "a"
    index = db.index + 20  # more than the commits that coordination makes when it starts
    times_out(lambda: db.sql("SELECT count(*) FROM Note", freshness=index))
    ended_by(lambda: db.transaction(freshness=index).rollback(), lambda: write(db, 20))
    assert ended_by(lambda: db.call("answer"), lambda: may_answer.append(True)) == 42
    times_out(lambda: db.sql(ENDLESS))
    in_parallel(lambda _: db.sql("INSERT INTO Note VALUES ('b')"), range(5))
    in_parallel(write, [db] * 50)
    assert list(db.sql("SELECT count(*) FROM Note")) == [(76,)]
    tally = ended_by(lambda: db.shared("tally", timeout=LIMIT), lambda: db.share("tally", Tally))
    in_parallel(lambda _: tally.add(), range(5))
    assert tally.count == 5


def locks(session: zookeeper.SessionBase) -> None:
    first, second = session.Lock("/l"), session.Lock("/l")
    first.acquire()
    times_out(second.acquire)
    with suppress(recipes.CancelledError):
        assert not ended_by(second.acquire, second.cancel)
    assert ended_by(second.acquire, first.release)
    assert ended_by(second.wait_lost, second.release)


def watches(session: zookeeper.SessionBase) -> None:
    heard = threading.Event()
    session.exists("/a", lambda _: heard.set())
    assert ended_by(session.watch("/a").next, lambda: session.create("/a")).path == "/a"
    assert heard.wait(LIMIT)


def registry(address: str) -> None:
    with KazooServiceRegistry(server=address, timeout=30) as nd:
        seen: list[Any] = []
        nd.get("/web", callback=seen.append)
        nd.set_node("/web/a:80")
        until(lambda: seen[-1]["children"] == ["a:80"])


faulthandler.dump_traceback_later(LIMIT, exit=True)
# First, because a signal hits whichever greenlet runs.
with quorate.open("alone", SCHEMA) as alone, suppress(KeyboardInterrupt):
    changes = alone.subscribe("Note")
    assert changes.next(0.01) is None
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    signal.setitimer(signal.ITIMER_REAL, 0.03)
    changes.next()
logged: list[logging.LogRecord] = []
handler = logging.Handler()
handler.addFilter(lambda record: bool(logged.append(record)))  # type: ignore[func-returns-value]
logging.basicConfig(level=logging.INFO, handlers=[handler])
for connection in in_parallel(lambda _: dbapi.connect(folder=FOLDER), range(2)):
    connection.close()
with quorate.open("few", SCHEMA, durable=f"{FOLDER}-few", max_connections=3) as few:
    in_parallel(write, [few] * 20)
with LocalCluster(2, SCHEMA, coordination=True, procedures=[answer]) as cluster:
    node = cluster[1]
    records(node)
    port = node.serve_zookeeper("127.0.0.1:0").address
    with node.session(timeout=40) as local, zookeeper.Client(port, timeout=40) as client:
        states: list[str] = []
        client.add_listener(states.append)
        locks(local)
        watches(client)
        registry(port)
    until(lambda: "LOST" in states and logged)
with LocalCluster(1, SCHEMA, secret=SECRET) as cluster:
    unknown_name(cluster[0])
print("done")
