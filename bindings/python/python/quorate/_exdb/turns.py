"""Turns to write, and the release of event waits. All connections of a database share them,
including connections in other processes."""

from __future__ import annotations

import threading
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any

from .._errors import UsageError

#: How long a waiting thread may take to notice that a transaction ended silently, because it was
#: dropped or its process was killed. Seconds.
_PATIENCE = 0.05


class Together:
    """With ``takes_turns`` one transaction that may write is open at a time, as with eXtremeDB's
    manager ``mursiw``: so no commit ever conflicts."""

    def __init__(self, takes_turns: bool) -> None:
        self.takes_turns = takes_turns
        #: How often all waits were ended.
        self.releases = 0
        self._changed = threading.Condition()
        self._queue: deque[object] = deque()
        self._writer: weakref.ref[Any] | None = None
        self._thread = 0

    def release_waits(self) -> None:
        """Ends every wait for an event."""
        with self._changed:
            self.releases += 1

    def count_releases(self) -> int:
        """``releases``, for other processes."""
        return self.releases

    def begin(self, begin: Callable[..., Any], write: bool) -> Any:
        """Begins a transaction. A write transaction first waits for its turn."""
        if not (write and self.takes_turns):
            return begin(write=write)
        place, thread = object(), threading.get_ident()
        with self._changed:
            self._queue.append(place)
            try:
                while self._queue[0] is not place or self._is_taken():
                    if self._thread == thread and self._is_taken():
                        raise UsageError(
                            "this thread has a transaction open on another connection, for which "
                            "this one would wait for ever; end that first"
                        )
                    self._changed.wait(_PATIENCE)
                transaction = begin(write=True)
                self._writer, self._thread = weakref.ref(transaction), thread
                return transaction
            finally:
                self._queue.remove(place)
                self._changed.notify_all()

    def ended(self) -> None:
        """Wakes the next writer after a transaction has ended."""
        if self.takes_turns:
            with self._changed:
                self._changed.notify_all()

    def _is_taken(self) -> bool:
        writer = None if self._writer is None else self._writer()
        return writer is not None and bool(writer.is_open)


class Elsewhere(Together):
    """For a database of another process. That process assigns the turns."""

    def __init__(self, shared: Any) -> None:
        super().__init__(takes_turns=False)
        self._shared = shared

    def release_waits(self) -> None:
        self._shared.call(0, "release_waits")

    def count_releases(self) -> int:
        count: int = self._shared.call(0, "count_releases")
        return count
