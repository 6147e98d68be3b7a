"""SQL on a connection. A transaction uses objects or statements, never both: SQL has its own
transaction in the engine, which would not see the objects' writes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any

from .. import _native
from .._errors import UsageError
from .._statements import Fetched, Parameters, Statements

if TYPE_CHECKING:
    from .connection import ConnectionBase

MIXED = (
    "this transaction has used {}, and SQL and objects cannot share one; nothing was done, commit "
    "or roll back first"
)


class SqlTransaction:
    """A connection's transaction of statements. With ``mursiw`` it holds the turn to write."""

    def __init__(self, statements: Statements, write: bool, is_implicit: bool) -> None:
        self.statements, self.may_write, self.is_implicit = statements, write, is_implicit
        self.is_open = True
        statements.begin = "BEGIN" if write else "BEGIN READ ONLY"
        statements.is_explicit = not is_implicit

    @property
    def is_idle(self) -> bool:
        """True if the program never began it, and it has only read."""
        return self.is_implicit and not self.statements.may_have_written

    def end(self, statement: str) -> None:
        try:
            self.statements.end(statement)
        finally:
            self.is_open = False


def execute(connection: ConnectionBase, sql: str, args: Parameters | None) -> Fetched:
    return _enter(connection, sql).execute(sql, _stored(connection, args))


def execute_many(connection: ConnectionBase, sql: str, each: Iterable[Parameters]) -> Fetched:
    stored = (_stored(connection, args) for args in each)
    return _enter(connection, sql).execute_many(sql, stored)


def given(value: Any) -> Any:
    """A row's value as eXtremeDB programs expect it, with naive datetimes."""
    if isinstance(value, datetime):
        return value.replace(tzinfo=None)
    if isinstance(value, tuple):
        return type(value)(map(given, value))
    if isinstance(value, dict):
        return {name: given(item) for name, item in value.items()}
    return value


def _stored(connection: ConnectionBase, args: Any) -> Any:
    if isinstance(args, Mapping):
        args = dict(args)
    return connection._stored(args)


def _enter(connection: ConnectionBase, sql: str) -> Statements:
    """Turns the connection's transaction into an SQL transaction, or begins one."""
    connection._check()
    database = connection.database
    if not isinstance(database._native, _native.Database):
        raise UsageError(
            "SQL is for the process that has the database; nothing was run, use find, search and "
            "the cursor's steps here"
        )
    if connection._statements is None or connection._statements.database is not database._native:
        connection._statements = Statements(database._native, None)
    statements, tx = connection._statements, connection._tx
    if tx is not None and connection._has_used_objects:
        raise UsageError(MIXED.format("objects"))
    kind = statements.session.kind(sql)  # a wrong statement begins nothing
    if connection._sql is None:
        if tx is not None:
            # The transaction has neither read nor written, so replacing it has no effect.
            connection._tx = None
            tx.rollback()
            database._together.ended()
        connection._sql = database._together.begin(
            lambda write: SqlTransaction(statements, write, is_implicit=tx is None),
            tx is None or connection._may_write,
        )
    assert connection._sql is not None
    if kind == "schema" and not connection._sql.may_write:
        raise UsageError("the transaction is MCO_READ_ONLY, so it cannot change the schema")
    return statements
