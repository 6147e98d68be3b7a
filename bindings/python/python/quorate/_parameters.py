"""Converts an SQL parameter that is not a number, text or bytes. It gets the form that a field of
the same type has in SQL, so the two can be compared."""

from __future__ import annotations

import json
import math
from datetime import date, datetime, time, timezone
from typing import Any

from . import _native, _times
from ._errors import FieldError

#: How deeply lists and dicts may nest. The limit also stops at a list that contains itself.
_DEPTH_MAX = 64


def stored(value: object) -> object:
    """None, a number, text or bytes."""
    plain = _plain(value)
    if isinstance(plain, dict | list | tuple):
        return json.dumps(_in_json(plain, 0), ensure_ascii=False, separators=(",", ":"))
    return plain


def _plain(value: Any) -> Any:
    if value is None or isinstance(value, int | float | str | bytes | dict | list | tuple):
        return value
    if isinstance(value, bytearray | memoryview):
        return bytes(value)
    if isinstance(value, date) and value == value:  # pandas' NaT is a date, and equal to nothing
        return _moment(value) if isinstance(value, datetime) else value.isoformat()
    if isinstance(value, time):
        _times.ns_of_time(value)  # refuses one with a time zone
        return value.isoformat()
    if isinstance(value, _native.Row | _native.Handle):
        handle = _native.Transaction.handle(value) if isinstance(value, _native.Row) else value
        _, place, creation = handle.__reduce__()[1]
        return f"{place}@{creation}"
    return _plain(_native.plain(value))


def _moment(value: datetime) -> str:
    if value.utcoffset() is None:
        value = _times.taken_for_utc(value)
    try:
        utc = value.astimezone(timezone.utc)
    except OverflowError:
        raise FieldError(f"{value!r} is beyond the years 1 to 9999 in UTC") from None
    return datetime.combine(utc.date(), utc.time()).isoformat(" ")


def _in_json(value: Any, depth: int) -> Any:
    if depth > _DEPTH_MAX:
        raise FieldError(f"a parameter has more than {_DEPTH_MAX} levels; nothing was run")
    plain = _plain(value)
    if isinstance(plain, dict):
        return {str(name): _in_json(item, depth + 1) for name, item in plain.items()}
    if isinstance(plain, list | tuple):
        return [_in_json(item, depth + 1) for item in plain]
    if isinstance(plain, bytes):
        return plain.hex().upper()
    if isinstance(plain, float) and not math.isfinite(plain):
        return "NaN" if math.isnan(plain) else str(float(plain))
    return plain
