"""Lasting watches as iterators, and the thread that runs a session's callbacks."""

from __future__ import annotations

import itertools
import logging
import threading
from collections.abc import Callable, Hashable
from typing import Any, NamedTuple

from .. import _native
from ._errors import NoWatcherError, ZookeeperError
from ._values import EventType, WatchedEvent

_log = logging.getLogger("quorate")
_TYPES = list(EventType)


def event_of(item: tuple[int, str, int]) -> WatchedEvent:
    kind, path, zxid = item
    return WatchedEvent(_TYPES[kind], path, zxid)


class Watch:
    """The events of ``Session.watch``: an iterator that waits, until ``close()``.

    After its last event it may raise ``SessionExpiredError``, ``WatchLaggedError`` or
    ``TooOldError``.
    """

    def __init__(self, native: _native.Watch, session: object) -> None:
        self._native = native
        self._session = session  # a session that is collected would end the watch

    def next(self, timeout: float | None = None) -> WatchedEvent | None:
        """The next event; None after ``timeout`` seconds, or if the watch is closed."""
        try:
            item = self._native.next(timeout)
        except NoWatcherError:
            return None
        return None if item is None else event_of(item)

    def close(self) -> None:
        """Removes the watch. Any thread may call this."""
        self._native.cancel()

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> WatchedEvent:
        event = self.next()
        if event is None:
            raise StopIteration
        return event

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _Entry(NamedTuple):
    key: Hashable
    watch: _native.Watch
    #: Takes an item, or None if the watch ends with an error.
    call: Callable[[Any], object]
    once: bool
    #: Must not be collected while the watch lasts.
    owner: object


class Callbacks:
    """Runs callbacks one at a time. Its thread exists while a callback is registered."""

    def __init__(self) -> None:
        self._ready = _native.ReadyQueue()
        self._lock = threading.RLock()
        self._numbers = itertools.count()
        self._entries: dict[int, _Entry] = {}
        self._newest: dict[Hashable, _native.Watch] = {}
        self._is_running = False

    def add(
        self,
        key: Hashable,
        watch: _native.Watch,
        call: Callable[[Any], object],
        owner: object,
        *,
        once: bool,
    ) -> None:
        """Does nothing if a watch with this key will report the next change anyway."""
        with self._lock:
            known = self._newest.get(key)
            if known is not None and not (once and known.is_ready()):
                return
            number = next(self._numbers)
            self._entries[number] = _Entry(key, watch, call, once, owner)
            self._newest[key] = watch
            watch.wake_when_ready(self._ready, number)
            if not self._is_running:
                threading.Thread(target=self._run, name="quorate-watches", daemon=True).start()
                self._is_running = True

    def remove(self, key: Hashable) -> None:
        with self._lock:
            if watch := self._newest.pop(key, None):
                watch.cancel()

    def _run(self) -> None:
        while True:
            for number in self._ready.wait():
                self._serve(number)
            with self._lock:
                if not self._entries:
                    self._is_running = False
                    return

    def _serve(self, number: int) -> None:
        key, watch, call, once, _owner = self._entries[number]
        try:
            item = watch.next(0)
        except ZookeeperError:
            item = None
        with self._lock:
            is_newest = self._newest.get(key) is watch
            if once or item is None:
                del self._entries[number]
                if is_newest:
                    del self._newest[key]
            else:
                watch.wake_when_ready(self._ready, number)
        try:
            if once or is_newest:
                call(item)
        except BaseException:  # the other callbacks must go on, also after a `sys.exit()`
            _log.exception("a session callback raised an exception")
