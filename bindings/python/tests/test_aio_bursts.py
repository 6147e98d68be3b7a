"""Bursts of awaited calls on one record all succeed, and each call runs only a few times."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import LIMIT, leader_of
from quorate import aio
from quorate._aio import places
from quorate.testing import LocalCluster

SCHEMA = """
declare database bursts;
class Job { int8 id; string state; unique tree<id> by_id; tree<state, id> by_state; };
class Stock { int8 id; int8 n; unique tree<id> by_id; };
"""
CLAIM = """
UPDATE Job SET state = 'done'
WHERE id = (SELECT id FROM Job WHERE state = 'new' ORDER BY id LIMIT 1) RETURNING id
"""

#: More than the commits that a worker may have under way.
BURST = 1500


@pytest.fixture
def db(request: pytest.FixtureRequest, tmp_path: Path, share_dir: None) -> Iterator[aio.Database]:
    where = getattr(request, "param", "follower")
    if where in ("memory", "worker"):
        folder = tmp_path / "data" if where == "worker" else None
        with (
            quorate.open("bursts", SCHEMA, folder=folder, shared=True) as owner,
            quorate.attach("bursts", timeout=LIMIT) as worker,
        ):
            yield filled(worker if where == "worker" else owner)
        return
    with LocalCluster(3, SCHEMA) as cluster:
        follower = (leader_of(cluster[0]) + 1) % 3
        with quorate.visit(cluster._addresses[follower], timeout=LIMIT) as guest:
            yield filled(guest if where == "guest" else cluster[follower])


def filled(db: quorate.Database) -> aio.Database:
    with db.transaction() as tx:
        tx.Job.insert_many(["id", "state"], [(job, "new") for job in range(BURST)])
        tx.Stock.insert_many(["id", "n"], [(0, BURST), (1, 0)])
    return aio.Database(db)


def burst(call: Callable[[], Coroutine[Any, Any, Any]], count: int = BURST) -> list[Any]:
    async def main() -> list[Any]:
        return await asyncio.wait_for(asyncio.gather(*(call() for _ in range(count))), 2 * LIMIT)

    return asyncio.run(main())


def stock(db: aio.Database) -> Any:
    return db.blocking.sql("SELECT n FROM Stock WHERE id = 0").scalar()


@pytest.mark.parametrize(
    ("db", "is_async"),
    [("worker", True), ("guest", True), ("guest", False), ("follower", True), ("memory", True)],
    indirect=["db"],
)
def test_each_call_of_a_burst_runs_a_few_times(db: aio.Database, is_async: bool) -> None:
    runs: list[None] = []

    def take(tx: quorate.Transaction) -> None:
        runs.append(None)
        tx.Stock[0].n -= 1

    async def take_on_loop(tx: quorate.Transaction) -> None:
        take(tx)

    burst(lambda: db.run(take_on_loop if is_async else take))
    assert stock(db) == 0
    assert len(runs) < 12 * BURST


def test_each_job_is_claimed_once(db: aio.Database) -> None:
    assert sorted(it.scalar() for it in burst(lambda: db.sql(CLAIM))) == [*range(BURST)]


def test_conditional_updates_take_what_there_is(db: aio.Database) -> None:
    update = "UPDATE Stock SET n = n - ? WHERE id = 0 AND n >= ?"
    results = burst(lambda: db.sql(update, [2, 2]))
    assert (sum(it.changes for it in results), stock(db)) == (BURST // 2, 0)


def test_calls_inside_of_calls_get_places(
    db: aio.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The outer calls hold all places while the inner ones conflict."""
    monkeypatch.setattr(places, "_PLACES", 4)
    monkeypatch.setattr(places, "_STANDSTILL", 0.05)

    async def take(tx: quorate.Transaction) -> None:
        tx.Stock[0].n -= 1

    async def outer(_: quorate.Transaction) -> None:
        await asyncio.gather(*(db.run(take) for _ in range(5)))

    burst(lambda: db.run(outer), 8)
    assert stock(db) == BURST - 40


def test_cancelled_calls_give_their_places_back(db: aio.Database) -> None:
    async def take(tx: quorate.Transaction) -> None:
        tx.Stock[0].n -= 1

    async def main() -> None:
        tasks = [asyncio.create_task(db.run(take)) for _ in range(BURST)]
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        [own] = db._requests._places.values()
        while not own._waiting:
            await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        assert (own._holders, own._waiting, own._timer) == (set(), {}, None)

    asyncio.run(asyncio.wait_for(main(), LIMIT))
