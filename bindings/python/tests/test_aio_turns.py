"""Statements of one event loop take turns if they conflict with each other, and only then."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import LIMIT, leader_of
from quorate import _loops, aio
from quorate._aio import turns
from quorate.testing import LocalCluster

SCHEMA = """
declare database turns;
class Job {
    int8 id; int4 queue; string state; int8 owner;
    unique tree<id> by_id; tree<queue, state, id> by_state;
};
"""
CONSUMERS, EACH = 16, 20
JOBS = CONSUMERS * EACH
FIRST = "(SELECT id FROM Job WHERE queue = {} AND state = 'new' ORDER BY id LIMIT 1)"
TAKE = f"UPDATE Job SET state = 'done', owner = {{}} WHERE id = {FIRST} RETURNING id"
CLAIM = TAKE.format("?", "?")

clock = itertools.count(1000)
Form = Callable[[int], tuple[str, Any]]
FORMS: dict[str, Form] = {
    "own parameter": lambda me: (CLAIM, [me, 0]),
    "own literal": lambda me: (TAKE.format(me, 0), None),
    "named time": lambda _: (TAKE.format(":now", "0 AND owner < :now"), {"now": next(clock)}),
    "delete": lambda _: (f"DELETE FROM Job WHERE id = {FIRST.format(0)} RETURNING id", None),
}


@pytest.fixture
def node(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[aio.Database]:
    where = getattr(request, "param", "follower")
    if where in ("memory", "disk"):
        with quorate.open("turns", SCHEMA, durable=tmp_path if where == "disk" else None) as db:
            yield filled(db)
    else:
        with LocalCluster(3, SCHEMA) as cluster:
            yield filled(cluster[(leader_of(cluster[0]) + (where == "follower")) % 3])


@pytest.fixture(autouse=True)
def held(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The task of each statement that had to wait. No timer hides a lost turn."""
    tasks: list[Any] = []
    hold = turns._Line.hold

    def noted(line: turns._Line, place: turns.Place) -> None:
        tasks.append(asyncio.current_task())
        hold(line, place)

    monkeypatch.setattr(turns._Line, "hold", noted)
    monkeypatch.setattr(turns, "_STANDSTILL", 10 * LIMIT)
    return tasks


def filled(db: quorate.Database) -> aio.Database:
    with db.transaction() as tx:
        rows = [(job, job // JOBS, "new") for job in range(4 * JOBS)]
        tx.Job.insert_many(["id", "queue", "state"], rows)
    return aio.Database(db)


def run(db: aio.Database, main: Coroutine[Any, Any, Any]) -> Any:
    result = asyncio.run(asyncio.wait_for(main, LIMIT))
    assert not any(it.contests for _, it in db._requests._loops.values())
    return result


async def consume(db: aio.Database, form: Form, me: int, times: int = EACH) -> list[int]:
    return [row[0] for _ in range(times) for row in await db.sql(*form(me))]


async def consume_all(db: aio.Database, form: Form = FORMS["own parameter"]) -> list[int]:
    claimed = await asyncio.gather(*(consume(db, form, me) for me in range(CONSUMERS)))
    return sorted(job for jobs in claimed for job in jobs)


async def until_in_line(held: list[Any]) -> None:
    while len(held) < 2 * CONSUMERS:
        await asyncio.sleep(0.001)


@pytest.mark.parametrize(
    ("node", "form"),
    [(where, "own parameter") for where in ("memory", "disk", "leader")]
    + [("follower", form) for form in FORMS],
    indirect=["node"],
)
def test_claims_meet_few_conflicts(node: aio.Database, form: str) -> None:
    assert run(node, consume_all(node, FORMS[form])) == list(range(JOBS))
    assert node.health()["conflicts"] < JOBS / 2


def test_writes_of_one_row_that_run_on_the_loop_take_turns(node: aio.Database) -> None:
    run(node, consume_all(node, lambda _: ("UPDATE Job SET owner = ? WHERE id = 1", [next(clock)])))
    assert node.health()["conflicts"] < JOBS / 2


def test_the_consumers_of_other_queues_do_not_wait(node: aio.Database, held: list[Any]) -> None:
    async def consume_until_in_line() -> None:
        while len(held) < 2 * CONSUMERS:  # under load, a round can end with few conflicts
            await node.sql("UPDATE Job SET state = 'new' WHERE queue = 0")
            await consume_all(node)

    async def main() -> None:
        crowd = asyncio.create_task(consume_until_in_line())
        await until_in_line(held)
        works = [consume(node, lambda me: (CLAIM, [-me, me]), queue) for queue in (1, 2, 3)]
        others = [asyncio.create_task(work) for work in works]
        await asyncio.gather(crowd, *others)
        assert not set(others) & set(held)

    run(node, main())


def test_a_wait_for_fresh_data_is_no_conflict(node: aio.Database) -> None:
    async def poll() -> None:
        for _ in range(3):
            await node.sql(CLAIM, [0, 9], freshness="linearizable")
            assert not node._requests._loops[_loops.here()][1].contests

    async def main() -> None:
        await asyncio.gather(*(poll() for _ in range(CONSUMERS)))

    run(node, main())


def test_cancelled_consumers_pass_their_turns_on(node: aio.Database, held: list[Any]) -> None:
    async def main() -> None:
        works = [consume(node, FORMS["own parameter"], me) for me in range(CONSUMERS)]
        last, *others = map(asyncio.create_task, works)
        await until_in_line(held)
        for task in others:
            task.cancel()
        assert len(set(await last)) == EACH

    run(node, main())


def test_a_line_that_stands_still_is_opened(
    node: aio.Database, held: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(turns, "_STANDSTILL", 0.2)
    start, stuck, released = node._requests._try, list[object](), asyncio.Event()

    async def start_unless_stuck(job: Any, loop: _loops.Loop) -> None:
        if len(held) >= 2 * CONSUMERS and len(stuck) < CONSUMERS:
            stuck.append(job)
            if len(stuck) == CONSUMERS:
                released.set()
            await released.wait()
        await start(job, loop)

    monkeypatch.setattr(node._requests, "_try", start_unless_stuck)
    assert run(node, consume_all(node)) == list(range(JOBS))
    assert released.is_set()


def test_the_whole_line_hears_of_a_lost_quorum(held: list[Any]) -> None:
    async def main() -> None:
        works = [consume(db, FORMS["own parameter"], me, JOBS) for me in range(CONSUMERS)]
        ends = asyncio.gather(*works, return_exceptions=True)
        await until_in_line(held)
        cluster.kill(1)
        assert all(isinstance(end, quorate.CommitError) for end in await ends)

    with LocalCluster(2, SCHEMA, commit_limit_ms=2000) as cluster:
        db = filled(cluster[0])
        run(db, main())
