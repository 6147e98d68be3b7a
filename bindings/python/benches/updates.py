"""What a second field, and 200 other classes, add to an update with a transaction of its own.

    python benches/updates.py [--quick]

The node is a cluster of one. A worker's owner is another process. Each of the other classes has an
index and a record, and is declared before the class that is updated.
"""

from __future__ import annotations

import os
import random
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import quorate
from quorate.testing import free_addresses
from turns import IS_QUICK, Work, race

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from kit import Child

BODY = "{ int8 id; int8 balance; int8 last; string note; unique tree<id> by_id; };"
RECORDS, UPDATES = (100, 20) if IS_QUICK else (20_000, 1000)
ROUNDS = 21


def one_field(db: quorate.Database, keys: list[int]) -> int:
    for key in keys:
        with db.transaction() as tx:
            account = tx.Account[key]
            account.balance += 1
    return int(account.balance)


def two_fields(db: quorate.Database, keys: list[int]) -> int:
    for number, key in enumerate(keys):
        with db.transaction() as tx:
            account = tx.Account[key]
            account.balance += 1
            account.last = number
    return int(account.balance)


#: The work of each column, and its number of other classes.
CASES = {
    "one field": (one_field, 0),
    "two fields": (two_fields, 0),
    "beside 200 other classes": (one_field, 200),
}


def loaded(name: str, kind: str, others: int, *, shared: bool) -> quorate.Database:
    names = [f"Other{number}" for number in range(others)]
    schema = "declare database d;" + "".join(f"class {it} {BODY}" for it in [*names, "Account"])
    cluster = quorate.Cluster(0, free_addresses(1)) if kind == "node" else None
    db = quorate.open(name, schema, cluster=cluster, shared=shared)
    with db.transaction() as tx:
        for other in names:
            tx.table(other).insert(id=0)
        tx.Account.insert_many(["id", "note"], [(key, "n" * 76) for key in range(RECORDS)])
    return db


def measure(kind: str, *, in_worker: bool) -> list[float]:
    """The microseconds of each case."""
    works: dict[str, Work] = {}
    with ExitStack() as stack:
        for number, (title, (work, others)) in enumerate(CASES.items()):
            name = f"updates-{os.getpid()}-{kind}-{number}"
            if in_worker:
                owner = stack.enter_context(
                    Child.python(__file__, "own", name, kind, str(others), *sys.argv[1:])
                )
                owner.hear()
                stack.callback(owner.communicate)  # a killed owner would leave its socket behind
                db = quorate.attach(name)
            else:
                db = loaded(name, kind, others, shared=False)
            works[title] = partial(work, stack.enter_context(db))
        seconds = race(works, (random.choices(range(RECORDS), k=UPDATES) for _ in range(ROUNDS)))
    return [seconds[title] * 1e6 / UPDATES for title in CASES]


def main() -> None:
    print(f"| microseconds for an update | {' | '.join(CASES)} |\n{'| --- ' * (len(CASES) + 1)}|")
    for in_worker in False, True:
        for kind in "standalone", "node":
            first, *others = measure(kind, in_worker=in_worker)
            cells = " | ".join(f"{us:.2f} ({us / first:.2f} times)" for us in others)
            print(f"| {kind}{', in a worker' if in_worker else ''} | {first:.2f} | {cells} |")


if __name__ == "__main__":
    if sys.argv[1:2] == ["own"]:
        with loaded(sys.argv[2], sys.argv[3], int(sys.argv[4]), shared=True):
            print("loaded", flush=True)
            sys.stdin.read()
    else:
        main()
