"""A listening socket with a thread for each connection, and limits on both."""

from __future__ import annotations

import errno
import ipaddress
import logging
import os
import selectors
import socket
import ssl
import stat
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._errors import ParameterError
from .._native import Unshared
from .._sending import block_sigpipe, send_all
from ._calls import HANDSHAKE_SECONDS, Protocol
from ._errors import FrameError
from ._pyro import location

log = logging.getLogger("quorate.naming")

#: Well below the usual limit of 1024 open files, of which the database needs some.
MAX_CONNECTIONS = 400
#: A flood of bad connections must not flood the log.
_COMPLAINT_SECONDS = 1.0

#: A forked child's copy of a socket would keep clients waiting after the parent has died.
_unshared: dict[socket.socket, Unshared] = {}


def _keep_from_children(sock: socket.socket) -> None:
    """The socket must then be closed by ``_close``."""
    _unshared[sock] = Unshared(sock.fileno())


def _close(sock: socket.socket) -> None:
    _unshared.pop(sock).release()
    sock.close()


def bind(host: str, port: int, kind: socket.SocketKind) -> socket.socket:
    """A bound socket. A name with addresses of both families gets IPv4, as Pyro's clients do."""
    if not 0 <= port <= 0xFFFF:
        raise ParameterError(f"the port must be from 0 to 65535, not {port}")
    try:
        found = socket.getaddrinfo(host or "0.0.0.0", port, type=kind)
        family, _, _, _, address = min(found, key=lambda one: one[0] != socket.AF_INET)
        sock = socket.socket(family, kind)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind(address)
        except OSError:
            sock.close()
            raise
    except OSError as error:
        reason = f"cannot listen on {location(host, port)!r}: {error.strerror}"
        raise OSError(error.errno, reason) from error
    return sock


def _bind_unix(path: str) -> socket.socket:
    with suppress(FileNotFoundError), socket.socket(socket.AF_UNIX) as probe:
        # A killed server leaves its socket's file behind.
        if stat.S_ISSOCK(os.lstat(path).st_mode) and probe.connect_ex(path) == errno.ECONNREFUSED:
            os.unlink(path)
    sock = socket.socket(socket.AF_UNIX)
    try:
        sock.bind(path)
    except OSError as error:
        sock.close()
        raise OSError(error.errno, f"cannot listen on {path!r}: {error.strerror}") from error
    return sock


def source_for(family: int, peer: Any) -> str:
    """This machine's address on the route to a peer. No packet is sent."""
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect(peer)
        return str(probe.getsockname()[0])


class Loop:
    """A thread that calls ``ready`` whenever a socket can be read. It owns the socket."""

    def __init__(self, sock: socket.socket, ready: Callable[[], None]) -> None:
        sock.setblocking(False)
        self._sock, self._ready = sock, ready
        self._wakeup_reader, self._wakeup_writer = socket.socketpair()
        self._thread = threading.Thread(target=self._run, name="quorate-pyro-port", daemon=True)
        self._thread.start()
        _keep_from_children(sock)

    def _run(self) -> None:
        with selectors.PollSelector() as selector:
            selector.register(self._sock, selectors.EVENT_READ)
            selector.register(self._wakeup_reader, selectors.EVENT_READ)
            while all(key.fileobj is self._sock for key, _ in selector.select()):
                try:
                    self._ready()
                except OSError as error:
                    if error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOMEM):
                        time.sleep(0.1)  # the socket stays readable until resources are free

    def close(self) -> None:
        """Ends the thread and closes the socket."""
        send_all(self._wakeup_writer, b".")
        self._thread.join()
        _close(self._sock)
        self._wakeup_reader.close()
        self._wakeup_writer.close()


class Port:
    """Serves one object to Pyro's clients until it is closed.

    One address may hold half of ``max_connections``, so that it cannot lock out the others.
    """

    def __init__(
        self,
        protocol: Protocol,
        host: str | None,
        port: int,
        *,
        unixsocket: str | None = None,
        nathost: str | None = None,
        natport: int | None = None,
        max_connections: int = MAX_CONNECTIONS,
    ) -> None:
        setting = protocol.libraries.setting
        host = str(setting("HOST", "localhost")) if host is None else host
        nathost = nathost or setting("NATHOST", None)
        if (nathost and unixsocket) or (natport and not nathost):
            raise ParameterError(
                "natport requires nathost, and neither can be used with a Unix socket"
            )
        if max_connections < 1:
            raise ParameterError(f"max_connections must be at least 1, not {max_connections}")
        self._protocol, self._tls, self._path = protocol, protocol.libraries.tls(), unixsocket
        self._max_connections, self._complained = max_connections, -_COMPLAINT_SECONDS
        self._lock = threading.Lock()
        self._clients: dict[socket.socket, str] = {}
        self._sock = _bind_unix(unixsocket) if unixsocket else bind(host, port, socket.SOCK_STREAM)
        try:
            self._sock.listen(128)
        except OSError:
            self._sock.close()
            raise
        ip, port = ("127.0.0.1", 0) if unixsocket else self._sock.getsockname()[:2]
        self.host: str = host or ip
        self.port: int = port
        self.is_local = ipaddress.ip_address(ip).is_loopback
        self.is_wildcard = ipaddress.ip_address(ip).is_unspecified
        self.is_ipv6 = ":" in ip
        self._nat = nathost and location(nathost, natport or setting("NATPORT", 0) or self.port)
        #: The part of the port's URI after the ``@``.
        self.location: str = self._nat or self.inner_location(self.host)
        needs_certificate = self._tls and self._tls.verify_mode == ssl.CERT_REQUIRED
        if not (self.is_local or protocol.key or needs_certificate):
            log.warning(
                "any host that can reach %s can use %r without authentication. Set PYRO_SSL and "
                "PYRO_SSL_REQUIRECLIENTCERT, or an HMAC key",
                self.location,
                protocol.target.id,
            )
        self._loop = Loop(self._sock, self._accept)

    def inner_location(self, own_address: str) -> str:
        """The location without NAT. A port on all interfaces takes the given address."""
        if self._path:
            return f"./u:{self._path}"
        return location(own_address if self.is_wildcard else self.host, self.port)

    def _accept(self) -> None:
        sock, address = self._sock.accept()
        peer = "a Unix socket" if self._path else address[0]
        with self._lock:
            peers = list(self._clients.values())
            is_full = len(peers) >= self._max_connections
            is_full |= peers.count(peer) * 2 >= self._max_connections
            if not is_full:
                if self._tls:
                    sock = self._tls.wrap_socket(sock, True, do_handshake_on_connect=False)
                self._clients[sock] = peer
        if is_full:
            self._complain(
                peer, "there are too many connections. Raise max_connections to allow more"
            )
            sock.close()
            return
        _keep_from_children(sock)
        thread = threading.Thread(target=self._serve, args=(sock, peer), daemon=True)
        thread.name = "quorate-pyro-client"
        try:
            thread.start()
        except RuntimeError:  # the process can have no more threads
            self._drop(sock)

    def _serve(self, sock: socket.socket, peer: str) -> None:
        block_sigpipe()
        try:
            own_address = ""
            if not self._path:
                own_address = sock.getsockname()[0]
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if isinstance(sock, ssl.SSLSocket):
                sock.settimeout(HANDSHAKE_SECONDS)
                sock.do_handshake()
            self._protocol.converse(sock, self._nat or self.inner_location(own_address))
        except (EOFError, ssl.SSLEOFError):
            pass
        except (FrameError, ssl.SSLError) as error:
            self._complain(peer, str(error))
        except OSError as error:
            log.debug("the connection of the Pyro client at %s ended: %s", peer, error)
        finally:
            self._drop(sock)

    def _drop(self, sock: socket.socket) -> None:
        with self._lock:
            del self._clients[sock]
            _close(sock)

    def _complain(self, peer: str, reason: str) -> None:
        if time.monotonic() - self._complained >= _COMPLAINT_SECONDS:
            self._complained = time.monotonic()
            log.warning("%s disconnected the client at %s: %s", self.location, peer, reason)

    def close(self) -> None:
        """Closes the port and its connections. Calls that have begun end by themselves."""
        self._loop.close()
        if self._path:
            with suppress(OSError):
                os.unlink(self._path)
        with self._lock:
            for sock in self._clients:
                with suppress(OSError):
                    # SSLSocket's own shutdown would let a later reply leave as plain text.
                    socket.socket.shutdown(sock, socket.SHUT_RDWR)
