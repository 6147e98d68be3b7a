"""The FastAPI sample gets three new versions on three machines, while clients use it.

Each client numbers the notes that it writes to its order, and some of its requests are cancelled.
So the notes of an order must only grow, and every feed must have every acknowledged one.
"""

from __future__ import annotations

import asyncio
import json
import random
import shutil
import sys
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, closing
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Any
from uuid import uuid4

from app_servers import needs_servers
from kit import LIMIT, Child, free_port
from served_cluster import ServedCluster

SAMPLE = Path(__file__).parents[1] / "samples" / "shop"
CONNECTIONS, SESSIONS = 200, 20
#: How many writes each version serves before the next comes.
WRITES = 300

#: What each version replaces in the one before, and whether its servers come before its schema.
VERSIONS = [
    (False, {"    by_id =": '    rank: int = 0\n    by_rank = Index[int]("rank")\n    by_id ='}),
    (False, {"note: str": '__was__ = {"remark": "note"}\n    remark: str', ".note": ".remark"}),
    (True, {'coupon: str = ""': '__drop__ = ["coupon"]'}),
]

#: Cancels a request after the seconds in its query, as a time limit in front of the routes does.
CANCELLING = """
import asyncio
from shop.app import app as shop

async def app(scope, receive, send):
    if not scope.get("query_string"):
        return await shop(scope, receive, send)
    messages = []
    async def keep(message):
        messages.append(message)
    try:
        async with asyncio.timeout(float(scope["query_string"])):
            await shop(scope, receive, keep)
    except TimeoutError:
        messages = [{"type": "http.response.start", "status": 504}, {"type": "http.response.body"}]
    for message in messages:
        await send(message)
"""


class Connection:
    """Just enough of HTTP, since a library would take the processor from the servers."""

    def __init__(self, port: int, cookie: str) -> None:
        self.port, self.cookie = port, cookie
        self._writer: asyncio.StreamWriter | None = None

    async def send(self, method: str, path: str, body: object = None) -> int:
        if self._writer is None:
            self._reader, self._writer = await asyncio.open_connection("127.0.0.1", self.port)
        text = json.dumps(body)
        self._writer.write(
            f"{method} {path} HTTP/1.1\r\nHost: shop\r\nCookie: {self.cookie}\r\nContent-Type: "
            f"application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()
        )
        first, *lines = (await self._reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
        self._headers = {it[0].lower(): it[2] for it in (line.partition(": ") for line in lines)}
        self.cookie = self._headers.get("set-cookie", self.cookie).partition(";")[0]
        return int(first.split()[1])

    async def chunks(self) -> AsyncIterator[bytes]:
        if "transfer-encoding" not in self._headers:
            yield await self._reader.readexactly(int(self._headers.get("content-length", 0)))
            return
        while size := int(await self._reader.readline(), 16):
            yield (await self._reader.readexactly(size + 2))[:-2]
        await self._reader.readline()

    async def ask(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        return await self.send(method, path, body), b"".join([it async for it in self.chunks()])

    def close(self) -> None:
        if self._writer is not None:
            self._writer.close()


def note_of(order: Any) -> tuple[str, int]:
    return str(order["id"]), int(order.get("note") or order.get("remark") or 0)


@dataclass
class Server:
    port: int
    process: Child
    users: int = 0
    #: The log index of its feed's snapshot, and the changes after that.
    start: int | None = None
    heard: list[tuple[int, str, int]] = field(default_factory=list)
    #: The newest note of each order, from the snapshot or from a change.
    notes: dict[str, int] = field(default_factory=dict)
    feed: asyncio.Task[None] | None = None

    def hear(self, index: int, order: Any) -> None:
        self.start = self.start or index
        key, note = note_of(order)
        self.notes[key] = note
        if index > self.start:
            self.heard.append((index, key, note))

    def has_heard(self, notes: dict[str, int]) -> bool:
        return all(self.notes.get(order, 0) >= note for order, note in notes.items())

    async def wait_for_feed(self, condition: Callable[[], object]) -> None:
        assert self.feed is not None
        async with asyncio.timeout(2 * LIMIT):
            while not self.feed.done() and not condition():
                await asyncio.sleep(0.05)
        if self.feed.done():
            self.feed.result()

    async def follow(self, cookie: str) -> None:
        """Connects again, as a browser does, if the stream ends before its first change.

        A busy node may be late to accept the subscription, and the sample then ends the stream.
        Nothing in this test excuses a later end.
        """
        while not self.heard:
            self.start = None
            await self.read_stream(cookie)
        raise AssertionError("the feed has ended")

    async def read_stream(self, cookie: str) -> None:
        with closing(Connection(self.port, cookie)) as connection:
            assert await connection.send("GET", "/events") == 200
            async with aclosing(connection.chunks()) as chunks:  # type: ignore[type-var]
                async for chunk in chunks:
                    event = {
                        it[0]: it[2]
                        for it in (line.partition(": ") for line in chunk.decode().split("\n"))
                    }
                    if "id" in event:  # not a ping
                        self.hear(int(event["id"]), json.loads(event["data"]))


class Site:
    def __init__(self, cluster: ServedCluster) -> None:
        self.cluster = cluster
        self.serving: dict[int, Server] = {}
        self.retired: list[Server] = []
        self.cookies: list[str] = []
        self.acknowledged: list[tuple[str, int]] = []
        self.statuses = Counter[int]()
        self.is_over = False

    async def start(self, node: int, version: Path) -> Server:
        port = free_port()
        words = f"-m uvicorn cancelling:app --port {port} --no-access-log --timeout-keep-alive 600"
        words += " --timeout-graceful-shutdown 1"
        options: Any = dict(cwd=version, env=self.cluster.environment(node))
        process = self.cluster.enter_context(Child(sys.executable, *words.split(), **options))
        while True:
            assert process.poll() is None, "a server did not start"
            try:
                with closing(Connection(port, "")) as connection:
                    await connection.ask("GET", "/")
                return Server(port, process)
            except OSError:
                await asyncio.sleep(0.1)

    async def apply(self, version: Path) -> None:
        words = "schema", "apply", "shop.models:schema", "--node", ",".join(self.cluster.addresses)
        done = await asyncio.to_thread(self.cluster.command, *words, cwd=version)
        assert done.returncode == 0 and "The schema was changed" in done.stdout, done

    async def replace_servers(self, version: Path) -> None:
        """As behind a load balancer: an old server ends when its last client has left."""

        async def replace(node: int) -> None:
            old, new = self.serving[node], await self.start(node, version)
            new.feed = asyncio.create_task(new.follow(self.cookies[0]))
            await new.wait_for_feed(lambda: new.heard)
            self.serving[node] = new
            while old.users:
                await asyncio.sleep(0.05)
            await self.retire(old)

        await asyncio.gather(*map(replace, range(3)))

    async def retire(self, server: Server) -> None:
        # A feed falls behind while its server is busy, and catches up once the clients have left.
        acknowledged = dict(self.acknowledged)
        await server.wait_for_feed(lambda: server.has_heard(acknowledged))
        assert server.feed is not None
        server.feed.cancel()
        server.process.terminate()
        await asyncio.to_thread(server.process.wait, LIMIT)
        self.retired.append(server)

    async def client(self, number: int) -> None:
        dice, notes, order = random.Random(number), count(1), str(uuid4())
        is_placed, last = False, 0
        while not self.is_over:
            server = self.serving[node := dice.randrange(3)]
            server.users += 1
            with closing(Connection(server.port, self.cookies[number % SESSIONS])) as connection:
                if not is_placed:
                    answer = await connection.ask("POST", "/orders", {"id": order, "total": "9.50"})
                    assert (is_placed := answer[0] == 201), answer
                while server is self.serving[node] and not self.is_over and dice.random() < 0.9:
                    limit = f"?{10 ** dice.uniform(-3, 0)}" if dice.random() < 0.3 else ""
                    text = {"text": str(note := next(notes))}
                    status, body = await connection.ask("PATCH", f"/orders/{order}{limit}", text)
                    assert status == 200 or (status == 504 and limit), (status, body)
                    self.statuses[status] += 1
                    if status == 200:
                        self.acknowledged.append((order, last := note))
                status, body = await connection.ask("GET", f"/orders/{order}")
                assert status == 200 and note_of(json.loads(body))[1] >= last, (status, body)
            server.users -= 1

    async def serve_a_while(self) -> None:
        wanted = len(self.acknowledged) + WRITES
        while len(self.acknowledged) < wanted:
            await asyncio.sleep(0.05)

    async def open(self, version: Path) -> None:
        await self.apply(version)
        started = await asyncio.gather(*(self.start(node, version) for node in range(3)))
        self.serving = dict(enumerate(started))
        with closing(Connection(self.serving[0].port, "")) as connection:
            for _ in range(SESSIONS):
                await connection.ask("POST", "/sessions", {"customer": "ada"})
                self.cookies.append(connection.cookie)

            async def place_order() -> None:
                await connection.ask("POST", "/orders", {"id": str(uuid4()), "total": "1"})

            # So that each feed begins with an event, which tells its snapshot.
            await place_order()
            for server in started:
                server.feed = asyncio.create_task(server.follow(self.cookies[0]))
            # A feed that began only under load would have most writes in its snapshot.
            async with asyncio.timeout(LIMIT):
                while not all(server.heard for server in started):
                    await asyncio.sleep(0.05)
                    await place_order()

    async def deploy_under_load(self, versions: list[Path]) -> None:
        async with asyncio.timeout(10 * LIMIT), asyncio.TaskGroup() as clients:
            for number in range(CONNECTIONS):
                clients.create_task(self.client(number))
            for (are_servers_first, _), version in zip(VERSIONS, versions, strict=True):
                await self.serve_a_while()
                steps = [self.apply, self.serve_for, self.replace_servers]
                for step in reversed(steps) if are_servers_first else steps:
                    await step(version)
            await self.serve_a_while()
            self.is_over = True
        for server in self.serving.values():
            await self.retire(server)

    async def serve_for(self, _: Path) -> None:
        await self.serve_a_while()


def write_versions(folder: Path) -> list[Path]:
    versions = [folder / f"version{number}" for number in range(len(VERSIONS) + 1)]
    shutil.copytree(SAMPLE, versions[0] / "shop", ignore=shutil.ignore_patterns("__pycache__"))
    (versions[0] / "cancelling.py").write_text(CANCELLING)
    for older, newer, (_, changes) in zip(versions, versions[1:], VERSIONS, strict=False):
        shutil.copytree(older, newer)
        for file in newer / "shop/models.py", newer / "shop/app.py":
            text = file.read_text()
            for old, new in changes.items():
                text = text.replace(old, new)
            file.write_text(text)
    return versions


@needs_servers
def test_three_versions_are_deployed_under_load(tmp_path: Path) -> None:
    first, *later = write_versions(tmp_path)
    with ServedCluster(tmp_path, 3) as cluster, cluster.visit() as guest:
        site, feed = Site(cluster), guest.subscribe(max_events=10**7, max_bytes=2**31)

        async def main() -> None:
            await site.open(first)
            await site.deploy_under_load(later)

        asyncio.run(main())
        stored = guest.sql('SELECT * FROM "Order"').dicts()
        changes = [it for it in iter(lambda: feed.next(1), None) if it.class_name == "Order"]
    assert stored[0].keys() == {"id", "customer", "total", "remark", "state", "rank"}
    assert site.statuses[504] > 0, "no request was cancelled"
    history = [(change.index, *note_of(dict(change.after))) for change in changes]
    newest: dict[str, int] = {}
    for _, order, note in history:
        assert note >= newest.get(order, 0), "an older note has overwritten a newer one"
        newest[order] = note
    assert newest == dict(map(note_of, stored))
    assert {*site.acknowledged} <= {(order, note) for _, order, note in history}
    for server in site.retired:
        assert server.start is not None and len(server.heard) > WRITES / 2
        expected = [it for it in history if it[0] > server.start]
        assert server.heard == expected[: len(server.heard)]
    print(f"{site.statuses}, {len(history)} changes, {len(site.retired)} feeds")
