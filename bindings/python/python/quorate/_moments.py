"""Datetimes in ``quorate.exdb``. Programs written for eXtremeDB use naive ones.

A naive datetime is stored as if it were in UTC, and returned unchanged. If a program assigns an
aware datetime to a field, that field returns aware datetimes in UTC from then on.
"""

from __future__ import annotations

from datetime import datetime, timezone
from typing import Any

#: A field: the names of its database, its class, and its own.
Field = tuple[str, str, str]

#: The fields to which this program assigns aware datetimes.
_with_zone: set[Field] = set()


def stored(value: datetime, field: Field | None = None) -> datetime:
    """The datetime as a field or a key stores it."""
    is_naive = value.utcoffset() is None
    if field is not None:
        (_with_zone.discard if is_naive else _with_zone.add)(field)
    return value.replace(tzinfo=timezone.utc) if is_naive else value


def given(value: Any, field: Field) -> Any:
    """The value of the field as the program gave it."""
    if isinstance(value, datetime):
        return value if field in _with_zone else value.replace(tzinfo=None)
    if isinstance(value, tuple):
        return tuple(given(item, field) for item in value)
    if isinstance(value, dict):
        return {name: given(item, field) for name, item in value.items()}
    return value
