"""Tasks await commits, calls, fresh reads and connections on their loop, without threads."""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import LIMIT, Child, free_addresses, threads_named, until
from quorate import _loops, aio, dbapi
from quorate.testing import LocalCluster

SCHEMA = """
declare database tickets;
class Count { uint8 id; int4 value; unique hash<id> by_id; };
class Note { autoid id; string text; unique hash<id> by_id; };
"""
TASKS = 200
MANY = "WITH RECURSIVE many(n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM many LIMIT 1500)"

OWNER = """
import sys, quorate
def note(tx, text):
    return tx.Note.insert(text=text).text
cluster = quorate.Cluster(0, sys.argv[2:])
with quorate.open("tickets", sys.argv[1], cluster=cluster, procedures=[note], shared=True):
    sys.stdin.read()
"""


@pytest.fixture
def owner(share_dir: Path) -> Iterator[Child]:
    with Child.python("-c", OWNER, SCHEMA, *free_addresses(1)) as child:
        yield child


@contextmanager
def stalled(process: Child) -> Iterator[None]:
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> list[_loops.Threads]:
    """Grows each time a task hands work to a thread."""
    pools: list[_loops.Threads] = []
    run = _loops.Threads.run

    def counted(threads: _loops.Threads, work: Callable[[], None]) -> None:
        pools.append(threads)
        run(threads, work)

    monkeypatch.setattr(_loops.Threads, "run", counted)
    return pools


async def attach() -> aio.Database:
    return await aio.attach("tickets", wait=LIMIT, timeout=LIMIT)


async def note(db: aio.Database) -> quorate.Transaction:
    async with db.transaction() as tx:
        tx.Note.insert(text="a")
    return tx


async def count_notes(db: aio.Database, freshness: str | int | None = None) -> int:
    async with db.transaction(write=False, freshness=freshness) as tx:
        return len(tx.Note)


def test_requests_of_a_worker_take_no_thread(owner: Child, calls: list[_loops.Threads]) -> None:
    insert, select = "INSERT INTO Note (text) VALUES (?)", "SELECT text FROM Note WHERE id = ?"
    update = "UPDATE Note SET text = 'b' WHERE id = ?"

    async def main() -> None:
        async with await attach() as db:
            for statement in insert, select, update:
                await db.sql(statement, [1])  # a thread compiles it
            calls.clear()
            ways: list[Callable[[], Awaitable[object]]] = [
                lambda: note(db),
                lambda: db.sql(insert, ["a"]),
                lambda: db.call("note", "a"),
                lambda: db.sql(select, [1]),
                lambda: db.sql(update, [10**6]),
                lambda: count_notes(db, "linearizable"),
            ]
            ahead = count_notes(db, db.index + 2)
            await asyncio.gather(ahead, *(way() for way in ways for _ in range(TASKS // 2)))
            assert await count_notes(db) == 1 + 3 * TASKS // 2
            assert calls == []

    asyncio.run(main())


def test_short_bodies_share_a_thread_and_blocking_ones_get_more(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with await aio.open("bodies", SCHEMA, durable=(tmp_path, 1000)) as db:
            before = threads_named("quorate-call")
            with monkeypatch.context() as patch:
                patch.setattr(_loops, "_PACE_CALLS", 0)  # however busy the machine is
                bodies = (db.run(lambda tx: tx.Note.insert(text="a")) for _ in range(TASKS))
                assert len({row.id for row in await asyncio.gather(*bodies)}) == TASKS
            assert len(threads_named("quorate-call") - before) == 1
            all_there = threading.Barrier(4, timeout=LIMIT)
            await asyncio.gather(*(db.run(lambda _: all_there.wait()) for _ in range(4)))

    asyncio.run(main())


def test_a_stalled_owner_holds_up_only_the_tasks_that_need_it(owner: Child) -> None:
    async def main() -> None:
        async with await attach() as db:
            with stalled(owner):
                writers = asyncio.gather(*(note(db) for _ in range(TASKS)))
                others = asyncio.gather(db.call("note", "a"), count_notes(db, "linearizable"))
                await asyncio.sleep(0.05)
                assert await count_notes(db) == 0
                with pytest.raises(quorate.BusyError, match="are still in progress"):
                    await db.close()
            await asyncio.gather(writers, others)
            assert await count_notes(db) == TASKS + 1

    asyncio.run(main())


def test_a_default_freshness_is_awaited_on_the_loop(
    owner: Child, calls: list[_loops.Threads]
) -> None:
    select, insert = "SELECT text FROM Note WHERE id = ?", "INSERT INTO Note (text) VALUES (?)"

    async def main() -> None:
        given = await aio.attach("tickets", wait=LIMIT, timeout=LIMIT, freshness="linearizable")
        async with given as db:
            for statement in insert, select:
                await db.sql(statement, [1])  # a thread compiles it
            calls.clear()
            with stalled(owner):
                ways = count_notes(db), db.sql(select, [1]), db.sql(insert, ["a"])
                tasks = [asyncio.ensure_future(way) for way in ways]
                await asyncio.sleep(0.05)
                assert await count_notes(db, "local") == 1
                assert not any(task.done() for task in tasks)
            await asyncio.gather(*tasks)
            assert calls == []

    asyncio.run(main())


def test_ctrl_c_ends_the_wait_for_a_default_freshness(owner: Child) -> None:
    with quorate.attach("tickets", wait=LIMIT, timeout=LIMIT, freshness="linearizable") as db:
        connection, select = dbapi.connect(db), "SELECT text FROM Note WHERE id = 1"
        ways: list[Callable[[], object]] = [
            db.transaction,
            lambda: db.sql(select),
            lambda: connection.execute(select),
            lambda: connection.executemany("INSERT INTO Note (text) VALUES (?)", [["a"]]),
        ]
        with stalled(owner):
            for way in ways:
                # A thread of Python sends it, so the wait must not hold the interpreter.
                timer = threading.Timer(0.1, os.kill, [os.getpid(), signal.SIGINT])
                with pytest.raises(KeyboardInterrupt):  # noqa: PT012
                    timer.start()
                    way()
        connection.close()


def test_reports_and_listeners_do_not_wait_for_a_stalled_owner(owner: Child) -> None:
    async def main() -> None:
        async with await attach() as db:
            await note(db)
            known = db.blocking.statistics()
            changes = db.changes("Note")
            with stalled(owner):
                step = asyncio.ensure_future(anext(changes))
                await asyncio.sleep(0)
                assert db.statistics() == known
                health = db.health()
                assert (health["role"], health["index"]) == ("worker", db.index)
                assert health["allowed_bytes"] == known["allowed_bytes"]
            # The subscription comes into force at some point, with or without a gap.
            while not step.done():
                await note(db)
            if isinstance(step.exception(), quorate.LaggedError):
                step = asyncio.ensure_future(anext(changes))
                await note(db)
            assert (await step).after.text == "a"
            assert until(db.status)["leader"] == 0

    asyncio.run(main())


def test_the_last_status_stands_in_while_the_owner_pauses(owner: Child) -> None:
    async def main() -> None:
        async with await attach() as db:
            with stalled(owner):
                status = db.status()
                assert status is not None and status["node_id"] == 0
                problem = status["problems"][0]
                assert problem["kind"] == "silent" and " s old" in problem["text"]
                until(lambda: db.statistics() and db.status() is None)
            until(lambda: (now := db.status()) and now["quorum"] and not now["problems"])

    asyncio.run(main())


def test_without_an_owner_a_request_ends_at_its_own_limit(owner: Child) -> None:
    async def main() -> None:
        async with await aio.attach("tickets", wait=LIMIT, timeout=0.9) as db:
            owner.kill()
            until(lambda: (status := db.guest_status()) and status["problem"])
            tx = db.blocking.transaction()
            tx.Note.insert(text="a")
            requests: list[Awaitable[Any]] = [
                db.commit(tx, limit=0.05),
                db.call("note", "a", limit=0.05),
            ]
            limited = asyncio.gather(*requests, return_exceptions=True)
            await asyncio.sleep(0)
            with pytest.raises(quorate.NoQuorumError):
                await db.call("note", "a")
            # A timeout is the clock. It is over before the second that a node has for its answer.
            ended = await asyncio.wait_for(limited, 0.05)
            assert all(isinstance(error, quorate.NoQuorumError) for error in ended)

    asyncio.run(main())


def test_a_late_listener_hears_of_the_changes_that_it_missed(owner: Child) -> None:
    async def main() -> None:
        async with await attach() as db:
            with stalled(owner):
                quiet, missing = db.changes("Note"), db.changes("Note")
                steps = [asyncio.ensure_future(anext(one)) for one in (quiet, missing)]
                await asyncio.sleep(0)
                steps[1].cancel()
                await asyncio.wait([steps[1]])
            while quiet._events is None:  # type: ignore[attr-defined]
                await asyncio.sleep(0.01)
            await note(db)
            assert (await steps[0]).after.text == "a"
            with pytest.raises(quorate.LaggedError, match="slow to accept the subscription"):
                await anext(missing)
            await note(db)
            assert (await anext(missing)).index == db.index

    asyncio.run(main())


def test_the_work_of_cancelled_tasks_goes_on_without_their_loop(tmp_path: Path) -> None:
    begun: list[quorate.Transaction] = []

    def add(tx: quorate.Transaction) -> None:
        tx.Count[1].value += 1

    async def block(db: aio.Database) -> None:
        async with db.transaction() as tx:
            begun.append(tx)
            tx.Note.insert(text="a")
            if len(begun) % 2 == 0:
                await db.commit(tx)

    async def main(db: aio.Database) -> list[Any]:
        work = [w for _ in range(5) for w in (block(db), db.call("add"), db.call("add"))]
        tasks = [*map(asyncio.ensure_future, work)]
        await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        return await asyncio.gather(*tasks, return_exceptions=True)

    with LocalCluster(1, SCHEMA, procedures=[add], durable=tmp_path) as cluster:
        node = cluster[0]
        node.sql("INSERT INTO Count VALUES (1, 0)")
        loop = asyncio.new_event_loop()
        ended = loop.run_until_complete(main(aio.Database(node)))
        assert any(isinstance(end, asyncio.CancelledError) for end in ended[::3])
        assert not [end for end in ended if isinstance(end, Exception)]
        until(lambda: all(tx.committed for tx in begun))
        until(lambda: node.sql("SELECT value FROM Count").scalar() == 10)
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.close()
        assert node.sql("SELECT value, (SELECT count(*) FROM Note) FROM Count").rows == [(10, 5)]


def test_awaited_statements_give_what_blocking_ones_give() -> None:
    script: list[tuple[str, Any]] = [
        ("INSERT INTO Note (text) VALUES (?)", ["a"]),
        ("SELECT last_insert_rowid(), changes()", None),
        ("INSERT INTO Note (text) VALUES (:t), (:t) RETURNING id, text || :t", {"t": "b"}),
        ("INSERT INTO Count VALUES (?, ?)", [1, 1]),
        ("INSERT OR IGNORE INTO Count VALUES (?, ?)", [1, 2]),
        ("INSERT INTO Count VALUES (2, 0) ON CONFLICT DO UPDATE SET value = value + 1", None),
        ("INSERT OR FAIL INTO Count VALUES (3, 0), (1, 0), (4, 0)", None),
        ("UPDATE Count SET value = value + 1 WHERE id = ?", [1]),
        ("UPDATE Count SET value = ? WHERE id = ?", ["text", 1]),
        ("DELETE FROM Count WHERE id = ?", [9]),
        ("DELETE FROM Count WHERE id = ?", []),
        (f"{MANY} INSERT INTO Note (text) SELECT n FROM many RETURNING id", None),
        ("CREATE TABLE IF NOT EXISTS more (n INT)", None),
        ("BEGIN", None),
        ("SELECT * FROM Count ORDER BY id", None),
    ]

    async def run(sql: Callable[[str, Any], Awaitable[quorate.Result]]) -> list[Any]:
        seen: list[Any] = []
        for statement, parameters in script:
            for _ in range(2):  # the second time it is compiled, and may run on the loop
                try:
                    result = await sql(statement, parameters)
                    seen.append((result.rows, result.columns, result.changes, result.last_id))
                except quorate.Error as error:
                    seen.append((type(error), str(error)))
        return seen

    with LocalCluster(1, SCHEMA) as one, LocalCluster(1, SCHEMA) as other:
        blocking = asyncio.run(run(lambda *given: asyncio.to_thread(one[0].sql, *given)))
        assert asyncio.run(run(aio.Database(other[0]).sql)) == blocking


def test_a_statement_that_changes_nothing_needs_a_quorum() -> None:
    with LocalCluster(2, SCHEMA, commit_limit_ms=200) as cluster:
        cluster.kill(1)
        with pytest.raises(quorate.NoQuorumError, match="found nothing to change"):
            asyncio.run(aio.Database(cluster[0]).sql("DELETE FROM Count WHERE id = 1"))


def test_no_update_of_a_hot_record_is_lost(tmp_path: Path) -> None:
    def add(tx: quorate.Transaction) -> None:
        tx.Count[1].value += 1

    def lose(tx: quorate.Transaction) -> None:
        tx.Count[1].value = 0
        losses.append(db.blocking.run(add))

    async def main() -> None:
        await db.sql("INSERT INTO Count VALUES (1, 0)")
        update = "UPDATE Count SET value = value + 1 WHERE id = 1"
        await asyncio.gather(*(w for _ in range(8) for w in (db.run(add), db.sql(update))))
        for attempts in 1, 5:
            losses.clear()
            with pytest.raises(quorate.ConflictError):
                await db.run(lose, attempts=attempts)
            assert len(losses) == attempts
        assert (await db.sql("SELECT value FROM Count")).scalar() == 16 + 1 + 5

    losses: list[None] = []
    with quorate.open("hot", SCHEMA, durable=(tmp_path, 1000)) as blocking:
        db = aio.Database(blocking)
        asyncio.run(main())


def test_only_large_commits_leave_the_loop(calls: list[_loops.Threads]) -> None:
    async def threads_for(db: aio.Database, records: int, text: str) -> int:
        calls.clear()
        async with db.transaction() as tx:
            tx.Note.insert_many(["text"], [[text]] * records)
        assert tx.committed
        return len(calls)

    with quorate.open("sizes", SCHEMA) as blocking:
        sizes = [(10, "a"), (2000, "a"), (1, "a" * 2**20)]
        assert [asyncio.run(threads_for(aio.Database(blocking), *it)) for it in sizes] == [0, 1, 1]


def test_a_task_that_never_waits_lets_others_run() -> None:
    async def main() -> None:
        async with await aio.open("busy", SCHEMA) as db:
            ways: list[Callable[[], Awaitable[object]]] = [
                lambda: count_notes(db),
                lambda: note(db),
                lambda: db.sql("SELECT value FROM Count WHERE id = 1"),
            ]
            for way in ways:
                await way()
                other = asyncio.ensure_future(asyncio.sleep(0))
                for _ in range(10**5):
                    await way()
                    if other.done():
                        break
                assert other.done()

    asyncio.run(main())


def test_tasks_take_turns_at_the_connections() -> None:
    order: list[int] = []

    async def use(db: aio.Database, number: int) -> None:
        for _ in range(2):
            async with db.transaction(write=False):
                order.append(number)
                await asyncio.sleep(0)

    async def main() -> None:
        async with await aio.open("few", SCHEMA, max_connections=1) as db:
            async with db.transaction():
                tasks = [asyncio.ensure_future(use(db, number)) for number in range(4)]
                await asyncio.sleep(0)
                with pytest.raises(quorate.BusyError):
                    db.blocking.transaction()
                statement = asyncio.ensure_future(db.sql("SELECT 1"))
                await asyncio.sleep(0)
                tasks[0].cancel()  # it is granted the connection before it hears of that
            await asyncio.gather(*tasks[1:], statement)
            assert order == [1, 2, 3, 1, 2, 3]

    asyncio.run(main())
