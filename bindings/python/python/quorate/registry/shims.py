"""The client behind a registry. Watchers, registrations and locks take it as ``zk``."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from ..options import SessionTls
from ..zookeeper import ACL, ZnodeStat
from ._connection import Connection, Server

T = TypeVar("T")


class ZookeeperClient(Connection):
    """A connection with kazoo's basic methods, for applications that use a registry's ``_zk``.

    The methods apply the chroot and ``default_acl``. They raise ``NoConnection`` or the exceptions
    of ``quorate.zookeeper``. ``session()`` returns the current session for everything else.
    """

    def __init__(
        self, hosts: Server, timeout: float = 10, *, tls: SessionTls | None = None
    ) -> None:
        super().__init__(hosts, timeout, tls)
        self.default_acl: Sequence[ACL] | None = None
        self.set_rate_limiter()

    def set_rate_limiter(self, delay: float | None = 0, calls: int | None = 0) -> None:
        """Lets each registration make ``calls`` repairs without delay, then one every ``delay``
        seconds.

        Zero or None for either switches the limit off.
        """
        self.repair_interval_seconds = max(0, delay or 0)
        self.repair_burst = max(0, calls or 0)

    def create(
        self,
        path: str,
        value: bytes | None = b"",
        acl: Sequence[ACL] | None = None,
        ephemeral: bool = False,
        sequence: bool = False,
        makepath: bool = False,
    ) -> str:
        """Creates a znode and returns its path."""
        location, acl = self.locate(path), acl or self.default_acl
        name = location.rstrip("/") + "/" if sequence and path.endswith("/") else location
        created = self.session().create(name, value, acl, ephemeral, sequence, makepath)
        return created.removeprefix(self.chroot) or "/"

    def ensure_path(self, path: str, acl: Sequence[ACL] | None = None) -> None:
        """Creates the missing znodes of a path."""
        self.session().ensure_path(self.locate(path), acl or self.default_acl)

    def set(self, path: str, value: bytes | None, version: int = -1) -> ZnodeStat:
        """Sets the value of a znode."""
        return self.session().set(self.locate(path), value, version)

    def delete(self, path: str, version: int = -1, recursive: bool = False) -> None:
        """Deletes a znode."""
        self.session().delete(self.locate(path), version, recursive)

    def get(self, path: str) -> tuple[bytes | None, ZnodeStat]:
        """The value and Stat of a znode."""
        return self.session().get(self.locate(path))

    def exists(self, path: str) -> ZnodeStat | None:
        """The Stat of a znode."""
        return self.session().exists(self.locate(path))

    def get_children(self, path: str) -> list[str]:
        """The names of a znode's children."""
        return self.session().get_children(self.locate(path))

    def get_acls(self, path: str) -> tuple[list[ACL], ZnodeStat]:
        """The ACL and Stat of a znode."""
        return self.session().get_acls(self.locate(path))

    def retry(self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Calls ``function`` once, because a session repeats requests where that is safe."""
        return function(*args, **kwargs)


class KazooFilter(logging.Filter):
    """Drops the log records about pings, for applications that also run kazoo."""

    def filter(self, record: logging.LogRecord) -> bool:
        return "ping" not in record.getMessage().lower()
