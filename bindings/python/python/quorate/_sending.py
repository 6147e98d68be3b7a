"""Writes to sockets that raise no SIGPIPE, because a program may have restored its default."""

from __future__ import annotations

import signal
import socket

_NO_SIGNAL: int = getattr(socket, "MSG_NOSIGNAL", 0)


def send_all(peer: socket.socket, data: bytes) -> None:
    """Sends all of ``data``. A closed connection raises ``BrokenPipeError``."""
    if data:
        peer.sendall(data, _NO_SIGNAL)


def block_sigpipe() -> None:
    """Protects the calling thread, which must be the package's own. A socket with TLS needs this,
    because it takes no flags."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGPIPE})
