"""A consumer's view of a queue's entries, in the order in which they are due.

Listing a long queue for each entry would take quadratic time, and a cached list would miss urgent
entries. So the view lists once and then follows a recursive watch, which ends with the view.
The view only proposes an entry; a write decides which consumer gets it.
"""

from __future__ import annotations

import heapq
import re

from .._forks import ProcessLocal
from ..zookeeper import (
    EventType,
    SessionBase,
    SessionExpiredError,
    TooOldError,
    Watch,
    WatchedEvent,
    WatchLaggedError,
)
from ._names import SEQUENCE, children, distance
from ._waits import Wait

PRIORITY_MAX = 999

_ENTRY = re.compile(r"(?P<priority>[0-9]{3})-" + SEQUENCE)

#: Priority, position and name.
_Rank = tuple[int, int, str]


class Backlog:
    """The children of ``entries`` that have no namesake in ``taken``. Both are within ``root``."""

    #: A forked child has none, and so lists again.
    _watch = ProcessLocal[Watch | None](lambda: None)

    def __init__(self, session: SessionBase, root: str, entries: str, taken: str | None) -> None:
        self._session = session
        self._root = root
        self._entries_path = entries
        self._taken_path = taken
        self._entries: dict[str, _Rank] = {}
        self._taken: set[str] = set()
        #: A heap of all free entries. Other ranks are dropped when they come to the top.
        self._due: list[_Rank] = []
        #: The last sequence number seen, as if the server's counter never wrapped.
        self._position = 0

    def first(self) -> str | None:
        """The name of the next free entry, as far as the session has heard."""
        self._catch_up()
        while self._due:
            name = self._due[0][2]
            if name in self._entries and name not in self._taken:
                return name
            heapq.heappop(self._due)
        return None

    def first_after_sync(self) -> str | None:
        """As ``first``, but None is no result of a lagging read."""
        if (name := self.first()) is not None:
            return name
        self._session.sync()
        return self.first()

    async def wait_for_change(self, wait: Wait) -> None:
        if self._watch is not None:
            try:
                self._apply(await wait.event(self._watch))
            except (TooOldError, WatchLaggedError):
                self._watch = None

    def note_gone(self, name: str) -> None:
        self._entries.pop(name, None)

    def note_taken(self, name: str) -> None:
        self._taken.add(name)

    def reset(self) -> None:
        """Lets the next call list again, after an interruption that may have lost an event."""
        watch, self._watch = self._watch, None
        if watch is not None:
            watch.close()

    def _catch_up(self) -> None:
        """After the end of a session, the next load raises or uses the client's next session."""
        while True:
            watch = self._watch or self._load()
            try:
                while event := watch.next(0):
                    self._apply(event)
                return
            except (TooOldError, WatchLaggedError, SessionExpiredError):
                self._watch = None

    def _load(self) -> Watch:
        """The watch comes first. Events that the lists show already are harmless."""
        watch = self._session.watch(self._root, recursive=True)
        names = children(self._session, self._entries_path)
        self._entries = {name: self._rank(name) for name in names}
        self._taken = set(children(self._session, self._taken_path) if self._taken_path else ())
        self._due = sorted(self._entries.values())
        self._watch = watch
        return watch

    def _apply(self, event: WatchedEvent) -> None:
        folder, _, name = event.path.rpartition("/")
        if folder == self._entries_path:
            if event.type == EventType.DELETED:
                self.note_gone(name)
            elif event.type == EventType.CREATED:
                self._entries[name] = self._rank(name)
                self._offer(name)
        elif folder == self._taken_path:
            if event.type == EventType.CREATED:
                self.note_taken(name)
            elif event.type == EventType.DELETED:
                self._taken.discard(name)
                self._offer(name)

    def _offer(self, name: str) -> None:
        if name in self._entries:
            heapq.heappush(self._due, self._entries[name])
        if len(self._due) > 2 * len(self._entries):
            self._due = sorted(self._entries.values())

    def _rank(self, name: str) -> _Rank:
        found = _ENTRY.search(name)
        if found is None:
            return PRIORITY_MAX + 1, 0, name  # kazoo takes every child for an entry too
        self._position += distance(int(found["sequence"]), self._position)
        return int(found["priority"]), self._position, name
