"""A view's own copy of the private attributes in one part, which reading methods can change."""

from __future__ import annotations

import functools
import threading
from collections.abc import Iterable
from typing import Any

from .frozen import DRAFTS, is_cache
from .pages import Pages
from .parts import Part
from .results import parts_of
from .snapshots import Snapshot


class _Copy:
    """The attributes, and the means to tell whether they have changed."""

    def __init__(self, part: Part, open_parts: dict[int, Any], pickles: bool) -> None:
        self.part = part
        self.containers: dict[int, Any] = {}
        self._snapshots: list[Snapshot] = []
        # A method of this class would make a cycle, and old copies would wait for the collector.
        notice = functools.partial(_note, (self.containers, open_parts), self._snapshots, pickles)
        self.attributes = part.fresh(notice)

    def was_costly(self) -> bool:
        """True if all of it was decoded, so that comparing it is cheaper than another copy."""
        item = next(iter(self.attributes.values()))
        is_bundle = not isinstance(self.part.content, Pages)
        return is_bundle or (type(item) in DRAFTS and item._thaw.is_complete)

    def is_intact(self) -> bool:
        if isinstance(pages := self.part.content, Pages):
            [item] = self.attributes.values()
            try:
                if list(item) != list(pages.entries) or not (
                    item._thaw.is_intact(item) if type(item) in DRAFTS else pages.entries == item
                ):
                    return False
            except Exception:  # as in `Snapshot.is_intact`
                return False
        return all(map(Snapshot.is_intact, self._snapshots))


def _note(
    books: Iterable[dict[int, Any]], snapshots: list[Snapshot], pickles: bool, items: Iterable[Any]
) -> None:
    if containers := parts_of(items, pickles=pickles):
        snapshots.append(Snapshot(containers.values()))
        for book in books:
            book |= containers


class Loan:
    """Makes the copy when a method first uses it."""

    def __init__(
        self, part: Part, open_parts: dict[int, Any], tables: list[Any], *, pickles: bool
    ) -> None:
        """``open_parts`` and ``tables`` are those of the view's ``Lender``."""
        self.part, self._open_parts, self._tables, self._pickles = part, open_parts, tables, pickles
        self._copy: _Copy | None = None
        self._earlier: _Copy | None = None
        self._lock = threading.RLock()
        open_parts[id(part)] = part  # a generator reaches the copy only after it has been lent

    def follow(self, earlier: Loan) -> None:
        """Offers the copy of the view before. Not all changes of unpickled objects would show."""
        copy = earlier._copy or earlier._earlier
        if copy and copy.part is self.part and copy.was_costly() and not self._pickles:
            self._earlier = copy

    def attributes(self) -> dict[str, Any]:
        with self._lock:
            if self._copy is None:
                copy, self._earlier = self._earlier, None
                if copy and copy.is_intact():
                    self._open_parts |= copy.containers
                else:
                    copy = _Copy(self.part, self._open_parts, self._pickles)
                for name, item in copy.attributes.items():
                    if isinstance(item, dict):
                        self._open_parts[id(item)] = None  # the copy keeps it alive
                        self._tables += [] if is_cache(name) else [item]
                self._copy = copy
            return self._copy.attributes

    def is_intact(self) -> bool:
        return self._copy is None or self._copy.is_intact()
