"""The values that describe znodes. They are tuples with the fields of kazoo's."""

from __future__ import annotations

from enum import IntFlag, StrEnum
from typing import NamedTuple

from .. import _native


class ZnodeStat(NamedTuple):
    """ZooKeeper's metadata for a znode. Times are milliseconds since the Unix epoch."""

    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    ephemeralOwner: int
    dataLength: int
    numChildren: int
    pzxid: int

    @property
    def creation_transaction_id(self) -> int:
        """kazoo's name for ``czxid``."""
        return self.czxid

    @property
    def last_modified_transaction_id(self) -> int:
        """kazoo's name for ``mzxid``."""
        return self.mzxid

    @property
    def created(self) -> float:
        """kazoo's name for ``ctime`` in seconds."""
        return self.ctime / 1000

    @property
    def last_modified(self) -> float:
        """kazoo's name for ``mtime`` in seconds."""
        return self.mtime / 1000

    @property
    def children_version(self) -> int:
        """kazoo's name for ``cversion``."""
        return self.cversion

    @property
    def acl_version(self) -> int:
        """kazoo's name for ``aversion``."""
        return self.aversion

    @property
    def owner_session_id(self) -> int | None:
        """kazoo's name for ``ephemeralOwner``, or None."""
        return self.ephemeralOwner or None

    @property
    def data_length(self) -> int:
        """kazoo's name for ``dataLength``."""
        return self.dataLength

    @property
    def children_count(self) -> int:
        """kazoo's name for ``numChildren``."""
        return self.numChildren


class Permissions(IntFlag):
    """The rights that an entry of an ACL gives."""

    READ = 1
    WRITE = 2
    CREATE = 4
    DELETE = 8
    ADMIN = 16
    ALL = 31


class Id(NamedTuple):
    """An identity, such as ``Id("world", "anyone")``."""

    scheme: str
    id: str


class ACL(NamedTuple):
    """One entry of an access control list."""

    perms: int
    id: Id


def digest_id(user: str, password: str) -> Id:
    """The identity that ``add_auth("digest", "user:password")`` authenticates."""
    return Id("digest", _native.digest(f"{user}:{password}"))


class Znode(NamedTuple):
    """A znode of a subtree."""

    data: bytes | None
    stat: ZnodeStat
    acl: list[ACL]


class Subtree(NamedTuple):
    """Znodes by their paths, parents first, as they all were at ``zxid``."""

    zxid: int
    znodes: dict[str, Znode]


class State(StrEnum):
    """The state of a session. ``LOST`` means expired or closed; only a ``Client`` continues after
    it."""

    CONNECTED = "CONNECTED"
    SUSPENDED = "SUSPENDED"
    LOST = "LOST"


class EventType(StrEnum):
    """The kinds of events, in the protocol's order. ``NONE`` means that a watch has ended."""

    NONE = "NONE"
    CREATED = "CREATED"
    DELETED = "DELETED"
    CHANGED = "CHANGED"
    CHILD = "CHILD"


class WatchedEvent(NamedTuple):
    """A change. ``zxid`` is -1 if a one-time watch found it after an interruption."""

    type: EventType
    path: str
    zxid: int
