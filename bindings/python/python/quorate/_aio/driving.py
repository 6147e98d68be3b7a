"""Runs the blocking calls and the steps of one session's recipes for an event loop."""

from __future__ import annotations

import asyncio
import math
import threading
from collections.abc import Callable, Coroutine
from functools import partial, wraps
from time import monotonic
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar, cast

from .._loops import Threads, Unawaited, here
from ..recipes._steps import Pause, Steps, task
from ..zookeeper import ConnectionLoss

B = TypeVar("B")
P = ParamSpec("P")
T = TypeVar("T")

#: How many requests of one session run at once, and as many steps.
_THREADS = 16

#: The seconds beyond a recipe's timeout in which its steps may still end by themselves.
_GRACE = 1.0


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
        """Unlike the others it does not block. No further step begins."""
        self._is_abandoned = True

    def withdraw(self) -> None:
        with self._lock:
            if self.results and self._undo is not None:
                self._undo(self.results[0])
            elif self._steps is not None:
                self._steps.close()


class Driver:
    """Steps have their own threads, because plain requests keep theirs during a suspension.

    What a cancelled task leaves behind goes on, and later work of the session waits for it. So a
    task finds a lock as its cancelled call has left it, and its write comes before the release.
    """

    def __init__(self) -> None:
        self._requests, self._steps = Threads(_THREADS), Threads(_THREADS)
        self._left = Unawaited()
        #: When a request last failed to reach the cluster, and for how many seconds it had tried.
        self._failure = (-math.inf, 0.0)

    async def call(self, work: Callable[[], T]) -> T:
        request = _for_this_task(partial(self._request, monotonic(), work), self._left.ends())
        return await self._left.call(self._requests, request)

    async def step(self, work: Callable[[], T]) -> T:
        step = _for_this_task(work, self._left.ends())
        return await self._left.call(self._steps, step)

    async def leave(self, work: Callable[[], object]) -> None:
        """Starts a step, and does not wait for it."""
        await self._left.leave(self._steps, _for_this_task(work, self._left.ends()))

    async def finish(
        self,
        begin: Callable[[], Steps[T]],
        undo: Callable[[T], object] | None = None,
        timeout: float | None = None,
        late: Callable[[], T] | None = None,
    ) -> T:
        """``undo`` gets the result of a call that was cancelled too late. ``late`` gives the result
        if the steps are held up beyond their own ``timeout``."""
        run = _Run(begin, undo)
        limit = asyncio.timeout(timeout + _GRACE if timeout and timeout > 0 else None)
        try:
            async with limit:
                while pause := await self.step(run.step):
                    await here().until_rung(pause.bell, pause.seconds)
        except GeneratorExit:
            raise  # the task is collected, and its steps with it
        except BaseException as error:
            run.abandon()
            await self.leave(run.withdraw)
            if late and limit.expired() and isinstance(error, TimeoutError):
                return late()
            raise
        return run.results[0]

    def _request(self, asked: float, work: Callable[[], T]) -> T:
        """A request that has stood in line about as long as another has just tried fails too."""
        began, (failed, tried) = monotonic(), self._failure
        if asked < failed and began - failed < _GRACE and began - asked >= 0.9 * tried:
            raise ConnectionLoss(
                "nothing was changed: the cluster was not reached in time. Retry when it is back"
            )
        try:
            return work()
        except ConnectionLoss:
            self._failure = monotonic(), monotonic() - began
            raise


def _for_this_task(work: Callable[[], T], earlier: list[threading.Event]) -> Callable[[], T]:
    current = asyncio.current_task()

    def run() -> T:
        task.set(current)  # in the call's copy of the context
        for end in earlier:
            end.wait()
        return work()

    return run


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
