"""Sessions and their watches for asyncio."""

from __future__ import annotations

import math
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

from .. import zookeeper
from .._errors import ParameterError
from .._loops import here
from .._native import Bell
from ..recipes import TreeCache
from ..zookeeper import NoWatcherError, SessionBase, State, TransactionRequest, WatchedEvent
from ..zookeeper._watches import event_of
from . import recipes
from .driving import Awaited, Driver, awaited

P = ParamSpec("P")
R = TypeVar("R")

#: A method whose result depends on ``include_data``.
_Overloaded = Callable[..., Coroutine[Any, Any, Any]]


def _recipe(
    factory: Callable[Concatenate[Any, P], object], kind: Callable[[Any, Driver], R]
) -> Callable[Concatenate[Any, P], R]:
    def make(self: Session, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return kind(factory(self.blocking, *args, **kwargs), self._driver)

    make.__doc__ = factory.__doc__
    return make


class Watch:
    """The events of ``Session.watch``, for ``async for``. Cancelling a wait loses no event."""

    def __init__(self, blocking: zookeeper.Watch) -> None:
        self.blocking = blocking

    async def next(self, timeout: float | None = None) -> WatchedEvent | None:
        """The next event; None after ``timeout`` seconds, or if the watch is closed."""
        if timeout is not None and not timeout >= 0:
            raise ParameterError(f"timeout must be 0 or more seconds, or None, not {timeout}")
        native, bell = self.blocking._native, Bell()
        end = math.inf if timeout is None else time.monotonic() + timeout
        while True:
            # Also with an event at hand, so that a busy watch leaves other tasks their turns.
            native.ring_when_ready(bell)
            await here().until_rung(bell, end - time.monotonic())
            try:
                if (item := native.next(0)) is not None:
                    return event_of(item)
            except NoWatcherError:
                return None
            if time.monotonic() >= end:
                return None

    def close(self) -> None:
        """Removes the watch."""
        self.blocking.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> WatchedEvent:
        if (event := await self.next()) is None:
            raise StopAsyncIteration
        return event

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Session(Awaited[SessionBase]):
    """The asyncio form of a ``Session`` or ``Client`` of ``quorate.zookeeper``, which is available
    as ``blocking``. Its methods and recipes take the same arguments.

    A task that waits for a lock, a barrier, an entry or an event needs no thread. Requests share a
    few threads, and continue if their task is cancelled. Functions that are passed as watches or
    listeners run in the session's thread, and not in the event loop.
    """

    def __init__(self, blocking: SessionBase) -> None:
        if not isinstance(blocking, SessionBase):
            kind = type(blocking).__name__
            raise TypeError(f"expected the result of `await db.session()` or a Client, not {kind}")
        super().__init__(blocking, Driver())

    create: _Overloaded = awaited(SessionBase.create)
    ensure_path = awaited(SessionBase.ensure_path)
    get = awaited(SessionBase.get)
    exists = awaited(SessionBase.exists)
    get_children: _Overloaded = awaited(SessionBase.get_children)
    set = awaited(SessionBase.set)
    delete = awaited(SessionBase.delete)
    get_acls = awaited(SessionBase.get_acls)
    set_acls = awaited(SessionBase.set_acls)
    subtree = awaited(SessionBase.subtree)
    sync = awaited(SessionBase.sync)
    add_auth = awaited(zookeeper.Session.add_auth)

    Lock = _recipe(SessionBase.Lock, recipes.Lock)
    ReadLock = _recipe(SessionBase.ReadLock, recipes.Lock)
    WriteLock = _recipe(SessionBase.WriteLock, recipes.Lock)
    Semaphore = _recipe(SessionBase.Semaphore, recipes.Semaphore)
    Election = _recipe(SessionBase.Election, recipes.Election)
    Barrier = _recipe(SessionBase.Barrier, recipes.Barrier)
    DoubleBarrier = _recipe(SessionBase.DoubleBarrier, recipes.DoubleBarrier)
    Party = _recipe(SessionBase.Party, recipes.Party)
    ShallowParty = _recipe(SessionBase.ShallowParty, recipes.Party)
    Counter = _recipe(SessionBase.Counter, recipes.Counter)
    Queue = _recipe(SessionBase.Queue, recipes.Queue)
    LockingQueue = _recipe(SessionBase.LockingQueue, recipes.LockingQueue)
    DataWatch = awaited(SessionBase.DataWatch)
    ChildrenWatch = awaited(SessionBase.ChildrenWatch)

    @property
    def id(self) -> int:
        """The ``ephemeralOwner`` of its ephemeral znodes."""
        return self.blocking.id

    @property
    def state(self) -> State:
        """The session's current state."""
        return self.blocking.state

    async def watch(self, path: str, *, recursive: bool = False, since: int | None = None) -> Watch:
        """Every change of a znode, once and in order, from now on or after the zxid ``since``."""
        watch = self.blocking.watch
        return Watch(await self._driver.call(lambda: watch(path, recursive=recursive, since=since)))

    async def TreeCache(self, path: str) -> TreeCache:
        """A started copy of a subtree. Its reads do not wait."""
        cache = self.blocking.TreeCache(path)

        async def start() -> None:
            cache.start()

        await self._driver.finish(start, lambda _: cache.close())
        return cache

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[TransactionRequest]:
        """Collects operations, and commits them at the end of the ``async with`` block."""
        multi = self.blocking.transaction()
        yield multi
        await self._driver.call(lambda: multi.__exit__(None))

    async def commit(self, multi: TransactionRequest) -> list[str | zookeeper.ZnodeStat | bool]:
        """Commits before the end of the block, and returns the results."""
        return await self._driver.call(multi.commit)

    async def close(self) -> bool:
        """Ends the session and its ephemeral znodes. False if the cluster was not reached."""
        return await self._driver.step(self.blocking.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
