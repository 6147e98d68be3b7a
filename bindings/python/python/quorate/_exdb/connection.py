"""A connection's open transaction, its new objects and its event subscriptions."""

from __future__ import annotations

import os
import weakref
from collections import deque
from collections.abc import Iterable
from datetime import datetime
from typing import TYPE_CHECKING, Any

from .. import _moments, _native
from .._errors import (
    ClosedError,
    ConflictError,
    Error,
    UnknownNameError,
    UsageError,
)
from .._statements import Statements
from . import backups, statistics
from .backups import BackupInfo
from .dictionary import Class, Index, index_of
from .keys import WaitingKeys
from .objects import PLAIN, Known, ObjectBase
from .statements import MIXED, SqlTransaction

if TYPE_CHECKING:
    from ..exdb import Database


class ConnectionBase:
    """The state of an ``exdb.Connection``, and the steps that its methods share."""

    database: Database

    def __init__(self) -> None:
        self._is_open = True
        self._tx: _native.Transaction | None = None
        self._may_write = self._has_used_objects = False
        #: The open transaction, in place of ``_tx``, once it has run an SQL statement.
        self._sql: SqlTransaction | None = None
        self._statements: Statements | None = None
        #: The transaction's tables that were used so far, by class and index.
        self._tables: dict[tuple[str, str | None], _native.Table] = {}
        #: The error that its commit will raise, if that is known already.
        self._conflict: ConflictError | None = None
        #: Transactions that were rolled back or lost a conflict.
        self._void = weakref.WeakSet[Any]()
        #: New objects that are not inserted yet: their fields are still being assigned.
        self._new: deque[ObjectBase] = deque()
        self._inserting: list[ObjectBase] = []
        self._waiting = WaitingKeys()
        self._events: dict[str, _native.Events] = {}
        self._releases = 0

    def _insert_new(self, last: Known | None = None) -> None:
        """Inserts the new objects in their order: all of them, or up to ``last``."""
        while self._new and (last is None or last.fields is not None):
            self._insert(self._new[0])

    def _insert(self, made: ObjectBase) -> None:
        self._inserting.append(made)
        known = made.__known__
        try:
            fields = {
                name: value if type(value) in PLAIN else self._stored(value, known.field(name))
                for name, value in (known.fields or {}).items()
            }
            row = self._transaction().table(known.kind.name).insert(**fields)
        finally:
            self._inserting.pop()
        known.show(row)
        known.fields = None
        self._new.remove(made)

    def _stored(self, value: Any, field: _moments.Field | None = None) -> Any:
        """The value as a field or a key stores it. An object becomes its record, which is inserted
        first."""
        if isinstance(value, datetime):
            return _moments.stored(value, field)
        if isinstance(value, list | tuple):
            return tuple(self._stored(item, field) for item in value)
        if isinstance(value, dict):
            return {name: self._stored(item, field) for name, item in value.items()}
        if not isinstance(value, ObjectBase):
            return value
        if value in self._inserting:
            raise UsageError("new records refer to each other in a circle: flush() one before")
        if value.__known__.fields is not None and value in self._new:
            self._insert(value)
        return value.__known__.now()

    def _writable(self, obj: Known, fields: Iterable[str]) -> _native.Transaction:
        """Returns the open transaction, before these fields of an object are written in it.

        The object may come from an earlier transaction. If the program has not read a field again,
        it may overwrite a value that was committed since. That is a conflict, which the commit
        raises."""
        row = obj.now()
        if obj.past is not None:
            past, known = obj.past
            for name in [name for name in fields if name not in known]:
                known.add(name)
                if shown(past, name) != shown(row, name):
                    self._conflict = ConflictError(
                        f"{obj.kind.name}.{name} was changed since this object showed it; "
                        "nothing was written, begin again"
                    )
        obj.is_written = True
        return self._transaction()

    def listBackup(self, filename: str | os.PathLike[str]) -> list[BackupInfo]:
        """The backup in this file and the labelled backups beside it, the oldest first."""
        return backups.listed(filename)

    def _wait(self, id: str) -> tuple[Class, Any] | None:
        """The class and the row of the next event; None if the wait is released."""
        declared = self.database.dictionary._events
        if id not in declared:
            raise UnknownNameError(f"there is no event {id!r}; there are {sorted(declared)}")
        cls, is_field, kind = declared[id]
        if id not in self._events:
            self._events[id] = self.database._native.subscribe(cls)
        together = self.database._together
        releases = self._releases, together.count_releases()
        while releases == (self._releases, together.count_releases()):
            change = self._events[id].next(0.1)
            if change is None:
                continue
            if kind in change.changed if is_field else kind == change.kind:
                return self._class(cls), change.after or change.before
        return None

    def _index_stats(
        self, cls: str | Class | Index | None, index: str | Index | None, idx: str | Index | None
    ) -> dict[str, Any]:
        dictionary = self.database.dictionary
        is_alone = index is None
        if index is None:
            owner, found = dictionary._find_index(one_of("getIndexStats", cls, idx))
        else:
            owner = self._class(cls)
            found = index_of(owner, index)
        records = self._records(owner)
        told = {"kind": found.kind, "unique": found.unique, "entries": records}
        if is_alone or self._tx is not None:
            code = [*dictionary.classes].index(owner.name) + 1
            told |= statistics.of_index(owner, code, found, records)
        return told

    def _records(self, cls: Class) -> int:
        self._check()
        records: int = self.database._native.statistics()["records"][cls.name]
        return records

    def _check(self) -> None:
        if not self._is_open:
            raise ClosedError("the connection is closed; make another one")

    def _transaction(self) -> _native.Transaction:
        self._check()
        if self._tx is None:
            if self._sql is not None:
                raise UsageError(MIXED.format("SQL"))
            raise UsageError("no transaction is open; call startTransaction first")
        self._has_used_objects = True
        return self._tx

    def _end_sql(self, statement: str) -> bool:
        """Ends an SQL transaction with COMMIT or ROLLBACK; False if none is open."""
        transaction, self._sql = self._sql, None
        if transaction is None:
            return False
        try:
            transaction.end(statement)
        finally:
            self.database._together.ended()
        return True

    def _class(self, name: str | Class | Index | None) -> Class:
        if isinstance(name, Class):
            return name
        classes = self.database.dictionary.classes
        if not isinstance(name, str) or name not in classes:
            raise UnknownNameError(f"there is no class {name!r}; there are {', '.join(classes)}")
        return classes[name]

    def __repr__(self) -> str:
        is_idle = self._tx is None and self._sql is None
        state = "closed" if not self._is_open else "idle" if is_idle else "in a transaction"
        return f"<exdb.Connection to {self.database.name!r}, {state}>"


def one_of(method: str, given: Any, named: Any) -> Any:
    """An argument that has two names."""
    if given is None and named is None:
        raise TypeError(f"{method}() wants an argument")
    return named if given is None else given


def shown(row: Any, name: str) -> str:
    """The value of a field as text, to compare it: a NaN is equal to nothing, not even itself."""
    try:
        return repr(row[name])
    except Error as error:
        return str(error)
