"""A write that is dropped with a cancelled task is reported once, unless somebody notices."""

from __future__ import annotations

import asyncio
import random
import re
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import LIMIT
from quorate import aio

SCHEMA = "declare database d; class Kv { int8 k; int8 n; unique tree<k> by_k; };"
Work = Coroutine[Any, Any, Any]


def reported(caplog: pytest.LogCaptureFixture) -> int:
    return sum(map(int, re.findall(r"(\d+) transactions? w\w+ dropped", caplog.text)))


def add(tx: quorate.Transaction) -> None:
    tx.Kv[0].n += 1


def add_slowly(tx: quorate.Transaction) -> None:
    add(tx)
    time.sleep(0.001)


async def add_later(tx: quorate.Transaction) -> None:
    await asyncio.sleep(0.001)
    add(tx)


async def add_in_block(db: aio.Database) -> None:
    async with db.transaction() as tx:
        add(tx)
        await asyncio.sleep(0.001)


async def clean_up_in_a_new_task() -> None:
    try:
        await asyncio.sleep(LIMIT)
    finally:
        await asyncio.gather(asyncio.sleep(0.01))


@pytest.mark.parametrize("is_run", [False, True])
def test_a_conflict_that_a_cancellation_hides_is_reported(
    is_run: bool, caplog: pytest.LogCaptureFixture
) -> None:
    """After a failed commit the task lets the others run, and may be cancelled just then."""

    async def lose(tx: quorate.Transaction) -> None:
        add(tx)
        blocking.run(add)
        db._requests.turn_ends = 0
        asyncio.get_running_loop().call_soon(tasks[0].cancel)

    async def lose_in_block() -> None:
        async with db.transaction() as tx:
            await lose(tx)

    async def main() -> None:
        tasks.append(asyncio.create_task(db.run(lose) if is_run else lose_in_block()))
        while not tasks[0].done():
            await asyncio.sleep(0.001)

    with quorate.open("d", SCHEMA) as blocking:
        blocking.sql("INSERT INTO Kv VALUES (0, 0)")
        db, tasks = aio.Database(blocking), list[asyncio.Task[Any]]()
        asyncio.run(main())
    assert (tasks[0].cancelled(), reported(caplog)) == (True, 1)


@pytest.mark.parametrize("seed", range(12))
def test_each_write_at_the_end_of_a_loop_is_stored_or_reported(
    seed: int, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """All add to one record, so they are dropped before they begin and after conflicts."""
    rng, tasks = random.Random(seed), list[asyncio.Task[Any]]()
    folder = tmp_path if seed % 2 else None
    blocking = quorate.open("d", SCHEMA, folder=folder, procedures=[add])
    blocking.sql("INSERT INTO Kv VALUES (0, 0)")
    db = aio.Database(blocking)
    writes: list[Callable[[], Work]] = [
        lambda: db.run(add_slowly, attempts=10_000),
        lambda: db.run(add_later, attempts=10_000),
        lambda: db.sql("UPDATE Kv SET n = n + 1 WHERE k = 0"),
        lambda: db.sql("UPDATE Kv SET n = n + 1 WHERE k + 1 > 0"),
        lambda: db.call("add"),
        lambda: add_in_block(db),
    ]
    others = list[asyncio.Task[Any]]()

    async def main() -> None:
        if seed % 3 == 0:
            others.append(asyncio.create_task(clean_up_in_a_new_task()))
        for _ in range(50):
            tasks.append(asyncio.create_task(rng.choice(writes)()))
            others.append(asyncio.create_task(db.sql("SELECT sum(n) FROM Kv")))
        await asyncio.sleep(rng.choice([0, 0.001, 0.005, 0.02]))

    asyncio.run(main())
    with blocking:
        stored = blocking.sql("SELECT n FROM Kv").scalar()
    failed = sum(not task.cancelled() and task.exception() is not None for task in tasks)
    assert stored + reported(caplog) + failed == len(tasks)


async def by_timeout(work: Work) -> None:
    async with asyncio.timeout(0.01):
        await work


async def by_wait_for(work: Work) -> None:
    await asyncio.wait_for(work, 0.01)


async def cancelled(work: Work) -> asyncio.Task[Any]:
    task = asyncio.create_task(work)
    task.add_done_callback({task}.discard)
    await asyncio.sleep(0.01)
    task.cancel()
    return task


async def by_await(work: Work) -> None:
    await (await cancelled(work))


async def by_gather(work: Work) -> None:
    await asyncio.gather(await cancelled(work), return_exceptions=True)


async def by_catching(work: Work) -> None:
    async def catch() -> None:
        with suppress(asyncio.CancelledError):
            await work
        await asyncio.sleep(0.001)

    await cancelled(catch())


async def by_group(work: Work) -> None:
    async with asyncio.TaskGroup() as group:
        task = group.create_task(work)
        await asyncio.sleep(0.01)
        task.cancel()


@pytest.mark.parametrize(
    "cancel", [by_timeout, by_wait_for, by_await, by_gather, by_catching, by_group, cancelled]
)
def test_only_a_task_that_nobody_awaits_is_reported(
    cancel: Callable[[Work], Awaitable[object]], caplog: pytest.LogCaptureFixture
) -> None:
    async def never_ends(tx: quorate.Transaction) -> None:
        tx.Kv.insert(k=1)
        await asyncio.sleep(LIMIT)

    async def main() -> None:
        async with await aio.open("d", SCHEMA) as db:
            with suppress(TimeoutError, asyncio.CancelledError):
                await cancel(db.run(never_ends))
            await asyncio.sleep(0.01)

    asyncio.run(main())
    assert reported(caplog) == (cancel is cancelled)
