"""The recipes on three nodes within their processes, beside kazoo's on three ZooKeeper servers.

    python benches/recipes.py [--quick] [--disk]

Each side has three worker processes: Quorate's are the nodes, and kazoo's each use one server. The
sides take turns, and each figure is the median of the rounds. By default no side waits for a disk:
Quorate runs in memory and ZooKeeper with forceSync=no. With --disk both sync each write.
It needs Debian's package zookeeper.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path
from statistics import median
from typing import Any

import quorate
from kazoo.client import KazooClient
from quorate.testing import free_addresses

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from kit import LIMIT, Child, leader_of, started, until

SCHEMA = "declare database recipes; class Unused { int4 number; };"
ENTRY = bytes(100)
WAITERS = 1000
#: The values of ZooKeeper's sample configuration.
SETTINGS = {"tickTime": 2000, "initLimit": 10, "syncLimit": 5}

#: A row's title, its job, and the workers that do it; worker 0 is at the leader.
ROWS = [
    ("lock: acquire and release, at the leader", "lock", [0]),
    ("lock: acquire and release, at a follower", "lock", [1]),
    ("lock: hand-over among three contenders", "lock", [0, 1, 2]),
    ("semaphore: acquire and release, at a follower", "semaphore", [1]),
    ("counter: add, at a follower", "counter", [1]),
    ("counter: add, three contenders", "counter", [0, 1, 2]),
    ("queue: put and get, at a follower", "queue", [1]),
    ("locking queue: put, get and consume, at a follower", "locking_queue", [1]),
]


def jobs(client: Any) -> dict[str, Callable[[], object]]:
    """The same code for both sides."""
    lock, semaphore = client.Lock("/lock"), client.Semaphore("/semaphore", max_leases=2)
    counter = client.Counter("/counter")
    queue, locking = client.Queue("/queue"), client.LockingQueue("/locking")
    return {
        "lock": lambda: lock.acquire() and lock.release(),
        "semaphore": lambda: semaphore.acquire() and semaphore.release(),
        "counter": lambda: counter + 1,
        "queue": lambda: queue.put(ENTRY) or queue.get() == ENTRY,
        "locking_queue": lambda: locking.put(ENTRY) or (locking.get() and locking.consume()),
    }


def crowd(client: Any, waiters: int) -> tuple[float, float]:
    """Threads wait at one lock. Gives the microseconds of their process's processor time in a
    second of waiting, and those that each takes to get through."""

    def take() -> None:
        with client.Lock("/crowd"):
            pass

    def busy() -> float:
        before = time.process_time()
        time.sleep(1)
        return time.process_time() - before

    with client.Lock("/crowd"):
        threads = [started(take) for _ in range(waiters)]
        until(lambda: client.exists("/crowd").numChildren > waiters)
        for _ in range(LIMIT):  # the last ones still look for their places in the line
            if busy() < 0.1:
                break
        idle, start = busy(), time.monotonic()
    for thread in threads:
        thread.result()
    return 1e6 * idle, 1e6 * (time.monotonic() - start) / waiters


def work(client: Any, leader: Callable[[], object]) -> None:
    """Does the orders of standard input: a job and its seconds, or a crowd and its size."""
    by_name = jobs(client)
    for order in sys.stdin:
        name, amount = order.split()
        if name == "leader":
            print(leader(), flush=True)
            continue
        if name == "crowd":
            print(*crowd(client, int(amount)), flush=True)
            continue
        count, start = 0, time.monotonic()
        while time.monotonic() < start + float(amount):
            if not by_name[name]():
                raise RuntimeError(f"the job {name} has failed")
            count += 1
        print(count, start, time.monotonic(), flush=True)


def quorate_worker(number: str, folder: str, *addresses: str) -> None:
    cluster = quorate.Cluster(int(number), addresses)
    db = quorate.open("recipes", SCHEMA, cluster=cluster, coordination=True, durable=folder or None)
    work(db.session(), lambda: leader_of(db))


def kazoo_worker(host: str) -> None:
    # kazoo's default pause of 0.1 s after a lost race would be all that a contended row measures.
    retry = {"max_tries": -1, "delay": 0.0005, "max_delay": 0.02}
    client: Any = KazooClient(host, command_retry=retry)
    client.start(60)
    work(client, lambda: 0)


class Workers:
    """Three processes, the leader's first."""

    def __init__(self, stack: ExitStack, arguments: list[list[str]]) -> None:
        self._processes = [stack.enter_context(Child.python(__file__, *it)) for it in arguments]
        leader = int(self._ask("leader 0", [0, 1, 2])[0][0])
        self._processes.insert(0, self._processes.pop(leader))

    def _ask(self, order: str, workers: list[int]) -> list[list[float]]:
        chosen = [self._processes[worker] for worker in workers]
        for process in chosen:
            process.tell(order)
        lines = [process.hear() for process in chosen]
        if not all(lines):
            raise RuntimeError(f"a worker has ended during the order {order!r}")
        return [[float(word) for word in line.split()] for line in lines]

    def crowd(self, waiters: int) -> list[float]:
        return self._ask(f"crowd {waiters}", [1])[0]

    def microseconds(self, job: str, workers: list[int], seconds: float) -> float:
        """The time of a turn, divided by the jobs that all its workers have done."""
        counts, starts, ends = zip(*self._ask(f"{job} {seconds}", workers), strict=True)
        return float(1e6 * (max(ends) - min(starts)) / sum(counts))


def start_sides(stack: ExitStack, is_synced: bool) -> list[Workers]:
    sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "tests" / "zookeeper"))
    # Not in /tmp, which may be in memory.
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
    settings = {**SETTINGS, "forceSync": "yes" if is_synced else "no"}
    ensemble = import_module("servers").Ensemble("zookeeper", folder, 3, settings)
    for server in stack.enter_context(ensemble).servers:
        server.jvm = ()
    leader = ensemble.start().leader()
    servers = sorted(ensemble.servers, key=lambda server: server is not leader)
    addresses = free_addresses(3)
    folders = [str(folder / f"quorate-{node}") if is_synced else "" for node in range(3)]
    return [
        Workers(stack, [["quorate", str(node), folders[node], *addresses] for node in range(3)]),
        Workers(stack, [["kazoo", server.hosts] for server in servers]),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="few short rounds, to see it run")
    parser.add_argument("--disk", action="store_true", help="both sides sync each write")
    options = parser.parse_args()
    # The first rounds are left out, because the JVM compiles during them.
    warming, rounds, seconds = (1, 3, 0.1) if options.quick else (10, 7, 0.25)
    with ExitStack() as stack:
        sides = start_sides(stack, options.disk)
        measured = [
            [
                [side.microseconds(job, workers, seconds) for side in sides]
                for _, job, workers in ROWS
            ]
            for _ in range(warming + rounds)
        ][warming:]
        waiters, repeats = (WAITERS // 10, 1) if options.quick else (WAITERS, 3)
        crowds = [[side.crowd(waiters) for side in sides] for _ in range(repeats)]
    rows: list[tuple[str, Any]] = [
        *zip((title for title, _, _ in ROWS), zip(*measured, strict=True), strict=True),
        (f"lock: hand-over among {waiters} threads", [(a[1], b[1]) for a, b in crowds]),
    ]
    print(f"| {'synced disks' if options.disk else 'in memory'}, us | Quorate | kazoo | ratio |")
    print("| --- | ---: | ---: | ---: |")
    for title, pairs in rows:
        ours, theirs = (median(times) for times in zip(*pairs, strict=True))
        ratio = median(kazoo / own for own, kazoo in pairs)
        print(f"| {title} | {ours:.0f} | {theirs:.0f} | {ratio:.1f} |")
    ours, theirs = (median(idle for idle, _ in side) for side in zip(*crowds, strict=True))
    print(
        f"\nWhile those threads wait, their process uses {ours / 1e4:.1f}% of a core with "
        f"Quorate's node in it, and {theirs / 1e4:.1f}% with kazoo."
    )


if __name__ == "__main__":
    if sys.argv[1:2] == ["quorate"]:
        quorate_worker(*sys.argv[2:])
    elif sys.argv[1:2] == ["kazoo"]:
        kazoo_worker(sys.argv[2])
    else:
        main()
