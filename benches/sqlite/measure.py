"""SQLite files in Quorate beside plain files and dqlite, all with the system's SQLite.

`cargo xtask bench sqlite` installs the library, names it in QUORATE_PREFIX, and starts this.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, chdir
from functools import partial
from pathlib import Path
from statistics import median

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[1] / "bindings/c/tests"))

from programs import PREFIX, ROOT, free_address, run  # noqa: E402

URI = "file:app?vfs=quorate"
TABLE = "CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER, note BLOB)"
INSERT = "INSERT INTO t (n, note) VALUES (1000, randomblob(100))"
UPDATE = "UPDATE t SET n = n + 1 WHERE id = ? + 1"
POINT = "SELECT n, note FROM t WHERE id = ? + 1"
RANGE = "SELECT sum(n) FROM t WHERE id BETWEEN ?1 + 1 AND ?1 + 100"
#: Counts rows and updates. `n` begins at 1000, so that an update keeps the size of its row.
SCAN = "SELECT sum(n - 999) FROM t"
#: Rows that fit into SQLite's default cache of 2 MB, and rows that take 28 times as much.
FEW, MANY = 10_000, 500_000


class Process:
    """A program that speaks as `contender.h` says."""

    def __init__(self, stack: ExitStack, *command: object) -> None:
        pipe, words = subprocess.PIPE, [str(word) for word in command]
        self.child = stack.enter_context(subprocess.Popen(words, 0, stdin=pipe, stdout=pipe))
        stack.callback(self.child.kill)
        #: The acknowledged writes, each of which has added 1 to the result of `SCAN`.
        self.writes = 0

    def line(self) -> list[bytes]:
        return self.child.stdout.readline().split() or sys.exit(f"{self.child.args} has ended")

    def ready(self) -> "Process":
        self.line()
        return self

    def send(self, sql: str, ms: int = 0, keys: int = 0) -> None:
        self.child.stdin.write(f"{ms} {keys if '?' in sql else 0} {sql}\n".encode())

    def value(self, sql: str) -> int:
        self.send(sql)
        return int(self.line()[2])

    def load(self, rows: int) -> None:
        self.value(TABLE)
        count = f"WITH c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < {FEW})"
        for _ in range(rows // FEW):
            self.value(f"{count} INSERT INTO t (n, note) SELECT 1000, randomblob(100) FROM c")

    def resident(self) -> int:
        pages = Path(f"/proc/{self.child.pid}/statm").read_text().split()[1]
        return int(pages) * os.sysconf("SC_PAGE_SIZE")


def cluster(
    stack: ExitStack, folder: str | None, uri: str = URI
) -> tuple[list[Process], list[str]]:
    """Three nodes with the leader first, and the URI for a guest of each."""
    addresses = [free_address() for _ in range(3)]
    command = ["./sqlite", uri, *(word for it in addresses for word in ("node", it))]
    disks = [["folder", f"{folder}-{id}"] if folder else [] for id in range(3)]
    nodes = [Process(stack, *command, "node_id", id, *disks[id]) for id in range(3)]
    leader = max(node.ready().value("SELECT status() ->> 'leader'") for node in nodes)
    order = [(leader + step) % 3 for step in range(3)]
    return [nodes[id] for id in order], [f"{URI}&node={addresses[id]}" for id in order]


def dqlite(stack: ExitStack) -> list[Process]:
    nodes, ports = [], [free_address().partition(":")[2] for _ in range(3)]
    for id, port in enumerate(ports, 1):
        os.mkdir(f"dqlite-{id}")
        nodes.append(Process(stack, "./dqlite", id, f"dqlite-{id}", port, ports[0]).ready())
    return nodes


def rate(clients: list[Process], sql: str, keys: int, ms: int) -> float:
    for client in clients:
        client.send(sql, ms, keys)
    answers = [client.line() for client in clients]
    runs = sum(int(answer[0]) for answer in answers)
    clients[0].writes += runs * (sql in (INSERT, UPDATE))
    return runs / max(float(answer[1]) for answer in answers)


def contest(options: argparse.Namespace, turns: list[Callable[[int], float]]) -> list[float]:
    """The medians. The first round only warms up, and each begins with another contender."""
    rates = [[] for _ in turns]
    for round in range(options.rounds + 1):
        for place in range(len(turns)):
            at = (round + place) % len(turns)
            rates[at].append(turns[at](options.turn_ms))
    return [median(it[1:]) for it in rates]


def row(*cells: object) -> None:
    print("|", " | ".join(f"{it:.2f}" if isinstance(it, float) else str(it) for it in cells), "|")


def head(*cells: str) -> None:
    print()
    row(*cells)
    row(*["---"] * len(cells))


def reads(stack: ExitStack, options: argparse.Namespace) -> None:
    (node, *_), (uri, *_) = cluster(stack, None)
    plain = Process(stack, "./sqlite", "plain.db").ready()
    plain.value("PRAGMA journal_mode = WAL")
    for writer in (node, plain):
        writer.load(MANY)
    plain.value("PRAGMA wal_checkpoint(TRUNCATE)")
    readers = [node, Process(stack, "./sqlite", uri).ready(), plain]
    assert all(reader.value(SCAN) == MANY for reader in readers)
    head("reads a second", "a node", "a guest", "a plain file", "node ÷ plain")
    for title, sql, keys in [
        ("one row, hot cache", POINT, FEW),
        ("one row, cold cache", POINT, MANY),
        ("100 rows, cold cache", RANGE, MANY - 100),
        ("a scan of all rows", SCAN, 0),
    ]:
        rates = contest(options, [partial(rate, [it], sql, keys) for it in readers])
        row(title, *rates, rates[0] / rates[2])


def freshness(stack: ExitStack, options: argparse.Namespace) -> None:
    names, turns = ["local", "current", "linearizable"], []
    for name in names:
        (leader, follower, _), _ = cluster(stack, None, f"{URI}&freshness={name}")
        leader.load(FEW)
        follower.value("UPDATE t SET n = n WHERE id = 1")  # a writer has seen all commits
        turns.append(partial(rate, [follower], POINT, FEW))
    rates = contest(options, turns)
    head("reads a second", *names, "current ÷ local")
    row("one row, at a follower", *rates, rates[1] / rates[0])


def logged(writer: Process, files: str, block: int, sql: str) -> float:
    """The growth of a young log for each commit, without the zeros that fill up its blocks."""

    def size() -> int:
        time.sleep(0.2)  # for a follower that is behind
        logs = [file.read_bytes() for file in Path().glob(files)]
        blocks = (log[at : at + block] for log in logs for at in range(0, len(log), block))
        return sum(len(it.rstrip(b"\0")) for it in blocks)

    before, commits = size(), 200
    for _ in range(commits):
        rate([writer], sql, FEW, 0)
    return (size() - before) / commits


def writes(stack: ExitStack, options: argparse.Namespace) -> None:
    (disk, _), (memory, _), peer = cluster(stack, "disk"), cluster(stack, None), dqlite(stack)
    for nodes in (disk, memory, peer):
        nodes[0].load(FEW)
    # Guests have their own cluster, since each copy costs the writers time.
    hosts, uris = cluster(stack, "hosts")
    hosts[0].load(FEW)
    guests = [Process(stack, "./sqlite", uri).ready() for uri in uris]
    head("bytes logged for a commit", "Quorate", "dqlite")
    for title, sql in [("an insert", INSERT), ("an update", UPDATE)]:
        ours = logged(disk[0], "disk-0/log/*.log", 4096, sql)
        row(title, ours, logged(peer[0], "dqlite-1/*-*", sys.maxsize, sql))
    version = run("dpkg-query", "-Wf", "${source:Upstream-Version}", "libdqlite-dev")
    names = ["on disk", "guests, on disk", "in memory", f"dqlite {version}"]
    head("transactions a second", *names, "on disk ÷ dqlite")
    contenders = [disk, guests, memory, peer]
    for title, sql, which in [
        ("inserts at the leader", INSERT, slice(1)),
        ("updates at the leader", UPDATE, slice(1)),
        ("updates at a follower", UPDATE, slice(1, 2)),
        ("updates at all three", UPDATE, slice(3)),
        ("reads of one row", POINT, slice(1)),
    ]:
        rates = contest(options, [partial(rate, it[which], sql, FEW) for it in contenders])
        row(title, *rates, rates[0] / rates[3])
    for clients in contenders:
        rate(clients[:1], UPDATE, FEW, 0)  # a writer has seen all commits
        assert clients[0].value(SCAN) == FEW + sum(client.writes for client in clients)


def memory(stack: ExitStack, options: argparse.Namespace) -> None:
    def report(title: str, processes: list[Process]) -> None:
        size = processes[0].value("PRAGMA page_count") * processes[0].value("PRAGMA page_size")
        resident = max(process.resident() for process in processes)
        row(title, size / 1e6, resident / 1e6, resident / size)

    rows = options.megabytes * 8700
    head("memory of a whole process", "file, MB", "resident, MB", "ratio")
    alone = Process(stack, "./sqlite", URI).ready()
    alone.load(rows)
    report("a standalone database", [alone])
    alone.child.kill()
    nodes, (uri, *_) = cluster(stack, "large")
    nodes[0].load(rows)
    time.sleep(3)  # for a checkpoint that is under way
    report("the largest of three nodes on disk", nodes)
    report("a guest", [Process(stack, "./sqlite", uri).ready()])


def main() -> None:
    parts = {part.__name__: part for part in (reads, freshness, writes, memory)}
    parser = argparse.ArgumentParser(prog="cargo xtask bench sqlite", description=__doc__)
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--turn-ms", type=int, default=150)
    parser.add_argument("--megabytes", type=int, default=500, help="the file of the part memory")
    options, prefix = parser.parse_args(), PREFIX.resolve()
    ours = [f"-I{prefix}/include", prefix / "lib/libquorate.so", f"-Wl,-rpath,{prefix}/lib"]
    # Not in /tmp, which may be memory.
    with tempfile.TemporaryDirectory(dir=ROOT / "target") as folder, chdir(folder):
        for name, flags in {"sqlite": [*ours, "-lsqlite3"], "dqlite": ["-ldqlite"]}.items():
            run("cc", "-O2", "-Wall", "-Wextra", HERE / f"{name}.c", *flags, "-o", name)
        for name in [options.only] if options.only else parts:
            with ExitStack() as stack:
                parts[name](stack, options)


if __name__ == "__main__":
    main()
