"""Waiters sleep until they are woken: threads, greenlets and tasks."""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Callable
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest
from kit import LIMIT, run_python, started, until
from quorate import aio, recipes
from quorate import zookeeper as zk
from recipes_kit import Faults, Site


def count(what: str) -> int:
    return len(os.listdir(f"/proc/self/{what}"))


@pytest.mark.parametrize("when", ["early", "late"])
@pytest.mark.parametrize("library", ["gevent", "eventlet"])
def test_no_wait_stops_other_greenlets(library: str, when: str, tmp_path: Path) -> None:
    if find_spec(library) is None:
        pytest.skip(f"{library} is not installed")
    ended = run_python(Path(__file__).with_name("green_program.py"), library, when, tmp_path / "db")
    assert (ended.returncode, ended.stdout) == (0, "done\n"), ended.stderr


def test_waiting_threads_are_not_woken_and_need_no_descriptor(site: Site) -> None:
    session, threads = site.local(), list[int]()
    held, other, watch = session.Lock("/l"), session.Lock("/l"), session.watch("/w")
    held.acquire()
    descriptors = count("fd")

    def noted(wait: Callable[[], object]) -> object:
        threads.append(threading.get_native_id())
        return wait()

    def switches() -> list[str]:
        texts = [Path(f"/proc/self/task/{it}/status").read_text() for it in threads]
        return [line for text in texts for line in text.splitlines() if "ctxt_switches" in line]

    def are_asleep() -> bool:
        before = switches()
        time.sleep(0.2)
        return len(threads) == len(waits) and switches() == before

    waits = [other.acquire, held.acquire, watch.next, watch.next, held.wait_lost]
    waits += [site.db.subscribe("Entry").next, session.LockingQueue("/q").get]
    waiters = [started(noted, wait) for wait in waits]
    until(are_asleep, seconds=LIMIT)
    assert count("fd") <= descriptors
    for lock, waiter in zip([other, held], waiters, strict=False):
        lock.cancel()
        assert isinstance(waiter.exception(LIMIT), recipes.CancelledError)
    watch.close()
    held.release()
    assert [waiter.result(LIMIT) for waiter in waiters[2:5]] == [None, None, True]


def test_the_end_of_a_session_wakes_the_threads_that_share_a_lock(site: Site) -> None:
    for session in (site.local(), zk.Client(site.db)):
        lock = session.Lock("/l")
        lock.acquire()
        waiters = [started(lock.acquire) for _ in range(3)]
        time.sleep(0.02)
        session.close()
        assert all(isinstance(it.exception(LIMIT), zk.SessionExpiredError) for it in waiters)


@pytest.mark.parametrize("is_shared", [False, True])
def test_tasks_take_turns_at_a_lock_without_a_thread_each(site: Site, is_shared: bool) -> None:
    session, tokens = aio.Session(site.local()), list[Any]()

    async def take(lock: aio.Lock) -> None:
        async with lock:
            tokens.append(lock.token)
            assert await lock.is_held() and tokens[-1] == lock.token

    async def main() -> None:
        async with session.Lock("/l") as first:
            before = count("task") + count("fd")
            locks = [first if is_shared else session.Lock("/l") for _ in range(80)]
            everyone = asyncio.gather(*map(take, locks))
            while len(await session.get_children("/l")) < len({first, *locks}):
                await asyncio.sleep(0.01)
            assert count("task") + count("fd") < before + 40
        await asyncio.wait_for(everyone, LIMIT)

    asyncio.run(main())
    assert len(tokens) == 80 and tokens == sorted(set(tokens))


def test_a_task_that_is_cancelled_while_it_waits_leaves_the_line(site: Site) -> None:
    async def main() -> None:
        session = aio.Session(site.local())
        async with session.Lock("/l", "ann") as lock:
            with pytest.raises(recipes.LockTimeout):
                await session.Lock("/l").acquire(timeout=0.01)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(session.Lock("/l").acquire(), 0.05)
            assert await lock.contenders() == ["ann"]

    asyncio.run(main())


def test_a_task_that_is_cancelled_too_late_keeps_and_loses_nothing(site: Site) -> None:
    blocking = site.local()
    session, faults = aio.Session(blocking), Faults(blocking)

    async def cancel_during(op: str, call: Any) -> None:
        task = asyncio.create_task(call)
        faults.before(op, lambda: task.get_loop().call_soon_threadsafe(task.cancel))
        with pytest.raises(asyncio.CancelledError):
            await task
        left = await session.subtree("/")  # which waits for the withdrawal
        assert not any(it.stat.ephemeralOwner for it in left.znodes.values())

    async def main() -> None:
        await cancel_during("create", session.Lock("/l").acquire())
        await cancel_during("multi", session.Semaphore("/s").acquire())
        await cancel_during("create", session.DoubleBarrier("/b", 1).enter())
        for op, queue in (("delete", session.Queue("/q")), ("multi", session.LockingQueue("/r"))):
            await queue.put(b"")
            await cancel_during(op, queue.get())
            assert await queue.get() == b""

    asyncio.run(main())


def test_a_session_and_each_recipe_can_be_awaited(site: Site) -> None:
    async def main() -> None:
        async with await aio.connect(site.address, timeout=40) as session:
            with await session.watch("/a") as watch:
                assert await watch.next(0.001) is None
                event, path = await asyncio.gather(anext(watch), session.create("/a"))
                assert event.path == path
            assert [event async for event in watch] == []
            async with session.transaction() as multi:
                multi.set_data("/a", b"1")
            assert await session.Counter("/a").add(2) == await session.Counter("/a").value() == 3
            cache = await session.TreeCache("/a")
            assert cache.get_data("/a")
            cache.close()
            barrier, queue = session.Barrier("/a"), session.LockingQueue("/q")
            assert not await barrier.wait(0.001)
            assert all(await asyncio.gather(barrier.wait(), barrier.remove()))
            assert (await asyncio.gather(queue.get(), queue.put(b"job")))[0] == b"job"
            assert await queue.consume() and await queue.size() == 0
            members = [session.DoubleBarrier("/d", 2) for _ in range(2)]
            assert all(await asyncio.gather(*(it.enter() for it in members)))
            assert all(await asyncio.gather(*(it.leave() for it in members)))
            party = session.Party("/p", "ann")
            await session.Election("/e").run(party.join)
            assert await party.members() == ["ann"]
            async with session.Semaphore("/s") as lease:
                assert all(await asyncio.gather(lease.wait_lost(), lease.release()))

    asyncio.run(asyncio.wait_for(main(), LIMIT))
