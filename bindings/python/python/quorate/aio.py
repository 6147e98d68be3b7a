"""Databases in asyncio applications.

Reading and writing records takes microseconds and is done synchronously. A commit, a call or a
fresh read is awaited on the event loop, and needs no thread::

    db = await quorate.aio.open("demo", schema, cluster=cluster)
    async with db.transaction() as tx:
        tx.Note.insert(text="hello")

A cancelled task returns at once, and what has not begun is dropped. A commit or call that it has
awaited continues; ``close`` and ``asyncio.run`` wait for that. If a write is dropped for a task
that nobody awaits, a warning is logged. Any number of event loops may use a database, each in a
thread of its own.
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Any, TypedDict, TypeVar, Unpack, cast, overload

from . import _database, _native, zookeeper
from ._aio.changes import Changes
from ._aio.deadlines import Deadline
from ._aio.jobs import Call, Run, Sql
from ._aio.recipes import (
    Barrier,
    Counter,
    DoubleBarrier,
    Election,
    Lock,
    LockingQueue,
    Party,
    Queue,
    Semaphore,
)
from ._aio.requests import Block, Requests
from ._aio.sessions import Session, Watch
from ._database import Cluster
from ._feeds import FeedOptions, filter_of
from ._freshness import Freshness
from ._loops import Threads, here
from ._native import Canceller, Change, Committed, Dictionary, StatusServer, Transaction
from ._results import Result
from ._statements import Parameters
from .options import (
    AttachOptions,
    MemoryOptions,
    OpenOptions,
    ServerOptions,
    SessionOptions,
    TieBreaker,
    TreeOptions,
    VisitOptions,
)
from .status import GuestStatus, Health, Recovery, Statistics, Status, Worker
from .zookeeper import Server

__all__ = [
    "Barrier",
    "Counter",
    "Database",
    "DoubleBarrier",
    "Election",
    "Lock",
    "LockingQueue",
    "Party",
    "Queue",
    "Semaphore",
    "Session",
    "T",
    "Watch",
    "attach",
    "connect",
    "open",
    "open_node",
    "restore",
    "visit",
]

T = TypeVar("T")
_R = TypeVar("_R")

#: Unlimited threads, for rare calls that may wait for each other.
_patient = Threads()


# The keywords of the blocking calls, which keep the defaults.
class _Begin(TypedDict, total=False):
    write: bool
    serializable: bool
    freshness: str | int | None


class _Run(TypedDict, total=False):
    serializable: bool
    attempts: int


class _Limits(TypedDict, total=False):
    limit: float | None
    run_limit: float | None


class _ServeStatus(TypedDict, total=False):
    insecure: bool
    host_names: str | Iterable[str]


class _Shared(TypedDict, total=False):
    timeout: float
    freshness: str


class _Open(OpenOptions, total=False):
    durable: str | os.PathLike[str] | tuple[str | os.PathLike[str], int] | None
    folder: str | os.PathLike[str] | None
    procedures: Iterable[Callable[..., Any]]
    coordination: bool | TreeOptions
    shared: bool | str


class Database:
    """The asyncio form of ``quorate.Database``, which is available as ``blocking``."""

    def __init__(self, blocking: _database.Database) -> None:
        self.blocking = blocking
        self._requests = Requests(blocking)

    def transaction(
        self, **options: Unpack[_Begin]
    ) -> AbstractAsyncContextManager[Transaction, None]:
        """As ``quorate.Database.transaction``, for ``async with`` only. If it is cancelled while it
        commits, the commit continues: ``tx.committed`` shows the outcome later.

        While ``max_connections`` transactions are open it waits, and raises ``BusyError`` if none
        of them ends within ten seconds.
        """
        block = Block()
        block.requests = self._requests
        unknown = cast("dict[str, Any]", options)
        block.write = unknown.pop("write", True)
        block.serializable = unknown.pop("serializable", False)
        block.freshness = unknown.pop("freshness", None)
        if unknown:
            raise TypeError(f"transaction() got an unexpected keyword argument {min(unknown)!r}")
        block.tx = block.deadline = None
        return block

    @overload
    async def run(
        self, body: Callable[[Transaction], Coroutine[Any, Any, T]], **options: Unpack[_Run]
    ) -> T: ...
    @overload
    async def run(self, body: Callable[[Transaction], T], **options: Unpack[_Run]) -> T: ...
    async def run(self, body: Callable[[Transaction], Any], **options: Unpack[_Run]) -> Any:
        """As ``quorate.Database.run``. An ``async def`` runs on the loop, and may await. A plain
        function runs in another thread, so it may block.

        Cancelling drops a body that has not begun, and all retries. A plain body that is running
        goes on and may commit, but a long ``tx.sql`` in it raises."""
        native, deadline = await self._begin_request()
        return await self._requests.run(Run(native, deadline, body, **options))

    async def sql(
        self,
        statement: str,
        parameters: Parameters | None = None,
        *,
        freshness: Freshness | int | None = None,
    ) -> Result:
        """As ``quorate.Database.sql``. If it is cancelled before its commit is submitted, it
        changes nothing."""
        job = Sql(*await self._begin_request(), statement, parameters, freshness)
        await self._requests.finish(job, self._requests.waits)
        return job.result

    async def call(self, procedure: str, *arguments: Any, **limits: Unpack[_Limits]) -> Any:
        """As ``quorate.Database.call``. If it is cancelled, the call continues."""
        requests, job = (
            self._requests,
            Call(*await self._begin_request(), procedure, arguments, **limits),
        )
        is_in_place = job.native.runs_procedures_in_place
        await requests.finish(job, requests.procedures if is_in_place else requests.waits)
        return job.result

    async def _begin_request(self) -> tuple[_native.Database, Deadline]:
        native = await self._requests.native()
        return native, Deadline(native, self._requests.outage)

    @overload
    def changes(
        self, *classes: str, **options: Unpack[FeedOptions]
    ) -> AsyncGenerator[Change[Any], None]: ...
    @overload
    def changes(
        self, cls: type[_R], /, **options: Unpack[FeedOptions]
    ) -> AsyncGenerator[Change[_R | None], None]: ...
    @overload
    def changes(
        self, *classes: str | type, **options: Unpack[FeedOptions]
    ) -> AsyncGenerator[Change[Any], None]: ...
    def changes(
        self,
        *classes: str | type,
        kinds: str | Iterable[str] | None = None,
        fields: str | Iterable[str] | None = None,
        max_events: int | None = None,
        max_bytes: int | None = None,
    ) -> AsyncGenerator[Change[Any], None]:
        """Every change of these classes, or of all, from this call on. The arguments are those of
        ``quorate.Database.subscribe``.

        A subscriber needs no thread, and no commit waits for it. A subscriber that is too slow gets
        a ``LaggedError`` in place of the missed changes. Later changes are complete again, so it
        may reread the data and continue with the same iterator. Cancelling a wait loses no change.
        In a worker whose owner is stalled, the first iteration may raise that error too.
        """
        return Changes(
            self._requests,
            filter_of(
                *classes, kinds=kinds, fields=fields, max_events=max_events, max_bytes=max_bytes
            ),
        )

    async def apply_schema(
        self, schema: str | Dictionary | os.PathLike[str], *, dry_run: bool = False
    ) -> str:
        """As ``quorate.Database.apply_schema``. If it is cancelled, the change continues."""
        return await here().call(_patient, self.blocking.apply_schema, schema, dry_run=dry_run)

    @property
    def name(self) -> str:
        """The database's name."""
        return self.blocking.name

    @property
    def index(self) -> int:
        """The newest log index that a transaction on this node sees."""
        return self.blocking.index

    def status(self) -> Status | None:
        """The cluster's state as this node sees it; None without a cluster. If the owner of a
        worker does not answer within a tenth of a second, this is its last answer, with the problem
        ``silent``. It is None once the owner is gone, or has not answered for two seconds."""
        return self.blocking._native.status(promptly=True)

    def health(self) -> Health:
        """As ``quorate.Database.health``. If the owner of a worker does not answer within a tenth
        of a second, this is the worker's own view."""
        return self.blocking._native.health(promptly=True)

    def guest_status(self) -> GuestStatus | None:
        """As ``quorate.Database.guest_status``."""
        return self.blocking.guest_status()

    def workers(self) -> list[Worker]:
        """As ``quorate.Database.workers``."""
        return self.blocking.workers()

    async def serve_status(
        self, address: str = "127.0.0.1:9464", **options: Unpack[_ServeStatus]
    ) -> StatusServer:
        """As ``quorate.Database.serve_status``."""
        return await here().call(_patient, self.blocking.serve_status, address, **options)

    def statistics(self) -> Statistics:
        """The database's counters and sizes. If the owner of a worker does not answer within a
        tenth of a second, the owner's figures come from its last answer."""
        return self.blocking._native.statistics(promptly=True)

    async def commit(
        self, tx: Transaction, *, everywhere: bool = False, limit: float | None = None
    ) -> Committed:
        """As ``tx.commit``. Unlike ``async with`` it takes arguments and returns the result."""
        return await self._requests.commit(tx, everywhere, limit)

    async def session(self, **options: Unpack[SessionOptions]) -> zookeeper.Session:
        """As ``quorate.Database.session``. Its methods block. Use ``Session(await db.session())``
        to get awaitable ones."""
        return await here().call(_patient, self.blocking.session, **options)

    async def serve_zookeeper(
        self, address: str = "127.0.0.1:2181", **options: Unpack[ServerOptions]
    ) -> Server:
        """As ``quorate.Database.serve_zookeeper``."""
        return await here().call(_patient, self.blocking.serve_zookeeper, address, **options)

    async def share(self, name: str, kind: Callable[..., T], /, *args: Any, **kwargs: Any) -> T:
        """As ``quorate.Database.share``. The object's local reads do not wait, nor do current ones
        under a lease. Its other reads and methods do, so run them with ``asyncio.to_thread``."""
        return await here().call(_patient, lambda: self.blocking.share(name, kind, *args, **kwargs))

    async def shared(self, name: str, **options: Unpack[_Shared]) -> Any:
        """As ``quorate.Database.shared``."""
        return await here().call(_patient, self.blocking.shared, name, **options)

    async def unshare(self, name: str) -> None:
        """As ``quorate.Database.unshare``."""
        await here().call(_patient, self.blocking.unshare, name)

    async def outcome(self, transaction_id: str) -> tuple[str, int | None]:
        """As ``quorate.Database.outcome``."""
        return await here().call(_patient, self.blocking.outcome, transaction_id)

    async def backup(
        self,
        path: str | os.PathLike[str],
        *,
        since: int | None = None,
        key: str | bytes | os.PathLike[str] | None = None,
    ) -> int:
        """As ``quorate.Database.backup``."""
        return await here().call(_patient, self.blocking.backup, path, since=since, key=key)

    async def add_node(self, address: str, rank: int = 1) -> int:
        """As ``quorate.Database.add_node``."""
        return await here().call(_patient, self.blocking.add_node, address, rank)

    async def remove_node(self, node: int, *, force: bool = False) -> None:
        """As ``quorate.Database.remove_node``."""
        await here().call(_patient, lambda: self.blocking.remove_node(node, force=force))

    async def set_rank(self, node: int, rank: int, *, force: bool = False) -> None:
        """As ``quorate.Database.set_rank``."""
        await here().call(_patient, lambda: self.blocking.set_rank(node, rank, force=force))

    async def set_address(self, node: int, address: str) -> None:
        """As ``quorate.Database.set_address``."""
        await here().call(_patient, self.blocking.set_address, node, address)

    async def transfer_leadership(self, to: int) -> None:
        """As ``quorate.Database.transfer_leadership``."""
        await here().call(_patient, self.blocking.transfer_leadership, to)

    async def set_arbiter(self, arbiter: str | TieBreaker | None) -> None:
        """As ``quorate.Database.set_arbiter``. A tie-breaker's methods are not ``async``."""
        await here().call(_patient, self.blocking.set_arbiter, arbiter)

    async def recover(self, *, force: bool = False) -> Recovery:
        """As ``quorate.Database.recover``."""
        return await here().call(_patient, lambda: self.blocking.recover(force=force))

    async def stop(self) -> None:
        """Stops the whole cluster once every live node has called this."""
        await here().call(_patient, self.blocking.stop)

    async def reload(self) -> list[str]:
        """Reads the certificates, secrets and arbiter of the settings file again."""
        return await here().call(_patient, self.blocking.reload)

    async def detach(self) -> None:
        """Leaves the cluster cleanly; the other nodes continue."""
        await here().call(_patient, self.blocking.detach)

    async def close(self) -> None:
        """Closes the database; refused while transactions are open. It first waits for the commits
        and calls of cancelled tasks, for ``timeout`` and one second at most."""
        await asyncio.sleep(0)  # so that a task that was just cancelled hears of it
        await here().call(_patient, self._requests.close)

    async def __aenter__(self) -> Database:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


async def open(
    name: str,
    schema: str | Dictionary | os.PathLike[str],
    *,
    cluster: Cluster | None = None,
    **options: Unpack[_Open],
) -> Database:
    """As ``quorate.open``. If it is cancelled, it no longer waits for the cluster.

    >>> async def main():
    ...     async with await open("demo", "declare database d; class Note { string text; };") as db:
    ...         async with db.transaction() as tx:
    ...             return tx.Note.insert(text="hello")
    >>> asyncio.run(main())
    Note(text='hello')
    """
    return await _open(partial(_database.open, name, schema, **options), cluster)


async def restore(
    name: str,
    backup: str | os.PathLike[str],
    *increments: str | os.PathLike[str],
    cluster: Cluster | None = None,
    **options: Unpack[_Open],
) -> Database:
    """As ``quorate.restore``. If it is cancelled, it no longer waits for the cluster."""
    return await _open(partial(_database.restore, name, backup, *increments, **options), cluster)


async def open_node(
    file: str | os.PathLike[str],
    schema: str | Dictionary | os.PathLike[str] | None = None,
    *,
    procedures: Iterable[Callable[..., Any]] = (),
    coordination: bool | TreeOptions = False,
    **options: Unpack[MemoryOptions],
) -> Database:
    """As ``quorate.open_node``. If it is cancelled, it no longer waits for the cluster."""
    canceller = Canceller()
    opens = partial(_database.open_node, file, schema, canceller=canceller, **options)
    return await _opened(
        partial(opens, procedures=procedures, coordination=coordination), canceller
    )


async def visit(
    address: str | Iterable[str],
    schema: str | Dictionary | os.PathLike[str] | None = None,
    **options: Unpack[VisitOptions],
) -> Database:
    """As ``quorate.visit``. If it is cancelled, it no longer waits for the data."""
    canceller = options["canceller"] = options.get("canceller") or Canceller()
    return await _opened(partial(_database.visit, address, schema, **options), canceller)


async def attach(
    name: str,
    schema: str | Dictionary | os.PathLike[str] | None = None,
    **options: Unpack[AttachOptions],
) -> Database:
    """As ``quorate.attach``. If it is cancelled, it no longer waits for the owner."""
    over = threading.Event()

    def attaches() -> _database.Database:
        worker = _database.attach_unless(over.is_set, name, options, schema)
        # The answers to report if the owner stalls later.
        worker.statistics()
        worker._native.status(promptly=True)
        return worker

    try:
        return Database(await here().call(_patient, attaches))
    finally:
        over.set()


async def connect(hosts: str | Sequence[str], **options: Unpack[SessionOptions]) -> Session:
    """As ``quorate.zookeeper.connect``."""
    return Session(await here().call(_patient, zookeeper.connect, hosts, **options))


async def _open(opens: Callable[..., _database.Database], cluster: Cluster | None) -> Database:
    canceller = Canceller()
    if cluster is not None:
        canceller, cluster = cluster._cancellable(canceller)
    return await _opened(partial(opens, cluster=cluster), canceller)


async def _opened(opens: Callable[[], _database.Database], canceller: Canceller) -> Database:
    try:
        return Database(await here().call(_patient, opens))
    except asyncio.CancelledError:
        canceller.cancel()
        raise
