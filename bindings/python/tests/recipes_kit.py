"""For the tests of recipes: sessions on both links, and faults put into a session."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import quorate
from kazoo.client import KazooClient
from kit import LIMIT
from quorate import zookeeper as zk
from quorate._native import Bell, Bells

SCHEMA = "declare database recipes; class Entry { int8 token; string holder; list; };"


class Site:
    """One node, with sessions within the process or over TCP."""

    def __init__(self, db: quorate.Database, stack: ExitStack, is_remote: bool) -> None:
        self.db = db
        self.address = db.serve_zookeeper(
            "127.0.0.1:0", words=["wchs"], min_session_timeout_ms=100
        ).address
        self._stack = stack
        self._is_remote = is_remote

    def session(self, **options: Any) -> zk.Session:
        return self.remote(**options) if self._is_remote else self.local(**options)

    def local(self, **options: Any) -> zk.Session:
        return self._stack.enter_context(self.db.session(timeout=40, **options))

    def remote(self, **options: Any) -> zk.Session:
        return self._stack.enter_context(zk.connect(self.address, timeout=40, **options))

    def kazoo(self) -> Any:
        retry = {"max_tries": -1, "delay": 0.001, "backoff": 1}  # for the races that it loses
        client: Any = KazooClient(self.address, timeout=40, command_retry=retry)
        self._stack.callback(client.close)
        self._stack.callback(client.stop)
        client.start(LIMIT)
        return client

    def set_next_sequence(self, folder: str, number: int) -> None:
        """Stands in for two thousand million creations."""
        session = self.local()
        session.delete(session.create(f"{folder}/first", makepath=True))
        with self.db.transaction() as tx:
            tx.ZkFamily[folder].created = number


@contextmanager
def open_site(is_remote: bool = False) -> Iterator[Site]:
    with quorate.open("recipes", SCHEMA, coordination=True) as db, ExitStack() as stack:
        yield Site(db, stack, is_remote)


def watched_paths(address: str) -> tuple[int, int]:
    """How many paths a server's clients watch, and with how many watches."""
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), LIMIT) as connection:
        connection.sendall(b"wchs")
        with connection.makefile() as answer:
            words = answer.read().replace(":", " ").split()
    return int(words[3]), int(words[-1])


Send = Callable[[], Any]


class Faults:
    """Stands between a session and its native half, and replaces chosen requests."""

    def __init__(self, session: zk.Session) -> None:
        self._native = session._native
        self._planned: list[tuple[str, Callable[[Send], Any]]] = []
        self.ops: list[str] = []
        self._is_suspended = False
        self._waiters = Bells()
        session._native = self  # type: ignore[assignment]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._native, name)

    @property
    def is_suspended(self) -> bool:
        return self._is_suspended

    @is_suspended.setter
    def is_suspended(self, value: bool) -> None:
        self._is_suspended = value
        self._waiters.ring()

    def ring_on_change(self, bell: Bell) -> None:
        self._waiters.add(bell)
        self._native.ring_on_change(bell)

    def status(self) -> tuple[int, float, str]:
        number, timeout, state = self._native.status()
        return number, timeout, "SUSPENDED" if self.is_suspended and state != "LOST" else state

    def ask(self, request: Any) -> Any:
        return self._send(request.op, lambda: self._native.ask(request))

    def multi(self, requests: Any) -> Any:
        return self._send("multi", lambda: self._native.multi(requests))

    def _send(self, op: str, send: Send) -> Any:
        self.ops.append(op)
        if self._planned and self._planned[0][0] == op:
            return self._planned.pop(0)[1](send)
        return send()

    @property
    def have_struck(self) -> bool:
        return not self._planned

    def replace(self, op: str, instead: Callable[[Send], Any]) -> None:
        """Plans a fault for the next such request after the faults planned before."""
        self._planned.append((op, instead))

    def before(self, op: str, step: Callable[[], object]) -> None:
        self.replace(op, lambda send: (step(), send())[1])

    def fail(
        self,
        op: str,
        error: type[BaseException] = zk.WriteInDoubtError,
        *,
        is_done: bool = False,
        meanwhile: Callable[[], object] = lambda: None,
    ) -> None:
        def instead(send: Send) -> None:
            if is_done:
                send()
            meanwhile()
            raise error("planted")

        self.replace(op, instead)
