"""Event loops: waiting for changes and calls blocks neither commits nor other tasks."""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
import quorate
import quorate.aio
from conftest import SCHEMA
from kit import free_addresses, run_python
from quorate import _loops

LISTENERS = 100


@pytest.fixture
def rings(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[int]]:
    """Grows each time an event loop is woken for changes."""
    told: list[int] = []
    ring = _loops.Loop.ring

    def counted(loop: _loops.Loop) -> None:
        told.append(1)
        ring(loop)

    monkeypatch.setattr(_loops.Loop, "ring", counted)
    yield told


def threads() -> int:
    return len(os.listdir("/proc/self/task"))


async def put(db: quorate.aio.Database, name: str) -> None:
    async with db.transaction() as tx:
        tx.Item.insert(name=name)


def test_a_commit_waits_for_none_of_many_listeners(rings: list[int]) -> None:
    async def main() -> None:
        async with await quorate.aio.open("listeners", SCHEMA) as db:
            await put(db, "first")  # commits have threads, too
            before = threads()
            steps = [asyncio.ensure_future(anext(db.changes("Item"))) for _ in range(LISTENERS)]
            await asyncio.sleep(0)
            assert threads() < before + 10, "one thread hands over all changes"
            async with db.transaction() as tx:
                tx.Line.insert(text="of another class")
            assert not rings, "no listener is woken for another class"
            await put(db, "second")
            heard = await asyncio.gather(*steps)
            assert [change.after.name for change in heard] == ["second"] * LISTENERS
            assert 1 <= len(rings) <= LISTENERS
            assert threads() < before + 10

    asyncio.run(main())


def test_nodes_that_wait_for_each_other_are_opened_by_one_loop() -> None:
    addresses = free_addresses(4)

    async def main() -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        clusters = (quorate.Cluster(node, addresses) for node in range(4))
        opening = (
            quorate.aio.open(f"loop{node}", SCHEMA, cluster=cluster)
            for node, cluster in enumerate(clusters)
        )
        nodes = await asyncio.gather(*opening)
        await put(nodes[1], "shared")
        await asyncio.gather(*(node.stop() for node in nodes))
        await asyncio.gather(*(node.close() for node in nodes))

    asyncio.run(main())


def test_a_cancelled_step_loses_no_change() -> None:
    async def main() -> None:
        async with await quorate.aio.open("cancelled", SCHEMA) as db:
            changes = db.changes("Item")
            for number in range(50):
                step = asyncio.ensure_future(anext(changes))
                await asyncio.sleep(0)
                step.cancel()  # before the change, or when the loop knows of it already
                if number % 2:
                    await put(db, str(number))
                with suppress(asyncio.CancelledError):
                    await step
                if not number % 2:
                    await put(db, str(number))
                assert (await anext(changes)).after.name == str(number)
            await changes.aclose()
            with pytest.raises(StopAsyncIteration):
                await anext(changes)

    asyncio.run(main())


def test_a_slow_listener_gets_an_error_and_goes_on() -> None:
    async def main() -> None:
        async with await quorate.aio.open("slow", SCHEMA) as db:
            changes = db.changes("Item")
            step = asyncio.ensure_future(anext(changes))
            await asyncio.sleep(0)
            async with db.transaction() as tx:
                tx.Item.insert_many(["name"], ((str(number),) for number in range(70_000)))
            with pytest.raises(quorate.LaggedError, match="Read the records that you need again"):
                await step
            await put(db, "next")
            assert (await anext(changes)).after.name == "next"

    asyncio.run(main())


def test_a_listener_with_a_backlog_lets_other_tasks_run() -> None:
    async def main() -> None:
        async with await quorate.aio.open("much", SCHEMA) as db:
            changes = db.changes("Item")
            step = asyncio.ensure_future(anext(changes))
            await asyncio.sleep(0)
            async with db.transaction() as tx:
                tx.Item.insert_many(["name"], ((str(number),) for number in range(5000)))
            await step
            turns = 0

            async def other() -> None:
                nonlocal turns
                while True:
                    turns += 1
                    await asyncio.sleep(0)

            beside = asyncio.ensure_future(other())
            for _ in range(4999):
                await anext(changes)
            assert turns > 50
            beside.cancel()

    asyncio.run(main())


def test_loops_of_several_threads_and_one_that_ends_first() -> None:
    with quorate.open("loops", SCHEMA) as blocking:
        db = quorate.aio.Database(blocking)
        listen, abandoned = threading.Barrier(3), asyncio.new_event_loop()
        step = abandoned.create_task(anext(db.changes("Item")))
        abandoned.run_until_complete(asyncio.sleep(0))
        abandoned.close()  # while its task waits

        async def main() -> list[str]:
            changes = db.changes("Item")
            first = asyncio.ensure_future(anext(changes))
            await asyncio.sleep(0)
            listen.wait()
            return [(await first).after.name, (await anext(changes)).after.name]

        with ThreadPoolExecutor(2) as pool:
            heard = [pool.submit(asyncio.run, main()) for _ in range(2)]
            listen.wait()
            for name in ("a", "b"):
                with blocking.transaction() as tx:
                    tx.Item.insert(name=name)
            assert [one.result() for one in heard] == [["a", "b"]] * 2
        assert not step.done()


def test_loops_that_take_turns_in_one_thread() -> None:
    with quorate.open("turns", SCHEMA) as blocking:
        db = quorate.aio.Database(blocking)
        loops = [asyncio.new_event_loop() for _ in range(2)]
        listeners = [db.changes("Item") for _ in loops]
        for name in ("first", "second"):
            steps = [
                loop.create_task(anext(changes))
                for loop, changes in zip(loops, listeners, strict=True)
            ]
            for loop in loops:
                loop.run_until_complete(asyncio.sleep(0))
            loops[0].run_until_complete(put(db, name))
            heard = [loop.run_until_complete(step) for loop, step in zip(loops, steps, strict=True)]
            assert [change.after.name for change in heard] == [name] * 2
        for loop in loops:
            loop.run_until_complete(loop.shutdown_asyncgens())
            loop.close()


def test_one_task_at_a_time_takes_changes_from_an_iterator() -> None:
    async def main() -> None:
        async with await quorate.aio.open("one", SCHEMA) as db:
            changes = db.changes("Item")
            step = asyncio.ensure_future(anext(changes))
            await asyncio.sleep(0)
            with pytest.raises(RuntimeError, match="another task"):
                await anext(changes)
            with pytest.raises(RuntimeError, match="another task"):
                await changes.aclose()
            await put(db, "heard")
            assert (await step).after.name == "heard"

    asyncio.run(main())


def test_a_loop_waits_at_its_end_for_unfinished_calls() -> None:
    done: list[str] = []
    with quorate.open("ending", SCHEMA) as blocking:

        async def main() -> None:
            begun = asyncio.Event()
            loop = asyncio.get_running_loop()

            def body(tx: quorate.Transaction) -> None:
                loop.call_soon_threadsafe(begun.set)
                time.sleep(0.2)
                tx.Item.insert(name="late")
                done.append("late")

            running = asyncio.ensure_future(quorate.aio.Database(blocking).run(body))
            await begun.wait()
            running.cancel()

        asyncio.run(main())
        assert done == ["late"]
        with blocking.transaction(write=False) as tx:
            assert "late" in tx.Item


FORKED = """
import asyncio, os, quorate.aio

async def listen(name):
    async with await quorate.aio.open(name, SCHEMA) as db:
        step = asyncio.ensure_future(anext(db.changes("Item")))
        await asyncio.sleep(0)
        async with db.transaction() as tx:
            tx.Item.insert(name=name)
        assert (await step).after.name == name

asyncio.run(listen("parent"))
child = os.fork()
asyncio.run(listen("one of both"))
if child:
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
"""


def test_a_forked_process_has_threads_of_its_own() -> None:
    quietly = ["-W", "ignore::DeprecationWarning"]  # newer Pythons warn of every such fork
    done = run_python(*quietly, "-c", f"SCHEMA = {SCHEMA!r}\n{FORKED}")
    assert (done.stdout, done.stderr) == ("0\n", "")
