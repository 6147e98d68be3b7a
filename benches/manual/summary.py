"""The tables of the manual's performance page and of the README, computed from the results."""

import json
import os
import re
import statistics
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from results import MACHINE, ROOT, SUMMARY_PAGE, TABLE_PAGES, Result, Row, number
from views import (
    Tables,
    at_leader,
    clusters,
    engines,
    everyday_medians,
    failover,
    named,
    restarts,
    takeover,
)

#: On a noisy machine, a smaller lead than this says nothing.
LEVEL = 1.15


@dataclass
class Comparison:
    #: The anchor of the heading above its table.
    section: str
    workload: str
    peer: str
    #: Quorate's rate divided by the peer's.
    ratio: float
    in_readme: bool = False
    #: Both sides' lowest and highest rounds are known, and those ranges overlap.
    overlaps: bool = False

    def figure(self) -> str:
        return f"{float(f'{self.ratio:.2g}'):g}"

    def verdict(self) -> str:
        if 1 / LEVEL < self.ratio < LEVEL:
            return "level"
        word = "faster" if self.ratio > 1 else "**slower**"
        return f"{word}, within the noise" if self.overlaps else word

    def line(self, folder: Path) -> list[str]:
        """The row of a table, for a page in this folder."""
        link = _link(self.workload, self.section, folder)
        return [link, self.peer, self.figure(), self.verdict()]


def _link(text: str, section: str, folder: Path) -> str:
    """A link to a section of the tables, for a page in this folder."""
    return f"[{text}]({os.path.relpath(_page_of(section), folder)}#{section})"


def _page_of(section: str) -> Path:
    found = [
        page
        for page in TABLE_PAGES
        for heading in re.findall(r"(?m)^#+ (.*)", page.read_text("utf-8"))
        if re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") == section
    ]
    if len(found) != 1:
        raise ValueError(f"the performance pages have {len(found)} headings #{section}, not one")
    return found[0]


def _server(name: str, step: str) -> str:
    """The name with its version. A step that was repeated with another one has it in its run."""
    versions = f"{Result.of(step).run}; {json.loads(MACHINE.read_text())['peers']}"
    found = re.search(rf"\b{name.lower()} (\d+(\.\d+)*)", versions)
    if not found:
        raise ValueError(f"no version of {name} is recorded for the step {step}: {versions}")
    return f"{name} {found[1]}"


def _of_rates(
    section: str, workload: str, peer: str, ours: Row, theirs: Row, in_readme: bool = False
) -> Comparison:
    ratio = float(ours["median"]) / float(theirs["median"])
    lowest, highest = ([float(row[it]) for row in (ours, theirs)] for it in ("min", "max"))
    return Comparison(section, workload, peer, ratio, in_readme, max(lowest) <= min(highest))


def _cell(step: str, row: str, column: str, table: int = 0) -> float:
    head, *lines = Result.of(step).tables()[table]
    [line] = [it for it in lines if it[0].strip("*") == row]
    return float(line[head.index(column)])


def _standalone() -> Iterator[Comparison]:
    # The step `c` has LMDB at its best: loaded in one transaction, and with a renewed reader.
    for peer in "LMDB", "SQLite":
        ratio = _cell("c", "read", f"rate ÷ {peer}'s", table=1)
        workload = "one node: point reads from C, a million records"
        yield Comparison("c", workload, peer, ratio, in_readme=peer == "LMDB")
    for table, records in enumerate(["20 000", "a million"]):
        ratio = _cell("c", "update", "rate ÷ LMDB's", table)
        workload = f"one node: updates from C, {records} records"
        yield Comparison("c", workload, "LMDB", ratio)
    rows = engines(Result.of("engine"), "records loaded, key order")
    for ours, indexes in ("Quorate, tree only", "a tree"), ("Quorate", "a tree and a hash index"):
        workload = f"one node: loading in key order, with {indexes}"
        yield _of_rates("embedded-engines", workload, "LMDB", rows[ours], rows["LMDB"])
    for owner, row in [
        ("a standalone owner", "a worker's commits, beside SET to Redis over a Unix socket"),
        ("a cluster of one node", "the same, if the owner is a cluster of one node"),
    ]:
        workload = f"a worker's commits through {owner}"
        ratio = _cell("workers", row, "ratio")
        yield Comparison("workers", workload, _server("Redis", "workers"), ratio)


def _replicated() -> Iterator[Comparison]:
    for_readme = [("disk", "64 writers", "etcd"), ("memory", "64 writers on all nodes", "Redis")]
    for step, section, place, peers in [
        ("disk", "three-nodes-on-disk", "with fsync", ["etcd", "ZooKeeper"]),
        ("memory", "three-nodes-in-memory", "in memory", ["Redis"]),
        ("apart-10", "distance", "10 ms apart", ["Redis"]),
    ]:
        for clients in ["1", "8", "64"] if step == "memory" else ["1", "64"]:
            rows = clusters(Result.of(step), clients)
            writers = "one writer" if clients == "1" else f"{clients} writers"
            placed = {writers: rows["Quorate"]}
            if peers == ["Redis"] and clients != "1":
                # Redis takes writes only at its primary.
                placed = {
                    f"{writers} at the leader": at_leader(Result.of(step), clients),
                    f"{writers} on all nodes": rows["Quorate"],
                }
            for peer in peers:
                for who, own in placed.items():
                    workload = f"three nodes {place}: {who}"
                    server, in_readme = _server(peer, step), (step, who, peer) in for_readme
                    yield _of_rates(section, workload, server, own, rows[peer], in_readme)
    rows = named(Result.of("mixed").rows(at="spread"))
    for ours, reads in ("Quorate, with leases", "current"), ("Quorate", "linearizable"):
        workload = f"three nodes 1 ms apart: 64 clients, 95 % {reads} reads"
        peer, in_readme = f"{_server('etcd', 'mixed')}, linearizable", reads == "linearizable"
        if reads == "current":
            workload += " (weaker: they trust clocks, and can miss what another node has shown)"
        yield _of_rates("current-reads", workload, peer, rows[ours], rows["etcd"], in_readme)
    for row, requests in ("mix /s", "a mix of znode requests"), ("set /s", "writes of znodes"):
        ratio = _cell("zookeeper", row, "ratio", table=1)
        peer = _server("ZooKeeper", "zookeeper")
        yield Comparison("zookeeper", f"{requests}, with fsync", peer, ratio)
    for place in "the leader", "all three":
        ratio = _cell("sqlite", f"updates at {place}", "on disk ÷ dqlite", table=3)
        workload = f"three nodes: updates of a SQLite file at {place}"
        yield Comparison("sqlite-files", workload, "dqlite", ratio)


def _expiry() -> Iterator[Comparison]:
    for nodes, place in ("1", "one node"), ("3", "three nodes"):
        times = named(Result.of("expiry").rows(workload="burst", nodes=nodes))
        ratio = float(times["Redis"]["median"]) / float(times["Quorate"]["median"])
        workload = f"{place}: a million records expire at once, a single round"
        yield Comparison("expiry", workload, _server("Redis", "expiry"), ratio)


def _python() -> Iterator[Comparison]:
    peer = "the faster of py-lmdb and sqlite3"
    for row, workload in [
        ("read one field by key", "reads of a field, many in one transaction"),
        ("read one field, with its transaction", "a transaction that reads a field"),
        ("insert, with its transaction", "a transaction that inserts a record"),
    ]:
        ratio = _cell("python", row, "ratio, native")
        yield Comparison("python", f"Python without SQL: {workload}", peer, ratio)
    ratio = _cell("python-sql", "one column by key", "ratio, db.sql")
    yield Comparison("sql", "SQL: a column by key, through `db.sql`", "SQLite", ratio)
    ratio = _cell("python-sql", "update of all rows", "ratio, db.sql")
    yield Comparison("sql", "SQL: updating a whole table", "SQLite", ratio)
    for (_, *lines), kind in zip(Result.of("writes").tables(), ["everyday", "bulk"], strict=True):
        worst = min(lines, key=lambda line: float(line[-1]))
        workload = f"SQL: the slowest {kind} write: {worst[0]}"
        yield Comparison("everyday-writes", workload, "SQLite", float(worst[-1]))
    # Medians, because a few queries with a better plan lift a geometric mean.
    medians = everyday_medians(Result.of("everyday"))
    for ratio, orders in zip(medians, ["10 000", "a million"], strict=True):
        workload = f"SQL: the median everyday query, {orders} orders"
        yield Comparison("everyday-queries", workload, "SQLite", ratio)
    ratio = _cell("oltp", "TPC-C, the mix", "ratio, dbapi")
    workload = "SQL: transactions like TPC-C"
    yield Comparison("transactions", workload, "SQLite", ratio)
    _, *queries, _mean = Result.of("tpch").tables()[1]
    ratio = statistics.median(float(query[-1]) for query in queries)
    workload = "SQL: the median query like TPC-H, scale 0.02, foreign keys indexed"
    yield Comparison("analytical-queries", workload, "SQLite", ratio)
    for library in "pandas", "Polars":
        ratio = _cell("frames", f"`SELECT *` to {library}", "ratio, Quorate")
        yield Comparison("data-frames", f"SQL: a result to {library}", "DuckDB", ratio)


def _comparisons() -> list[Comparison]:
    return [*_standalone(), *_replicated(), *_expiry(), *_python()]


HEAD = ["workload", "compared with", "Quorate's rate ÷ theirs", "Quorate is"]


def summary() -> Tables:
    yield [HEAD, *(it.line(SUMMARY_PAGE.parent) for it in _comparisons())]


def _figure(tables: Tables, row: str) -> str:
    """The first figure of this row of a view's only table."""
    [table] = tables
    [cell] = [line[1] for line in table if line[0] == row]
    return number(cell.split()[0])


def _plans() -> Iterator[tuple[str, str, str]]:
    """The section, the subject and the figure of each row."""
    for row, fault in ("SIGKILL leader", "is killed"), ("cut leader", "is cut off"):
        gap = _figure(failover(Result.of("failover")), row)
        yield "failover", f"commits pause when the leader of three nodes {fault}", f"{gap} ms"
    gap = _figure(takeover(Result.of("pair-faults")), "SIGKILL leader")
    subject = "commits pause when the leader of a pair with read leases is killed"
    yield "failover-in-a-pair", subject, f"{gap} ms"
    seconds = _figure(restarts(Result.of("stalls")), "restart of a follower")
    yield "recovery", "a follower restarts with a million records of 200 bytes", f"{seconds} s"
    for row, event in [
        ("a plain restart", "restarts"),
        ("a restart after the import", "restarts just after their import"),
        ("its disk is replaced", "rejoins with an empty disk"),
    ]:
        seconds = number(_cell("routine", row, "seconds", table=1))
        yield "a-node-with-2-gb", f"a node with 2 GB of rows {event}", f"{seconds} s"
    size = named(Result.of("engine").rows(unit="bytes/record"))["Quorate"]["median"]
    subject = "memory for a record of 108 bytes, with a tree and a hash index"
    yield "embedded-engines", subject, f"{number(size)} bytes"


def planning() -> Tables:
    folder = SUMMARY_PAGE.parent
    lines = [[_link(subject, section, folder), figure] for section, subject, figure in _plans()]
    yield [["case", "measured"], *lines]


def headlines() -> Tables:
    """The chosen rows, and then the two lowest of all others, so that no choice hides a loss."""
    comparisons = _comparisons()
    chosen = [it for it in comparisons if it.in_readme]
    if len(chosen) != 4:
        raise ValueError(f"the README speaks of four chosen rows, but these are chosen: {chosen}")
    lowest = sorted((it for it in comparisons if not it.in_readme), key=lambda it: it.ratio)[:2]
    yield [HEAD, *(it.line(ROOT) for it in chosen + lowest)]
