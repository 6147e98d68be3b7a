"""Converts an SQL parameter that is not a number, text or bytes. It gets the form that a field of
the same type has in SQL, so the two can be compared."""

from __future__ import annotations

import json
import math
import warnings
from datetime import date, datetime, time, timezone
from decimal import Decimal
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import Any, NamedTuple
from uuid import UUID

from . import _native, _times
from ._errors import FieldError

#: How deeply lists and dicts may nest. The limit also stops at a list that contains itself.
_DEPTH_MAX = 64

#: Half a cent. A ``Decimal`` that a double misses by this much is refused.
_ROUNDING_MAX = Decimal("0.005")


class Digits(NamedTuple):
    """A ``Decimal``. It is passed as ``text`` if it meets text or a decimal, else as ``number``."""

    text: str
    #: A double, or an integer if only that is exact.
    number: int | float
    #: What it means to pass the number.
    warning: str | None = None
    refusal: str | None = None


class Roundable(Decimal):
    """A ``Decimal`` whose caller knows that a double keeps all digits that count."""


def stored(value: object) -> tuple[object, str]:
    """None, a number, text or bytes; and "list", "dict", "address" or "uuid" if text stands for
    that. Or else ``Digits`` and "decimal"."""
    if type(value) in (IPv4Address, IPv6Address, IPv4Network, IPv6Network):
        return str(value), "address"
    if isinstance(value, UUID):
        return str(value), "uuid"
    if isinstance(value, Decimal):
        return _digits(value), "decimal"
    plain = _plain(value)
    if isinstance(plain, dict | list | tuple):
        text = json.dumps(_in_json(plain, 0), ensure_ascii=False, separators=(",", ":"))
        return text, "dict" if isinstance(plain, dict) else "list"
    return plain, ""


def warn(text: str) -> None:
    """Gives a warning of SQL at the line of the program that ran the statement."""
    warnings.warn(text, RuntimeWarning, stacklevel=_times._level_of_program())


def _digits(value: Decimal) -> Digits:
    text, near = str(value), float(value)
    if not value.is_finite() or isinstance(value, Roundable):
        return Digits(text, near)
    if -(2**63) <= value < 2**63 and value == int(value):
        return Digits(text, near if near == int(value) else int(value))
    if value in (Decimal(repr(near)), Decimal.from_float(near)):
        return Digits(text, near)
    if not math.isfinite(near) or abs(value - Decimal.from_float(near)) >= _ROUNDING_MAX:
        refusal = (
            f"nothing was run: SQL keeps about 15 digits and would round {value!r} to {near!r}. "
            "Store it as a decimal, or as an integer in its smallest unit"
        )
        return Digits(text, near, refusal=refusal)
    warning = (
        "SQL rounds a Decimal to about 15 digits. Call quantize() first, or use a decimal column"
    )
    return Digits(text, near, warning)


def _number(value: Decimal) -> int | float:
    _, number, warning, refusal = _digits(value)
    if refusal:
        raise FieldError(refusal)
    if warning:
        warn(warning)
    return number


def _plain(value: Any) -> Any:
    if value is None or isinstance(value, int | float | str | bytes | dict | list | tuple):
        return value
    if isinstance(value, Decimal):
        return _number(value)
    if isinstance(value, UUID):
        return str(value)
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
        raise FieldError(
            f"{value!r} is outside the years 1 to 9999 when converted to UTC"
        ) from None
    return datetime.combine(utc.date(), utc.time()).isoformat(" ")


def _in_json(value: Any, depth: int) -> Any:
    if depth > _DEPTH_MAX:
        raise FieldError(
            f"nothing was run: a parameter is nested more than {_DEPTH_MAX} levels deep"
        )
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
