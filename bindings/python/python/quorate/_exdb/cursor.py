"""The state of cursors over the records of a class."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .. import _native
from .._errors import ParameterError, UsageError
from .._statements import Description, Fetched
from . import statements
from .constants import Operation
from .dictionary import Class, Index, index_of
from .objects import PLAIN

if TYPE_CHECKING:
    from ..exdb import Connection

EQUALS = Operation.Equals  # looking up an enum member is slow


class CursorBase:
    """The class, index and place of an ``exdb.Cursor``."""

    #: The default number of rows for ``fetchmany``.
    arraysize = 100

    def __init__(
        self, connection: Connection, cls: str | Class | None, index: str | Index | None
    ) -> None:
        self._connection = connection
        self._class: Class | None = None
        self._index: Index | None = None
        self._native: Any = None
        #: The result of the last SQL statement, until the cursor moves to a record again.
        self._fetched: Fetched | None = None
        if cls is not None:
            self._choose(cls, index)

    def _search(self, cls: str | Class, idx: str | Index, operation: Operation, value: Any) -> Any:
        """Moves to the row that the operation finds, and gives it or None."""
        self._choose(cls, idx)
        native, index = self._at(), self._index
        if type(value) not in PLAIN:
            value = self._connection._stored(value)
        assert index is not None
        if operation is EQUALS:
            row = None if index.kind == "hash" else native.seek(value, equal=True)
            if row is None:
                self._native = self._table().cursor(value)
                row = self._native.next() if index.kind == "hash" else None
            return row
        if index.kind == "hash":
            raise UsageError(f"index {index.name} is by hash: it finds equal keys only")
        if operation in (Operation.GreaterOrEquals, Operation.GreaterThan):
            return native.seek(value, after=operation is Operation.GreaterThan)
        native.seek(value, after=operation is Operation.LessOrEquals)
        return native.prev()

    @property
    def rowcount(self) -> int:
        """How many rows the last SQL statement wrote or found; -1 without one."""
        return -1 if self._fetched is None else self._fetched.rowcount

    @property
    def description(self) -> Description | None:
        """The name and declared type of each column of the last SQL statement, as PEP 249 has them;
        None if it gives no rows."""
        return None if self._fetched is None else self._fetched.description

    def _rows(self, count: int | None) -> list[Any]:
        """The next rows of its statement; with None all that are left."""
        assert self._fetched is not None
        return [
            row if PLAIN.issuperset(map(type, row)) else statements.given(row)
            for row in self._fetched.take(count)
        ]

    def _choose(self, cls: str | Class, index: str | Index | None) -> None:
        self._class = self._connection._class(cls)
        if index is not None:
            self._index = index_of(self._class, index)
        else:
            self._index = next(iter(self._class.indexes.values()), None)
        self._native = None

    def _table(self) -> _native.Table:
        if self._class is None:
            raise UsageError("the cursor has no class: give one to cursor(), find() or search()")
        index = None if self._index is None else self._index.name
        tables, name = self._connection._tables, (self._class.name, index)
        if name not in tables:
            table = self._connection._transaction().table(self._class.name)
            tables[name] = table if index is None else table.index(index)
        return tables[name]

    def _at(self) -> Any:
        self._connection._insert_new()
        self._fetched = None
        if self._native is None:
            table = self._table()
            self._native = _Walk(table) if self._index is None else table.cursor()
        return self._native


def operation_of(op: int) -> Operation:
    """The comparison that has this number in eXtremeDB."""
    try:
        operation = Operation(op or Operation.LessThan)  # 0 is also accepted for LessThan
    except ValueError:
        operation = Operation.Overlaps
    if operation > Operation.GreaterThan:
        raise ParameterError(
            f"op is {op}; there are Operation.LessThan, LessOrEquals, Equals, GreaterOrEquals "
            "and GreaterThan"
        )
    return operation


class _Walk:
    """Steps through a class without an index. Records come in insertion order, except for records
    that reuse the place of a deleted one."""

    def __init__(self, table: _native.Table) -> None:
        self._table = table
        self._rows = iter(table)
        self._here: Any = None
        #: How many records were passed, including the current one.
        self._passed = 0
        #: All records, once the cursor has moved backwards.
        self._all: list[Any] | None = None

    def first(self) -> Any:
        self._rows, self._passed, self._all = iter(self._table), 0, None
        return self.next()

    def next(self, moment: int = 0) -> Any:
        """Skips the records inserted since ``first``, so ``moment`` is not needed."""
        del moment
        if self._all is not None:
            return self._go(self._passed + 1)
        found = next(self._rows, None)
        if found is not None or self._here is not None:
            self._passed += 1
        self._here = found
        return found

    def moment(self) -> int:
        return 0

    def current(self) -> Any:
        return self._here

    def last(self) -> Any:
        self._all = list(self._table)
        return self._go(len(self._all))

    def prev(self) -> Any:
        if self._all is None:
            self._all = list(self._table)
        return self._go(self._passed - 1)

    def _go(self, passed: int) -> Any:
        assert self._all is not None
        self._passed = min(max(passed, 0), len(self._all) + 1)
        is_there = 0 < self._passed <= len(self._all)
        self._here = self._all[self._passed - 1] if is_there else None
        return self._here
