"""The callers of one hot record or shared object take turns."""

from __future__ import annotations

import time
from pathlib import Path

import quorate
from kit import LIMIT, Child, in_parallel, until
from quorate.testing import LocalCluster
from test_settings_file import SCHEMA, SECRET, address, settings

COUNTER = "declare database d; class Counter { string name; int8 n; unique hash<name> by_name; };"
CALLERS = 12
TIMES = 10

runs: list[None] = []


@quorate.shared
class SlowTally:
    def __init__(self) -> None:
        self.count = 0

    def add(self) -> int:
        runs.append(None)
        time.sleep(0.001)
        self.count += 1
        return self.count


def test_callers_of_run_take_turns() -> None:
    def hit(tx: quorate.Transaction) -> None:
        runs.append(None)
        time.sleep(0.001)
        tx.Counter["hot"].n += 1

    runs.clear()
    with LocalCluster(3, COUNTER) as cluster:
        cluster[0].run(lambda tx: tx.Counter.insert(name="hot"))
        nodes = [cluster[number % 3] for number in range(2 * CALLERS)]
        for db in nodes[:3]:
            db.transaction(write=False, freshness="linearizable").rollback()
        in_parallel(lambda db: [db.run(hit) for _ in range(TIMES)], nodes)
        with cluster[0].transaction(write=False, freshness="linearizable") as tx:
            assert tx.Counter["hot"].n == len(nodes) * TIMES
    assert len(runs) < 5 * len(nodes) * TIMES


def test_callers_of_a_shared_object_ask_for_their_turn_under_the_command(tmp_path: Path) -> None:
    at = address()
    file = settings(tmp_path, nodes=[at], node_id=0)
    quorate.open_node(file, SCHEMA, coordination=True).close()

    def visit() -> quorate.Database:
        return quorate.visit(at, secret=SECRET, timeout=LIMIT)

    runs.clear()
    with (
        Child.python("-m", "quorate", "serve", file),
        until(visit, despite=quorate.OpenError) as guest,
    ):
        tally = guest.share("tally", SlowTally)
        counts = in_parallel(lambda _: [tally.add() for _ in range(2 * TIMES)], range(CALLERS))
    changes = sorted(count for own in counts for count in own)
    assert changes == list(range(1, 2 * TIMES * CALLERS + 1))
    assert len(runs) < 3 * len(changes)
