"""Locks, elections, barriers, queues and watches on a session, with kazoo's names and znodes.

>>> import quorate
>>> schema = "declare database shop; class Order { string item; };"
>>> with quorate.open("shop", schema, coordination=True) as db, db.session() as session:
...     with session.Lock("/locks/orders", "ann") as lock:
...         lock.contenders()
['ann']

Each class is also a method of the session.
"""

from __future__ import annotations

from ..zookeeper import CancelledError, LockTimeout
from ._barriers import Barrier, DoubleBarrier
from ._cache import NodeData, TreeCache, TreeEvent
from ._claims import Fence
from ._counter import Counter
from ._locks import Election, Lock, ReadLock, WriteLock
from ._parties import Party, ShallowParty
from ._queues import EntryInDoubtError, LockingQueue, Queue
from ._semaphore import Semaphore
from ._watchers import ChildrenWatch, DataWatch

__all__ = [
    "Barrier",
    "CancelledError",
    "ChildrenWatch",
    "Counter",
    "DataWatch",
    "DoubleBarrier",
    "Election",
    "EntryInDoubtError",
    "Fence",
    "Lock",
    "LockTimeout",
    "LockingQueue",
    "NodeData",
    "Party",
    "Queue",
    "ReadLock",
    "Semaphore",
    "ShallowParty",
    "TreeCache",
    "TreeEvent",
    "WriteLock",
]
