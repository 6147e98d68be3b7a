"""A web service whose workers share their records: each one is a node of a cluster.

    pip install fastapi gunicorn uvicorn uvicorn-worker
    gunicorn web:app --workers 3 --worker-class uvicorn_worker.UvicornWorker

    curl -X POST localhost:8000/votes/tea
    curl localhost:8000/votes

Every worker answers from its own memory. A worker that ends is started again, and has all votes
before it takes the first request. They are gone with the last one: to keep them, give each node a
folder by ``quorate.open(..., durable=...)``.

The cluster uses its user's secret, which keeps the machine's other users out.

Gunicorn forks its workers, and a database belongs to the process that opened it: so it is opened in
the worker, when that starts, and never while the module is imported.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import quorate
import quorate.aio
from fastapi import FastAPI

NODES = os.environ.get("NODES", "127.0.0.1:2010,127.0.0.1:2011,127.0.0.1:2012").split(",")

SCHEMA = """
declare database votes;
class Choice { string name; unsigned<8> votes; unique tree<name> by_name; };
"""


async def join() -> quorate.aio.Database:
    """Opens the first node id that no other worker has taken."""
    while True:
        for node in range(len(NODES)):
            cluster = quorate.Cluster(node, NODES, secret=True)
            with suppress(quorate.OpenError):  # another worker has its address
                return await quorate.aio.open("votes", SCHEMA, cluster=cluster)
        await asyncio.sleep(0.1)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    app.state.db = await join()
    yield
    await app.state.db.close()


app = FastAPI(lifespan=lifespan)


@app.post("/votes/{name}")
async def vote(name: str) -> None:
    def count(tx: quorate.Transaction) -> None:
        choice = tx.Choice.get(name) or tx.Choice.insert(name=name)
        tx.add(choice, "votes", 1)  # concurrent additions do not conflict

    await app.state.db.run(count)


@app.get("/votes")
async def votes() -> dict[str, int]:
    async with app.state.db.transaction(write=False) as tx:
        return {choice.name: choice.votes for choice in tx.Choice}
