"""Quorate beside the usual alternatives for Python programs, in one process, by turns.

    python benches/compare.py [--quick]

Each figure is the median of all rounds. SQLite keeps its data in memory, LMDB in a memory file
system without syncing; both store the same as the others: a key and 100 bytes. Redis runs if
``redis-server`` and the package ``redis`` are there.
"""

from __future__ import annotations

import contextlib
import random
import shutil
import socket
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Protocol

import quorate

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from kit import Child, free_port, until

SCHEMA = """
declare database compare;
class Item { string name; binary data; unique tree<name> by_name; };
"""
READS, UPDATES, SCANNED = 20_000, 5_000, 20_000


class Contender(Protocol):
    """A store to measure. Each method uses one transaction, except for updates."""

    def load(self, items: list[tuple[str, bytes]]) -> None: ...

    def read(self, names: list[str]) -> int: ...

    def update(self, names: list[str]) -> None: ...

    def scan(self, names: tuple[str, str]) -> int: ...


class Quorate:
    def __init__(self) -> None:
        self.db = quorate.open("compare", SCHEMA, segment_size_bytes=1 << 30)

    def load(self, items: list[tuple[str, bytes]]) -> None:
        with self.db.transaction() as tx:
            tx.Item.insert_many(["name", "data"], items)

    def read(self, names: list[str]) -> int:
        with self.db.transaction(write=False) as tx:
            table, total = tx.Item, 0
            for name in names:
                total += len(table[name].data)
        return total

    def update(self, names: list[str]) -> None:
        for name in names:
            with self.db.transaction() as tx:
                tx.Item[name].data = b"x" * 100

    def scan(self, names: tuple[str, str]) -> int:
        with self.db.transaction(write=False) as tx:
            return sum(len(item.data) for item in tx.Item[names[0] : names[1]])


class Sqlite:
    def __init__(self) -> None:
        self.db = sqlite3.connect(":memory:", isolation_level=None)
        self.db.execute("CREATE TABLE item (name TEXT PRIMARY KEY, data BLOB) WITHOUT ROWID")

    def load(self, items: list[tuple[str, bytes]]) -> None:
        self.db.execute("BEGIN")
        self.db.executemany("INSERT INTO item VALUES (?, ?)", items)
        self.db.execute("COMMIT")

    def read(self, names: list[str]) -> int:
        execute, total = self.db.execute, 0
        execute("BEGIN")
        for name in names:
            total += len(execute("SELECT data FROM item WHERE name = ?", (name,)).fetchone()[0])
        execute("COMMIT")
        return total

    def update(self, names: list[str]) -> None:
        for name in names:
            self.db.execute("UPDATE item SET data = ? WHERE name = ?", (b"x" * 100, name))

    def scan(self, names: tuple[str, str]) -> int:
        rows = self.db.execute("SELECT name, data FROM item WHERE name >= ? AND name < ?", names)
        return sum(len(data) for _, data in rows)


class Lmdb:
    def __init__(self, folder: str) -> None:
        import lmdb

        self.env: Any = lmdb.open(folder, map_size=1 << 30, sync=False, writemap=True)

    def load(self, items: list[tuple[str, bytes]]) -> None:
        with self.env.begin(write=True) as tx:
            tx.cursor().putmulti([(name.encode(), data) for name, data in items])

    def read(self, names: list[str]) -> int:
        with self.env.begin() as tx:
            get, total = tx.get, 0
            for name in names:
                total += len(get(name.encode()))
        return total

    def update(self, names: list[str]) -> None:
        for name in names:
            with self.env.begin(write=True) as tx:
                tx.put(name.encode(), b"x" * 100)

    def scan(self, names: tuple[str, str]) -> int:
        total, end = 0, names[1].encode()
        with self.env.begin() as tx:
            cursor = tx.cursor()
            cursor.set_range(names[0].encode())
            for key, data in cursor:
                if key >= end:
                    break
                total += len(data)
        return total


class Redis:
    def __init__(self, port: int) -> None:
        import redis

        self.db: Any = redis.Redis(port=port)

    def load(self, items: list[tuple[str, bytes]]) -> None:
        for start in range(0, len(items), 1000):
            self.db.mset(dict(items[start : start + 1000]))

    def read(self, names: list[str]) -> int:
        return sum(len(self.db.get(name)) for name in names[: len(names) // 10])

    def update(self, names: list[str]) -> None:
        for name in names[: len(names) // 10]:
            self.db.set(name, b"x" * 100)


@contextlib.contextmanager
def redis_server() -> Iterator[int]:
    port = free_port()
    options = ["--port", str(port), "--save", "", "--bind", "127.0.0.1"]
    # Debian's redis-tools has the server under another name.
    program = shutil.which("redis-server") or shutil.which("redis-check-rdb")
    if program is None:
        raise FileNotFoundError("redis-server")
    with Child("redis-server", *options, executable=program, stdout=subprocess.DEVNULL):
        until(lambda: socket.create_connection(("127.0.0.1", port)), despite=OSError).close()
        yield port


def rate(work: Callable[[], object], count: int) -> float:
    start = time.perf_counter()
    work()
    return count / (time.perf_counter() - start)


def measure(contenders: dict[str, Any], records: int, rounds: int) -> dict[str, dict[str, float]]:
    names = [f"{number:010}" for number in range(records)]
    items = [(name, random.randbytes(100)) for name in names]
    found: dict[str, dict[str, list[float]]] = {name: {} for name in contenders}
    for name, contender in contenders.items():
        found[name]["load"] = [rate(lambda: contender.load(items), records)]
    for _ in range(rounds):
        picked = random.choices(names, k=READS)
        start = random.randrange(records - SCANNED)
        ends = (names[start], names[start + SCANNED])
        for name, contender in contenders.items():
            part = 10 if name == "redis" else 1
            figures = found[name]
            read = rate(lambda: contender.read(picked), READS // part)
            figures.setdefault("read", []).append(read)
            update = rate(lambda: contender.update(picked[:UPDATES]), UPDATES // part)
            figures.setdefault("update", []).append(update)
            if hasattr(contender, "scan"):
                figures.setdefault("scan", []).append(rate(lambda: contender.scan(ends), SCANNED))
    return {name: {k: statistics.median(v) for k, v in of.items()} for name, of in found.items()}


def main() -> None:
    is_quick = "--quick" in sys.argv
    folder = tempfile.mkdtemp(dir="/dev/shm")
    try:
        with contextlib.ExitStack() as stack:
            contenders: dict[str, Any] = {"quorate": Quorate(), "sqlite": Sqlite()}
            try:
                contenders["lmdb"] = Lmdb(folder)
            except ImportError:
                print("lmdb is left out: pip install lmdb")
            try:
                contenders["redis"] = Redis(stack.enter_context(redis_server()))
            except (ImportError, FileNotFoundError):
                print("redis is left out: it wants redis-server and pip install redis")
            found = measure(contenders, 50_000 if is_quick else 200_000, 3 if is_quick else 11)
    finally:
        shutil.rmtree(folder)
    print(f"{'a second':10}" + "".join(f"{name:>20}" for name in found))
    for work in ("load", "read", "update", "scan"):
        ours = found["quorate"][work]
        print(f"{work:10}", end="")
        for of in found.values():
            figure = of.get(work)
            text = "-" if figure is None else f"{figure:,.0f} (x{ours / figure:.2f})"
            print(f"{text:>20}", end="")
        print()


if __name__ == "__main__":
    main()
