"""A service registry with the interface of nd_service_registry 1.1.0.

>>> import quorate
>>> schema = "declare database shop; class Order { string item; };"
>>> with quorate.open("shop", schema, coordination=True) as db, KazooServiceRegistry(db) as nd:
...     nd.set_node("/services/ssh/server1:22", data={"zone": "a"})
...     nd.get("/services/ssh")["children"]
True
['server1:22']
"""

from __future__ import annotations

from . import exceptions, funcs, lock, registration, shims, version, watcher
from ._children import Children
from ._interface import nd_service_registry
from ._registry import SERVER, TIMEOUT, KazooServiceRegistry
from .exceptions import NoConnection, ReadOnly, ServiceRegistryException
from .lock import LOCK_WAIT, Lock
from .registration import DataNode, EphemeralNode
from .shims import ZookeeperClient
from .watcher import DummyWatcher, Watcher

__all__ = [
    "LOCK_WAIT",
    "SERVER",
    "TIMEOUT",
    "Children",
    "DataNode",
    "DummyWatcher",
    "EphemeralNode",
    "KazooServiceRegistry",
    "Lock",
    "NoConnection",
    "ReadOnly",
    "ServiceRegistryException",
    "Watcher",
    "ZookeeperClient",
    "exceptions",
    "funcs",
    "lock",
    "nd_service_registry",
    "registration",
    "shims",
    "version",
    "watcher",
]
