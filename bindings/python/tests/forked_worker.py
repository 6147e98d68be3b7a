"""The program of test_forks.py whose children go on with a shared and an attached database. Its
argument names a way to fork."""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable

import fork_ways
import quorate
from conftest import SCHEMA
from forked import Counter, uses_of_tables
from kit import LIMIT, in_parallel, together
from pytest import raises
from quorate.testing import free_addresses


def in_child(work: Callable[[], object]) -> None:
    """The child ends in the ordinary way, so it drops all that it has inherited."""
    time.sleep(0.05)  # without Python's hooks, no thread may be asking for the interpreter
    if (child := fork_ways.FORKS[sys.argv[1]]()) == 0:
        signal.alarm(LIMIT)
        work()
        sys.exit()
    assert (status := os.waitpid(child, 0)[1]) == 0, status


def check(db: quorate.Database, name: str) -> None:
    counter, session, uses = db.share(name, Counter), db.session(timeout=40), uses_of_tables(db)
    assert counter.count == 0
    following = [uses.pop(use) for use in ("sql", "statistics")]
    del uses["close"], uses["transaction"]

    def go_on() -> None:
        # Threads that end free the memory of the parent's, and many sleepers would then meet it.
        in_parallel(time.sleep, [0.02] * 10)
        together(*[lambda: counter.count, counter.add] * 20)
        together(*[lambda: db.subscribe().next(0.1)] * 70)
        for use in following:
            use()
        for use in *uses.values(), session.Lock("/a").acquire:
            raises(quorate.ForkedError, use)
        with db.session() as own, own.Lock("/a"):
            assert db.health()["role"] == "worker"
        in_child(counter.add)
        assert counter.count == 21
        db.close()
        in_child(lambda: raises(quorate.ClosedError, db.transaction))

    def close() -> None:
        db.close()
        raises(quorate.ClosedError, counter.add)

    for work in go_on, close, uses.clear:
        in_child(work)
    uses["commit"]()
    uses["commit of SQL"]()
    session.create(f"/{name}")
    print(name, counter.count, flush=True)


def main() -> None:
    cluster = quorate.Cluster(0, free_addresses(1))
    owner = quorate.open("shop", SCHEMA, shared=True, coordination=True, cluster=cluster)
    check(owner, "owner")
    check(quorate.attach("shop", timeout=LIMIT), "worker")


if __name__ == "__main__":
    sys.setswitchinterval(100)
    main()
