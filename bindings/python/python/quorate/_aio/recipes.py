"""The recipes for asyncio. Their logic is that of ``quorate.recipes``."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, NoReturn, Self, TypeVar

from .. import recipes
from .._native import Transaction
from ..recipes._holders import warn_of_loss
from ..recipes._steps import Steps
from .driving import Awaited, Driver, awaited

H = TypeVar("H", bound=recipes.Lock | recipes.Semaphore)
T = TypeVar("T")


async def _take(
    recipe: Awaited[recipes.Semaphore] | Awaited[recipes.LockingQueue],
    begin: Callable[[], Steps[T]],
    timeout: float | None,
    late: Callable[[], T],
) -> T:
    """A cancelled call gives back what it has taken, but not what the object held before."""
    blocking = recipe.blocking
    before = blocking.fence
    return await recipe._driver.finish(
        begin,
        lambda got: got not in (None, False) and blocking.fence != before and blocking.release(),
        timeout,
        late,
    )


class _Holder(Awaited[H]):
    is_held = awaited(recipes.Lock.is_held)

    @property
    def is_acquired(self) -> bool:
        """True from ``acquire`` until ``release``, while no other contender can have taken over."""
        return self.blocking.is_acquired

    @property
    def fence(self) -> recipes.Fence | None:
        """The holder's znode and token."""
        return self.blocking.fence

    @property
    def token(self) -> int | None:
        """The fencing token."""
        return self.blocking.token

    def check(self, tx: Transaction) -> None:
        """Lets the serializable transaction ``tx`` commit only while this object is the holder."""
        self.blocking.check(tx)

    def cancel(self) -> None:
        """Makes a waiting ``acquire`` raise ``quorate.recipes.CancelledError``."""
        self.blocking.cancel()

    async def release(self) -> bool:
        """Releases the lock, even if the task is cancelled. False if it was not held."""
        return await self._driver.step(self.blocking.release)

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until the holder must stop its work. False after ``timeout`` seconds."""
        return await self._driver.finish(lambda: self.blocking._wait_lost(timeout))

    async def __aexit__(self, kind: object = None, *_: object) -> None:
        if await self._end_block(kind) and kind is None:
            warn_of_loss(self.blocking.path)

    async def _end_block(self, kind: object) -> bool:
        """A cancelled task does not wait for the release."""
        if kind is not asyncio.CancelledError:
            return await self._driver.step(self.blocking._end_block)
        await self._driver.leave(self.blocking._end_block)
        return False

    def _time_out(self, timeout: float | None) -> NoReturn:
        raise self.blocking._timed_out(timeout)


class Lock(_Holder[recipes.Lock]):
    """A ``Lock``, ``ReadLock`` or ``WriteLock`` for ``async with``. Tasks may share the object."""

    contenders = awaited(recipes.Lock.contenders)

    async def acquire(
        self, blocking: bool = True, timeout: float | None = None, ephemeral: bool = True
    ) -> bool:
        """As ``quorate.recipes.Lock.acquire``. A cancelled task withdraws its request."""
        return await self._driver.finish(
            lambda: self.blocking._acquire(blocking, timeout, ephemeral),
            lambda is_held: is_held and self.blocking.release(),
            timeout if blocking else None,
            lambda: self._time_out(timeout),
        )

    async def __aenter__(self) -> Self:
        await self.acquire()
        return self


class Semaphore(_Holder[recipes.Semaphore]):
    """As ``quorate.recipes.Semaphore``, for ``async with``. Each task needs its own object."""

    lease_holders = awaited(recipes.Semaphore.lease_holders)

    async def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """As ``quorate.recipes.Semaphore.acquire``. A cancelled task withdraws its request."""
        self.blocking.cancelled = False
        return await _take(
            self,
            lambda: self.blocking._acquire(blocking, timeout),
            timeout if blocking else None,
            lambda: self._time_out(timeout),
        )

    async def __aenter__(self) -> Self:
        await self.acquire()
        return self


class Election(Awaited[recipes.Election]):
    """As ``quorate.recipes.Election``, for an ``async`` function."""

    contenders = awaited(recipes.Election.contenders)

    @property
    def lock(self) -> Lock:
        """The lock that the leader holds."""
        return Lock(self.blocking.lock, self._driver)

    async def run(self, func: Callable[..., Awaitable[object]], *args: Any, **kwargs: Any) -> None:
        """Waits to be elected, awaits ``func`` and resigns. After ``cancel`` it just returns."""
        try:
            await self.lock.acquire()
        except recipes.CancelledError:
            return
        try:
            await func(*args, **kwargs)
        except BaseException as error:
            await self.lock._end_block(type(error))
            raise
        if await self.lock._end_block(None):
            warn_of_loss(self.blocking.lock.path)

    def cancel(self) -> None:
        """Cancels the waiting ``run``, or else the next one. A leader's function continues."""
        self.blocking.cancel()


class Barrier(Awaited[recipes.Barrier]):
    """As ``quorate.recipes.Barrier``."""

    create = awaited(recipes.Barrier.create)
    remove = awaited(recipes.Barrier.remove)

    async def wait(self, timeout: float | None = None) -> bool:
        """Waits until the barrier is removed. False after ``timeout`` seconds."""
        return await self._driver.finish(lambda: self.blocking._wait(timeout), None, timeout, bool)


class DoubleBarrier(Awaited[recipes.DoubleBarrier]):
    """As ``quorate.recipes.DoubleBarrier``. A member whose task is cancelled withdraws."""

    @property
    def participating(self) -> bool:
        """True from a successful ``enter`` until ``leave`` or a loss."""
        return self.blocking.participating

    async def enter(self, timeout: float | None = None) -> bool:
        """Waits until all members have entered. False after ``timeout`` seconds."""
        return await self._driver.finish(
            lambda: self.blocking._join(timeout), lambda _: self.blocking._withdraw(), timeout, bool
        )

    async def leave(self, timeout: float | None = None) -> bool:
        """Waits until all members have left. False after ``timeout`` seconds."""
        try:
            return await self._driver.finish(
                lambda: self.blocking._leave(timeout), None, timeout, bool
            )
        except asyncio.CancelledError:  # perhaps before the first step
            await self._driver.leave(self.blocking._withdraw)
            raise


class Party(Awaited[recipes.Party | recipes.ShallowParty]):
    """As ``quorate.recipes.Party`` or ``ShallowParty``."""

    join = awaited(recipes.Party.join)
    leave = awaited(recipes.Party.leave)

    @property
    def participating(self) -> bool:
        """True from ``join`` until ``leave`` or a loss."""
        return self.blocking.participating

    async def members(self) -> list[str]:
        """The identifiers of the members."""
        return await self._driver.call(lambda: list(iter(self.blocking)))


class Counter(Awaited[recipes.Counter]):
    """As ``quorate.recipes.Counter``."""

    add = awaited(recipes.Counter.add)

    async def value(self) -> Any:
        """The value as the session's node knows it."""
        return await self._driver.call(lambda: self.blocking.value)


class Queue(Awaited[recipes.Queue]):
    """As ``quorate.recipes.Queue``."""

    put = awaited(recipes.Queue.put)
    size = awaited(recipes.Queue.__len__)

    def __init__(self, blocking: recipes.Queue, driver: Driver) -> None:
        super().__init__(blocking, driver)
        self._removed = deque[bytes | recipes.EntryInDoubtError]()

    async def get(self) -> bytes | None:
        """Removes the first entry and returns its value, or None if the queue is empty. If a
        cancelled call has already removed an entry, this object's next call returns it."""
        found = await self._driver.finish(self._remove, self._keep)
        if isinstance(found, recipes.EntryInDoubtError):
            raise found
        return found

    async def _remove(self) -> bytes | recipes.EntryInDoubtError | None:
        with contextlib.suppress(IndexError):
            return self._removed.popleft()
        try:
            return self.blocking.get()
        except recipes.EntryInDoubtError as doubt:
            return doubt

    def _keep(self, found: bytes | recipes.EntryInDoubtError | None) -> None:
        if found is not None:
            self._removed.append(found)


class LockingQueue(Awaited[recipes.LockingQueue]):
    """As ``quorate.recipes.LockingQueue``. Each consumer needs its own object."""

    put = awaited(recipes.LockingQueue.put)
    put_all = awaited(recipes.LockingQueue.put_all)
    size = awaited(recipes.LockingQueue.__len__)
    holds_lock = awaited(recipes.LockingQueue.holds_lock)
    consume = awaited(recipes.LockingQueue.consume)
    release = awaited(recipes.LockingQueue.release)

    @property
    def fence(self) -> recipes.Fence | None:
        """The lock of the entry, for ``tx.tree.check_fence(*fence)``."""
        return self.blocking.fence

    async def get(self, timeout: float | None = None) -> bytes | None:
        """Waits for a free entry, locks it and returns its value. None after ``timeout`` seconds.
        A cancelled task locks nothing."""
        return await _take(self, lambda: self.blocking._get(timeout), timeout, lambda: None)
