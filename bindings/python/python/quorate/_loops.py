"""Lets event loops await tickets, blocking calls, bells and changes of records.

::

    a task -- redeem(), next(), until_rung() --> a thread of the library --> the loop's descriptor
    a task -- call() --------------------------> Threads ------------------> call_soon_threadsafe

The loop's own executor is never used: it has few threads, and the rest of the program needs them.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import contextvars
import itertools
import math
import threading
import weakref
from collections import deque
from collections.abc import AsyncGenerator, Callable
from functools import partial
from typing import Any, ParamSpec, TypeVar

from . import _forks
from ._native import Bell, Change, Events, ReadyQueue, Ticket, forked, wait_for_connections

P = ParamSpec("P")
T = TypeVar("T")

#: How long an idle thread waits for the next call, seconds.
_REST = 10.0

#: A thrifty pool with a queue grows if its threads finish fewer calls each in so many seconds.
_PACE_CALLS = 10
_PACE_SECONDS = 0.02


class Threads:
    """Threads for blocking calls: one per call, at most ``most`` at a time. Without ``most`` no
    call is queued, so calls that wait for each other, as the nodes of a cluster do, cannot
    deadlock.

    A thrifty pool is for calls that are mostly short. It queues them for one thread, and starts
    another only in ``keep_pace``.
    """

    def __init__(self, most: int | None = None, *, is_thrifty: bool = False) -> None:
        _forks.notice()
        self._most = most
        self.is_thrifty = is_thrifty
        #: How many calls its threads have taken from the queue.
        self.taken = 0
        self._rest = _REST
        self.forget()
        _threads.add(self)

    def forget(self) -> None:
        """Resets the pool: a forked process has none of its threads."""
        self._changed = threading.Condition()
        self._waiting: deque[Callable[[], None]] = deque()
        self._count = self._idle = 0

    def run(self, work: Callable[[], None]) -> None:
        """Runs ``work`` in a thread, now or when a thread is free."""
        _forks.notice()
        with self._changed:
            self._waiting.append(work)
            if self._idle >= len(self._waiting):
                return self._changed.notify()
            if self._count == self._most or self.is_thrifty and self._count > 0:
                return None
            self._count += 1
        try:
            self._start_thread()
        except RuntimeError:
            with self._changed:
                if self._count == 0:
                    self._waiting.remove(work)
                    raise
        return None

    def keep_pace(self, taken_before: int) -> bool:
        """Starts a thread if the queue has moved too slowly. False once the queue is empty."""
        with self._changed:
            if not self._waiting:
                return False
            is_slow = self.taken - taken_before < _PACE_CALLS * self._count
            if not is_slow or self._idle > 0 or self._count == self._most:
                return True
            self._count += 1
        with contextlib.suppress(RuntimeError):  # the other threads go on
            self._start_thread()
        return True

    def _start_thread(self) -> None:
        """Starts a thread that is counted already."""
        try:
            threading.Thread(target=self._serve, name="quorate-call", daemon=True).start()
        except RuntimeError:  # the system's limit of threads
            with self._changed:
                self._count -= 1
            raise

    def _serve(self) -> None:
        wait_for_connections()
        while True:
            with self._changed:
                self._idle += 1
                self._changed.wait_for(lambda: self._waiting or not self._rest, self._rest)
                self._idle -= 1
                if not self._waiting:
                    self._count -= 1
                    return
                work = self._waiting.popleft()
                self.taken += 1
            work()
            del work  # release its references before this thread waits

    def retire(self) -> None:
        """From now on a thread ends as soon as it has nothing to do."""
        with self._changed:
            self._rest = 0.0
            self._changed.notify_all()

    def finish(self) -> None:
        """Waits until nothing is left to do."""
        with self._changed:
            while self._waiting or self._count > self._idle:
                self._changed.wait(0.01)


_threads: weakref.WeakSet[Threads] = weakref.WeakSet()


def _forked() -> None:
    for threads in _threads:
        threads.forget()


def _finish() -> None:
    """Delays the program's exit until all calls are done, as non-daemon threads would."""
    _forks.notice()
    for threads in list(_threads):
        threads.finish()


_forks.on_fork(_forked)
atexit.register(_finish)


class Loop:
    """The state that the tasks of one event loop share. ``here()`` returns it."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._depth = forked()
        self._ready = ReadyQueue()
        self._numbers = itertools.count()
        #: Tasks that wait for a ticket, a change or a bell, by their numbers.
        self._listening: dict[int, asyncio.Future[None]] = {}
        #: Unfinished calls, including those that no task awaits any more.
        self._underway: set[asyncio.Future[None]] = set()
        self._end: AsyncGenerator[None, None] | None = None
        #: The thrifty pools whose queues a timer watches.
        self._paced: set[Threads] = set()

    async def call(
        self, threads: Threads, work: Callable[P, T], *args: P.args, **named: P.kwargs
    ) -> T:
        """Runs ``work`` in a thread and returns its result. Cancelling does not stop it."""
        return await (await self._start(threads, partial(work, *args, **named)))

    async def leave(self, threads: Threads, work: Callable[[], object]) -> None:
        """Starts ``work`` in a thread and drops its outcome. This never suspends the task."""
        (await self._start(threads, work)).cancel()

    async def _start(self, threads: Threads, work: Callable[[], T]) -> asyncio.Future[T]:
        if self._end is None:
            self._end = self._until_the_end()
            await anext(self._end)
        answer: asyncio.Future[T] = self._loop.create_future()
        ended: asyncio.Future[None] = self._loop.create_future()
        bound = partial(contextvars.copy_context().run, work)

        def run() -> None:
            settle = partial(_settle, answer, ended, *_outcome(bound))
            with contextlib.suppress(RuntimeError):  # the loop is closed, so no task waits
                self._loop.call_soon_threadsafe(settle)

        self._underway.add(ended)
        ended.add_done_callback(self._underway.discard)
        try:
            threads.run(run)
        except RuntimeError:
            ended.cancel()
            raise
        if threads.is_thrifty and threads not in self._paced:
            self._watch_pace(threads)
        return answer

    def _watch_pace(self, threads: Threads) -> None:
        self._paced.add(threads)
        self._loop.call_later(_PACE_SECONDS, self._check_pace, threads, threads.taken)

    def _check_pace(self, threads: Threads, taken_before: int) -> None:
        self._paced.remove(threads)
        if threads.keep_pace(taken_before):
            self._watch_pace(threads)

    async def _until_the_end(self) -> AsyncGenerator[None, None]:
        """A loop that shuts down cleanly, as with ``asyncio.run``, closes its generators. This one
        makes it wait for unfinished calls, as it does for calls in its own executor."""
        try:
            yield
        finally:
            while self._underway:
                await asyncio.wait(self._underway)

    async def redeem(self, ticket: Ticket[T], seconds: float = math.inf) -> T:
        """The ticket's outcome. Asks when it is woken, and also after so many seconds."""
        number = next(self._numbers)
        while (outcome := ticket.poll(self._ready, number)) is None:
            await self._until_ready(number, seconds)
        return outcome

    async def next(self, events: Events) -> Change | None:
        """The next change, or None at the end of the feed. Cancelling loses no change."""
        number = next(self._numbers)
        while True:
            change = events.poll(self._ready, number)
            if change is not None or events.is_ended:
                return change
            await self._until_ready(number, math.inf)

    async def until_rung(self, bell: Bell, seconds: float) -> None:
        """As ``bell.wait``."""
        number = next(self._numbers)
        bell.wake_when_ready(self._ready, number)
        await self._until_ready(number, seconds)
        bell.take()

    async def _until_ready(self, number: int, seconds: float) -> None:
        descriptor = self._ready.fileno()
        if not self._listening:
            self._loop.add_reader(descriptor, self.ring)
        rung = self._listening[number] = self._loop.create_future()
        timer = self._loop.call_later(seconds, self._wake, number) if seconds < math.inf else None
        try:
            await rung
        finally:
            del self._listening[number]
            if timer is not None:
                timer.cancel()
            # A forked child shares the selector with its parent.
            if not self._listening and self._depth == forked():
                self._loop.remove_reader(descriptor)

    def ring(self) -> None:
        """Wakes the tasks that are ready."""
        for number in self._ready.drain():
            self._wake(number)

    def _wake(self, number: int) -> None:
        rung = self._listening.get(number)
        if rung is not None and not rung.done():
            rung.set_result(None)


class Unawaited:
    """The calls that go on although no task waits for them any more."""

    _ends = _forks.ProcessLocal(set[threading.Event])

    async def call(self, threads: Threads, work: Callable[[], T]) -> T:
        """As ``Loop.call``. It counts from the moment at which its task is cancelled."""
        end = threading.Event()
        try:
            return await here().call(threads, self._run, work, end)
        except asyncio.CancelledError:
            self._add(end)
            raise

    async def leave(self, threads: Threads, work: Callable[[], object]) -> None:
        """As ``Loop.leave``."""
        end = threading.Event()
        await here().leave(threads, partial(self._run, work, end))
        self._add(end)

    def ends(self) -> list[threading.Event]:
        """An event for each call that goes on now."""
        return [*self._ends]

    def _add(self, end: threading.Event) -> None:
        self._ends.add(end)
        if end.is_set():
            self._ends.discard(end)

    def _run(self, work: Callable[[], T], end: threading.Event) -> T:
        try:
            return work()
        finally:
            end.set()
            self._ends.discard(end)


def _outcome(work: Callable[[], Any]) -> tuple[Any, BaseException | None]:
    try:
        return work(), None
    except StopIteration as stop:  # it would end the awaiting coroutine
        error = RuntimeError(f"the call raised {stop!r}")
        error.__cause__ = stop
        return None, error
    except BaseException as error:
        return None, error


def _settle(
    answer: asyncio.Future[Any],
    ended: asyncio.Future[None],
    value: Any,
    error: BaseException | None,
) -> None:
    ended.set_result(None)
    if answer.done():  # it was cancelled
        return
    if error is None:
        answer.set_result(value)
    else:
        answer.set_exception(error)


class _Here(threading.local):
    #: The loop that ran last in this thread.
    loop: tuple[asyncio.AbstractEventLoop, Loop] | None = None


_here = _Here()


def here() -> Loop:
    """The shared state of the event loop that runs in this thread."""
    running = asyncio.get_running_loop()
    if _here.loop is None or _here.loop[0] is not running or _here.loop[1]._depth != forked():
        _here.loop = running, Loop(running)
    return _here.loop[1]
