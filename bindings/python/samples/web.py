"""A web service and its tasks, whose worker processes all read one database in shared memory.

    pip install flask gunicorn gevent pyuwsgi celery sqlalchemy
    python web.py                                           # the owner

    gunicorn web:app --workers 8                            # also with --preload, or -k gevent
    pyuwsgi --module web:app --master --processes 8 --enable-threads --http-socket 127.0.0.1:8000
    celery --app web:tasks worker --concurrency 8

    curl -X POST localhost:8000/votes/tea
    curl -X POST localhost:8000/later/tea                   # a worker of Celery counts this one
    curl localhost:8000/votes

The owner keeps the votes in the folder ``votes``. Workers come and go without loading anything.
While the owner is away they still show the votes, and refuse new ones.
"""

from __future__ import annotations

import signal
import sys
from contextlib import suppress
from typing import Any

import quorate
from celery import Celery
from flask import Flask

SCHEMA = """
declare database votes;
class Choice { string name; unsigned<8> votes; unique tree<name> by_name; };
"""

tasks = Celery(__name__, broker="sqla+sqlite:///tasks.sqlite")

if __name__ == "__main__":
    # With this broker, one of two processes that create the queue at once fails. So the owner
    # creates it first: all others wait for the database.
    with tasks.connection() as broker:
        broker.default_channel.queue_declare(tasks.conf.task_default_queue)
    # With `cluster=quorate.Cluster(...)`, the owners of several machines have the same votes.
    with quorate.open("votes", SCHEMA, durable="votes", shared=True), suppress(KeyboardInterrupt):
        signal.pause()
    sys.exit()

# A server may import this before it forks: each child then attaches anew at its first call.
db = quorate.attach("votes", wait=20)
app = Flask(__name__)


@app.post("/votes/<name>")
def vote(name: str) -> str:
    def count(tx: quorate.Transaction) -> None:
        choice = tx.Choice.get(name) or tx.Choice.insert(name=name)
        tx.add(choice, "votes", 1)  # concurrent additions do not conflict

    db.run(count)
    return "counted\n"


# After this error nothing was written, so another attempt does not count twice.
vote_task: Any = tasks.task(vote, autoretry_for=[quorate.NoQuorumError], retry_backoff=5)


@app.post("/later/<name>")
def vote_later(name: str) -> str:
    vote_task.delay(name)
    return "queued\n"


@app.get("/votes")
def votes() -> dict[str, int]:
    with db.transaction(write=False) as tx:
        return {choice.name: choice.votes for choice in tx.Choice}


@app.errorhandler(quorate.NoQuorumError)
@app.errorhandler(quorate.OpenError)  # a forked worker has not found an owner yet
def unavailable(error: quorate.Error) -> tuple[str, int]:
    app.logger.warning("%s", error)
    return "not counted, try again\n", 503
