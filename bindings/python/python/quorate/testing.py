"""Clusters for tests: some nodes in this process, connected over loopback."""

from __future__ import annotations

import itertools
import logging
import os
import socket
from collections.abc import Callable, Iterable
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from types import TracebackType
from typing import Any, Unpack

from . import _logs, _schema
from ._database import Cluster, Database, open
from ._errors import BusyError
from ._freshness import Freshness
from ._native import Canceller, Dictionary
from .options import ClusterOptions, TreeOptions

_names = itertools.count()


def free_addresses(count: int) -> list[str]:
    """Loopback addresses that are free right now."""
    held = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{one.getsockname()[1]}" for one in held]
    for one in held:
        one.close()
    return addresses


class LocalCluster:
    """A cluster of ``count`` nodes; ``cluster[0]`` is the first node's database.

    ``procedures`` are those of every node, ``options`` those of ``quorate.Cluster``. As a context
    manager it stops all nodes at the end of the block. Other users of the machine cannot connect to
    it; this user's applications can, without being given a ``secret``. ``coordination`` and
    ``freshness`` are as for ``open``. With ``durable`` each node keeps its data in a subdirectory
    of that directory, which ``key`` encrypts.

    >>> schema = "declare database t; class Note { string text; list; };"
    >>> with LocalCluster(3, schema) as cluster:
    ...     with cluster[0].transaction() as tx:
    ...         _ = tx.Note.insert(text="shared")
    ...     cluster.kill(0)
    ...     with cluster[1].transaction(freshness="linearizable") as tx:
    ...         [note.text for note in tx.Note]
    ['shared']
    """

    def __init__(
        self,
        count: int,
        schema: str | Dictionary | os.PathLike[str],
        *,
        procedures: Iterable[Callable[..., Any]] = (),
        coordination: bool | TreeOptions = False,
        durable: str | os.PathLike[str] | None = None,
        key: str | bytes | os.PathLike[str] | None = None,
        freshness: Freshness | None = None,
        **options: Unpack[ClusterOptions],
    ) -> None:
        self._schema = _schema.read(schema)
        self._procedures = tuple(procedures)
        self._coordination = coordination
        self._folder, self._key = durable, key
        self._freshness: Freshness | None = freshness
        self._options = options
        self._name = f"local{next(_names)}"
        self._addresses = free_addresses(count)
        self._nodes: list[Database | None] = [None] * count
        self.start(*range(count))

    def __getitem__(self, node: int) -> Database:
        database = self._nodes[node]
        if database is None:
            raise LookupError(f"node {node} is not running")
        return database

    def __len__(self) -> int:
        return len(self._nodes)

    def start(self, *nodes: int) -> None:
        """Starts nodes that are not running, and waits until they take part."""

        canceller = Canceller()
        options: ClusterOptions = {"canceller": canceller, "secret": True, **self._options}

        def start(node: int) -> Database:
            cluster = Cluster(node, self._addresses, **options)
            name = f"{self._name}-{node}"
            return open(
                name,
                self._schema,
                cluster=cluster,
                procedures=self._procedures,
                coordination=self._coordination,
                durable=self._folder and os.path.join(self._folder, str(node)),
                key=self._key,
                freshness=self._freshness,
            )

        with ThreadPoolExecutor(len(nodes)) as pool:
            opening = [pool.submit(start, node) for node in nodes]
            try:
                done, _ = wait(opening, return_when=FIRST_EXCEPTION)
            finally:
                canceller.cancel()  # after a failure the other nodes would wait in vain
            for opened in done:
                opened.result()
            for node, opened in zip(nodes, opening, strict=True):
                self._nodes[node] = opened.result()

    def kill(self, node: int) -> None:
        """Stops a node as a crash would, without notifying the other nodes."""
        self[node].close()
        self._nodes[node] = None

    def __enter__(self) -> LocalCluster:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        busy: BusyError | None = None
        # The last nodes would warn that they have lost their quorum.
        _logs.forward(logging.ERROR)
        try:
            for node, database in enumerate(self._nodes):
                try:
                    if database is not None:
                        self.kill(node)
                except BusyError as problem:
                    busy = problem
        finally:
            _logs.forward()
        if busy is not None and error is None:  # otherwise report the block's own error
            raise busy
