"""Tables whose rows, fields and keys type checkers know."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, Generic, TypeVar, overload

from ._classes import Kind, cached, is_class, members, stored, values_of
from ._errors import FieldError, FieldTypeError, UsageError
from ._indexes import IndexOf
from ._live import Live, row_maker
from ._native import Row, Table, Transaction

T = TypeVar("T")
K = TypeVar("K")
A = TypeVar("A")
B = TypeVar("B")
C = TypeVar("C")
_Step = int | None


def table(tx: Transaction, given: object) -> TypedTable[Any] | TypedIndex[Any, Any]:
    """``Transaction.table`` for anything but a name."""
    if isinstance(given, IndexOf):
        return TypedIndex(tx, given)
    if isinstance(given, type) and is_class(given):
        return TypedTable(tx, given)
    raise TypeError(
        f"table() takes a dataclass, a pydantic model, an Index or a name, not {given!r}"
    )


class _Rows(Generic[T]):
    __slots__ = ("_tx", "_class", "_table", "_make")

    def __init__(self, tx: Transaction, cls: type[T], table: Table) -> None:
        self._tx = tx
        self._class = cls
        self._table = table
        self._make = row_maker(cls)

    def _one(self, row: Row | None) -> Any:
        return None if row is None else self._make(row, self._tx)

    def _each(self, rows: Iterable[Row]) -> Iterator[T]:
        make, tx = self._make, self._tx
        return (make(row, tx) for row in rows)

    def __iter__(self) -> Iterator[T]:
        return self._each(self._table)

    def __len__(self) -> int:
        return len(self._table)


class TypedTable(_Rows[T]):
    """The records of a dataclass or pydantic model in a transaction: ``tx.table(Airport)``.

    Its rows behave like objects of the class. Assigning to a field writes it, after pydantic's
    validation. A copy or pickle of a row is an ordinary object.

    >>> import quorate
    >>> from dataclasses import dataclass
    >>> @dataclass
    ... class Item:
    ...     name: str
    ...     stock: int = 0
    ...     by_name = quorate.Index[str]("name", unique=True)
    >>> with quorate.open("demo", quorate.schema("d", Item)) as db, db.transaction() as tx:
    ...     tea = tx.table(Item).insert(Item("tea"))
    ...     tea.stock += 3
    ...     tx.table(Item.by_name)["tea"]
    Item(name='tea', stock=3)
    """

    __module__ = "quorate"
    __slots__ = ()

    def __init__(self, tx: Transaction, cls: type[T]) -> None:
        super().__init__(tx, cls, tx.table(cls.__name__))

    def insert(self, record: T) -> T:
        """Inserts a record with the object's values, and returns its row. Later changes of the
        object are not stored; those of the row are."""
        row: T = self._one(Table.insert(self._table, **values_of(self._class, record)))
        return row

    def update(self, row: T, record: T) -> None:
        """Replaces all values of a row with those of an object. This also works for a frozen class.
        An autoid keeps its value, and so does a field that is set to ``DEFAULT``."""
        fields, values = members(self._class), values_of(self._class, record)
        values = {name: it for name, it in values.items() if fields[name].kind.text != "autoid"}
        self._tx.update(self.untyped(row), **values)

    def delete(self, row: T) -> None:
        """Deletes a row's record."""
        self._tx.delete(self.untyped(row))

    def untyped(self, row: T) -> Row:
        """The same row as a ``Row``, for calls such as ``tx.add`` and ``tx.get``."""
        name = self._class.__name__
        own = row._quorate_row if isinstance(row, Live) else None
        if row.__class__ is not self._class:
            raise FieldTypeError(
                f"nothing was changed: expected a row of {name}, not {type(row).__name__}"
            )
        if not isinstance(own, Row):
            raise UsageError(
                f"nothing was changed: this {name} is an ordinary object, not a row. Pass the row "
                "that insert() or an index returned"
            )
        return own

    if not TYPE_CHECKING:

        def __getitem__(self, key: object) -> None:
            name = self._class.__name__
            raise TypeError(f"a lookup by key needs an index, as in tx.table({name}.by_id)[key]")

        __contains__ = __getitem__

        def __reversed__(self) -> None:
            name = self._class.__name__
            raise TypeError(f"an order needs an index, as in reversed(tx.table({name}.by_id))")

    def __repr__(self) -> str:
        return f"<quorate.TypedTable {self._class.__name__}>"


@cached
def _conversions(owner: type, name: str) -> list[Kind] | None:
    """The types of the parts of a key; None if the database takes them all as they are."""
    kinds: list[Kind] = getattr(owner, name).kinds()
    return kinds if any(kind.store or is_class(kind.base) for kind in kinds) else None


def _is_out_of_range(key: object, error: FieldError) -> bool:
    """True for a whole number that the field cannot hold, so that no record has it."""
    return type(key) is int and not isinstance(error, FieldTypeError)


class _NoSuchKey(FieldError, KeyError):
    """A key that is out of range. Earlier releases raised only ``FieldError``."""

    __str__ = FieldError.__str__


class TypedIndex(_Rows[T], Generic[T, K]):
    """The rows of a ``TypedTable`` by the keys of an ``Index``: ``tx.table(Airport.by_icao)``.

    ``index[key]``, ``key in index`` and ``del index[key]`` work as for a dict. A slice of keys is a
    range that excludes its end, and iterating gives all rows in the order of the index.
    ``reversed(index)`` and ``index[high:low:-1]`` go backwards.
    """

    __module__ = "quorate"
    __slots__ = ("_name", "_kinds")

    def __init__(self, tx: Transaction, index: IndexOf[T, K]) -> None:
        owner = index.owner
        super().__init__(tx, owner, Table.index(tx.table(owner.__name__), index.name))
        self._name = f"{owner.__name__}.{index.name}"
        self._kinds = _conversions(owner, index.name)

    def _key(self, key: Any) -> Any:
        if self._kinds is None:
            return key
        if not isinstance(key, tuple):
            return stored(self._kinds[0], key, self._name)
        parts = (stored(*pair, self._name) for pair in zip(self._kinds, key, strict=False))
        return (*parts, *key[len(self._kinds) :])

    @overload
    def __getitem__(self, key: slice[K | None, K | None, _Step]) -> Iterator[T]: ...
    @overload
    def __getitem__(
        self: TypedIndex[T, tuple[A, B]], key: slice[A | None, A | None, _Step]
    ) -> Iterator[T]: ...
    @overload
    def __getitem__(self, key: K) -> T: ...
    def __getitem__(self, key: Any) -> Any:
        if isinstance(key, slice):
            return self._each(self._table[self._key(key.start) : self._key(key.stop) : key.step])
        try:
            return self._one(self._table[self._key(key)])
        except FieldError as error:
            if _is_out_of_range(key, error):
                raise _NoSuchKey(*error.args) from None
            raise

    def __reversed__(self) -> Iterator[T]:
        return self._each(reversed(self._table))

    def __contains__(self, key: K) -> bool:
        return self.get(key) is not None

    def __delitem__(self, key: K) -> None:
        del self._table[self._key(key)]

    def get(self, key: K) -> T | None:
        """The row with this key, or None."""
        try:
            row: T | None = self._one(Table.get(self._table, self._key(key)))
        except FieldError as error:
            if _is_out_of_range(key, error):
                return None
            raise
        return row

    @overload
    def all(self, key: K) -> Iterator[T]: ...
    @overload
    def all(self: TypedIndex[T, tuple[A, B]], key: A) -> Iterator[T]: ...
    @overload
    def all(self: TypedIndex[T, tuple[A, B, C]], key: A | tuple[A, B]) -> Iterator[T]: ...
    def all(self, key: Any) -> Iterator[T]:
        """Every row with this key, or with these first parts of it, in the order of the index."""
        return self._each(Table.all(self._table, self._key(key)))

    def min(self) -> T | None:
        """The row with the least key; None if the table is empty."""
        row: T | None = self._one(Table.min(self._table))
        return row

    def max(self) -> T | None:
        """The row with the greatest key; None if the table is empty."""
        row: T | None = self._one(Table.max(self._table))
        return row

    def __repr__(self) -> str:
        return f"<quorate.TypedIndex {self._name}>"
