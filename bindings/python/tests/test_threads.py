"""Threads that share objects meant for one thread, also where Python runs them in parallel."""

from __future__ import annotations

import gc
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import quorate
from conftest import SCHEMA
from kit import together

THREADS = 4


def insisting(work: Callable[..., Any], *args: Any, **named: Any) -> Any:
    """Retries as long as another thread uses the object."""
    while True:
        try:
            return work(*args, **named)
        except quorate.ThreadError:
            pass


def test_a_shared_iterator_gives_each_record_once(db: quorate.Database) -> None:
    names = [f"{number:05}" for number in range(5000)]
    with db.transaction() as tx:
        tx.Item.insert_many(["name"], [(name,) for name in names])
    taken: list[str] = []
    with db.transaction(write=False) as tx:
        rows = iter(tx.Item)

        def take() -> None:
            while (row := insisting(next, rows, None)) is not None:
                taken.append(row.name)

        together(*[take] * THREADS)
    assert sorted(taken) == names


def test_a_shared_row_shows_all_writes(db: quorate.Database) -> None:
    meeting = threading.Barrier(2)
    with db.transaction() as tx:
        row = tx.Item.insert(name="shared")

        def write(field: str) -> None:
            for _ in range(2000):
                meeting.wait(30)
                for number in range(20):
                    insisting(setattr, row, field, number)
                meeting.wait(30)
                assert getattr(row, field) == number
                insisting(setattr, row, field, 0)

        together(lambda: write("amount"), lambda: write("balance"))


def test_a_shared_transaction_has_every_successful_write(db: quorate.Database) -> None:
    with db.transaction() as tx:

        def insert(thread: int) -> None:
            for number in range(300):
                row = insisting(tx.Item.insert, name=f"{thread} {number}")
                assert insisting(tx.Item.get, row.name).name == row.name

        together(*[lambda thread=thread: insert(thread) for thread in range(THREADS)])
    with db.transaction(write=False) as tx:
        assert len(tx.Item) == 300 * THREADS


def test_inspecting_a_transaction_blocks_no_thread(db: quorate.Database) -> None:
    is_over = threading.Event()

    def look() -> None:
        while not is_over.is_set():
            assert tx.is_open and "open" in repr(tx)

    with db.transaction() as tx:
        looker = threading.Thread(target=look)
        looker.start()
        for number in range(3000):
            tx.Item.insert(name=str(number))
        is_over.set()
        looker.join()


def test_transactions_of_many_threads_and_a_busy_collector(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert(name="counter")
    is_over = threading.Event()

    def count() -> None:
        def add(tx: quorate.Transaction) -> None:
            tx.Item["counter"].amount += 1
            tx.Line.insert(text="one more")

        for _ in range(500):
            db.run(add)

    def collect() -> None:
        while not is_over.wait(0.01):
            gc.collect()
            with quorate.open("beside", "declare database b; class B { string b; list; };") as own:
                own.subscribe()

    collector = threading.Thread(target=collect)
    collector.start()
    try:
        together(*[count] * THREADS)
    finally:
        is_over.set()
        collector.join()
    with db.transaction(write=False) as tx:
        assert tx.Item["counter"].amount == len(tx.Line) == 500 * THREADS


#: So many that each call over them takes a while.
MANY = [(f"{number:07}",) for number in range(200_000)]

LONG_CALLS: dict[str, Callable[[Any], Any]] = {
    "insert_many": lambda tx: tx.Ticket.insert_many(["text"], MANY),
    "insert_many of an iterator": lambda tx: tx.Ticket.insert_many(["text"], iter(MANY)),
    "get_many": lambda tx: tx.Item.get_many([name for (name,) in MANY]),
    "list": lambda tx: list(tx.Item),
    "list without index": lambda tx: list(tx.Line),
    "list of an index": lambda tx: list(tx.Item.by_amount.all(0)),
}


@pytest.fixture(scope="module")
def many() -> Iterator[quorate.Database]:
    with quorate.open("many", SCHEMA, segment_size_bytes=1 << 30) as db:
        with db.transaction() as tx:
            tx.Item.insert_many(["name"], MANY)
            tx.Line.insert_many(["text"], MANY)
        yield db


@pytest.mark.parametrize("call", LONG_CALLS)
def test_other_threads_run_during_a_long_call(many: quorate.Database, call: str) -> None:
    is_over, beats = threading.Event(), 0

    def beat() -> None:
        nonlocal beats
        while not is_over.wait(0.0001):
            beats += 1

    # A thread that waits gets the interpreter after this time. With the default of 5 ms, a fast
    # machine would be done with the call before.
    usual = sys.getswitchinterval()
    sys.setswitchinterval(0.0001)
    thread = threading.Thread(target=beat)
    thread.start()
    during = 0
    try:
        for _ in range(50):  # a busy machine may keep the other thread from running for a while
            tx = many.transaction()
            before = beats
            LONG_CALLS[call](tx)
            during = beats - before
            tx.rollback()
            if during > 3:
                break
    finally:
        sys.setswitchinterval(usual)
        is_over.set()
        thread.join()
    assert during > 3, "one or two could be before and after it"


def test_a_long_call_is_interrupted(many: quorate.Database) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    before = signal.signal(signal.SIGALRM, interrupt)
    tx = many.transaction()
    try:
        with pytest.raises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.005)
            tx.Ticket.insert_many(["text"], MANY)
        assert len(tx.Ticket) < len(MANY)
    finally:
        signal.signal(signal.SIGALRM, before)
        tx.rollback()
