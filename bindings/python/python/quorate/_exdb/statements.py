"""SQL on a connection. A transaction uses objects or statements, never both: SQL has its own
transaction in the engine, which would not see the objects' writes."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from .._statements import Statements

MIXED = (
    "this transaction has used {}, and SQL and objects cannot share one; nothing was done, commit "
    "or roll back first"
)


class SqlTransaction:
    """A connection's transaction of statements. With ``mursiw`` it holds the turn to write."""

    def __init__(self, statements: Statements, write: bool, is_implicit: bool) -> None:
        self.statements, self.may_write, self.is_implicit = statements, write, is_implicit
        statements.begin = "BEGIN" if write else "BEGIN READ ONLY"
        statements.is_explicit = not is_implicit

    @property
    def is_idle(self) -> bool:
        """True if the program never began it, and it has only read."""
        return self.is_implicit and not self.statements.may_have_written


def with_naive_times(value: Any) -> Any:
    """A row's value as eXtremeDB programs expect it, with naive datetimes."""
    if isinstance(value, datetime):
        return value.replace(tzinfo=None)
    if isinstance(value, tuple):
        return type(value)(map(with_naive_times, value))
    if isinstance(value, dict):
        return {name: with_naive_times(item) for name, item in value.items()}
    return value
