"""The recipes as methods of a session, as kazoo's client has them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from .. import recipes
    from ._session import SessionBase


class Factories:
    """A base of sessions and clients. Each method imports late, as the recipes import those."""

    def Lock(
        self, path: str, identifier: object = None, extra_lock_patterns: Iterable[str] = ()
    ) -> recipes.Lock:
        """A fair, exclusive lock with a fencing token."""
        from ..recipes import Lock

        return Lock(cast("SessionBase", self), path, identifier, extra_lock_patterns)

    def ReadLock(
        self, path: str, identifier: object = None, extra_lock_patterns: Iterable[str] = ()
    ) -> recipes.ReadLock:
        """A lock that readers share."""
        from ..recipes import ReadLock

        return ReadLock(cast("SessionBase", self), path, identifier, extra_lock_patterns)

    def WriteLock(
        self, path: str, identifier: object = None, extra_lock_patterns: Iterable[str] = ()
    ) -> recipes.WriteLock:
        """A lock that excludes readers and other writers."""
        from ..recipes import WriteLock

        return WriteLock(cast("SessionBase", self), path, identifier, extra_lock_patterns)

    def Semaphore(
        self, path: str, identifier: object = None, max_leases: int = 1
    ) -> recipes.Semaphore:
        """A lock for at most ``max_leases`` holders."""
        from ..recipes import Semaphore

        return Semaphore(cast("SessionBase", self), path, identifier, max_leases)

    def Election(self, path: str, identifier: object = None) -> recipes.Election:
        """An election of one leader at a time."""
        from ..recipes import Election

        return Election(cast("SessionBase", self), path, identifier)

    def Barrier(self, path: str) -> recipes.Barrier:
        """A barrier that blocks while its znode exists."""
        from ..recipes import Barrier

        return Barrier(cast("SessionBase", self), path)

    def DoubleBarrier(
        self, path: str, num_clients: int, identifier: object = None
    ) -> recipes.DoubleBarrier:
        """A barrier that members enter together and leave together."""
        from ..recipes import DoubleBarrier

        return DoubleBarrier(cast("SessionBase", self), path, num_clients, identifier)

    def Party(self, path: str, identifier: object = None) -> recipes.Party:
        """A group of live members."""
        from ..recipes import Party

        return Party(cast("SessionBase", self), path, identifier)

    def ShallowParty(self, path: str, identifier: object = None) -> recipes.ShallowParty:
        """A group of live members that can be listed with one read."""
        from ..recipes import ShallowParty

        return ShallowParty(cast("SessionBase", self), path, identifier)

    def Counter(
        self, path: str, default: Any = 0, support_curator: bool = False
    ) -> recipes.Counter:
        """A shared number."""
        from ..recipes import Counter

        return Counter(cast("SessionBase", self), path, default, support_curator)

    def Queue(self, path: str) -> recipes.Queue:
        """A queue that gives each entry to at most one consumer."""
        from ..recipes import Queue

        return Queue(cast("SessionBase", self), path)

    def LockingQueue(self, path: str) -> recipes.LockingQueue:
        """A queue whose entries stay until a consumer has finished them."""
        from ..recipes import LockingQueue

        return LockingQueue(cast("SessionBase", self), path)

    def DataWatch(self, path: str, func: Callable[..., object] | None = None) -> recipes.DataWatch:
        """Calls a function with each new value of a znode."""
        from ..recipes import DataWatch

        return DataWatch(cast("SessionBase", self), path, func)

    def ChildrenWatch(
        self,
        path: str,
        func: Callable[..., object] | None = None,
        allow_session_lost: bool = True,
        send_event: bool = False,
    ) -> recipes.ChildrenWatch:
        """Calls a function with each new list of a znode's children."""
        from ..recipes import ChildrenWatch

        return ChildrenWatch(cast("SessionBase", self), path, func, allow_session_lost, send_event)

    def TreeCache(self, path: str) -> recipes.TreeCache:
        """A copy of a subtree in memory."""
        from ..recipes import TreeCache

        return TreeCache(cast("SessionBase", self), path)
