"""The answers to the UDP datagrams with which Pyro's clients search for a name server."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress
from typing import Any

from .._errors import ParameterError
from ._directory import NAME_SERVER, Directory
from ._port import Loop, Port, bind, source_for
from ._pyro import location

_QUESTION = b"GET_NSURI"
#: Clients read no more of an answer.
_MAX_ANSWER_BYTES = 100
#: A client takes the first answer, and waits for 0.7 s.
LATE_SECONDS = 0.3
_MAX_LATE = 256


class Responder:
    """Answers at once while the cluster is in reach, and late otherwise.

    So a client prefers a server that can serve it. Silence would fail all searches during an
    election, which a client that has connected simply waits for.
    """

    def __init__(self, served: Port, directory: Directory, host: str, port: int) -> None:
        self._served, self._directory = served, directory
        self._sock = bind(host, port, socket.SOCK_DGRAM)
        #: ``"host:port"``.
        self.address = location(*self._sock.getsockname()[:2])
        if len(self._uri(served.host)) > _MAX_ANSWER_BYTES:
            self._sock.close()
            raise ParameterError(
                f"the host name {served.host!r} is too long for Pyro's broadcast. Use its IP "
                "address"
            )
        self._late: list[Any] = []
        self._has_late, self._ended = threading.Event(), threading.Event()
        self._thread = threading.Thread(target=self._answer_late, daemon=True)
        self._thread.start()
        self._loop = Loop(self._sock, self._hear)

    def _uri(self, own_address: str) -> bytes:
        return f"PYRO:{NAME_SERVER}@{self._served.inner_location(own_address)}".encode()

    def _hear(self) -> None:
        question, peer = self._sock.recvfrom(len(_QUESTION) + 1)
        if question != _QUESTION:
            return
        if self._directory.is_connected:
            self._answer(peer)
        elif len(self._late) < _MAX_LATE:
            self._late.append(peer)
            self._has_late.set()

    def _answer(self, peer: Any) -> None:
        with suppress(OSError):
            own_address = source_for(self._sock.family, peer) if self._served.is_wildcard else ""
            self._sock.sendto(self._uri(own_address), peer)

    def _answer_late(self) -> None:
        while self._has_late.wait():
            self._has_late.clear()
            due = len(self._late)
            if self._ended.wait(LATE_SECONDS):
                return
            for _ in range(due):
                self._answer(self._late.pop(0))

    def close(self) -> None:
        self._ended.set()
        self._has_late.set()
        self._thread.join()
        self._loop.close()
