"""A large dict, stored as pages of consecutive entries. This is a stored format.

Each entry has a serial number, which gives the dict's order and is never used again. A page is a
JSON list with one line of ``serial,key,value`` for each entry. Its key ends in its number, which is
at most its first serial. A ``Header`` tells readers which pages the last changes have written.
"""

from __future__ import annotations

import secrets
from collections import OrderedDict, defaultdict
from collections.abc import Iterable, Iterator
from datetime import timezone
from itertools import compress, islice
from operator import is_, is_not
from typing import Any, NamedTuple

from .._native import Table
from . import stored, values
from .frozen import PLAIN, freeze
from .results import are_immutable, parts_of
from .snapshots import Seal, Snapshot
from .stored import Reference, Writes
from .values import IMMUTABLE

#: Only a page with one entry is larger.
_PAGE_BYTES = 1024
#: A header names this many pages at most. A reader that is further behind compares all pages.
_HISTORY_MAX = 16

_BETWEEN = b",\n"
_END = object()


class Header(NamedTuple):
    #: An empty dict of the right type.
    empty: Any
    length: int
    next_serial: int
    #: Newest first: an earlier version, and the pages that the change after it has written.
    history: list[list[Any]]


class Page:
    __slots__ = ("data", "items", "keys", "objects", "seal", "serials")

    def __init__(self, data: bytes, pickles: bool, kinds: set[type], length: int) -> None:
        """``length`` is that of the whole dict."""
        flat = values.decode(data, pickles)
        made: list[Any] = []
        self.data, self.serials, self.keys = data, flat[::3], flat[1::3]
        try:
            self.items = [freeze(item, kinds, made) for item in flat[2::3]]
        except RecursionError:  # unpickled dataclasses that refer to each other
            self.items, made = flat[2::3], []
            kinds.add(object)
        seal = Seal(made, length)
        self.seal = seal if seal.seconds() else None
        #: The content of unpickled objects, which cannot be frozen.
        self.objects = None
        if pickles and not are_immutable(kinds):
            self.objects = Snapshot(parts_of(flat[2::3], pickles=True).values())

    def lines(self) -> list[bytes]:
        return self.data[1:-1].split(_BETWEEN)


class Pages:
    """One version of a dict. It never changes once it is read, so threads and calls share it."""

    def __init__(self, reference: Reference, pickles: bool) -> None:
        self.reference, self.pickles = reference, pickles
        self.header = Header({}, 0, 0, [])
        self.pages: dict[int, Page] = {}
        #: The frozen values, and the number of each key's page.
        self.entries: dict[Any, Any] = {}
        self.places: dict[Any, int] = {}
        #: These two may still count entries that are gone. ``kinds`` is as for ``freeze``.
        self.kinds: set[type] = set()
        self.is_flat = True
        #: The time that comparing the seals of all pages takes.
        self.seconds = 0.0

    def read(self, rows: Table, key: str, reference: Reference) -> Pages:
        """Another version, which shares the pages that are the same."""
        new = Pages(reference, self.pickles)
        new.header = Header(*values.decode(stored.part(rows, key))[:4])
        new.kinds, new.is_flat = self.kinds.copy(), self.is_flat
        written: set[int] = set()
        for version, numbers in new.header.history:
            written.update(numbers)
            if version == self.reference.version:
                new._follow(self, {n: rows.get(_key(key, n)) for n in sorted(written)})
                return new
        for row in stored.below(rows, key):
            number, data = int(row.key.rpartition("/")[2], 16), row.data
            page = self.pages.get(number)
            new._add(number, page if page and page.data == data else new._decode(data))
            new.places.update(dict.fromkeys(new.pages[number].keys, number))
        if len(new.entries) != new.header.length:
            raise stored.damaged(key)
        return new

    def _follow(self, old: Pages, rows: dict[int, Any]) -> None:
        self.pages, self.entries = old.pages.copy(), old.entries.copy()
        before = {number: self.pages.pop(number) for number in rows if number in old.pages}
        after = {number: self._decode(row.data) for number, row in rows.items() if row is not None}
        self.places = old.places
        self.seconds = old.seconds - sum(it.seal.seconds() for it in before.values() if it.seal)
        if [(n, p.serials) for n, p in before.items()] != [(n, after[n].serials) for n in after]:
            self.places = old.places.copy()
            staying = {serial for page in after.values() for serial in page.serials}
            for page in before.values():
                for serial, key in zip(page.serials, page.keys, strict=True):
                    if serial not in staying:
                        del self.entries[key], self.places[key]
            for number, page in after.items():
                self.places.update(dict.fromkeys(page.keys, number))
        for number, page in after.items():
            self._add(number, page)

    def _decode(self, data: bytes) -> Page:
        page = Page(data, self.pickles, self.kinds, self.header.length)
        self.is_flat = self.is_flat and IMMUTABLE.issuperset(map(type, page.items))
        return page

    def _add(self, number: int, page: Page) -> None:
        self.pages[number] = page
        self.entries.update(zip(page.keys, page.items, strict=True))
        self.seconds += page.seal.seconds() if page.seal else 0

    def is_intact(self) -> bool:
        """False if a value that all calls share has been changed."""
        pages = () if self.is_flat else self.pages.values()
        return all(one.is_intact() for page in pages for one in (page.seal, page.objects) if one)

    def is_sparse(self) -> bool:
        """True if deletions have left so many small pages that the dict should be stored anew."""
        return len(self.pages) > 16 + 8 * self.reference.size // _PAGE_BYTES

    def fresh(self, key: Any) -> Any:
        """An entry's value for the caller to change."""
        page = self.pages[self.places[key]]
        return values.decode(b"[%b]" % page.lines()[page.keys.index(key)], self.pickles)[2]

    def all_fresh(self) -> Iterator[tuple[Any, Any]]:
        """As ``fresh``, with the keys, and in no order."""
        for page in self.pages.values():
            yield from zip(page.keys, values.decode(page.data, self.pickles)[2::3], strict=True)


class Difference:
    """The changes that make a dict out of its stored version.

    They are found by comparing identities, in C. That takes some nanoseconds for each entry, but
    no function can get past it, as it could get past a ``__setitem__`` that takes notes.
    """

    def __init__(self, old: Pages, now: Any) -> None:
        self._old, self._empty, self._length = old, _emptied(now), len(now)
        plain: Any = OrderedDict if isinstance(now, OrderedDict) else dict
        kept, self._gone = old.entries, _gone(old.entries, now)
        if self._gone:
            kept = kept.copy()
            for key in self._gone:
                del kept[key]
        touched = compress(kept, map(is_not, kept.values(), plain.values(now)))
        self._touched = {key: now[key] for key in touched}
        added = list(islice(reversed(now), len(now) - len(kept)))
        self._added = {key: now[key] for key in reversed(added)}

    def entries(self) -> dict[Any, Any]:
        """The entries that the method may have reached."""
        return self._touched | self._added

    def fits(self) -> bool:
        """False if a key might not be equal to itself after decoding."""
        return all(map(_is_stable, self._added))

    def write(self, folder: str, writes: Writes) -> Reference:
        old, pages = self._old, self._pages()
        key, size, written = f"{folder}/{old.reference.id}", old.reference.size, []
        for number, lines in pages.items():
            was = old.pages[number].lines() if number in old.pages else []
            if lines != was:
                size += _size(lines) - _size(was)
                writes[_key(key, number)] = b"[%b]" % _BETWEEN.join(lines) if lines else None
                written.append(number)
        if not written and repr(self._empty) == repr(old.header.empty):
            return old.reference
        history, room = [], _HISTORY_MAX if old.pages else 0
        for change in [old.reference.version, written], *old.header.history:
            if (room := room - max(len(change[1]), 1)) >= 0:
                history.append(change)
        serial = old.header.next_serial + len(self._added)
        writes[key] = values.encode([self._empty, self._length, serial, history])
        # A count would name two contents after a failed commit, or after restoring a backup.
        return Reference(old.reference.id, secrets.token_hex(8), size)

    def _pages(self) -> dict[int, list[bytes]]:
        """The lines of the pages that may have changed."""
        old = self._old
        numbers = {old.places[key] for key in (*self._gone, *self._touched)}
        last = max(old.pages, default=0) if self._added else None
        pages: dict[int, list[bytes]] = {}
        for number in numbers if last is None else numbers | {last}:
            lines = list(self._staying(old.pages[number])) if old.pages else []
            if number == last:
                added = enumerate(self._added.items(), old.header.next_serial)
                lines += [self._line(serial, *entry) for serial, entry in added]
            pages |= _divided(number, lines)
        return pages

    def _staying(self, page: Page) -> Iterator[bytes]:
        for serial, key, line in zip(page.serials, page.keys, page.lines(), strict=True):
            if key in self._touched:
                yield self._line(serial, key, self._touched[key])
            elif key not in self._gone:
                yield line

    def _line(self, serial: int, key: Any, item: Any) -> bytes:
        return values.encode([serial, key, item], self._old.pickles)[1:-1]


def _key(key: str, number: int) -> str:
    return f"{key}/{number:012x}"


def _size(lines: Iterable[bytes]) -> int:
    """Without the serials, so that a dict counts no more than it does in one record."""
    return sum(len(line) - line.index(b",") for line in lines)


def _divided(number: int, lines: list[bytes]) -> dict[int, list[bytes]]:
    pages: dict[int, list[bytes]] = {number: []}
    size = 0
    for line in lines:
        if size and size + len(line) > _PAGE_BYTES:
            number, size = int(line[: line.index(b",")]), 0
        pages.setdefault(number, []).append(line)
        size += len(line)
    return pages


def _emptied(mapping: Any) -> Any:
    plain = PLAIN[type(mapping)]
    return defaultdict(mapping.default_factory) if plain is defaultdict else plain()


def _gone(old: dict[Any, Any], now: Any) -> set[Any]:
    """The keys without which ``old`` is the beginning of ``now``. Moved keys are among them."""
    gone: set[Any] = set()
    if len(now) < len(old) or not all(map(is_, old, now)):
        keys = iter(now)
        wanted = next(keys, _END)
        for key in old:
            if key is wanted or _is_same(key, wanted):
                wanted = next(keys, _END)
            else:
                gone.add(key)
    return gone


def _is_same(key: Any, other: Any) -> bool:
    """Equality alone would take 1 for True."""
    if type(key) is not type(other) or not _is_stable(other) or key != other:
        return False
    return type(key) in (str, int) or values.encode(key) == values.encode(other)


def _is_stable(key: Any) -> bool:
    if type(key) is tuple:
        return all(map(_is_stable, key))
    # NaN is not, and the equality of two times can depend on the zones that a machine knows.
    zone = getattr(key, "tzinfo", None)
    return type(key) in IMMUTABLE and key == key and (zone is None or type(zone) is timezone)
