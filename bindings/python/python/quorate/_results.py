"""The result of an SQL statement: its rows, their names, and how it shows itself."""

from __future__ import annotations

import logging
import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import lru_cache
from importlib import import_module
from operator import itemgetter
from typing import Any

from . import _native
from ._errors import UsageError

#: How many rows and characters of a value a ``repr`` shows.
_ROWS_SHOWN = 20
_WIDTH_SHOWN = 40

#: Fewer rows become a data frame sooner without Arrow.
_ROWS_FOR_ARROW = 2000


class Result(_native.ResultBase, Sequence[Any]):
    """All rows of a statement, as a sequence. It stays valid after the transaction and the database
    are closed.

    A row is a tuple, whose values are attributes too: ``row[0]`` or ``row.name``.
    """

    __module__ = "quorate"
    __slots__ = ()

    def __init__(
        self,
        columns: tuple[str, ...],
        types: tuple[str | None, ...],
        rows: list[tuple[Any, ...]] | _native.HeldRows,
        changes: int | None,
        last_id: int | None,
    ) -> None:
        self.columns = columns
        self.types = types
        self.changes = changes or 0
        self.last_id = last_id
        self._rows = rows
        if "fastapi" in sys.modules:
            _tell_fastapi()

    def _tuples(self) -> list[tuple[Any, ...]]:
        """The rows of a large result become Python's only here, which a data frame never needs."""
        rows = self._rows
        if not isinstance(rows, list):
            rows = self._rows = rows.take(len(rows))
        return rows

    def _named(self) -> list[Any]:
        """The rows with the names of ``columns``, which a program may have assigned."""
        rows = self._tuples()
        if not self._has_names:
            rows = self._rows = [*map(row_type(self.columns), rows)]
            self._has_names = True
        return rows

    def _first(self, count: int) -> list[tuple[Any, ...]]:
        rows = self._rows
        return rows[:count] if isinstance(rows, list) else rows.take(count)

    def _values(self, at: int) -> list[Any]:
        rows = self._rows
        return [*map(itemgetter(at), rows)] if isinstance(rows, list) else rows.column(at)

    @property
    def rows(self) -> list[Any]:
        """The rows as a new list."""
        return [*self]

    def scalar(self) -> Any:
        """The first value of the first row; None without rows."""
        return _native.ResultBase.scalar(self)

    def dicts(self) -> list[dict[str, Any]]:
        """Each row as a dict. The columns must have different names."""
        self._check_names()
        return [dict(zip(self.columns, row, strict=True)) for row in self._tuples()]

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        """The columns, for any reader of Arrow: ``pyarrow.table(result)``."""
        return _native.result_columns(self._rows, self.columns, self.types).__arrow_c_stream__()

    def to_pandas(self) -> Any:
        """A ``pandas.DataFrame``."""
        pandas = import_module("pandas")
        if len(self) < _ROWS_FOR_ARROW:
            return pandas.DataFrame([*map(tuple, self._tuples())], columns=list(self.columns))
        columns = {at: self._for_pandas(pandas, at) for at in range(len(self.columns))}
        frame = pandas.DataFrame(columns, copy=False)
        frame.columns = list(self.columns)  # two may have one name
        return frame

    def to_polars(self) -> Any:
        """A ``polars.DataFrame``. The columns must have different names."""
        self._check_names()
        polars = import_module("polars")
        values = {name: self._for_polars(polars, at) for at, name in enumerate(self.columns)}
        # An expression may give whole numbers in some rows and fractions in others.
        return polars.DataFrame(values, strict=False)

    def _for_pandas(self, pandas: Any, at: int) -> Any:
        """A column with the type that pandas would infer from the rows."""
        kind = type(self._first(1)[0][at])
        if kind in (int, float, datetime) and (numbers := _native.number_column(self._rows, at)):
            dtype = {int: "int64", float: "float64", datetime: "datetime64[us]"}[kind]
            array = import_module("numpy").frombuffer(numbers, dtype)
            if kind is not datetime:
                return array
            # Before version 3, pandas infers nanoseconds.
            inferred = pandas.Series([datetime(2000, 1, 1, tzinfo=UTC)]).dtype
            return pandas.Series(array).dt.tz_localize(UTC).astype(inferred)
        if kind is str:
            dtype = pandas.Series([""]).dtype
            if getattr(dtype, "storage", None) == "pyarrow":
                read = getattr(import_module("pyarrow").RecordBatchReader, "from_stream", None)
                if read and (texts := _native.plain_column(self._rows, at)):
                    return dtype.__from_arrow__(read(texts).read_all()[0])
        return pandas.Series(self._values(at))

    def _for_polars(self, polars: Any, at: int) -> Any:
        knows_streams = hasattr(polars.DataFrame, "__arrow_c_stream__")
        # From objects, Polars makes null of a decimal that does not fit its column.
        marked = (self._rows, at, self.columns[at], self.types[at])
        if knows_streams and (column := _native.marked_column(*marked)):
            return polars.DataFrame(column).to_series()
        if knows_streams and len(self) >= _ROWS_FOR_ARROW:
            if column := _native.plain_column(self._rows, at):
                return polars.DataFrame(column).to_series()
        return self._values(at)

    def _check_names(self) -> None:
        if len(set(self.columns)) < len(self.columns):
            raise UsageError(
                f"the columns {self.columns} contain a duplicate name. Rename one with AS"
            )

    def __reduce__(self) -> tuple[Any, ...]:
        rows = [*map(tuple, self._tuples())]
        return Result, (self.columns, self.types, rows, self.changes, self.last_id)

    def __repr__(self) -> str:
        if not self.columns:
            return f"<quorate.Result: {_rows(self.changes)} changed>"
        shown = self._first(_ROWS_SHOWN)
        columns = [
            _column(name, [row[at] for row in shown]) for at, name in enumerate(self.columns)
        ]
        lines = ["  ".join(cells).rstrip() for cells in zip(*columns, strict=True)]
        left_out = f", {len(shown)} shown" if len(shown) < len(self) else ""
        return "\n".join([*lines, f"({_rows(len(self))}{left_out})"])


@lru_cache(maxsize=1)
def _tell_fastapi() -> None:
    """FastAPI tries ``dict(result)`` on a class that it does not know, which takes rows of two
    values for keys and values."""
    encoders = sys.modules.get("fastapi.encoders")
    if encoders is not None and hasattr(encoders, "ENCODERS_BY_TYPE"):
        encoders.ENCODERS_BY_TYPE[Result] = lambda it: encoders.jsonable_encoder(_for_fastapi(it))


def _for_fastapi(result: Result) -> object:
    if len(result.columns) == 2:
        if result.columns[0] == result.columns[1]:
            return dict(result)  # such a row cannot be an object
        _warn_of_shape(*result.columns)
    return result.dicts()


@lru_cache(maxsize=256)
def _warn_of_shape(first: str, second: str) -> None:
    """In the log, because a filter can turn a Python warning into a failed request."""
    logging.getLogger("quorate").warning(
        "FastAPI returns the columns %r and %r as a list of objects, but release 0.2.0-1 gave one "
        "object. Return result.dicts() for the list, or dict(result) for the object",
        first,
        second,
    )


class NamedRow(tuple[Any, ...]):
    """A row. It has the members of a named tuple, by which pandas and Polars know it for a row and
    find the names of its columns."""

    __slots__ = ()
    # Without annotations, which Polars would take for the types of columns.
    _fields = tuple[str, ...]()
    _field_defaults = dict[str, Any]()

    def _asdict(self) -> dict[str, Any]:
        return dict(zip(self._fields, self, strict=True))

    def _replace(self, **values: Any) -> NamedRow:
        if unknown := values.keys() - self._fields:
            raise ValueError(f"the row has no column {min(unknown)!r}")
        return type(self)(values.get(*column) for column in zip(self._fields, self, strict=True))

    def __reduce__(self) -> tuple[Any, ...]:
        return _named_row, (self._fields, tuple(self))


@lru_cache(maxsize=256)
def row_type(columns: tuple[str, ...]) -> type[NamedRow]:
    """The class of rows with these columns. If two share a name, it means the first one."""
    places = reversed([*enumerate(columns)])
    values = {name: property(itemgetter(at)) for at, name in places if not name.startswith("__")}
    return type("Row", (NamedRow,), values | {"__slots__": (), "_fields": columns})


def _named_row(columns: tuple[str, ...], values: tuple[Any, ...]) -> NamedRow:
    return row_type(columns)(values)


def _rows(count: int) -> str:
    return "1 row" if count == 1 else f"{count} rows"


def _column(name: str, values: list[Any]) -> list[str]:
    """A heading, a rule and the values, all of one width."""
    cells = [_cell(value) for value in (name, *values)]
    width = max(map(len, cells))
    cells.insert(1, "-" * width)
    is_number = all(value is None or type(value) in (int, float) for value in values)
    return [cell.rjust(width) if is_number else cell.ljust(width) for cell in cells]


def _cell(value: Any) -> str:
    """Stored text must not steer a terminal, so control characters are escaped."""
    text = str(value[: _WIDTH_SHOWN + 1] if isinstance(value, str | bytes) else value)
    text = "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)
    return text if len(text) <= _WIDTH_SHOWN else text[: _WIDTH_SHOWN - 3] + "..."
