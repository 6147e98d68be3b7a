"""A name server within a program."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack, closing
from typing import Any

from .._database import Database
from .._errors import ParameterError
from ._broadcast import Responder
from ._calls import Protocol
from ._directory import MAX_NAMES, NAME_SERVER, Directory
from ._liveness import Cleaner
from ._methods import NameService
from ._port import MAX_CONNECTIONS, Port
from ._pyro import Libraries
from ._running import Running, key_bytes


class NameServer(Running):
    """A name server from ``serve``. It also stops soon after its database is closed."""

    def __init__(
        self, parts: ExitStack, directory: Directory, port: Port, responder: Responder | None
    ) -> None:
        #: ``"PYRO:Pyro.NameServer@host:port"``.
        self.uri = f"PYRO:{NAME_SERVER}@{port.location}"
        #: The TCP port, which the system chose for port 0.
        self.port: int = port.port
        #: The UDP ``"host:port"`` at which it answers searches, if it does.
        self.broadcast_address = responder.address if responder else None
        self._directory = directory
        super().__init__(parts, self._directory.session)

    def __repr__(self) -> str:
        return f"<quorate.naming.NameServer {self.uri}>"


def serve(
    db: Database | str,
    host: str | None = None,
    port: int | None = None,
    *,
    unixsocket: str | None = None,
    nathost: str | None = None,
    natport: int | None = None,
    broadcast: bool = True,
    bchost: str | None = None,
    bcport: int | None = None,
    key: str | bytes | None = None,
    root: str = "/pyro",
    session: Mapping[str, Any] | None = None,
    max_names: int = MAX_NAMES,
    max_connections: int = MAX_CONNECTIONS,
) -> NameServer:
    """Starts a name server for Pyro4 and Pyro5 in threads of this process, and returns immediately.

    ``db`` was opened with ``coordination=True``, or is the address of ZooKeeper-compatible servers,
    such as ``"a:2181,b:2181"``. All name servers with the same znode tree and ``root`` share their
    names. ``session`` holds options of ``Database.session`` or ``zookeeper.connect``.

    The addresses are as in Pyro, whose ``config`` gives the defaults. A server on loopback answers
    broadcasts only if it has a ``bchost``. ``key`` is Pyro4's HMAC key, which Pyro5 clients cannot
    send, so they cannot connect.
    """
    libraries, hmac_key = Libraries(), key_bytes(key)
    setting = libraries.setting
    if max_names < 1:
        raise ParameterError(f"max_names must be at least 1, not {max_names}")
    with ExitStack() as parts:
        directory = parts.enter_context(closing(Directory(db, root, session or {}, max_names)))
        served = Port(
            Protocol(libraries, NameService(libraries, directory), hmac_key),
            host,
            setting("NS_PORT", 9090) if port is None else port,
            unixsocket=unixsocket,
            nathost=nathost,
            natport=natport,
            max_connections=max_connections,
        )
        parts.callback(served.close)
        responder = None
        bchost = setting("NS_BCHOST", None) if bchost is None else bchost
        is_wanted = bchost is not None or not (served.is_local or served.is_ipv6)
        if broadcast and is_wanted and not unixsocket:
            bcport = int(setting("NS_BCPORT", 9091)) if bcport is None else bcport
            responder = Responder(served, directory, bchost or "", bcport)
            parts.callback(responder.close)
        if (interval := setting("NS_AUTOCLEAN", 0.0)) > 0:
            parts.callback(Cleaner(libraries, directory, interval).close)
        return NameServer(parts.pop_all(), directory, served, responder)
