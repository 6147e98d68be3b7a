"""Records as objects of the program."""

from __future__ import annotations

from collections import namedtuple
from functools import cache
from typing import TYPE_CHECKING, Any

from .. import _moments
from .._errors import GoneError, UnknownNameError, UsageError
from .dictionary import Class

if TYPE_CHECKING:
    from ..exdb import Connection

#: Types of values that fields take and give as they are.
PLAIN = frozenset({bool, int, float, str, bytes, type(None)})


class Known:
    """The state of an object, apart from its methods, so that its fields may have any name."""

    __slots__ = ("connection", "kind", "fields", "row", "transaction", "is_written", "past")

    def __init__(self, connection: Connection, kind: Class, row: Any) -> None:
        self.connection = connection
        self.kind = kind
        #: The values that were assigned before the record was inserted; then None.
        self.fields: dict[str, Any] | None = {} if row is None else None
        self.show(row)

    def show(self, row: Any, past: tuple[Any, set[str]] | None = None) -> None:
        self.row = row
        #: The transaction in which the object was last used.
        self.transaction = self.connection._tx
        #: True if the object was written in that transaction.
        self.is_written = False
        #: The object's row in the previous transaction, which the program may have relied on, and
        #: the fields that the program has read or written since.
        self.past = past

    def now(self) -> Any:
        """The object's row, in the open transaction if there is one."""
        if self.row is None:
            raise GoneError("the record was never inserted: its transaction was rolled back")
        connection = self.connection
        if connection._tx is not self.transaction and connection._tx is not None:
            found = connection._transaction().get(self.row)
            # Values written by a transaction that did not commit never existed.
            is_void = self.is_written and self.transaction in connection._void
            past = None if found is None or is_void else (self.row, set[str]())
            self.show(found or self.row, past)
        return self.row

    def read(self, name: str) -> Any:
        """The value of a field, wherever the record is by now."""
        if name not in self.kind.fields:
            raise UnknownNameError(f"class {self.kind.name} has no field {name}")
        if self.fields is not None:
            if name in self.fields:
                return self.fields[name]
            # Later objects may not have their unique keys yet.
            self.connection._insert_new(self if self.kind.fields[name] == "autoid" else None)
        row = self.now()
        if self.past is not None:
            self.past[1].add(name)
        if self.connection._waiting:
            tx = self.connection._transaction()
            waiting = self.connection._waiting.values_of(tx, row)
            if name in waiting:
                value = waiting[name]
                return tx.handle(value) if type(value) is type(row) else self.given(name, value)
        try:
            return self.given(name, row[name])
        except UsageError:
            if self.kind.fields[name] != "autoid" or self.transaction is not self.connection._tx:
                raise
        return self.connection._transaction().autoid(row)

    def given(self, name: str, value: Any) -> Any:
        """The value of a field as the program gave it."""
        return value if type(value) in PLAIN else _moments.given(value, self.field(name))

    def field(self, name: str) -> _moments.Field:
        return self.connection.database.name, self.kind.name, name


class ObjectBase:
    """The state of an ``exdb.Object``, and how it shows itself."""

    # A field of a schema is very unlikely to have this name.
    __slots__ = ("__known__",)

    __known__: Known

    def __init__(self, connection: Connection, kind: Class, row: Any = None) -> None:
        object.__setattr__(self, "__known__", Known(connection, kind, row))

    def __dir__(self) -> list[str]:
        return list(self.__known__.kind.fields)

    def __repr__(self) -> str:
        known = self.__known__
        if known.fields is None:
            return repr(known.now())
        fields = ", ".join(f"{name}={value!r}" for name, value in known.fields.items())
        return f"{known.kind.name}({fields})"


def row_of(obj: ObjectBase) -> tuple[Any, ...]:
    """The values of an object in the order of its fields."""
    fields = tuple(obj.__known__.kind.fields)
    row: tuple[Any, ...] = _row_type(fields)(*(getattr(obj, name) for name in fields))
    return row


@cache
def _row_type(fields: tuple[str, ...]) -> Any:
    return namedtuple("Row", fields, rename=True)  # a field's name may be a Python keyword
