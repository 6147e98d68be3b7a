"""Dates and times as fields store them: days and nanoseconds, in UTC."""

from __future__ import annotations

import os
import sys
import warnings
from datetime import date, datetime, time, timedelta, timezone

_EPOCH_DAYS = date(1970, 1, 1).toordinal()
_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
#: For the extension, which makes the values that are read.
CLASSES = type(_EPOCH.date()), type(_EPOCH.time()), type(_EPOCH), timezone.utc
_MICROSECOND = timedelta(microseconds=1)
#: How far from the epoch a field's 64 bits of nanoseconds reach.
_REACH = timedelta(microseconds=2**63 // 1000)
_PACKAGE = os.path.dirname(__file__) + os.sep
_HINT = (
    "Use datetime.now(timezone.utc) for the current time, .astimezone() for a local time, or "
    ".replace(tzinfo=timezone.utc) for a UTC time"
)


def days_of_date(given: date) -> int:
    if not isinstance(given, date) or isinstance(given, datetime):
        raise _wrong("date", given)
    return given.toordinal() - _EPOCH_DAYS


def ns_of_time(given: time) -> int:
    if not isinstance(given, time) or given.tzinfo is not None:
        raise _wrong("time", given)  # without a date it cannot be converted to UTC
    seconds = (given.hour * 60 + given.minute) * 60 + given.second
    return (seconds * 1_000_000 + given.microsecond) * 1000


def ns_of_datetime(given: datetime) -> int:
    if not isinstance(given, datetime):
        raise _wrong("datetime", given)
    if given.utcoffset() is None:
        given = taken_for_utc(given)
    return (given - _EPOCH) // _MICROSECOND * 1000


def taken_for_utc(naive: datetime) -> datetime:
    """A datetime without a time zone may mean local time or UTC. It is taken, with a warning, only
    where the two are the same moment."""
    local = datetime.combine(naive.date(), naive.time())  # pandas' timestamp() ignores local time
    moment = local.replace(tzinfo=timezone.utc)
    if abs(moment - _EPOCH) > _REACH:
        return moment  # the field refuses it, and the system may have no local time for it
    if abs(local.timestamp() - moment.timestamp()) > 0.5:  # offsets are whole seconds
        from ._errors import FieldError

        raise FieldError(
            f"nothing was written: {naive!r} has no time zone, and local time differs from "
            f"UTC at that time. {_HINT}"
        )
    # The text leaves the value out, so that Python shows it once for each line of the program.
    warnings.warn(
        "a datetime without a time zone is treated as UTC here, but will be rejected on a "
        f"machine in another time zone. {_HINT}",
        RuntimeWarning,
        stacklevel=_level_of_program(),
    )
    return moment


def _level_of_program() -> int:
    """The caller's ``stacklevel`` for the nearest frame outside this package."""
    level, frame = 1, sys._getframe(1)
    while frame.f_back is not None and frame.f_code.co_filename.startswith(_PACKAGE):
        level, frame = level + 1, frame.f_back
    return level


def _wrong(expected: str, given: object) -> Exception:
    from ._errors import FieldError

    return FieldError(f"nothing was written: a {expected} field cannot hold {given!r}")
