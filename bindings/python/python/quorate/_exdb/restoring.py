"""Restoring a backup into a database in memory that is open and has no records yet."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from .. import _native
from .._database import open_native
from .._errors import BusyError, UsageError

if TYPE_CHECKING:
    from ..exdb import Connection


def restore(connection: Connection, file: str) -> None:
    """Opens the database anew with the backup."""
    database = connection.database
    options = database._options
    if options is None:
        raise _refused(file, "only a database in memory takes a backup while it is open")
    if connection._tx is not None or connection._sql is not None:
        raise _refused(file, "a transaction is open")
    if any(database._native.statistics()["records"].values()):
        raise _refused(file, "the database has its data")
    try:
        _, schema, _ = _native.backup_head(file)
    except FileNotFoundError:
        raise _refused(file, "there is no backup with this name") from None
    if _native.Dictionary(schema).describe() != database.dictionary._native.describe():
        raise _refused(file, "the backup has another schema")
    with database._lock:
        if len(database._connections) > 1:
            raise BusyError("other connections are open; close them before a backup is restored")
        connection._events.clear()
        database._native.close()
        try:
            opens = partial(_native.Database.restore, database.name, [file])
            opened = open_native(opens, None, None, dict(options))
        except BaseException:
            opens = partial(_native.Database.open, database.name, database.dictionary._native)
            database._take(*open_native(opens, None, None, dict(options)))
            raise
        database._take(*opened)


def _refused(file: str, why: str) -> UsageError:
    return UsageError(
        f"{why}: restore it into a new database, `quorate snapshot restore {file} --into FOLDER`, "
        "then open_database(..., is_disk=True, disk_path=FOLDER)"
    )
