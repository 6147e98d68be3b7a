"""What clients get from three nodes of ``quorate serve`` with default settings.

    python benches/clients.py [ROW ...] [--command PROGRAM] [--quick]

Without a name it measures all rows. Each row has a new cluster in the temporary folder, so
``TMPDIR`` chooses the disk. Without ``--command`` the nodes and ``query`` run the package's own
command, which includes Python's start. Redis has two replicas, and no file: each of
its writes is one round trip with ``SET`` and ``WAIT 1``. It takes turns with Quorate.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import itertools
import os
import statistics
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import quorate
import quorate.sqlite
from quorate import aio
from servers import COMMAND, ServedNodes, prepare, redis_server
from turns import IS_QUICK, peer

# isort: split
from kit import LIMIT, Child, free_port, in_parallel, run, started, until

SCHEMA = "declare database clients; class Note { uint8 id; string text; unique hash<id> by_id; };"
TEXT = "x" * 100
SECONDS = 0.5 if IS_QUICK else 3.0
ROUNDS = 1 if IS_QUICK else 5
TASKS = 1000

#: What was measured, the figure, and the target.
Line = tuple[str, str, str]

ids = itertools.count(1)


def insert(tx: quorate.Transaction) -> None:
    tx.Note.insert(id=next(ids), text=TEXT)


def count_in(pid: int, folder: str) -> int:
    return len(os.listdir(f"/proc/{pid}/{folder}"))


def private_kb(pid: int) -> int:
    """The resident memory of a process, without files and shared memory."""
    with open(f"/proc/{pid}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("RssAnon:"))


async def rate(write: Callable[[], Awaitable[object]], tasks: int) -> float:
    """The writes a second of so many tasks."""
    start, done = time.monotonic(), 0

    async def repeat() -> None:
        nonlocal done
        while time.monotonic() < start + SECONDS:
            await write()
            done += 1

    await asyncio.gather(*(repeat() for _ in range(tasks)))
    return done / (time.monotonic() - start)


async def peaks(write: Callable[[], Awaitable[object]], tasks: int, node_pid: int) -> str:
    """The most threads and descriptors of this process and of the node."""
    places = [(pid, folder) for pid in (os.getpid(), node_pid) for folder in ("task", "fd")]
    most, writing = [0] * len(places), asyncio.ensure_future(rate(write, tasks))
    while not writing.done():
        most = [max(known, count_in(*place)) for known, place in zip(most, places, strict=True)]
        await asyncio.sleep(0.02)
    await writing
    return "worker {} and {}, node {} and {}".format(*most)


@contextlib.asynccontextmanager
async def redis_writes() -> Any:
    """Gives a function for one write that a replica has confirmed, or None without redis-py."""
    if (redis := peer("redis.asyncio")) is None:
        yield None
        return
    with contextlib.ExitStack() as stack:
        port = stack.enter_context(redis_server("--repl-diskless-sync-delay", "0"))
        for _ in range(2):
            stack.enter_context(redis_server("--replicaof", "127.0.0.1", str(port)))
        async with redis.Redis(host="127.0.0.1", port=port, max_connections=2 * TASKS) as client:

            async def write(replicas: int = 1) -> None:
                both = client.pipeline(transaction=False).set(next(ids), TEXT)
                _, confirmed = await both.execute_command("WAIT", replicas, 0).execute()
                assert confirmed >= replicas

            await asyncio.wait_for(write(2), LIMIT)
            await rate(write, TASKS)  # opens the connections
            yield write


async def commit_in_tasks(nodes: ServedNodes) -> list[Line]:
    leader = nodes.leader()
    async with await aio.attach(f"node{leader}") as db, contextlib.AsyncExitStack() as stack:

        async def block() -> None:
            async with db.transaction() as tx:
                insert(tx)

        ways: dict[str, Callable[[], Awaitable[object]]] = {
            "`async with`": block,
            "`db.run`": lambda: db.run(insert),
            "`db.sql`": lambda: db.sql("INSERT INTO Note VALUES (?, ?)", (next(ids), TEXT)),
        }
        title, pid = "threads and descriptors", nodes.processes[leader].pid
        lines = [(f"{title}, one task", await peaks(block, 1, pid), "")]
        for name, write in ways.items():
            figure = await peaks(write, TASKS, pid)
            lines.append((f"{title}, {TASKS} tasks, {name}", figure, "as with one task"))
        of_redis = await stack.enter_async_context(redis_writes())
        contenders = ways | ({"Redis": of_redis} if of_redis else {})
        rates: dict[str, list[float]] = {name: [] for name in contenders}
        costs_us: dict[str, list[float]] = {name: [] for name in contenders}
        for _, (name, write) in itertools.product(range(ROUNDS), contenders.items()):
            start, used = time.monotonic(), time.process_time()
            rates[name].append(await rate(write, TASKS))
            busy = (time.process_time() - used) / (time.monotonic() - start)
            costs_us[name].append(1e6 * busy / rates[name][-1])
    medians = {name: statistics.median(measured) for name, measured in rates.items()}
    for name, median in medians.items():
        figure, target = f"{median:.0f} a second", ""
        if name in ways and of_redis:
            figure, target = f"{figure}, {median / medians['Redis']:.2f} times Redis's", "2 times"
        lines.append((f"commits of {TASKS} tasks, {name}", figure, target))
    for name, costs in costs_us.items():
        figure = f"{statistics.median(costs):.0f} µs"
        lines.append((f"the client's processor time for a commit, {name}", figure, ""))
    return lines


def tasks() -> Iterator[Line]:
    with ServedNodes(SCHEMA) as nodes:
        yield from asyncio.run(commit_in_tasks(nodes))


async def time_reads(db: aio.Database, count: int) -> tuple[float, float]:
    """The processor time of an awaited read and of a blocking one, in microseconds."""
    blocking, start = db.blocking, time.process_time()
    for _ in range(count):
        async with db.transaction(write=False) as tx:
            _ = tx.Note[0].text
    middle = time.process_time()
    for _ in range(count):
        with blocking.transaction(write=False) as tx:
            _ = tx.Note[0].text
    return 1e6 * (middle - start) / count, 1e6 * (time.process_time() - middle) / count


def reads() -> Iterator[Line]:
    with ServedNodes(SCHEMA), quorate.attach("node0") as db:
        db.run(lambda tx: tx.Note.insert(id=0, text=TEXT))
        count = 2000 if IS_QUICK else 50_000
        rounds = [asyncio.run(time_reads(aio.Database(db), count)) for _ in range(ROUNDS)]
    awaited, blocking = map(statistics.median, zip(*rounds, strict=True))
    figure = f"{awaited:.2f} µs beside {blocking:.2f} µs, {awaited / blocking:.2f} times"
    yield "a read in asyncio, beside the blocking form", figure, "2 times"


#: Passes connections on, and delays their bytes. Each line of its input has its port and a target.
DELAYS = """
import asyncio, functools, sys

async def copy(reader, writer):
    later = functools.partial(asyncio.get_running_loop().call_later, float(sys.argv[1]))
    try:
        while data := await reader.read(1 << 16):
            later(lambda data=data: writer.is_closing() or writer.write(data))
    finally:
        later(writer.close)

async def join(target, reader, writer):
    try:
        back, forth = await asyncio.open_connection(*target.split(":"))
        await asyncio.gather(copy(reader, forth), copy(back, writer))
    except OSError:
        writer.close()

async def main():
    while line := await asyncio.to_thread(sys.stdin.readline):
        port, target = line.split()
        await asyncio.start_server(functools.partial(join, target), "127.0.0.1", int(port))
        print(flush=True)

asyncio.run(main())
"""


def far() -> Iterator[Line]:
    def delayed(address: str) -> str:
        relay.ask(f"{(port := free_port())} {address}")
        return f"127.0.0.1:{port}"

    def commit(db: quorate.Database) -> int:
        done = 0
        while time.monotonic() < start + 3 * SECONDS:
            with contextlib.suppress(quorate.NoQuorumError):
                db.run(insert)
                done += 1
        return done

    with Child.python("-c", DELAYS, "0.05") as relay, ServedNodes(SCHEMA, route=delayed) as nodes:
        leader = nodes.leader()
        for role, node, target in ("leader", leader, "500"), ("follower", (leader + 1) % 3, ""):
            with quorate.attach(f"node{node}") as db:
                start = time.monotonic()
                figure = sum(in_parallel(commit, [db] * 64)) / (time.monotonic() - start)
            title = f"64 committers at a {role}, round trip 100 ms"
            yield title, f"{figure:.0f} a second", target


#: Forks idle workers one by one, and prints how many were let in. They end with its input.
IDLE_WORKERS = """
import os, sys, quorate
reader, writer = os.pipe()
admitted = 0
while admitted < int(sys.argv[1]):
    if os.fork() == 0:
        try:
            db = quorate.attach("node0")
            db.transaction(write=False, freshness="linearizable").rollback()
        except BaseException:
            os.write(writer, b"-")
        else:
            os.write(writer, b"+")
            sys.stdin.read()
        os._exit(0)
    if os.read(reader, 1) == b"-":
        break
    admitted += 1
print(admitted, flush=True)
"""


def processes() -> Iterator[Line]:
    workers, guests = (20, 20) if IS_QUICK else (1000, 256)
    with ServedNodes(SCHEMA) as nodes:
        pid = nodes.processes[0].pid
        before_kb, threads = private_kb(pid), count_in(pid, "task")
        with Child.python("-c", IDLE_WORKERS, workers) as parent:
            admitted = int(parent.hear())
            time.sleep(SECONDS)
            each_kb = (private_kb(pid) - before_kb) / max(admitted, 1)
            more_threads = count_in(pid, "task") - threads
        yield "workers at one node", f"{admitted} of {workers}", "1000"
        yield "the node's memory for an idle worker", f"{each_kb:.0f} KB", "100 KB"
        yield "the node's extra threads for all those workers", str(more_threads), ""
    with ServedNodes(SCHEMA) as nodes, contextlib.ExitStack() as visits:
        # Guests of one process have a connection and a copy each, as those of many would.
        options: Any = dict(secret=nodes.secret, addresses=[], segment_size_bytes=16 << 20)
        admitted = 0
        with contextlib.suppress(quorate.OpenError):
            while admitted < guests:
                visits.enter_context(quorate.visit(nodes.addresses[0], **options))
                admitted += 1
        yield "guests at one node", f"{admitted} of {guests}", "256"


def restart() -> Iterator[Line]:
    def request() -> str:
        try:
            db.run(insert)
        except quorate.Error as error:
            return type(error).__name__
        return ""

    def restart_often() -> None:
        for _ in range(ROUNDS):  # the owner leads at first, and follows later
            time.sleep(SECONDS / 3)
            nodes.restart(owner, pause=1)

    with ServedNodes(SCHEMA) as nodes, quorate.attach(f"node{(owner := nodes.leader())}") as db:
        restarts, requests = started(restart_often), []
        while not restarts.done():  # requests arrive whether or not earlier ones have ended
            requests.append(started(request))
            time.sleep(0.01)
        restarts.result()
        outcomes = [request.result() for request in requests]
    errors = [*filter(None, outcomes)]
    figure = " ".join([f"{len(errors)} of {len(outcomes)}", *sorted({*errors})])
    yield "requests that fail in orderly restarts of the owner", figure, "none"


HOLDER = """
import quorate
session = quorate.attach("node0").session()
lock = session.Lock("/report")
lock.acquire()
print(flush=True)
input()
"""


def lock() -> Iterator[Line]:
    def take() -> float:
        with session.Lock("/report"):
            return time.monotonic()

    waits = []
    with (
        ServedNodes(SCHEMA, "--coordination"),
        quorate.attach("node1") as db,
        db.session() as session,
    ):
        for _ in range(ROUNDS):
            with Child.python("-c", HOLDER) as holder:
                holder.hear()
                taken = started(take)
                until(lambda: len(session.get_children("/report")) == 2, "the second contender")
                killed_at = time.monotonic()
                holder.kill()
                waits.append(taken.result(LIMIT) - killed_at)
    yield "a killed worker's lock passes on", f"{1e3 * statistics.median(waits):.0f} ms", "100 ms"


def sqlite() -> Iterator[Line]:
    def request(statement: str) -> None:
        with contextlib.closing(quorate.sqlite.connect(db, "app", isolation_level=None)) as file:
            file.execute(statement)

    count = 20 if IS_QUICK else 500
    with ServedNodes(SCHEMA), quorate.attach("node0") as db:
        request("CREATE TABLE note (text)")
        before = db.index
        for _ in range(count):
            request("INSERT INTO note VALUES ('x')")
        figure = (db.index - before) / count
    yield "commits for a web request's SQLite write", f"{figure:.2f}", "1.1"


#: Prints a command's output, seconds and peak KB. The peak of a forked process begins with its
#: parent's size, so the parent is a small Python.
MEASURE = """
import os, sys, time
start = time.monotonic()
_, status, usage = os.wait4(os.posix_spawn(sys.argv[1], sys.argv[1:], os.environ), 0)
print(time.monotonic() - start, usage.ru_maxrss)
sys.exit(os.waitstatus_to_exitcode(status))
"""


def query() -> Iterator[Line]:
    rows = 10_000 if IS_QUICK else 1_000_000
    with ServedNodes(SCHEMA) as nodes, quorate.attach("node0") as db:
        for first in range(0, rows, 10_000):
            some = [(id, f"note {id}") for id in range(first, first + 10_000)]
            db.run(lambda tx: tx.Note.insert_many(["id", "text"], some))
        words = [
            "query",
            "--csv",
            "--node",
            nodes.addresses[0],
            "--secret-file",
            str(nodes.secret_file),
        ]
        words.append("SELECT text FROM Note WHERE id = 77")
        measured = []
        for _ in range(ROUNDS):
            done = run(sys.executable, "-S", "-c", MEASURE, *COMMAND, *words, check=True)
            *answer, figures = done.stdout.splitlines()
            assert answer == ["text", "note 77"], done
            measured.append([*map(float, figures.split())])
    seconds, peak_kb = map(statistics.median, zip(*measured, strict=True))
    figure = f"{1e3 * seconds:.0f} ms, {peak_kb / 1e3:.0f} MB"
    yield f"`quorate query --node` for one row of {rows}", figure, "50 ms, 30 MB"


ROWS = {row.__name__: row for row in (tasks, reads, far, processes, restart, lock, sqlite, query)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=", ".join(ROWS))
    parser.add_argument("--quick", action="store_true", help="small sizes and one round")
    names = prepare(parser).rows or [*ROWS]
    if unknown := [name for name in names if name not in ROWS]:
        parser.error(f"there is no row {unknown[0]}; choose of {', '.join(ROWS)}")
    print("| row | three served nodes | measured | target |\n| --- | --- | --- | --- |")
    for name in names:
        for line in ROWS[name]():
            print(f"| {name} | {' | '.join(line)} |", flush=True)


if __name__ == "__main__":
    main()
