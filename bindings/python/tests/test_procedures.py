"""Procedures: the leader runs them for any caller, one after the other."""

from __future__ import annotations

import gc
import itertools
import json
import signal
import time
import weakref
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

import pytest
import quorate
from conftest import SCHEMA
from hypothesis import given
from hypothesis import strategies as st
from kit import Child, free_addresses, in_parallel, leader_of, run_python
from quorate import _procedures
from quorate.testing import LocalCluster

kept: list[Any] = []


def stock(tx: quorate.Transaction, name: str, amount: int = 0) -> int:
    item = tx.Item.get(name) or tx.Item.insert(name=name)
    item.amount += amount
    return int(item.amount)


def transfer(tx: quorate.Transaction, source: str, target: str, amount: int) -> dict[str, int]:
    tx.Item[target].balance += amount
    tx.Item[source].balance -= amount
    if tx.Item[source].balance < 0:
        raise ValueError(f"{source} has too little")
    return {name: tx.Item[name].balance for name in (source, target)}


def keep(tx: quorate.Transaction) -> str:
    kept.append(tx)
    with pytest.raises(quorate.UsageError, match="roll back inside a procedure"):
        tx.commit()
    with pytest.raises(quorate.UsageError, match="roll back inside a procedure"):
        tx.rollback()
    with ThreadPoolExecutor(1) as pool, pytest.raises(quorate.ThreadError):
        pool.submit(lambda: tx.snapshot).result()
    return repr(tx)


def clock(tx: quorate.Transaction) -> str:
    assert tx.called_at is not None
    return tx.called_at.isoformat()


def wait(tx: quorate.Transaction, seconds: float) -> None:
    tx.Item.insert(name="late")
    time.sleep(seconds)


def odd(tx: quorate.Transaction) -> object:
    tx.Item.insert(name="odd")
    return object()


def test_a_procedure_alone() -> None:
    own = (stock, transfer, keep, clock, wait, odd)
    with quorate.open("procedures", SCHEMA, procedures=own) as db:
        assert db.call("stock", "tea", 3) == 3
        assert db.call("stock", "tea") == 3
        db.call("stock", "milk")
        with pytest.raises(quorate.ProcedureError, match="ValueError: tea has too little"):
            db.call("transfer", "tea", "milk", 1)
        with pytest.raises(quorate.ProcedureError, match="TypeError"):
            db.call("transfer", "tea")
        with pytest.raises(quorate.ProcedureError, match="JSON"):
            db.call("odd")
        with pytest.raises(quorate.ProcedureError, match="no procedure"):
            db.call("steal", "tea")
        with pytest.raises(quorate.ProcedureError, match="more than 1 ms"):
            db.call("wait", 0.01, run_limit=0.001)
        with pytest.raises(TypeError):
            db.call("stock", b"tea")
        with pytest.raises(quorate.ParameterError):
            db.call("stock", "tea", limit=-1)
        with db.transaction() as tx:
            assert [(item.name, item.balance) for item in tx.Item] == [("milk", 0), ("tea", 0)]
            assert tx.called_at is None
            tx.Item["tea"].balance = 5
        assert db.call("transfer", "tea", "milk", 2) == {"tea": 3, "milk": 2}

        assert db.call("keep") == "<quorate.Transaction open>"
        with pytest.raises(quorate.TransactionOverError, match="procedure"):
            _ = kept.pop().snapshot

        first = datetime.fromisoformat(db.call("clock"))
        assert first <= datetime.fromisoformat(db.call("clock")) <= datetime.now(timezone.utc)


def test_names_are_clear() -> None:
    with pytest.raises(quorate.ParameterError, match="two procedures"):
        quorate.open("twice", SCHEMA, procedures=[stock, stock])


def test_calls_of_a_database_alone_take_turns() -> None:
    running: list[int] = []

    def buy(tx: quorate.Transaction) -> int:
        running.append(1)
        assert len(running) == 1
        tx.Item["tea"].amount += 1
        time.sleep(0.001)
        running.pop()
        return int(tx.Item["tea"].amount)

    with quorate.open("turns", SCHEMA, procedures=[stock, buy]) as db:
        db.call("stock", "tea")
        with ThreadPoolExecutor(4) as pool:
            assert sorted(pool.map(lambda _: db.call("buy"), range(20))) == list(range(1, 21))


def test_a_block_in_a_procedure_hides_no_exception() -> None:
    def block(tx: quorate.Transaction) -> None:
        with tx:
            raise KeyError("the real reason")

    with quorate.open("block", SCHEMA, procedures=[block]) as db:
        with pytest.raises(quorate.ProcedureError, match="the real reason"):
            db.call("block")


def test_calls_of_all_nodes_never_conflict_and_outlive_their_leader() -> None:
    with LocalCluster(3, SCHEMA, procedures=[stock], commit_limit_ms=20_000) as cluster:
        with ThreadPoolExecutor(6) as pool:
            calls = range(60)
            answers = pool.map(lambda call: cluster[call % 3].call("stock", "tea", 1), calls)
            assert sorted(answers) == list(range(1, 61))
            leader = leader_of(cluster[0])
            others = [cluster[node] for node in range(3) if node != leader]
            calls = range(400)
            answers = pool.map(lambda call: others[call % 2].call("stock", "tea", 1), calls)
            first = next(answers)
            cluster.kill(leader)
            assert sorted([first, *answers]) == list(range(61, 461))
        amounts = []
        for node in others:
            with node.transaction(write=False) as tx:
                amounts.append(tx.Item["tea"].amount)
        assert max(amounts) == 460, "a call's writes are visible on its node when it returns"


LEADER = """
import sys
import quorate
from conftest import SCHEMA
from test_procedures import stock
cluster = quorate.Cluster(0, list(zip(sys.argv[1:], (3, 2, 2))))
db = quorate.open("leader", SCHEMA, cluster=cluster, procedures=[stock])
sys.stdin.readline()
"""


def test_calls_outlive_the_program_of_their_leader() -> None:
    addresses = free_addresses(3)
    ranked = list(zip(addresses, (3, 2, 2), strict=True))

    def start(node: int) -> quorate.Database:
        cluster = quorate.Cluster(node, ranked, commit_limit_ms=20_000)
        return quorate.open(f"other{node}", SCHEMA, cluster=cluster, procedures=[stock])

    program = Child.python("-c", LEADER, *addresses, cwd=Path(__file__).parent)
    with ThreadPoolExecutor(6) as pool, program:
        nodes = in_parallel(start, (1, 2))
        if leader_of(nodes[0]) != 0:
            nodes[0].transfer_leadership(0)
        answers = pool.map(lambda call: nodes[call % 2].call("stock", "tea", 1), range(600))
        first = next(answers)
        status = nodes[0].status()
        assert status is not None and status["leader"] == 0
        program.communicate("end\n", timeout=60)
        assert sorted([first, *answers]) == list(range(1, 601))
    assert program.returncode == 0
    for node in nodes:
        node.close()


ENDLESS = """
import os, signal, threading
import quorate
from conftest import SCHEMA

def endless(tx):
    started.set()
    while True:
        pass

def interrupt():
    started.wait()
    os.kill(os.getpid(), signal.SIGINT)

started = threading.Event()
signal.signal(signal.SIGTERM, print)  # so that another thread runs the procedure
threading.Thread(target=interrupt).start()
db = quorate.open("endless", SCHEMA, procedures=[endless])
db.call("endless")
"""


def test_a_program_ends_though_a_procedure_does_not() -> None:
    ended = run_python("-c", ENDLESS, cwd=Path(__file__).parent)
    assert "the interrupted operation continues" in ended.stderr
    assert "Fatal" not in ended.stderr
    assert ended.returncode == -signal.SIGINT


# A process of its own has no signal handlers, and has not imported gevent.
IN_PLACE = """
import asyncio, decimal, os, signal, sys, threading, time
from concurrent.futures import ThreadPoolExecutor
import quorate

def run(tx, name):
    tx.Note.insert(text=name)
    return globals()[name]()

def own(**options):
    schema = "declare database d; class Note { string text; };"
    return quorate.open("d", schema, procedures=[run], **options)

ident = threading.get_ident

def is_in_place():
    return db.call("run", "ident", run_limit=100) == ident()

def interrupt(name):
    try:
        db.call("run", name)
    except KeyboardInterrupt as raised:
        return "".join(getattr(raised, "__notes__", []))

signal.signal(signal.SIGINT, signal.default_int_handler)
db = own()
assert is_in_place()
"""

CALLERS = {
    "threads that end": """
for _ in range(3):
    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(lambda _: is_in_place(), range(40)))
""",
    "Ctrl-C in the procedure": """
def slow():
    signal.raise_signal(signal.SIGINT)
    time.sleep(100)
assert "written nothing" in interrupt("slow")
assert db.run(lambda tx: len(tx.Note)) == 1 and is_in_place()
db.close()
""",
    "Ctrl-C behind the endless call of a daemon": """
started = threading.Event()
def endless():
    started.set()
    while not is_waiting():
        time.sleep(0.01)
    os.kill(os.getpid(), signal.SIGINT)
    while True:
        pass
def is_waiting():
    frame = sys._current_frames()[threading.main_thread().ident]
    return frame.f_code.co_name == "call" and "given" in frame.f_locals
threading.Thread(target=db.call, args=("run", "endless"), daemon=True).start()
started.wait()
assert "written nothing" not in interrupt("ident")
""",
    "a signal handler that calls": """
heard = threading.Event()
signal.signal(signal.SIGRTMAX, lambda *_: (heard.set(), is_in_place()))
def signals():
    os.kill(os.getpid(), signal.SIGRTMAX)
    heard.wait()
db.call("run", "signals", run_limit=100)
assert db.run(lambda tx: len(tx.Note)) == 3
signal.signal(signal.SIGRTMAX, signal.SIG_IGN)
assert is_in_place()
""",
    "an event loop": """
def loops():
    return asyncio.run(asyncio.sleep(0, 7))
async def main():
    return db.call("run", "loops", run_limit=100)
assert asyncio.run(main()) == 7
""",
    "a context": """
def precision():
    return decimal.getcontext().prec
decimal.getcontext().prec = 3
assert db.call("run", "precision", run_limit=100) == decimal.DefaultContext.prec
""",
    "a disk or workers": """
for options in {"durable": "data"}, {"shared": True}:
    db.close()
    db = own(**options)
    assert not is_in_place()
""",
}


@pytest.mark.usefixtures("share_dir")
@pytest.mark.parametrize("caller", CALLERS)
def test_a_call_runs_in_its_callers_thread_where_that_is_safe(caller: str, tmp_path: Path) -> None:
    ended = run_python("-c", IN_PLACE + CALLERS[caller], cwd=tmp_path)
    assert ended.returncode == 0, ended.stderr


TEXTS = st.text() | st.text(st.characters(max_codepoint=0x80), max_size=3)
SCALARS = st.none() | st.booleans() | st.integers() | st.floats() | TEXTS


@given(st.recursive(SCALARS, lambda items: st.lists(items) | st.tuples(items, items), max_leaves=4))
def test_values_travel_as_the_module_json_writes_them(value: object) -> None:
    try:
        text = json.dumps(value, allow_nan=False)
    except ValueError:
        with pytest.raises(ValueError):
            _procedures.encode(value)
        return
    assert _procedures.encode(value) == text.encode()
    for data in text.encode(), f" {text}\n".encode(), text.encode("utf-16-le"):
        assert repr(_procedures.decode(data)) == repr(json.loads(text))


def test_any_short_text_is_read_as_the_module_json_reads_it() -> None:
    def outcome(decode: Callable[[bytes], object], data: bytes) -> str:
        try:
            return repr(decode(data))
        except ValueError as error:
            return str(error)

    for parts in itertools.product([*'[]", 01-+.\\\0', "true", ""], repeat=4):
        text = "".join(parts).encode()
        for data in text, b"[%b]" % text:
            assert outcome(_procedures.decode, data) == outcome(json.loads, data)


def test_a_database_ends_though_its_procedures_know_it() -> None:
    def use_one() -> weakref.ref[object]:
        def own(tx: quorate.Transaction) -> str:
            with pytest.raises(quorate.UsageError, match="a procedure cannot use call"):
                db.call("own")
            return db.name

        db = quorate.open("knows", SCHEMA, procedures=[own])
        assert db.call("own") == "knows"
        return weakref.ref(db._native)

    gone = use_one()
    gc.collect()
    assert gone() is None
