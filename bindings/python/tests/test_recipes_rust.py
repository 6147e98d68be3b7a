"""The recipes of Rust and of Python contend with each other. The Rust side is
coordination/examples/recipe_peer.rs, which ``cargo xtask python`` builds."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from kit import LIMIT, Child, started, until
from quorate import zookeeper as zk
from recipes_kit import Site, watched_paths

TARGET = Path(__file__).parents[3] / os.environ.get("CARGO_TARGET_DIR", "target")
PEER = TARGET / "debug/examples/recipe_peer"


@pytest.fixture
def rust(site: Site) -> Iterator[Child]:
    assert PEER.exists(), "run `cargo build -p quorate-coordination --example recipe_peer`"
    with Child(PEER, site.address) as peer:
        yield peer


@pytest.fixture
def session(site: Site) -> zk.Session:
    return site.local()


@pytest.mark.parametrize(
    ("ours", "theirs", "we_wait", "they_wait"),
    [
        ("Lock", "Lock", True, True),
        ("WriteLock", "Lock", True, True),
        ("WriteLock", "ReadLock", True, True),
        ("ReadLock", "Lock", True, True),
        ("ReadLock", "ReadLock", False, False),
        ("Lock", "ReadLock", False, True),  # as kazoo's, Python's `Lock` ignores readers
        ("Semaphore", "Semaphore", True, True),
        ("Election", "Election", True, True),
    ],
)
def test_holders_keep_each_other_out(
    session: zk.Session, rust: Child, ours: str, theirs: str, we_wait: bool, they_wait: bool
) -> None:
    recipe: Any = getattr(session, ours)("/held", "python")
    lock = recipe.lock if ours == "Election" else recipe
    assert rust.ask(f"{theirs} /held") == "held"
    assert lock.acquire(blocking=False) != we_wait
    waiting = started(lambda: not we_wait or lock.acquire(timeout=LIMIT))
    assert rust.ask("release") == "done" and waiting.result(LIMIT)
    assert rust.ask(f"{theirs} /held") == ("refused" if they_wait else "held")
    lock.release()
    assert rust.ask(f"{theirs} /held") == "held"


@pytest.mark.parametrize("kind", ["Party", "ShallowParty"])
def test_members_see_each_other(session: zk.Session, rust: Child, kind: str) -> None:
    party = getattr(session, kind)("/party", "python")
    party.join()
    assert rust.ask(f"{kind} /party") == "held"
    assert sorted(party) == sorted(rust.ask(f"{kind}.members /party").split()) == ["python", "rust"]
    assert rust.ask("release") == "done" and list(party) == ["python"]


def test_barriers_hold_both_sides(site: Site, session: zk.Session, rust: Child) -> None:
    barrier = session.Barrier("/barrier")
    assert rust.ask("Barrier.create /barrier") == "done" and not barrier.wait(0)
    waiting = started(rust.ask, "Barrier.wait /barrier")
    until(lambda: watched_paths(site.address)[0])
    assert not waiting.done() and barrier.remove() and waiting.result(LIMIT) == "done"

    double = session.DoubleBarrier("/double", 2)
    waiting = started(rust.ask, "DoubleBarrier /double")
    until(lambda: session.exists("/double") and session.get_children("/double"))
    assert not waiting.done() and double.enter(LIMIT) and double.leave(LIMIT)
    assert waiting.result(LIMIT) == "done"


def test_no_count_is_lost_or_given_twice(session: zk.Session, rust: Child) -> None:
    counter = session.Counter("/count")
    theirs = started(lambda: [int(rust.ask("Counter /count")) for _ in range(20)])
    ours = [counter.add(1) for _ in range(20)]
    assert sorted(ours + theirs.result(LIMIT)) == list(range(1, 41))


def test_each_entry_goes_to_one_consumer(session: zk.Session, rust: Child) -> None:
    plain, locking = session.Queue("/plain"), session.LockingQueue("/locking")
    plain.put(b"python")
    assert rust.ask("Queue.put /plain") == "done" and rust.ask("Queue.get /plain") == "python"
    assert plain.get() == b"rust" and rust.ask("Queue.get /plain") == "none"

    assert rust.ask("LockingQueue.put /locking") == "done" and locking.get(LIMIT) == b"rust"
    assert rust.ask("LockingQueue.get /locking") == "none" and locking.consume()
    locking.put(b"python")
    assert rust.ask("LockingQueue.get /locking") == "python" and locking.get(0) is None
    assert rust.ask("consume") == "done" and len(locking) == 0
