"""The database interface of PEP 249, for applications and libraries that use it.

>>> from quorate import dbapi
>>> connection = dbapi.connect()
>>> _ = connection.execute("CREATE TABLE note (id INTEGER PRIMARY KEY, text TEXT)")
>>> with connection:
...     _ = connection.execute("INSERT INTO note (text) VALUES (?)", ("hello",))
>>> connection.execute("SELECT * FROM note").fetchall()
[(1, 'hello')]
>>> connection.close()
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from typing import Any, Unpack

from .._database import Cluster, Database
from ..options import OpenOptions, TreeOptions, VisitOptions
from . import _sources
from ._connection import Connection, Cursor
from ._exceptions import (
    ConflictError,
    DatabaseError,
    DataError,
    Error,
    ForkedError,
    InDoubtError,
    IntegrityError,
    InterfaceError,
    InternalError,
    NoQuorumError,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    UniqueViolation,
    Warning,
    translated,
)
from ._types import (
    BINARY,
    DATETIME,
    NUMBER,
    ROWID,
    STRING,
    Binary,
    Date,
    DateFromTicks,
    Time,
    TimeFromTicks,
    Timestamp,
    TimestampFromTicks,
)

__all__ = [
    "BINARY", "Binary", "ConflictError", "Connection", "Cursor", "DATETIME", "DataError",
    "DatabaseError", "Date", "DateFromTicks", "Error", "ForkedError", "InDoubtError",
    "IntegrityError", "InterfaceError", "InternalError", "NUMBER", "NoQuorumError",
    "NotSupportedError", "OperationalError", "ProgrammingError", "ROWID", "STRING", "Time",
    "TimeFromTicks", "Timestamp", "TimestampFromTicks", "UniqueViolation", "Warning", "apilevel",
    "connect", "paramstyle", "threadsafety",
]  # fmt: skip

apilevel = "2.0"
#: Threads may share the module and a database, but not a connection.
threadsafety = 1
#: ``:name`` with a mapping works too.
paramstyle = "qmark"


class _Options(VisitOptions, OpenOptions, total=False):
    """The keywords of ``quorate.visit``, ``quorate.attach`` and ``quorate.open``."""

    cluster: Cluster | None
    durable: str | os.PathLike[str] | tuple[str | os.PathLike[str], int] | None
    procedures: Iterable[Callable[..., Any]]
    coordination: bool | TreeOptions
    shared: bool | str
    wait: float


@translated
def connect(
    database: Database | str | None = None,
    *,
    folder: str | os.PathLike[str] | None = None,
    attach: str | None = None,
    autocommit: bool = False,
    serializable: bool = False,
    **options: Unpack[_Options],
) -> Connection:
    """Connects to an open ``Database``, to a cluster, to a ``folder``, or to a new database in
    memory if none of them is given.

    A cluster is named by ``"host:port"`` of a node, with the ``options`` of ``quorate.visit`` such
    as ``secret`` and ``tls``. ``folder`` is a data directory, which is created if it is missing. It
    accepts the ``options`` of ``quorate.open``. ``attach`` names the database that another process
    shares, with the ``options`` of ``quorate.attach``. ``autocommit`` and ``serializable`` set
    those attributes of the connection. ``freshness`` applies to its transactions, and is also
    accepted with an open ``Database``.
    """
    if database is not None and folder is not None:
        raise ProgrammingError("pass either database or folder, not both")
    if attach is not None:
        if database is not None or folder is not None:
            raise ProgrammingError("attach cannot be combined with database or folder")
        connection = Connection(*_sources.of_owner(attach, dict(options)))
    elif isinstance(database, Database):
        if others := [name for name in options if name != "freshness"]:
            raise ProgrammingError(
                f"cannot set {', '.join(others)} on a database that is already open"
            )
        connection = Connection(database)
    else:
        connection = Connection(*_borrow(database, folder, dict(options)))
    connection.autocommit, connection.serializable = autocommit, serializable
    if (freshness := options.get("freshness")) is not None:
        connection._session.set_freshness(freshness)
    return connection


def _borrow(
    address: object, folder: str | os.PathLike[str] | None, options: dict[str, Any]
) -> _sources.Loan:
    if folder is not None:
        if not os.fspath(folder):
            raise ProgrammingError(
                "folder is an empty path. Pass a data directory, or omit folder for an in-memory "
                "database"
            )
        return _sources.of_folder(folder, options)
    if address is None:
        return _sources.of_memory(options)
    if not isinstance(address, str) or ":" not in address.strip(":"):
        raise ProgrammingError(
            f"{address!r} is neither a quorate.Database nor a node's host:port. Pass folder=... "
            "for a database on disk, or no argument for one in memory"
        )
    return _sources.of_cluster(address, options)


for _kind in [*globals().values()]:
    if isinstance(_kind, type) and _kind.__module__.startswith(__name__):
        _kind.__module__ = __name__  # tracebacks and pickles show the public name
