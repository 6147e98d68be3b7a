"""The application of test_servers.py. With a node's id and the addresses as arguments, its owner.

Each request or task runs transactions on lists, and records them as ``tests/histories`` reads them.
A transaction is recorded as unknown before its commit and again after it, so a kill loses nothing.
"""

from __future__ import annotations

import json
import os
import random
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import quorate

SCHEMA = """
declare database served;
class Chain { uint8 key; vector<uint8> items; unique tree<key> by_key; };
"""

#: The errors that deaths explain. Any other fails the test.
REFUSED = (quorate.ConflictError, quorate.NotFreshError, quorate.NoQuorumError)
UNKNOWN = (quorate.InDoubtError, quorate.NotEverywhereError, quorate.AnswerLostError)

#: Has no state that forked workers could share.
dice = random.SystemRandom()


@quorate.shared(name="Chains")
class Chains:
    def __init__(self) -> None:
        self.lists: dict[int, list[int]] = {}

    def append(self, key: int, value: int) -> list[int]:
        self.lists.setdefault(key, []).append(value)
        return self.lists[key]


def write(kind: str, line: object) -> None:
    with open(f"{os.getpid()}.{kind}", "a") as file:
        file.write(json.dumps(line) + "\n")


def some_key() -> int:
    """An even number; the odd ones are the shared object's. Time keeps the lists short."""
    return 2 * (int(time.monotonic()) + dice.randrange(4))


@contextmanager
def recorded(session: int, *, serializable: bool = True, fresh: bool = True) -> Iterator[Any]:
    isolation = "serializable" if serializable else "snapshot"
    operation: dict[str, Any] = dict(process=session, isolation=isolation, fresh=fresh, steps=[])
    operation.update(begin=time.monotonic_ns(), end=None, outcome="unknown")
    try:
        yield operation
        operation["outcome"] = "committed"
    except REFUSED:
        operation["outcome"] = "refused"
    except quorate.CommitError as error:
        if type(error) is not quorate.CommitError:
            raise
        operation["outcome"] = "refused"  # a call that was not done
    write("history", operation | {"end": time.monotonic_ns()})


def read(key: int, values: Any) -> dict[str, Any]:
    return {"read-list": {"key": key, "values": list(values)}}


def transact(session: int) -> None:
    serializable, fresh = dice.random() < 0.5, dice.random() < 0.3
    with (
        recorded(session, serializable=serializable, fresh=fresh) as operation,
        db.transaction(
            serializable=serializable, freshness="linearizable" if fresh else None
        ) as tx,
    ):
        for _ in range(3):
            row = tx.Chain.get(key := some_key())
            operation["steps"].append(read(key, items := row["items"] if row else ()))
            if dice.random() < 0.4:
                value = dice.getrandbits(62)
                tx.update(row or tx.Chain.insert(key=key), items=[*items, value])
                operation["steps"].append({"append": {"key": key, "value": value}})
        time.sleep(0.01)  # so that signals meet open transactions
        write("history", operation)


def use_object(session: int) -> None:
    key, value = some_key() + 1, dice.getrandbits(62)
    with recorded(session) as operation:
        operation["steps"].append({"append": {"key": key, "value": value}})
        write("history", operation)
        operation["steps"].append(read(key, chains.append(key, value)))
    with recorded(session, fresh=False) as operation:
        operation["steps"].append(read(key, chains.lists.get(key, ())))


def work() -> None:
    session = dice.getrandbits(62)
    try:
        with suppress(*UNKNOWN, quorate.OpenError):  # a child's first call may find no owner
            for step in transact, use_object, transact:
                step(session)
    except Exception as error:
        write("errors", repr(error))
        raise


def app(environment: object, start: Any) -> list[bytes]:
    work()
    start("200 OK", [("Content-Length", "0")])
    return []


def own(node: str, *addresses: str) -> None:
    """Answers each line with its workers. For ``read`` it records a read of everything."""
    cluster = quorate.Cluster(int(node), addresses)
    options: Any = dict(cluster=cluster, durable="data", coordination=True, shared=True)
    with quorate.open("served", SCHEMA, **options) as owner:
        for line in sys.stdin:
            if line == "read\n":
                with recorded(os.getpid()) as operation:
                    with owner.transaction(freshness="linearizable") as tx:
                        lists = {row.key: row["items"] for row in tx.Chain}
                    lists |= owner.shared("chains").lists
                    keys = range(min(lists) - 8, some_key() + 8)  # a whole list may be lost
                    operation["steps"] = [read(key, lists.get(key, ())) for key in keys if key >= 0]
            print(json.dumps(owner.workers()), flush=True)


if __name__ == "__main__":
    own(*sys.argv[1:])
    sys.exit()

db = quorate.attach("served", wait=60)
while True:
    with suppress(quorate.CommitError, *REFUSED, *UNKNOWN):  # the cluster may be electing
        chains = db.share("chains", Chains)
        break

if "celery" in sys.modules:
    tasks = sys.modules["celery"].Celery(broker="sqla+sqlite:///tasks.sqlite")
    tasks.conf.update(worker_prefetch_multiplier=0)
    tasks.task(work, name="work")
