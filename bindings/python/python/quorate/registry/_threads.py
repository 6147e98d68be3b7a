"""Background work and callbacks that go on in a forked child.

A fork copies locks as they are, and no threads. So each process has its own locks and queues here.
"""

from __future__ import annotations

import heapq
import itertools
import logging
import os
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Generic, TypeVar

from .._forks import ProcessLocal
from .._functions import finished, plain

T = TypeVar("T")
Task = Callable[[], object]

log = logging.getLogger("quorate.registry")

#: A worker's thread ends after this long without a task.
_IDLE_SECONDS = 1.0


class Worker:
    """Runs tasks one at a time. A task that waits already is not queued again."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._changed = threading.Condition()
        self._numbers = itertools.count()
        self._heap: list[tuple[float, int, Task]] = []
        self._due: dict[Task, float] = {}
        self._is_running = False

    def submit(self, task: Task, delay_seconds: float = 0) -> None:
        due = time.monotonic() + delay_seconds
        with self._changed:
            if task not in self._due or due < self._due[task]:
                self._due[task] = due
                heapq.heappush(self._heap, (due, next(self._numbers), task))
                self._changed.notify()
            if not self._is_running:
                with suppress(RuntimeError):  # the interpreter ends, or the next task tries again
                    threading.Thread(target=self._run, name=self._name, daemon=True).start()
                    self._is_running = True

    def _run(self) -> None:
        while task := self._next():
            try:
                task()
            except BaseException:  # the other tasks must go on
                log.exception("a registry task raised an exception")

    def _next(self) -> Task | None:
        with self._changed:
            while self._changed.wait_for(lambda: self._heap, _IDLE_SECONDS):
                due, _, task = self._heap[0]
                if self._due.get(task) != due:
                    heapq.heappop(self._heap)
                elif (left := due - time.monotonic()) > 0:
                    self._changed.wait(left)
                else:
                    del self._due[task]
                    return task
            self._is_running = False
            return None


class _Subscriber(Generic[T]):
    def __init__(self, callback: Callable[[Any], object], told: T, backlog: int) -> None:
        self.callback = callback
        self.told = told
        self.waiting: deque[T] = deque(maxlen=backlog)
        #: The process in which a thread runs the callback now.
        self.busy_in: int | None = os.getpid()


class Broadcast(Generic[T]):
    """A value, and callbacks that hear of its changes in the thread of ``worker``.

    Each callback gets the values in order and never runs twice at once. A slow one gets only the
    newest ``backlog`` values. No lock is held during a callback, so it may use the registry.
    """

    _lock = ProcessLocal(threading.RLock)  # a signal handler may stop the registry

    def __init__(
        self, value: T, show: Callable[[T], object], worker: Callable[[], Worker], backlog: int
    ) -> None:
        self.value = value
        self._show = show
        self._worker = worker
        self._backlog = backlog
        self._subscribers: tuple[_Subscriber[T], ...] = ()

    def subscribe(self, callback: Callable[[Any], object]) -> None:
        """Calls a new callback at once, in this thread. Its exception reaches the caller."""
        if not callable(callback):
            raise TypeError(f"callback must be callable, not {type(callback).__name__}")
        plain(callback, "the callback")
        with self._lock:
            if any(known.callback == callback for known in self._subscribers):
                return
            subscriber = _Subscriber(callback, self.value, self._backlog)
            self._subscribers += (subscriber,)
        try:
            finished(callback(self._show(subscriber.told)), "the callback")
        finally:
            self._leave(subscriber)

    def publish(self, value: T, *, is_delivered_by_caller: bool = False) -> None:
        """Queues a value for the callbacks, unless it is the present one."""
        with self._lock:
            if value == self.value:
                return
            self.value = value
            for subscriber in self._subscribers:
                subscriber.waiting.append(value)
        if self._subscribers and not is_delivered_by_caller:
            self._worker().submit(self.deliver)

    def deliver(self) -> None:
        """Runs the callbacks in this thread. Values that come meanwhile wait for another turn, so
        that a busy path cannot starve the others."""
        for subscriber in self._subscribers:
            with self._lock:
                if subscriber.busy_in == os.getpid():
                    continue
                subscriber.busy_in = os.getpid()
                values = list(subscriber.waiting)
                subscriber.waiting.clear()
            try:
                for value in values:
                    self._tell(subscriber, value)
            finally:
                self._leave(subscriber)

    def _tell(self, subscriber: _Subscriber[T], value: T) -> None:
        if value != subscriber.told:
            subscriber.told = value
            try:
                subscriber.callback(self._show(value))
            except (Exception, SystemExit):
                log.exception("a registry callback raised an exception and remains registered")

    def _leave(self, subscriber: _Subscriber[T]) -> None:
        with self._lock:
            subscriber.busy_in = None
            is_behind = bool(subscriber.waiting)
        if is_behind:
            self._worker().submit(self.deliver)
