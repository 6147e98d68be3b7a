"""Converts numpy's and pandas' timestamps and frames without importing either package."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from datetime import date, datetime, time
from itertools import islice
from typing import Any

from ._errors import FieldError

#: How many rows of a frame are converted at once, which bounds the memory for it.
_PIECE_ROWS = 1 << 14
_EPOCH_ORDINAL = date(1970, 1, 1).toordinal()


def moment(given: Any, is_for_date: bool | None = None) -> date | datetime | None:
    """Converts a ``datetime64`` or a ``Timestamp`` to Python's type; None for ``NaT``.

    For a date field the value must be midnight, as in a column of days. If the field is not known
    yet, a ``datetime64`` in units of days counts as a date.
    """
    found = given if isinstance(given, datetime) else _of_numpy(given)
    if found is None:
        return None
    if is_for_date is None:
        is_for_date = not isinstance(given, datetime) and type(given.item()) is date
    if not is_for_date:
        return found
    if found.time() != time():
        raise FieldError(f"a date field cannot hold {given!r}, which has a time of day")
    return found.date()


def _of_numpy(given: Any) -> datetime | None:
    """The result is naive, because numpy has no time zones."""
    day = given.astype("datetime64[D]").item()
    if day is None:
        return None
    if not isinstance(day, date):
        raise FieldError(f"{given!r} is outside Python's range of years 1 to 9999")
    found = given.astype("datetime64[us]").item()
    assert isinstance(found, datetime)
    return found


def pieces(frame: Any, kinds: list[str | None]) -> Iterator[tuple[int, list[Any]]]:
    """The count of rows and the columns of each piece of a frame, for fields of these kinds."""
    if kinds and (pandas := sys.modules.get("pandas")) and isinstance(frame, pandas.DataFrame):
        whole = [column for _, column in frame.items()]
        for start in range(0, len(frame), _PIECE_ROWS):
            columns = [column.iloc[start : start + _PIECE_ROWS] for column in whole]
            yield len(columns[0]), [*map(_column, columns, kinds)]
    else:  # no columns, or a library that only imitates pandas
        rows = iter(frame.itertuples(False, None))
        while piece := [*islice(rows, _PIECE_ROWS)]:
            if {*map(len, piece)} != {len(kinds)}:
                raise FieldError(f"a row of the frame does not have {len(kinds)} values")
            yield len(piece), [*map(list, zip(*piece, strict=True))]


def _column(column: Any, kind: str | None) -> Any:
    """Numbers of eight bytes as the field counts them, a table of Arrow's with one batch of texts,
    or else a list of the values that a loop would get."""
    numpy, pandas, dtype = sys.modules["numpy"], sys.modules["pandas"], column.dtype
    if isinstance(dtype, pandas.StringDtype):
        pyarrow = sys.modules.get("pyarrow") if dtype.storage == "pyarrow" else None
        if kind == "text" and pyarrow and hasattr(pyarrow.Table, "__arrow_c_stream__"):
            return pyarrow.table({"": pyarrow.array(column).cast("large_string")}).combine_chunks()
        return column.to_numpy(object).tolist()
    if kind == "datetime" and isinstance(dtype, pandas.DatetimeTZDtype):
        moments = column.dt.tz_convert(None).to_numpy()
        if _is_within(moments, 1678, 2261):
            return moments.astype("datetime64[us]").astype("datetime64[ns]").tobytes()
    if not isinstance(dtype, numpy.dtype):
        return list(column)
    array = column.to_numpy()
    if (kind, dtype.kind) == ("integer", "i"):
        return array.astype("int64", copy=False).tobytes()
    if (kind, dtype.kind) == ("double", "f") and dtype.itemsize <= 8:
        return array.astype("float64", copy=False).tobytes()
    if (kind, dtype.kind) == ("date", "M") and _is_within(array, 1, 9999):
        days = array.astype("datetime64[D]")
        if ((days == array) | numpy.isnat(array)).all():
            return days.tobytes()
    values: list[Any] = array.tolist() if dtype.kind in "biufO" else list(column)
    if kind == "date" and {*map(type, values)} == {date}:
        ordinals = numpy.fromiter(map(date.toordinal, values), "int64", len(values))
        return (ordinals - _EPOCH_ORDINAL).tobytes()
    return values


def _is_within(moments: Any, first_year: int, last_year: int) -> bool:
    known = moments[moments == moments]  # without NaT
    ends = (known.min(), known.max()) if len(known) else ()
    years = (1970 + int(end.astype("datetime64[Y]").astype("int64")) for end in ends)
    return all(first_year <= year <= last_year for year in years)
