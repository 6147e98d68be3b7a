"""A znode tree in a database: sessions with kazoo's method names, and a ZooKeeper server.

>>> import quorate
>>> schema = "declare database shop; class Order { string item; };"
>>> with quorate.open("shop", schema, coordination=True) as db, db.session() as session:
...     session.create("/workers/w-", ephemeral=True, sequence=True, makepath=True)
'/workers/w-0000000000'
"""

from __future__ import annotations

from ._client import Client
from ._errors import (
    AuthFailedError,
    AuthRequiredError,
    BadArgumentsError,
    BadVersionError,
    CancelledError,
    ConnectionLoss,
    FencedError,
    InvalidACLError,
    LockTimeout,
    MarshallingError,
    NoAuthError,
    NoChildrenForEphemeralsError,
    NodeExistsError,
    NoNodeError,
    NotEmptyError,
    NoWatcherError,
    QuotaExceededError,
    SessionExpiredError,
    TooOldError,
    UnimplementedError,
    WatchLaggedError,
    WriteInDoubtError,
    ZookeeperError,
)
from ._server import Server
from ._session import Session, SessionBase, TransactionRequest, connect
from ._values import (
    ACL,
    EventType,
    Id,
    Permissions,
    State,
    Subtree,
    WatchedEvent,
    Znode,
    ZnodeStat,
    digest_id,
)
from ._watches import Watch
from ._znodes import Tree

__all__ = [
    "ACL",
    "AuthFailedError",
    "AuthRequiredError",
    "BadArgumentsError",
    "BadVersionError",
    "CancelledError",
    "Client",
    "ConnectionLoss",
    "EventType",
    "FencedError",
    "Id",
    "InvalidACLError",
    "LockTimeout",
    "MarshallingError",
    "NoAuthError",
    "NoChildrenForEphemeralsError",
    "NoNodeError",
    "NoWatcherError",
    "NodeExistsError",
    "NotEmptyError",
    "Permissions",
    "QuotaExceededError",
    "Server",
    "Session",
    "SessionBase",
    "SessionExpiredError",
    "State",
    "Subtree",
    "TooOldError",
    "TransactionRequest",
    "Tree",
    "UnimplementedError",
    "Watch",
    "WatchLaggedError",
    "WatchedEvent",
    "WriteInDoubtError",
    "Znode",
    "ZnodeStat",
    "ZookeeperError",
    "connect",
    "digest_id",
]
