"""The handle of a server for ZooKeeper's clients."""

from __future__ import annotations

from .. import _native


class Server:
    """A server from ``db.serve_zookeeper``. It runs until it or its database is closed."""

    def __init__(self, native: _native.Server) -> None:
        self._native = native

    @property
    def address(self) -> str:
        """``"host:port"``, with the port that the system chose for port 0."""
        return self._native.address

    @property
    def admin_address(self) -> str | None:
        """The address of the AdminServer, if it has one."""
        return self._native.admin_address

    def close(self) -> None:
        """Closes its ports and connections. Their sessions can continue on another node."""
        self._native.close()

    def __enter__(self) -> Server:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<quorate.zookeeper.Server at {self.address}>"
