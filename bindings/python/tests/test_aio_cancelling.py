"""The rule of awaited requests: one deadline, and cancelling drops what has not begun."""

from __future__ import annotations

import asyncio
import signal
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import LIMIT, Child, threads_named, until
from quorate import aio, zookeeper
from quorate._aio import requests

SCHEMA = "declare database d; class Kv { int8 k; int8 n; unique tree<k> by_k; };"
OWNER = f"""import quorate, sys
db = quorate.open("d", {SCHEMA!r}, shared=True, coordination=True, folder="data")
sys.stdin.read()"""
ENDLESS = "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r) SELECT count(*) FROM r"


@pytest.fixture
def owner(share_dir: Path, tmp_path: Path) -> Iterator[Child]:
    with Child.python("-c", OWNER, cwd=tmp_path) as child:
        yield child


@asynccontextmanager
async def frozen(owner: Child) -> AsyncIterator[None]:
    owner.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        owner.send_signal(signal.SIGCONT)


async def seconds_of(work: Awaitable[object]) -> float:
    start = time.monotonic()
    with suppress(TimeoutError, quorate.Error):
        await work
    return time.monotonic() - start


def test_cancelling_drops_the_bodies_that_have_not_begun() -> None:
    began, go = list[int](), threading.Event()

    def body(tx: quorate.Transaction) -> None:
        began.append(threading.get_ident())
        tx.Kv.insert(k=threading.get_ident())
        go.wait(LIMIT)

    async def main() -> None:
        async with await aio.open("d", SCHEMA) as db:
            changes = db.blocking.subscribe()
            tasks = [asyncio.create_task(db.run(body)) for _ in range(100)]
            while not began:
                await asyncio.sleep(0.001)
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            go.set()
        assert len(began) == len([*changes]) <= 32

    asyncio.run(main())


def test_cancelling_drops_retries_and_ends_a_long_statement() -> None:
    async def main() -> None:
        async with await aio.open("d", SCHEMA) as db:
            await db.sql("INSERT INTO Kv VALUES (1, 0)")
            runs = list[int]()

            def loser(tx: quorate.Transaction) -> None:
                runs.append(tx.Kv[1].n)
                tx.Kv[1].n = -1
                db.blocking.sql("UPDATE Kv SET n = n + 1")

            for body in loser, lambda tx: tx.sql(ENDLESS):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(db.run(body, attempts=10**9), 0.2)
        count = len(runs)
        await asyncio.sleep(0.1)
        assert len(runs) == count

    asyncio.run(main())


def test_close_waits_for_the_commit_of_a_cancelled_task(owner: Child) -> None:
    async def main() -> None:
        before = threads_named("quorate-call")
        async with await aio.attach("d", wait=LIMIT, timeout=LIMIT) as db:
            async with frozen(owner):
                await seconds_of(asyncio.wait_for(db.run(lambda tx: tx.Kv.insert(k=1)), 1))
                closing = asyncio.create_task(db.close())
                await asyncio.sleep(0.3)
                assert not closing.done()
            await closing
        # Only the thread that has opened and closed it belongs to no database.
        until(lambda: len(threads_named("quorate-call") - before) <= 1, seconds=5)

    asyncio.run(main())
    with quorate.attach("d", freshness="linearizable") as db:
        assert db.sql("SELECT count(*) FROM Kv").scalar() == 1


@pytest.mark.parametrize("freshness", ["local", "linearizable"])
def test_a_long_line_of_requests_fails_within_one_timeout(
    owner: Child, monkeypatch: pytest.MonkeyPatch, freshness: Any
) -> None:
    monkeypatch.setattr(requests, "_JOBS", 4)

    async def main() -> None:
        async with await aio.attach("d", wait=LIMIT, timeout=2, freshness=freshness) as db:
            await db.sql("INSERT INTO Kv VALUES (0, 0)")
            async with frozen(owner):
                calls: list[Any] = [db.run(lambda tx: tx.Kv.insert(k=1)) for _ in range(50)]
                calls += [db.sql("INSERT INTO Kv VALUES (2, 0)") for _ in range(50)]
                start = time.monotonic()
                ends = await asyncio.gather(*calls, return_exceptions=True)
                assert time.monotonic() - start < 15  # one timeout for each four would be 50 s
            kinds = quorate.NotFreshError, quorate.NoQuorumError, quorate.InDoubtError
            assert all(isinstance(end, kinds) for end in ends), ends

    asyncio.run(main())


def test_a_line_on_a_sound_database_may_take_longer_than_the_timeout(
    owner: Child, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(requests, "_JOBS", 1)

    def slow(tx: quorate.Transaction) -> None:
        time.sleep(1)
        tx.Kv.insert(k=len(tx.Kv))

    async def main() -> None:
        async with await aio.attach("d", wait=LIMIT, timeout=3) as db:
            await asyncio.gather(*(db.run(slow) for _ in range(5)))

    asyncio.run(main())


@pytest.mark.parametrize("form", ["async def", "lambda", "plain"])
def test_parallel_bodies_on_one_record_all_succeed(owner: Child, form: str) -> None:
    def plain(tx: quorate.Transaction) -> int:
        tx.Kv[1].n += 1
        return int(tx.Kv[1].n)

    async def renew(tx: quorate.Transaction) -> int:
        await asyncio.sleep(0)
        return plain(tx)

    body: Any = {"async def": renew, "lambda": lambda tx: renew(tx), "plain": plain}[form]

    async def main() -> None:
        async with await aio.attach("d", wait=LIMIT, timeout=LIMIT) as db:
            await db.sql("INSERT INTO Kv VALUES (1, 0)")
            counts = await asyncio.gather(*(db.run(body) for _ in range(200)))
            assert sorted(counts) == [*range(1, 201)]

    asyncio.run(main())


def test_a_body_that_hangs_in_its_turn_holds_nobody_up_for_long(owner: Child) -> None:
    async def main() -> None:
        async with await aio.attach("d", wait=LIMIT, timeout=LIMIT) as db:
            await db.sql("INSERT INTO Kv VALUES (1, 0)")
            hangs, runs = asyncio.Event(), list[int]()

            async def hanging(tx: quorate.Transaction) -> None:
                runs.append(tx.Kv[1].n)
                tx.Kv[1].n = -1
                if len(runs) > 4:
                    hangs.set()
                    await asyncio.Event().wait()
                await db.sql("UPDATE Kv SET n = n + 1")

            task = asyncio.create_task(db.run(hanging))
            await hangs.wait()
            await asyncio.wait_for(db.run(lambda tx: tx.update(tx.Kv[1], n=100)), LIMIT)
            task.cancel()
            assert (await db.sql("SELECT n FROM Kv")).scalar() == 100

    asyncio.run(main())


def test_a_cancelled_holder_writes_before_its_lock_passes_on(owner: Child) -> None:
    async def main() -> None:
        async with await aio.attach("d", wait=LIMIT, timeout=LIMIT) as db:
            async with (
                aio.Session(await db.session()) as old,
                aio.Session(await db.session()) as new,
            ):
                await old.create("/x")
                line, writes = list[Awaitable[object]](), asyncio.Event()

                async def hold() -> None:
                    async with old.Lock("/l"):
                        line.extend(asyncio.create_task(old.create(f"/{n}")) for n in range(300))
                        await asyncio.sleep(0)
                        writes.set()
                        await old.set("/x", b"old")

                holder = asyncio.create_task(hold())
                await writes.wait()
                holder.cancel()
                async with new.Lock("/l"):
                    await new.set("/x", b"new")
                await asyncio.gather(*line)
                assert (await old.get("/x"))[0] == b"new"

    asyncio.run(main())


def test_locks_and_queues_do_not_wait_for_a_frozen_owner(owner: Child) -> None:
    async def main() -> None:
        async with await aio.attach("d", wait=LIMIT, timeout=LIMIT) as db:
            async with aio.Session(zookeeper.Client(db.blocking, timeout=40)) as session:
                lock, held, queue = (
                    session.Lock("/a"),
                    session.Lock("/b"),
                    session.LockingQueue("/q"),
                )
                await queue.put(b"job")
                holds = asyncio.Event()

                async def hold() -> None:
                    async with held:
                        holds.set()
                        await asyncio.Event().wait()

                holder = asyncio.create_task(hold())
                await holds.wait()
                async with frozen(owner):
                    waits = [lock.acquire(), queue.get(), holder]
                    own = seconds_of(session.Lock("/c").acquire(timeout=0.3))
                    cancelled = (seconds_of(asyncio.wait_for(it, 0.3)) for it in waits)
                    assert max(await asyncio.gather(own, *cancelled)) < 8
                for path in "/a", "/b", "/c":
                    assert await session.Lock(path).contenders() == []
                assert await queue.get(LIMIT) == b"job"

    asyncio.run(main())
