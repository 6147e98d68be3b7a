"""Beginning and ending a connection's transaction, whether it uses objects or SQL."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._errors import ConflictError, UsageError

if TYPE_CHECKING:
    from ..exdb import Connection


def begin(connection: Connection, may_write: bool) -> None:
    """Begins a transaction. An implicit SQL transaction that has only read is rolled back first."""
    connection._check()
    if connection._sql is not None and connection._sql.is_idle:
        connection.rollback()
    if connection._tx is not None or connection._sql is not None:
        raise UsageError("a transaction is open; commit it or roll it back first")
    database = connection.database
    connection._may_write, connection._has_used_objects = may_write, False
    connection._tx = database._together.begin(database._native.begin, may_write)


def commit(connection: Connection) -> None:
    """Inserts the new objects and commits. The transaction ends even if that fails."""
    if connection._end_sql("COMMIT"):
        return
    tx = connection._transaction()
    try:
        connection.flush()
        if connection._conflict is not None:
            raise connection._conflict
        connection._tx = None
        connection._tables.clear()
        tx.commit()
    except BaseException as error:
        if connection._tx is not None:
            connection.rollback()
        if isinstance(error, ConflictError):
            connection._void.add(tx)
        raise
    finally:
        connection.database._together.ended()


def rollback(connection: Connection) -> None:
    """Discards the transaction's writes and its new objects."""
    if connection._end_sql("ROLLBACK"):
        return
    tx = connection._transaction()
    connection._tx = connection._conflict = None
    connection._tables.clear()
    connection._new.clear()
    connection._waiting.clear()
    connection._void.add(tx)
    tx.rollback()
    connection.database._together.ended()
