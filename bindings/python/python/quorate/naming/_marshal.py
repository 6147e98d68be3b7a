"""A reader of plain data in the format of ``marshal``, which Pyro accepts by default.

``marshal.loads`` is not safe for a client's bytes: five of them make it fill 16 GiB, and references
let a short message stand for an enormous or endless value. This reader also refuses code objects.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Any

#: Values and bytes that a message may stand for, with every reference counted in full.
MAX_WEIGHT = 4 << 20

_IS_REFERRED = 0x80
_CONSTANTS = {"N": None, "T": True, "F": False}
#: The width of the length of each kind of text.
_TEXTS = {"u": 4, "t": 4, "a": 4, "A": 4, "z": 1, "Z": 1}
_COLLECTIONS: dict[str, tuple[Callable[[Any], Any], int]] = {
    "(": (tuple, 4),
    ")": (tuple, 1),
    "[": (list, 4),
    "<": (set, 4),
    ">": (frozenset, 4),
}
#: 15 bits each, so about the 4300 decimal digits that Python parses.
_MAX_DIGITS = 1000


def loads(data: bytes) -> Any:
    """The value, or ``ValueError``, ``TypeError`` or ``RecursionError``."""
    return _Reader(data).value()


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data, self._at, self._weight = data, 0, 0
        #: Values and their weights. None stands for a value that is still being read.
        self._referred: list[tuple[Any, int] | None] = []

    def value(self) -> Any:
        before, code = self._weight, self._take(1)[0]
        if not code & _IS_REFERRED:
            return self._plain(chr(code))
        place = len(self._referred)
        self._referred.append(None)
        value = self._plain(chr(code & ~_IS_REFERRED))
        self._referred[place] = value, self._weight - before
        return value

    def _plain(self, code: str) -> Any:
        if code in _CONSTANTS:
            return _CONSTANTS[code]
        if code in _TEXTS:
            return self._take(self._count(_TEXTS[code])).decode(errors="surrogatepass")
        if code in _COLLECTIONS:
            kind, width = _COLLECTIONS[code]
            return kind([self.value() for _ in range(self._count(width))])
        match code:
            case "i":
                return int.from_bytes(self._take(4), "little", signed=True)
            case "l":
                return self._long()
            case "g":
                return struct.unpack("<d", self._take(8))[0]
            case "y":
                return complex(*struct.unpack("<dd", self._take(16)))
            case "s":
                return self._take(self._count(4))
            case "{":
                return self._dict()
            case "r":
                return self._reference()
        raise ValueError(f"the type {code!r} is not plain data")

    def _long(self) -> int:
        size = int.from_bytes(self._take(4), "little", signed=True)
        if abs(size) > _MAX_DIGITS:
            raise ValueError("a number is too long")
        number = sum(self._count(2) << (15 * place) for place in range(abs(size)))
        return -number if size < 0 else number

    def _dict(self) -> dict[Any, Any]:
        items = {}
        while not self._data.startswith(b"0", self._at):
            key = self.value()
            items[key] = self.value()
        self._take(1)
        return items

    def _reference(self) -> Any:
        place = self._count(4)
        found = self._referred[place] if place < len(self._referred) else None
        if found is None:
            raise ValueError("a value contains itself, or has an invalid reference")
        self._weigh(found[1])
        return found[0]

    def _count(self, width: int) -> int:
        return int.from_bytes(self._take(width), "little")

    def _take(self, count: int) -> bytes:
        if self._at + count > len(self._data):
            raise ValueError("the data is truncated")
        self._weigh(count)
        self._at += count
        return self._data[self._at - count : self._at]

    def _weigh(self, weight: int) -> None:
        self._weight += weight
        if self._weight > MAX_WEIGHT:
            raise ValueError("its references expand to too much data")
