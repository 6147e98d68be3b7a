"""Jobs claimed a second by 32 asyncio consumers, beside one.

    python benches/claims.py [--quick]

A claim is one statement, which takes the oldest job and notes its consumer. The three nodes of the
cluster are in this process, and in memory.
"""

from __future__ import annotations

import asyncio
import sys
from collections import Counter
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import quorate
from quorate import aio
from quorate.testing import LocalCluster
from turns import IS_QUICK, race

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from kit import leader_of

SCHEMA = """
declare database claims;
class Job { int8 id; string state; int4 owner; unique tree<id> by_id; tree<state, id> by_state; };
"""
CLAIM = """UPDATE Job SET state = 'done', owner = ?
WHERE id = (SELECT id FROM Job WHERE state = 'new' ORDER BY id LIMIT 1) RETURNING id"""
CONSUMERS = 32
JOBS, ROUNDS = (64, 1) if IS_QUICK else (1600, 5)


def measure(title: str, blocking: quorate.Database) -> None:
    db, conflicts = aio.Database(blocking), Counter[int]()
    with blocking.transaction() as tx:
        tx.Job.insert_many(["id", "state"], [(job, "new") for job in range(2 * JOBS * ROUNDS)])

    async def consume(number: int, jobs: int) -> list[int]:
        return [(await db.sql(CLAIM, [number])).scalar() for _ in range(jobs)]

    async def consume_all(consumers: int) -> list[list[int]]:
        return await asyncio.gather(*(consume(it, JOBS // consumers) for it in range(consumers)))

    def work(consumers: int, _: int) -> int:
        before = db.health()["conflicts"]
        claimed = asyncio.run(consume_all(consumers))
        conflicts[consumers] += db.health()["conflicts"] - before
        return len({job for jobs in claimed for job in jobs})

    seconds = race({"one": partial(work, 1), "many": partial(work, CONSUMERS)}, range(ROUNDS))
    one, many = JOBS / seconds["one"], JOBS / seconds["many"]
    each = conflicts[CONSUMERS] / (JOBS * ROUNDS)
    print(f"| {title} | {one:.0f} | {many:.0f} | {many / one:.2f} | {each:.2f} |", flush=True)


def main() -> None:
    print(f"| claims a second | one consumer | {CONSUMERS} consumers | ratio | conflicts a claim |")
    print("| --- | --- | --- | --- | --- |")
    with quorate.open("claims", SCHEMA) as db:
        measure("standalone, in memory", db)
    with TemporaryDirectory() as data, quorate.open("claims", SCHEMA, durable=data) as db:
        measure("standalone, on disk", db)
    for offset, title in enumerate(["at the leader", "at a follower"]):
        with LocalCluster(3, SCHEMA) as cluster:
            measure(title, cluster[(leader_of(cluster[0]) + offset) % 3])


if __name__ == "__main__":
    main()
