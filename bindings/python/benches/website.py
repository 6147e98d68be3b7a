"""FastAPI under uvicorn on three served nodes, through restarts and kills, with a judged history.

    python benches/website.py JUDGE [--seconds S] [--connections N] [--command PROGRAM] [--quick]

Each node has a uvicorn with two workers of ``web_app.py``. Each connection sends one transaction
after the other, and records it. The faults take turns: a node is restarted, a worker is killed, a
node is killed, a uvicorn restarts its workers. JUDGE is the example ``judge_history`` of
``tests/histories``.

A transaction uses only the keys of the period in which it begins. So lists stay short, and each
period is a history of its own, which ends with a fresh read of all its lists on each node.

The run fails on an anomaly, on an error that no fault explains, on a request without an answer, and
if a server commits nothing after a fault.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import itertools
import json
import os
import random
import signal
import statistics
import sys
import time
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any

import quorate
from servers import ServedNodes, prepare

# isort: split
from kit import LIMIT, Child, free_port, run, until

SCHEMA = """
declare database web;
class Chain { uint8 key; vector<uint8> items; unique tree<key> by_key; };
"""
WORKERS = 2
PERIOD_SECONDS = 5
KEYS_PER_CONNECTION = 2

#: Sessions and appended values, which must all differ.
numbers = itertools.count(1)


class Uvicorn(Child):
    """The server of one node. Its workers share its process group, and end with it."""

    def __init__(self, node: int, folder: Path) -> None:
        self.port = free_port()
        self.log = folder / f"uvicorn{node}.log"
        #: When the newest transaction began that has written and committed.
        self.wrote_at = 0
        #: The worker that answered last.
        self.worker = 0
        words = ["-m", "uvicorn", "web_app:app", "--app-dir", str(Path(__file__).parent)]
        words += ["--host", "127.0.0.1", "--port", str(self.port), "--workers", str(WORKERS)]
        words += ["--log-level", "warning", "--timeout-worker-healthcheck", str(LIMIT)]
        env = os.environ | {"QUORATE_WEB_OWNER": f"node{node}"}
        with self.log.open("a") as log:
            options = dict(env=env, stdout=log, stderr=log, process_group=0)
            super().__init__(sys.executable, *words, **options)

    def kill_a_worker(self) -> None:
        def kill() -> bool:
            worker = self.worker
            assert os.getpgid(worker) == self.pid
            os.kill(worker, signal.SIGKILL)
            return True

        until(kill, "a living worker", despite=ProcessLookupError)

    def await_commit(self) -> None:
        since = time.monotonic_ns()
        until(lambda: self.wrote_at > since, f"a commit at port {self.port}")

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)


class Clients:
    """The connections, and the history that they record."""

    def __init__(self, count: int) -> None:
        self.count = count
        self.keys = KEYS_PER_CONNECTION * count
        self.is_over = False
        #: Lines of JSON, by period.
        self.histories: defaultdict[int, list[str]] = defaultdict(list)
        self.endings = Counter[str]()
        self.latencies_ns: list[int] = []
        self._start = time.monotonic()

    async def keep_connected(self, server: Uvicorn) -> None:
        while not self.is_over:
            try:
                reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
            except OSError:
                await asyncio.sleep(0.2)
                continue
            with contextlib.closing(writer):
                session = next(numbers)
                while not self.is_over and await self._transact(server, session, reader, writer):
                    pass

    def _plan(self, period: int) -> dict[str, Any]:
        way = random.choice(["read", "write", "run"])
        keys = random.sample(range(period * self.keys, (period + 1) * self.keys), 2)
        appends = [way != "read", way != "read" and random.random() < 0.3]
        return {
            "way": way,
            "serializable": random.random() < 0.5,
            "fresh": way != "run" and random.random() < 0.3,
            "appends": [
                (key, next(numbers) if does else None)
                for key, does in zip(keys, appends, strict=True)
            ],
        }

    async def _transact(
        self,
        server: Uvicorn,
        session: int,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> bool:
        """False if the outcome is unknown, which ends the session."""
        period = int((time.monotonic() - self._start) / PERIOD_SECONDS)
        plan, begin = self._plan(period), time.monotonic_ns()
        try:
            async with asyncio.timeout(2 * LIMIT):
                answer = await post(reader, writer, plan)
        except (ConnectionError, asyncio.IncompleteReadError):
            answer = {"outcome": "unknown", "error": "connection lost"}
        end, outcome = time.monotonic_ns(), answer["outcome"]
        appends = [{"append": {"key": k, "value": v}} for k, v in plan["appends"] if v is not None]
        operation = {
            "process": session,
            "begin": begin,
            "end": None if outcome == "unknown" else end,
            "outcome": outcome,
            "isolation": "serializable" if plan["serializable"] else "snapshot",
            "fresh": plan["fresh"],
            "steps": answer.get("steps", appends),
        }
        self.histories[period].append(json.dumps(operation))
        self.endings[answer.get("error", outcome)] += 1
        self.latencies_ns.append(end - begin)
        server.worker = answer.get("pid", server.worker)
        if appends and outcome == "committed":
            server.wrote_at = max(server.wrote_at, begin)
        return bool(outcome != "unknown")

    def read_all(self, node: int) -> None:
        """Adds to each period what the node has now."""
        begin = time.monotonic_ns()
        with (
            quorate.attach(f"node{node}") as db,
            db.transaction(write=False, freshness="linearizable") as tx,
        ):
            lists: dict[int, Any] = dict(tx.Chain.tuples("key", "items"))
        operation = dict(process=next(numbers), begin=begin, end=time.monotonic_ns())
        kind = dict(outcome="committed", isolation="serializable", fresh=True)
        for period, history in self.histories.items():
            keys = range(period * self.keys, (period + 1) * self.keys)
            steps = [{"read-list": {"key": key, "values": lists.get(key, ())}} for key in keys]
            history.append(json.dumps({**operation, **kind, "steps": steps}))


async def post(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, plan: object) -> Any:
    body = json.dumps(plan).encode()
    writer.write(
        b"POST / HTTP/1.1\r\nhost: web\r\ncontent-length: %d\r\n\r\n%s" % (len(body), body)
    )
    head = await reader.readuntil(b"\r\n\r\n")
    if not head.startswith(b"HTTP/1.1 200"):
        raise RuntimeError(f"the application failed: {head.splitlines()[0]!r}")
    length = int(head.partition(b"content-length:")[2].split()[0])
    return json.loads(await reader.readexactly(length))


def cause_faults(
    nodes: ServedNodes, servers: list[Uvicorn], seconds: float, clients: Clients
) -> Counter[str]:
    """Causes each kind at least once. Four kinds and three nodes give all pairs in turn."""
    faults = {
        "restarts of a node": lambda node: nodes.restart(node),
        "kills of a worker": lambda node: servers[node].kill_a_worker(),
        "kills of a node": lambda node: nodes.restart(node, signal.SIGKILL),
        "restarts of all workers": lambda node: servers[node].send_signal(signal.SIGHUP),
    }
    caused, end = Counter[str](), time.monotonic() + seconds
    for node, name in zip(itertools.cycle(range(3)), itertools.cycle(faults)):
        for server in servers:
            server.await_commit()
        time.sleep(min(random.uniform(1, 5), seconds / 20))
        if clients.is_over or time.monotonic() > end and len(caused) == len(faults):
            break
        faults[name](node)
        caused[name] += 1
    return caused


async def drive(
    nodes: ServedNodes, servers: list[Uvicorn], seconds: float, clients: Clients
) -> Counter[str]:
    async with asyncio.TaskGroup() as connections:
        for number in range(clients.count):
            connections.create_task(clients.keep_connected(servers[number % 3]))
        try:
            return await asyncio.to_thread(cause_faults, nodes, servers, seconds, clients)
        finally:
            clients.is_over = True


def judge(program: str, clients: Clients) -> list[int]:
    """The numbers of transactions and of their dependencies. Exits on an anomaly."""
    counts = []
    for period, history in clients.histories.items():
        verdict = run(program, input="\n".join(history))
        if verdict.returncode != 0:
            kept = Path(f"period-{period}.history").resolve()
            kept.write_text("\n".join(history))
            sys.exit(f"the history in {kept} is wrong: {verdict.stderr}")
        counts.append([*map(int, verdict.stdout.split())])
    totals = [sum(column) for column in zip(*counts, strict=True)]
    if min(totals) < 20:
        sys.exit(f"too few dependencies to prove anything: {totals}")
    return totals


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("judge")
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--connections", type=int, default=1000)
    parser.add_argument("--quick", action="store_true", help="5 seconds and 60 connections")
    given = prepare(parser)
    seconds, count = (5, 60) if given.quick else (given.seconds, given.connections)
    if count < 3:
        parser.error("each of the three servers needs a connection")
    with ServedNodes(SCHEMA) as nodes:
        servers = [nodes.enter_context(Uvicorn(node, nodes.folder)) for node in range(3)]
        clients, start = Clients(count), time.monotonic()
        try:
            caused = asyncio.run(drive(nodes, servers, seconds, clients))
        except Exception:
            for log in sorted(nodes.folder.glob("*.log")):
                print(f"The end of {log.name}:\n{log.read_text()[-4000:]}", file=sys.stderr)
            raise
        elapsed = time.monotonic() - start
        for node in range(3):
            clients.read_all(node)
    transactions, *dependencies = judge(given.judge, clients)
    percentiles = statistics.quantiles(clients.latencies_ns, n=100)
    latencies_ns = percentiles[49], percentiles[98], max(clients.latencies_ns)
    figures = {
        "requests a second": f"{len(clients.latencies_ns) / elapsed:.0f}",
        "p50, p99 and longest, ms": ", ".join(f"{ns / 1e6:.0f}" for ns in latencies_ns),
        **{f"requests: {ending}": number for ending, number in clients.endings.most_common()},
        **caused,
        "judged transactions": transactions,
        "their dependencies": sum(dependencies),
    }
    print(f"| {count} connections for {elapsed:.0f} s | no anomaly |\n| --- | --- |")
    for name, figure in figures.items():
        print(f"| {name} | {figure} |")


if __name__ == "__main__":
    main()
