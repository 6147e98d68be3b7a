"""Connections and cursors. Each frequent method is one native call, and translates its errors
itself, since a decorator would cost as much as a statement."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterable
from typing import Any

from .. import _errors, _native
from .._database import Database
from .._statements import Description, Parameters, Statements
from . import _exceptions
from ._exceptions import InterfaceError, ProgrammingError, translate, translated

# Not called through ``self``, since a program's subclass may have such names of its own.
_Native = _native.SqlCursor


class Connection:
    """An SQL session, for one thread at a time. ``connect`` creates it.

    The first statement begins a transaction, which reads one snapshot until ``commit`` or
    ``rollback``. As a context manager it commits, or rolls back after an exception, and stays open.
    """

    Warning = _exceptions.Warning
    Error = _exceptions.Error
    InterfaceError = _exceptions.InterfaceError
    DatabaseError = _exceptions.DatabaseError
    DataError = _exceptions.DataError
    OperationalError = _exceptions.OperationalError
    IntegrityError = _exceptions.IntegrityError
    InternalError = _exceptions.InternalError
    ProgrammingError = _exceptions.ProgrammingError
    NotSupportedError = _exceptions.NotSupportedError

    def __init__(self, database: Database, give_back: Callable[[], None] | None = None) -> None:
        #: The database that it is connected to.
        self.database = database
        self._statements = Statements(database._native, "BEGIN", streams=True)
        self._session = self._statements.session
        self._is_open = True
        self._autocommit = self._serializable = False
        self._end = weakref.finalize(self, _end, self._session, give_back)
        self._end.atexit = False

    @property
    def autocommit(self) -> bool:
        """If true, each statement outside of an explicit ``BEGIN`` commits by itself, and is
        serializable."""
        return self._autocommit

    @autocommit.setter
    def autocommit(self, autocommit: bool) -> None:
        self._choose(bool(autocommit), self._serializable)

    @property
    def serializable(self) -> bool:
        """If true, all transactions also protect the records that they only read."""
        return self._serializable

    @serializable.setter
    def serializable(self, serializable: bool) -> None:
        self._choose(self._autocommit, bool(serializable))

    @property
    @translated
    def in_transaction(self) -> bool:
        """True from a transaction's first statement to its end."""
        return self._open().session.in_transaction

    def cursor(self) -> Cursor:
        """A new cursor. All cursors of a connection share its transaction."""
        if not self._is_open:
            self._open()
        return Cursor(self)

    def execute(self, operation: str, parameters: Parameters | None = None) -> Cursor:
        """``cursor().execute(...)``"""
        return self.cursor().execute(operation, parameters)

    def executemany(self, operation: str, seq_of_parameters: Iterable[Parameters]) -> Cursor:
        """``cursor().executemany(...)``"""
        return self.cursor().executemany(operation, seq_of_parameters)

    def commit(self) -> None:
        """Commits the open transaction, if there is one. It ends even if the commit fails."""
        try:
            self._session.end("COMMIT")
        except _errors.Error as error:
            translate(error)

    def rollback(self) -> None:
        """Rolls back the open transaction, if there is one."""
        try:
            self._session.end("ROLLBACK")
        except _errors.Error as error:
            translate(error)

    @translated
    def close(self) -> None:
        """Rolls back and closes the connection. A database that ``connect`` opened is closed with
        its last connection."""
        self._session.close()  # refuses while another thread runs a statement
        self._is_open = False
        self._end()

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            self.commit()
        elif self._is_open:
            self.rollback()

    def __repr__(self) -> str:
        state = "" if self._is_open else " closed"
        return f"<quorate.dbapi.Connection to {self.database.name!r}{state}>"

    def _choose(self, autocommit: bool, serializable: bool) -> None:
        if (autocommit, serializable) == (self._autocommit, self._serializable):
            return
        if self.in_transaction:
            raise ProgrammingError("a transaction is open; commit or roll back first")
        self._autocommit, self._serializable = autocommit, serializable
        begin = "BEGIN SERIALIZABLE" if serializable else "BEGIN"
        self._session.choose(None if autocommit else begin, serializable=serializable)

    def _open(self) -> Statements:
        if not self._is_open:
            raise InterfaceError("the connection is closed; connect again")
        return self._statements


def _end(session: _native.SqlSession, give_back: Callable[[], None] | None) -> None:
    session.close()
    if give_back is not None:
        give_back()


class Cursor(_native.SqlCursor):
    """Runs statements, and returns the rows of the last one. As a context manager it is closed."""

    #: The default number of rows for ``fetchmany``.
    arraysize = 1
    connection: Connection

    def __init__(self, connection: Connection) -> None:
        self.connection = connection

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        if cls.__next__ is Cursor.__next__:
            cls.__next__ = _next_by_fetchone  # type: ignore[method-assign, assignment]

    @property
    def description(self) -> Description | None:
        """For each column its name and declared type, which is None for an expression. None if the
        statement returns no rows."""
        return _Native._description(self)

    @property
    @translated
    def rowcount(self) -> int:
        """How many rows the last statement changed or found; -1 for other statements, and for a
        query that was closed before all its rows were produced."""
        return _Native._rowcount(self)

    @property
    @translated
    def lastrowid(self) -> int | None:
        """The integer key or autoid of the row that the last ``execute`` inserted. A row with
        neither has its number only after the commit."""
        return _Native._lastrowid(self)

    def execute(self, operation: str, parameters: Parameters | None = None) -> Cursor:
        """Runs one statement, with a sequence for ``?`` or a mapping for ``:name``."""
        _Native._run(self, operation, parameters)
        return self

    @translated
    def executemany(self, operation: str, seq_of_parameters: Iterable[Parameters]) -> Cursor:
        """Runs an INSERT, UPDATE or DELETE once for each set of parameters. With ``autocommit``
        all runs commit together."""
        connection = self.connection
        _Native._reset(self, connection._session, None)
        changes = connection._open().repeat(operation, seq_of_parameters, connection._serializable)
        _Native._reset(self, connection._session, changes)
        return self

    def fetchone(self) -> Any:
        """The next row, or None."""
        return _Native._one(self)

    def fetchmany(self, size: int | None = None) -> list[Any]:
        """The next ``size`` rows, by default ``arraysize``."""
        return _Native._take(self, self.arraysize if size is None else size)

    def fetchall(self) -> list[Any]:
        """All rows that are left."""
        return _Native._take(self, None)

    def setinputsizes(self, sizes: object) -> None:
        """Does nothing."""

    def setoutputsize(self, size: int, column: int | None = None) -> None:
        """Does nothing."""

    def close(self) -> None:
        """Frees its rows. ``rowcount`` and ``lastrowid`` stay."""
        _Native._close(self)

    def __enter__(self) -> Cursor:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _sql_raise(self, error: BaseException) -> None:
        if isinstance(error, ProgrammingError):
            self.connection._open()  # a cursor that has run nothing knows no session
        translate(error)


_Native._speed_up(Cursor)


def _next_by_fetchone(self: Cursor) -> Any:
    """A subclass may give its rows another form."""
    row = self.fetchone()
    if row is None:
        raise StopIteration
    return row
