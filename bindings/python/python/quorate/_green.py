"""Lets a greenlet wait for a bell, once gevent or eventlet has patched Python's threads.

All sleepers of a hub share one descriptor, which one more greenlet reads while any of them sleeps.
"""

from __future__ import annotations

import _thread
import itertools
import threading
from collections.abc import Callable
from functools import partial
from importlib import import_module
from typing import Any, Generic, TypeVar

from . import _native

T = TypeVar("T")

#: Keeps a timeout within the range of the hubs' timers.
_SECONDS_MAX = 86_400.0


def library() -> str:
    """The package whose threads the program uses now: "gevent", "eventlet" or another."""
    return _thread.get_ident.__module__.partition(".")[0]


class Patchable(Generic[T]):
    """A lock that is made anew after monkey patching. One from before, as at an import, does not
    tell greenlets apart, and would block them all."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._made: dict[object, T] = {}

    def __call__(self) -> T:
        kind = threading.get_ident
        return self._made.get(kind) or self._made.setdefault(kind, self._make())


class Hub:
    """The sleepers of one thread in one process."""

    def __init__(self, name: str) -> None:
        self.depth = _native.forked()
        self._ready = _native.ReadyQueue()
        self._descriptor = self._ready.fileno()
        self._numbers = itertools.count()
        self._sleepers: dict[int, Any] = {}
        self._is_read = False
        package = import_module(name)
        self.current = package.getcurrent
        if name == "gevent":
            self._spawn = package.spawn_raw
            self._semaphore = import_module("gevent.lock").Semaphore
            self._until_readable = import_module("gevent.socket").wait_read
        else:
            self._spawn, self._semaphore = package.spawn_n, package.Semaphore
            self._until_readable = partial(package.hubs.trampoline, read=True)

    def wait(self, bell: _native.Bell, seconds: float | None) -> None:
        """Sleeps until the bell has rung, for at most so long. It may return earlier."""
        number = next(self._numbers)
        rung = self._sleepers[number] = self._semaphore(0)
        try:
            bell.wake_when_ready(self._ready, number)
            if not self._is_read:
                self._spawn(self._read)
                self._is_read = True
            rung.acquire(timeout=seconds and min(seconds, _SECONDS_MAX))
            if self.depth != _native.forked():
                self._semaphore(
                    0
                ).acquire()  # a fork copies greenlets, but the work is the parent's
        finally:
            if self._sleepers.pop(number, None) is not None and not self._sleepers:
                self._dismiss_reader()

    def _dismiss_reader(self) -> None:
        if self.depth == _native.forked():
            bell = _native.Bell()
            bell.wake_when_ready(self._ready, next(self._numbers))
            bell.ring()

    def _read(self) -> None:
        try:
            while self._sleepers:
                self._until_readable(self._descriptor)
                if self.depth != _native.forked():
                    return
                for number in self._ready.drain():
                    self._wake(number)
        except BaseException:
            # A signal's handler may raise in any greenlet. The sleepers look again for themselves.
            for number in list(self._sleepers):
                self._wake(number)
            raise
        finally:
            self._is_read = False

    def _wake(self, number: int) -> None:
        if (rung := self._sleepers.get(number)) is not None:
            rung.release()
            del self._sleepers[number]


def hub() -> Hub | None:
    """The caller's hub. None in the event loop's own greenlet, which cannot sleep."""
    name = library()
    if name == "gevent":
        theirs = loop = import_module("gevent").get_hub()
    elif name == "eventlet":
        theirs = import_module("eventlet.hubs").get_hub()
        loop = theirs.greenlet
    else:
        return None
    ours: Hub | None = getattr(theirs, "_quorate", None)
    if ours is None or ours.depth != _native.forked():
        ours = theirs._quorate = Hub(name)
    return None if ours.current() is loop else ours
