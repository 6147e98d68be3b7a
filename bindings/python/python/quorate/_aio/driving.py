"""Runs the blocking calls and the steps of one session's recipes for an event loop."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar, cast

from .._loops import Threads, here
from ..recipes._steps import Pause, Steps, task

B = TypeVar("B")
P = ParamSpec("P")
T = TypeVar("T")

#: How many requests of one session run at once, and as many steps.
_THREADS = 16


class _Run(Generic[T]):
    """One call of a recipe. Its methods block."""

    def __init__(self, begin: Callable[[], Steps[T]], undo: Callable[[T], object] | None) -> None:
        self._begin, self._undo = begin, undo
        self._lock = threading.Lock()
        self._steps: Steps[T] | None = None
        self._is_abandoned = False
        self.results: list[T] = []

    def step(self) -> Pause | None:
        with self._lock:
            if self._is_abandoned:
                return None
            self._steps = self._steps or self._begin()
            try:
                return cast(Pause, self._steps.send(None))
            except StopIteration as end:
                self.results.append(end.value)
                return None

    def abandon(self) -> None:
        with self._lock:
            self._is_abandoned = True
            if self.results and self._undo is not None:
                self._undo(self.results[0])
            elif self._steps is not None:
                self._steps.close()


class Driver:
    """Steps have their own threads, because plain requests keep theirs during a suspension."""

    def __init__(self) -> None:
        self._requests, self._steps = Threads(_THREADS), Threads(_THREADS)

    async def call(self, work: Callable[[], T]) -> T:
        return await _for_this_task(self._requests, work)

    async def step(self, work: Callable[[], T]) -> T:
        return await _for_this_task(self._steps, work)

    async def finish(
        self, begin: Callable[[], Steps[T]], undo: Callable[[T], object] | None = None
    ) -> T:
        """``undo`` gets the result of a call that was cancelled too late."""
        run = _Run(begin, undo)
        try:
            while pause := await self.step(run.step):
                await here().until_rung(pause.bell, pause.seconds)
        except GeneratorExit:
            raise  # the task is collected, and its steps with it
        except BaseException:
            await self.step(run.abandon)
            raise
        return run.results[0]


async def _for_this_task(threads: Threads, work: Callable[[], T]) -> T:
    current = asyncio.current_task()

    def run() -> T:
        task.set(current)  # in the call's copy of the context
        return work()

    return await here().call(threads, run)


class Awaited(Generic[B]):
    """The asyncio form of ``blocking``."""

    def __init__(self, blocking: B, driver: Driver) -> None:
        self.blocking = blocking
        self._driver = driver


def awaited(
    method: Callable[Concatenate[Any, P], T],
) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    """The asyncio form of a method that makes requests, and waits for no other client."""

    @wraps(method, updated=())
    async def call(self: Awaited[Any], /, *args: P.args, **kwargs: P.kwargs) -> T:
        bound: Callable[P, T] = getattr(self.blocking, method.__name__)
        return await self._driver.call(lambda: bound(*args, **kwargs))

    return call
