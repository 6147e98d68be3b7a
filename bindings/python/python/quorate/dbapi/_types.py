"""The type objects and constructors of PEP 249."""

from __future__ import annotations

from datetime import date, datetime, time, timezone


class _Kind:
    """Equal to each declared type, as ``description`` has them, that has one of these words."""

    def __init__(self, name: str, *words: str) -> None:
        self._name, self._words = name, words

    def __eq__(self, other: object) -> bool:
        if isinstance(other, str):
            return any(word in other.upper() for word in self._words)
        return other is self

    def __hash__(self) -> int:
        return hash(self._name)

    def __repr__(self) -> str:
        return f"quorate.dbapi.{self._name}"


STRING = _Kind("STRING", "TEXT", "CHAR", "CLOB")
BINARY = _Kind("BINARY", "BLOB")
NUMBER = _Kind("NUMBER", "INT", "REAL", "FLOAT", "DOUBLE", "NUMERIC", "DECIMAL", "BOOL")
DATETIME = _Kind("DATETIME", "DATE", "TIME")
#: A rowid is declared as an integer, so no column is of this kind.
ROWID = _Kind("ROWID")

Date = date
Time = time
Binary = bytes


def Timestamp(
    year: int, month: int, day: int, hour: int = 0, minute: int = 0, second: int = 0
) -> datetime:
    """A datetime in UTC."""
    return datetime(year, month, day, hour, minute, second, tzinfo=timezone.utc)


def DateFromTicks(ticks: float) -> date:
    """The local date for a Unix timestamp in seconds."""
    return date.fromtimestamp(ticks)


def TimeFromTicks(ticks: float) -> time:
    """The local time of day for a Unix timestamp in seconds."""
    return datetime.fromtimestamp(ticks).time()


def TimestampFromTicks(ticks: float) -> datetime:
    """The datetime for a Unix timestamp in seconds."""
    return datetime.fromtimestamp(ticks, timezone.utc)
