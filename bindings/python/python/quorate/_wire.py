"""The encoding of values in the messages between processes that share a database.

::

    None, True, False    a letter
    a number             a letter, 8 bytes; a larger one its length and bytes
    text, bytes          a letter, the length, the bytes
    dates and times      a letter, their parts
    tuple, list, dict    a letter, the count, the items
    Handle               a letter, its three numbers
    an exception         a letter, its class by name, its arguments and attributes
    a remote object      a letter and a tuple, from which the other end makes a proxy

Any bytes that are not a valid message raise ``Malformed``. The only classes that a message can name
are the exceptions of this package and of Python. A decoded message takes at most some dozen times
its encoded size.
"""

from __future__ import annotations

import builtins
import struct
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from typing import Any

from . import _errors, _native, _times
from ._errors import FieldError
from ._native import Handle

#: By type, the function that gives the tuple to send for an object that stays in its process.
Names = dict[type, Callable[[Any], tuple[Any, ...]]]

#: How deeply values may nest. Schemas allow less.
_DEPTH_MAX = 64

#: Classes of exceptions by name: ours and Python's own, but for those that end programs.
_EXCEPTIONS: dict[str, type[Exception]] = {
    name: kind
    for module in (builtins, _errors)
    for name, kind in vars(module).items()
    if isinstance(kind, type) and issubclass(kind, Exception)
}

_U32 = struct.Struct("!I")
_I64 = struct.Struct("!q")
_DOUBLE = struct.Struct("!d")
#: The same three, after a letter.
_COUNTED, _SMALL, _REAL = struct.Struct("!cI"), struct.Struct("!cq"), struct.Struct("!cd")
_HANDLE = struct.Struct("!IQQ")
#: Hour, minute, second, microsecond, fold, whether there is an offset, the offset's microseconds.
_TIME = struct.Struct("!BBBIB?q")
_MICROSECOND = timedelta(microseconds=1)


class Malformed(Exception):
    """The bytes are not a valid message."""


def encode(value: Any, names: Names) -> bytes:
    """Encodes a value. ``FieldError`` names a value that cannot be sent."""
    to = bytearray()
    _put(to, value, names, 0)
    return bytes(to)


def _put(to: bytearray, value: Any, names: Names, depth: int) -> None:
    kind = type(value)
    put = _PLAIN.get(kind)
    if put is not None:
        put(to, value)
    elif depth > _DEPTH_MAX:
        raise FieldError("values stand deeper in each other than any field can hold them")
    elif kind is tuple or kind is list:
        to += _COUNTED.pack(b"(" if kind is tuple else b"[", len(value))
        for item in value:
            put = _PLAIN.get(type(item))  # most items are plain: this saves a call each
            if put is not None:
                put(to, item)
            else:
                _put(to, item, names, depth + 1)
    elif kind is dict:
        to += _COUNTED.pack(b"{", len(value))
        for key, item in value.items():
            _put(to, key, names, depth + 1)
            _put(to, item, names, depth + 1)
    elif kind in names:
        to += b"@"
        _put(to, names[kind](value), names, depth + 1)
    elif isinstance(value, Exception):
        _put_exception(to, value, names, depth)
    else:
        _put(to, _plain(value), names, depth + 1)


def _plain(value: Any) -> Any:
    """The plain value that a field stores for another type, such as an enum or a numpy number."""
    if isinstance(value, date) and value == value:  # pandas' NaT is a date, too
        day = date.fromordinal(value.toordinal())
        if not isinstance(value, datetime):
            return day
        moment = value if value.tzinfo is None else value.astimezone(timezone.utc)
        return datetime.combine(date.fromordinal(moment.toordinal()), _clock(moment))
    if isinstance(value, time):
        return _clock(value)
    for kind in (str, int, float):  # use the base's method: a subclass may override it
        if isinstance(value, kind):
            return getattr(kind, f"__{kind.__name__}__")(value)
    of: Any
    for of in (bytes, tuple, list, dict):
        if isinstance(value, of):
            return of(value)
    plain = _native.plain(value)
    # numpy's datetimes are naive. Check them here: the owner may be in another time zone.
    return _times.taken_for_utc(plain) if isinstance(plain, datetime) else plain


def _clock(of: time | datetime) -> time:
    clock = (of.hour, of.minute, of.second, of.microsecond, of.tzinfo)
    return time(*clock, fold=of.fold)


def _put_int(to: bytearray, value: int) -> None:
    if -(1 << 63) <= value < 1 << 63:
        to += _SMALL.pack(b"i", value)
    else:
        data = value.to_bytes(value.bit_length() // 8 + 1, signed=True)
        to += _COUNTED.pack(b"I", len(data)) + data


def _put_text(to: bytearray, value: str) -> None:
    data = value.encode("utf-8", "surrogatepass")  # the owner names the field that refuses it
    to += _COUNTED.pack(b"s", len(data))
    to += data


def _put_bytes(to: bytearray, value: bytes | bytearray) -> None:
    to += _COUNTED.pack(b"b", len(value))
    to += value


def _put_date(to: bytearray, value: date) -> None:
    to += _COUNTED.pack(b"D", value.toordinal())


def _put_time(to: bytearray, value: time) -> None:
    to += b"t" + _clock_bytes(value)


def _clock_bytes(value: time | datetime) -> bytes:
    offset = value.utcoffset()
    if value.tzinfo is not None and offset is None:
        raise FieldError(f"{value!r} has a time zone and no day, so nobody knows when it is")
    has_offset, microseconds = offset is not None, (offset or timedelta()) // _MICROSECOND
    clock = (value.hour, value.minute, value.second, value.microsecond, value.fold)
    return _TIME.pack(*clock, has_offset, microseconds)


def _put_datetime(to: bytearray, value: datetime) -> None:
    if type(value.tzinfo) not in (type(None), timezone):
        value = value.astimezone(timezone.utc)
    to += _COUNTED.pack(b"d", value.toordinal()) + _clock_bytes(value)


def _put_handle(to: bytearray, value: Handle) -> None:
    to += b"h" + _HANDLE.pack(*value.__reduce__()[1])


def _put_exception(to: bytearray, error: Exception, names: Names, depth: int) -> None:
    """Encodes an exception as the nearest class that both ends know, with the attributes that can
    be sent."""
    known = next(kind for kind in type(error).__mro__ if _EXCEPTIONS.get(kind.__name__) is kind)
    args = error.args if known is type(error) else (str(error),)
    if isinstance(error, OSError) and error.filename is not None and len(args) == 2:
        args += (error.filename,)  # not in `args`, but the constructor takes it
    to += b"!"
    _put(to, (known.__name__, args, _sendable(vars(error), names)), names, depth + 1)


def _sendable(attributes: dict[str, Any], names: Names) -> dict[str, Any]:
    def can_go(value: Any) -> bool:
        try:
            encode(value, names)
        except Exception:
            return False
        return True

    return {name: value for name, value in attributes.items() if can_go(value)}


_PLAIN: dict[type, Callable[[bytearray, Any], None]] = {
    type(None): lambda to, _: to.append(ord("n")),
    bool: lambda to, value: to.append(ord("T" if value else "F")),
    int: _put_int,
    float: lambda to, value: to.extend(_REAL.pack(b"f", value)),
    str: _put_text,
    bytes: _put_bytes,
    bytearray: _put_bytes,
    memoryview: lambda to, value: _put_bytes(to, value.tobytes()),
    date: _put_date,
    time: _put_time,
    datetime: _put_datetime,
    Handle: _put_handle,
}


class Reader:
    """Decodes values from bytes. ``find`` resolves the name of a remote object."""

    def __init__(self, data: bytes, find: Callable[..., Any]) -> None:
        self._data, self._at, self._find = data, 0, find

    @property
    def is_done(self) -> bool:
        return self._at == len(self._data)

    def read(self) -> Any:
        """The next value."""
        try:
            return self._value(0)
        except Malformed:
            raise
        except Exception as error:  # a constructor refused invalid numbers
            raise Malformed(f"this is no message: {error}") from error

    def _value(self, depth: int) -> Any:
        letter = self._data[self._at]
        read = _READERS.get(letter)
        if read is None or depth > _DEPTH_MAX + 1:
            raise Malformed(f"a message has {chr(letter)!r} at byte {self._at}")
        self._at += 1
        return read(self, depth + 1)

    def _numbers(self, of: struct.Struct) -> tuple[Any, ...]:
        numbers = of.unpack_from(self._data, self._at)
        self._at += of.size
        return numbers

    def _bytes(self, _: int = 0) -> bytes:
        begin = self._at + _U32.size
        end = begin + _U32.unpack_from(self._data, self._at)[0]
        if end > len(self._data):
            raise Malformed("a message ends too early")
        self._at = end
        return self._data[begin:end]

    def _count(self) -> int:
        (count,) = self._numbers(_U32)
        if count > len(self._data) - self._at:
            raise Malformed("a message has more items than bytes")
        return int(count)

    def _tuple(self, depth: int) -> tuple[Any, ...]:
        return tuple(self._list(depth))

    def _list(self, depth: int) -> list[Any]:
        return [self._value(depth) for _ in range(self._count())]

    def _int(self, _: int) -> int:
        at = self._at
        self._at = at + _I64.size
        number: int = _I64.unpack_from(self._data, at)[0]
        return number

    def _text(self, _: int) -> str:
        begin = self._at + _U32.size
        self._at = end = begin + _U32.unpack_from(self._data, self._at)[0]
        if end > len(self._data):
            raise Malformed("a text ends too early")
        return self._data[begin:end].decode("utf-8", "surrogatepass")

    def _dict(self, depth: int) -> dict[Any, Any]:
        return {self._value(depth): self._value(depth) for _ in range(self._count())}

    def _time(self, _: int = 0) -> time:
        hour, minute, second, microsecond, fold, has_offset, offset = self._numbers(_TIME)
        zone = timezone(timedelta(microseconds=offset)) if has_offset else None
        return time(hour, minute, second, microsecond, zone, fold=fold)

    def _date(self, _: int = 0) -> date:
        return date.fromordinal(self._numbers(_U32)[0])

    def _datetime(self, _: int) -> datetime:
        day = self._date()
        return datetime.combine(day, self._time())

    def _exception(self, depth: int) -> Exception:
        name, args, attributes = self._value(depth)
        error = _EXCEPTIONS[name](*args)
        for attribute, value in attributes.items():
            if attribute.startswith("__") and attribute != "__notes__":
                raise Malformed(f"an exception has an attribute {attribute!r}")
            setattr(error, attribute, value)
        return error

    def _named(self, depth: int) -> Any:
        name = self._value(depth)
        if type(name) is not tuple:
            raise Malformed(f"a message names {name!r}")
        return self._find(*name)


_READERS: dict[int, Callable[[Reader, int], Any]] = {
    ord("n"): lambda _, __: None,
    ord("T"): lambda _, __: True,
    ord("F"): lambda _, __: False,
    ord("i"): Reader._int,
    ord("I"): lambda reader, _: int.from_bytes(reader._bytes(), signed=True),
    ord("f"): lambda reader, _: reader._numbers(_DOUBLE)[0],
    ord("s"): Reader._text,
    ord("b"): Reader._bytes,
    ord("D"): Reader._date,
    ord("t"): Reader._time,
    ord("d"): Reader._datetime,
    ord("h"): lambda reader, _: Handle(*reader._numbers(_HANDLE)),
    ord("("): Reader._tuple,
    ord("["): Reader._list,
    ord("{"): Reader._dict,
    ord("!"): Reader._exception,
    ord("@"): Reader._named,
}
