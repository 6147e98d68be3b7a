"""For the tests of the registry: trees, and registries that are closed."""

from __future__ import annotations

from contextlib import ExitStack
from typing import Any

import quorate
from kit import LIMIT
from quorate.registry import KazooServiceRegistry, funcs
from quorate.zookeeper import NoNodeError, Session

SCHEMA = "declare database shop; class Order { string item; list; };"


def stored(session: Session, path: str, key: str) -> Any:
    """One key of a znode's data, or None."""
    try:
        return (funcs.decode(session.get(path)[0]) or {}).get(key)
    except NoNodeError:
        return None


def owner(session: Session, path: str) -> int | None:
    stat = session.exists(path)
    return None if stat is None else stat.ephemeralOwner


class Rig(ExitStack[None]):
    """A database with a tree. It closes everything that it has opened."""

    def __init__(self, is_remote: bool = True) -> None:
        super().__init__()
        self.db = self.database()
        self.tree = self.db.session(timeout=LIMIT)
        self.address = self.serve(self.db)
        self.place: quorate.Database | str = self.address if is_remote else self.db

    def database(self) -> quorate.Database:
        return self.enter_context(quorate.open("shop", SCHEMA, coordination={"heartbeat": 0.05}))

    def serve(self, db: quorate.Database, address: str = "127.0.0.1:0") -> str:
        return db.serve_zookeeper(address, min_session_timeout_ms=100).address

    def registry(self, server: Any = None, **options: Any) -> KazooServiceRegistry:
        options.setdefault("timeout", LIMIT)
        return self.enter_context(KazooServiceRegistry(server or self.place, **options))

    def other(self, **options: Any) -> KazooServiceRegistry:
        """A registry with a session of its own, at another port of the same tree."""
        return self.registry(self.serve(self.db), **options)
