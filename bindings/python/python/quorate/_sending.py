"""Writes to sockets that raise no SIGPIPE, because a program may have restored its default."""

from __future__ import annotations

import array
import signal
import socket

_NO_SIGNAL: int = getattr(socket, "MSG_NOSIGNAL", 0)


def send_all(peer: socket.socket, data: bytes, file: int | None = None) -> None:
    """Sends all of ``data``, and with it the descriptor ``file``. A closed connection raises
    ``BrokenPipeError``."""
    if file is not None:
        # ``socket.send_fds`` drops its flags.
        rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [file]))
        data = data[peer.sendmsg([data], [rights], _NO_SIGNAL) :]
    if data:
        peer.sendall(data, _NO_SIGNAL)


def block_sigpipe() -> None:
    """Protects the calling thread, which must be the package's own. A socket with TLS needs this,
    because it takes no flags."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGPIPE})
