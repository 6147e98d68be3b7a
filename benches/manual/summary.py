"""The summary of the performance page, and the README's part of it, computed from the results."""

from collections.abc import Iterator
from dataclasses import dataclass

from results import Result, Row
from views import Tables, clusters, engines, named

#: On a noisy machine, a smaller lead than this says nothing.
LEVEL = 1.15


@dataclass
class Comparison:
    section: str
    workload: str
    peer: str
    #: Quorate's rate divided by the peer's.
    ratio: float
    in_readme: bool = False

    def figure(self) -> str:
        return f"{float(f'{self.ratio:.2g}'):g}"

    def verdict(self) -> str:
        if self.ratio >= LEVEL:
            return "faster"
        return "level" if self.ratio > 1 / LEVEL else "**slower**"


def _rate(rows: dict[str, Row], peer: str, ours: str = "Quorate") -> float:
    return float(rows[ours]["median"]) / float(rows[peer]["median"])


def _cell(step: str, row: str, column: str, table: int = 0) -> float:
    head, *lines = Result.of(step).tables()[table]
    [line] = [it for it in lines if it[0].strip("*") == row]
    return float(line[head.index(column)])


def _standalone() -> Iterator[Comparison]:
    # The step `c` has LMDB at its best: loaded in one transaction, and with a renewed reader.
    for peer in "LMDB", "SQLite":
        ratio = _cell("c", "read", f"rate ÷ {peer}'s", table=1)
        workload = "one node: point reads from C, a million records"
        yield Comparison("c", workload, peer, ratio, in_readme=True)
    for table, records in enumerate(["20 000", "a million"]):
        ratio = _cell("c", "update", "rate ÷ LMDB's", table)
        workload = f"one node: updates from C, {records} records"
        yield Comparison("c", workload, "LMDB", ratio, in_readme=True)
    rows = engines(Result.of("engine"), "records loaded, key order")
    for ours, indexes in ("Quorate, tree only", "a tree"), ("Quorate", "a tree and a hash index"):
        workload = f"one node: loading in key order, with {indexes}"
        yield Comparison("one-node", workload, "LMDB", _rate(rows, "LMDB", ours))


def _replicated() -> Iterator[Comparison]:
    for step, section, place, peers in [
        ("disk", "three-nodes-on-disk", "with fsync", ["etcd", "ZooKeeper"]),
        ("memory", "three-nodes-in-memory", "in memory", ["Redis"]),
        ("apart-10", "distance", "10 ms apart", ["Redis"]),
    ]:
        for clients, writers in ("1", "one writer"), ("64", "64 writers"):
            rows = clusters(Result.of(step), clients)
            in_readme = step == "memory" or (step, clients) == ("disk", "64")
            for peer in peers:
                workload = f"three nodes {place}: {writers}"
                yield Comparison(section, workload, peer, _rate(rows, peer), in_readme)
    rows = named(Result.of("mixed").rows(at="spread"))
    ratio = _rate(rows, "etcd", "Quorate, with leases")
    workload = "three nodes 1 ms apart: 64 clients, 95 % current reads"
    yield Comparison("current-reads", workload, "etcd", ratio, in_readme=True)
    ratio = _cell("zookeeper", "mix /s", "ratio", table=1)
    yield Comparison("zookeeper", "ZooKeeper's protocol, with fsync", "ZooKeeper", ratio)
    ratio = _cell("sqlite", "updates at the leader", "on disk ÷ dqlite", table=3)
    yield Comparison("sqlite-files", "three nodes: updates of a SQLite file", "dqlite", ratio)


def _python() -> Iterator[Comparison]:
    peer = "sqlite3 or py-lmdb"
    ratio = _cell("python", "read one field by key", "ratio, native")
    yield Comparison("python", "Python: reading a field by key", peer, ratio)
    ratio = _cell("python", "insert, with its transaction", "ratio, native")
    yield Comparison("python", "Python: inserts", peer, ratio, in_readme=True)
    ratio = _cell("python-sql", "update of all rows", "ratio, db.sql")
    yield Comparison("sql", "SQL: updating a whole table", "SQLite", ratio)
    ratio = _cell("oltp", "TPC-C, the mix", "ratio, native")
    workload = "Python: transactions like TPC-C"
    yield Comparison("transactions", workload, "SQLite", ratio, in_readme=True)
    ratio = _cell("tpch", "geometric mean", "ratio, Quorate", table=1)
    workload = "SQL: queries like TPC-H"
    yield Comparison("analytical-queries", workload, "SQLite", ratio, in_readme=True)
    for library in "pandas", "Polars":
        ratio = _cell("frames", f"`SELECT *` to {library}", "ratio, Quorate")
        yield Comparison("data-frames", f"SQL: a result to {library}", "DuckDB", ratio)


def _comparisons() -> list[Comparison]:
    return [*_standalone(), *_replicated(), *_python()]


HEAD = ["workload", "compared with", "Quorate's rate ÷ theirs", "Quorate is"]


def summary() -> Tables:
    lines = [
        [f"[{it.workload}](#{it.section})", it.peer, it.figure(), it.verdict()]
        for it in _comparisons()
    ]
    yield [HEAD, *lines]


def headlines() -> Tables:
    chosen = [it for it in _comparisons() if it.in_readme]
    yield [HEAD, *([it.workload, it.peer, it.figure(), it.verdict()] for it in chosen)]
