"""Converts numpy's and pandas' timestamps without importing either package."""

from __future__ import annotations

from datetime import date, datetime, time
from typing import Any

from ._errors import FieldError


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
        raise FieldError(f"{given!r} has a time of day, for which a date has no room")
    return found.date()


def _of_numpy(given: Any) -> datetime | None:
    """The result is naive, because numpy has no time zones."""
    day = given.astype("datetime64[D]").item()
    if day is None:
        return None
    if not isinstance(day, date):
        raise FieldError(f"{given!r} is beyond the years 1 to 9999, which Python's dates have")
    found = given.astype("datetime64[us]").item()
    assert isinstance(found, datetime)
    return found
