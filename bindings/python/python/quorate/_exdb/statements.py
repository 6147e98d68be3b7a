"""SQL on a connection. A transaction that begins with SQL is the session's, until the first use of
an object takes it over. A transaction of objects is lent to each statement."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Any

from .. import _native
from .._errors import SqlError, UsageError
from .._statements import ONLY_WRITES, Fetched, Parameters, Statements


class Lent:
    """Runs statements in a transaction of objects."""

    def __init__(self, statements: Statements, tx: _native.Transaction) -> None:
        self._session, self._tx = statements.session, tx

    def execute(self, statement: str, parameters: Parameters | None) -> Fetched:
        self._kind(statement)
        fetched = Fetched()
        fetched._execute_in(self._session, self._tx, statement, parameters)
        return fetched

    def execute_many(self, statement: str, each: Iterable[Parameters]) -> Fetched:
        if self._kind(statement) != "write":
            raise SqlError(ONLY_WRITES)
        fetched = Fetched()
        fetched._reset(self._session, sum(self.execute(statement, it).rowcount for it in each))
        return fetched

    def _kind(self, statement: str) -> str:
        """Programs know a wrong statement among objects as a plain ``UsageError``."""
        try:
            return self._session.kind(statement)
        except SqlError as error:
            raise UsageError(str(error)) from error


class SqlTransaction:
    """A connection's transaction of statements. With ``mursiw`` it holds the write lock."""

    def __init__(self, statements: Statements, write: bool, is_implicit: bool) -> None:
        self.statements, self.may_write, self.is_implicit = statements, write, is_implicit
        statements.session.choose("BEGIN" if write else "BEGIN READ ONLY", explicit=not is_implicit)

    @property
    def is_idle(self) -> bool:
        """True if the program never began it, and it has only read."""
        return self.is_implicit and not self.statements.session.may_have_written


def with_naive_times(value: Any) -> Any:
    """A row's value as eXtremeDB programs expect it, with naive datetimes."""
    if isinstance(value, datetime):
        return value.replace(tzinfo=None)
    if isinstance(value, tuple):
        return type(value)(map(with_naive_times, value))
    if isinstance(value, dict):
        return {name: with_naive_times(item) for name, item in value.items()}
    return value
