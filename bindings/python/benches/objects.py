"""Calls of a shared object beside Pyro5, and beside one plain commit.

    python benches/objects.py [--quick]

Three nodes and a Pyro5 daemon are processes on loopback. One node measures each kind of call in
turns, so that all kinds see the same machine, first as the leader and then as a follower. The
figures are medians of the turns' medians.
"""

from __future__ import annotations

import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import Pyro5.api
import quorate
from quorate.testing import free_addresses

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from kit import Child, leader_of

SCHEMA = "declare database bench; class Count { int4 key; int8 value; unique hash<key> by_key; };"


@quorate.shared
@Pyro5.api.expose
class Metadata:
    def __init__(self) -> None:
        self.name, self.site_id, self.role, self.changes = "prod-7", 12, "enterprise", 0
        self.disabled = [3, 5]

    @quorate.reads
    def is_disabled(self, node: int) -> bool:
        return node in self.disabled

    def touch(self) -> int:
        self.changes += 1
        return self.changes


# On a slow machine, `fill` with 100 000 hosts takes longer than the default limit.
@quorate.shared(run_limit=60)
class Inventory:
    def __init__(self) -> None:
        self.n = 0
        self.hosts: dict[str, dict[str, int]] = {}

    def fill(self, count: int) -> None:
        self.hosts = {f"host{number}": {"port": 22, "load": 0} for number in range(count)}

    def count(self) -> None:
        self.n += 1

    def burden(self) -> None:
        self.hosts["host5"]["load"] += 1

    @quorate.reads
    def load(self) -> int:
        return self.hosts["host5"]["load"]


def opened(number: int, addresses: list[str]) -> quorate.Database:
    cluster = quorate.Cluster(number, addresses, secret=True)
    return quorate.open("bench", SCHEMA, cluster=cluster, coordination=True)


def turn(call: Callable[[], object], before: Callable[[], object] | None, batch: int) -> float:
    """The median of a call in a tenth of a second, in microseconds."""
    times, end = [], time.perf_counter() + 0.1
    while time.perf_counter() < end:
        if before:
            before()
        start = time.perf_counter()
        for _ in range(batch):
            call()
        times.append((time.perf_counter() - start) / batch)
    return statistics.median(times) * 1e6


def measure(db: quorate.Database, pyro: Any, rounds: int) -> dict[str, float]:
    shared = db.share("metadata", Metadata)

    def commit() -> None:
        with db.transaction() as tx:
            tx.Count[0].value += 1

    def read() -> bool:
        return shared.is_disabled(5)

    kinds: dict[str, tuple[Callable[[], object], Callable[[], object] | None, int]] = {
        "Pyro5, reading": (lambda: pyro.is_disabled(5), None, 1),
        "reading": (read, None, 100),
        "first read after another commit": (read, commit, 1),
        "first read after a change": (read, shared.touch, 1),
        "one commit": (commit, None, 1),
        "writing": (shared.touch, None, 1),
    }
    for size in 10, 10_000, 100_000:
        one, hosts = db.share(f"inventory {size}", Inventory), f"{size:_} hosts".replace("_", " ")
        if not one.hosts:
            one.fill(size)
        kinds[f"{hosts}: `n += 1`"] = one.count, None, 1
        kinds[f"{hosts}: first read after `n += 1`"] = one.load, one.count, 1
        kinds[f"{hosts}: changing one"] = one.burden, None, 1
        kinds[f"{hosts}: first read after changing one"] = one.load, one.burden, 1
    turns = [{name: turn(*kind) for name, kind in kinds.items()} for _ in range(rounds)]
    return {name: statistics.median(one[name] for one in turns) for name in kinds}


def main(rounds: int) -> None:
    addresses = free_addresses(3)
    with (
        Child.python(__file__, "daemon") as daemon,
        Child.python(__file__, 1, *addresses),
        Child.python(__file__, 2, *addresses),
        opened(0, addresses) as db,
        Pyro5.api.Proxy(daemon.hear()) as pyro,
    ):
        db.run(lambda tx: tx.Count.insert(key=0))
        columns = []
        for leader in 0, 1:
            if leader_of(db) != leader:
                db.transfer_leadership(leader)
            columns.append(measure(db, pyro, rounds))
    print("| microseconds | at the leader | at a follower |\n| --- | --- | --- |")
    for name in columns[0]:
        print(f"| {name} | {columns[0][name]:.2f} | {columns[1][name]:.2f} |")


if __name__ == "__main__":
    if sys.argv[1:] == ["daemon"]:
        daemon = Pyro5.api.Daemon("127.0.0.1")
        print(daemon.register(Metadata()), flush=True)
        daemon.requestLoop()
    elif len(sys.argv) > 2:
        with opened(int(sys.argv[1]), sys.argv[2:]):
            sys.stdin.read()
    else:
        main(5 if "--quick" in sys.argv else 11)
