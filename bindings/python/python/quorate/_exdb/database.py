"""Databases that are open, here or in another process of the machine."""

from __future__ import annotations

import threading
import weakref
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .. import _native
from .._database import Callbacks
from .._errors import BusyError, ClosedError
from .._sharing import Owner
from . import runtime
from .connection import ConnectionBase
from .turns import Together

if TYPE_CHECKING:
    from ..exdb import Dictionary

#: eXtremeDB's default.
PAGE_SIZE = 256


class DatabaseBase:
    """The state of an ``exdb.Database``, and the count of its connections."""

    def __init__(
        self,
        name: str,
        dictionary: Dictionary,
        native: _native.Database,
        callbacks: Callbacks,
        max_connections: int,
    ) -> None:
        self.name = name
        self.dictionary = dictionary
        self._native = native
        self._callbacks = callbacks
        self._max_connections = max_connections
        self._connections: weakref.WeakSet[ConnectionBase] = weakref.WeakSet()
        self._lock = threading.Lock()
        self._owner: Owner | None = None
        self._together = Together(takes_turns=False)
        self._page_size = PAGE_SIZE
        #: The database's folder, if it is durable.
        self._folder: Path | None = None
        #: The options it was opened with, if it is in memory and has no cluster.
        self._options: dict[str, int] | None = None

    def _take(self, native: _native.Database, callbacks: Callbacks) -> None:
        """Switches to a native database that was opened in place of the current one."""
        self._native, self._callbacks = native, callbacks
        if self._owner is not None:
            self._owner.take(native)

    def GetRunTimeInfo(self) -> dict[str, Any]:
        """The release of the package, and the arguments of ``init_runtime``."""
        chosen = runtime.chosen
        return {"version": _native.VERSION} | ({} if chosen is None else vars(chosen))

    def _close(self) -> None:
        with self._lock:
            if self._connections:
                raise BusyError(f"{len(self._connections)} connections are open; close them first")
            self._native.close()
        if self._owner is not None:
            self._owner.close()
        with runtime.lock:
            if runtime.opened.get(self.name) is self:
                del runtime.opened[self.name]

    def _admit(self, connection: ConnectionBase) -> None:
        with self._lock:
            if not self._native.is_open:
                raise ClosedError(f"{self.name!r} is closed; open it again")
            if len(self._connections) >= self._max_connections:
                raise BusyError(
                    f"all {self._max_connections} connections are in use; close one, or open the "
                    "database with a greater db_max_connections"
                )
            self._connections.add(connection)

    def _leave(self, connection: ConnectionBase) -> None:
        with self._lock:
            self._connections.discard(connection)

    def __repr__(self) -> str:
        return f"<exdb.Database {self.name!r}, {len(self._connections)} connections>"
