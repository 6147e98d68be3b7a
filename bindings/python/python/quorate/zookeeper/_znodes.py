"""The operations that sessions and transactions share, and the tree of a transaction."""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Literal, NamedTuple, overload

from .. import _native
from .._errors import ParameterError, UsageError
from ._errors import (
    BadVersionError,
    NoAuthError,
    NodeExistsError,
    NoNodeError,
    NotEmptyError,
    ZookeeperError,
)
from ._values import ACL, Id, Subtree, WatchedEvent, Znode, ZnodeStat

Watcher = Callable[[WatchedEvent], object]


class Request(NamedTuple):
    """An operation for the native half."""

    op: str
    path: str
    data: bytes | None = None
    version: int = -1
    acl: Sequence[ACL] | None = None
    #: Ephemeral, container, TTL in milliseconds, sequential.
    mode: tuple[bool, bool, int | None, bool] = (False, False, None, False)
    zxid: int | None = None
    watch: bool = False
    #: Seconds. With a limit, a request does not wait for a suspended session either.
    limit: float | None = None


def checked(value: bytes | None) -> bytes | None:
    if value is not None and not isinstance(value, bytes):
        raise TypeError(f"the value of a znode must be bytes or None, not {type(value).__name__}")
    return value


def mode(
    ephemeral: bool, sequence: bool, container: bool, ttl: float | None
) -> tuple[bool, bool, int | None, bool]:
    if ephemeral + container + (ttl is not None) > 1:
        raise ParameterError("nothing was created: pass only one of ephemeral, container and ttl")
    if ttl is not None and not 0 < ttl <= 1e9:
        raise ParameterError("nothing was created: ttl must be above 0 and at most 1e9 seconds")
    ttl_ms = None if ttl is None else math.ceil(ttl * 1000)
    return bool(ephemeral), bool(container), ttl_ms, bool(sequence)


#: The ACL of a folder: a container that a lock or a semaphore has created. No Stat shows that, so
#: the second entry, which permits nothing, is its mark. Rust's recipes use the same.
_OPEN = [ACL(31, Id("world", "anyone"))]
_FOLDER_ACL = [*_OPEN, ACL(0, Id("world", "anyone"))]


def _parent(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def _acl(entries: list[tuple[int, tuple[str, str]]]) -> list[ACL]:
    return [ACL(perms, Id(*identity)) for perms, identity in entries]


class Znodes(ABC):
    """Paths are absolute. The ``version`` -1 matches every version, and a missing ``acl`` permits
    everything to every client."""

    @abstractmethod
    def _ask(self, request: Request, watch: Watcher | None = None) -> Any: ...

    @overload
    def create(
        self,
        path: str,
        value: bytes | None = ...,
        acl: Sequence[ACL] | None = ...,
        ephemeral: bool = ...,
        sequence: bool = ...,
        makepath: bool = ...,
        *,
        include_data: Literal[False] = ...,
        container: bool = ...,
        ttl: float | None = ...,
    ) -> str: ...
    @overload
    def create(
        self,
        path: str,
        value: bytes | None = ...,
        acl: Sequence[ACL] | None = ...,
        ephemeral: bool = ...,
        sequence: bool = ...,
        makepath: bool = ...,
        *,
        include_data: Literal[True],
        container: bool = ...,
        ttl: float | None = ...,
    ) -> tuple[str, ZnodeStat]: ...
    def create(
        self,
        path: str,
        value: bytes | None = b"",
        acl: Sequence[ACL] | None = None,
        ephemeral: bool = False,
        sequence: bool = False,
        makepath: bool = False,
        *,
        include_data: bool = False,
        container: bool = False,
        ttl: float | None = None,
    ) -> str | tuple[str, ZnodeStat]:
        """Creates a znode and returns its path, with ``include_data`` also its Stat.

        ``sequence`` appends a number to the name, and ``makepath`` creates missing parents. An
        ``ephemeral`` znode ends with its session, a ``container`` after its last child, and a znode
        with a ``ttl`` once it has no children and was not set for that many seconds.
        """
        kind = mode(ephemeral, sequence, container, ttl)
        request = Request("create", path, checked(value), acl=acl, mode=kind)
        try:
            path, stat = self._ask(request)
        except NoNodeError:
            if not makepath:
                raise
            self.ensure_path(_parent(path), acl)
            path, stat = self._ask(request)
        else:
            # An error here would hide that the znode was created.
            with suppress(ZookeeperError):
                if makepath:
                    self._pin(_parent(path))
        return (path, ZnodeStat(*stat)) if include_data else path

    def ensure_path(self, path: str, acl: Sequence[ACL] | None = None) -> None:
        """Creates the missing znodes of a path. Any that a lock had created become permanent."""
        missing = [path]
        while missing and missing[-1] != "/":
            try:
                is_new = self._create_once(Request("create", missing[-1], b"", acl=acl))
                self._pin(_parent(missing[-1]) if is_new else missing[-1])
                missing.pop()
            except NoNodeError:
                missing.append(_parent(missing[-1]))

    def _ensure_folder(self, path: str, value: bytes = b"") -> None:
        """Creates the missing znodes of a lock's path as folders, which end after their last child.
        A parent at the top level is persistent."""
        missing = [path]
        while missing and missing[-1] != "/":
            last, is_own = missing[-1], len(missing) == 1
            request = Request("folder", last, value if is_own else b"", acl=_FOLDER_ACL)
            if not is_own and _parent(last) == "/":
                request = Request("create", last, b"")
            try:
                self._create_once(request)
                missing.pop()
            except NoNodeError:
                missing.append(_parent(last))

    def _create_once(self, request: Request) -> bool:
        """False if the znode exists. A create sees the leader's state, where a read could see a
        deleted znode."""
        try:
            self._ask(request)
            return True
        except NodeExistsError:
            pass
        except NoAuthError:
            if not self.exists(request.path):
                raise
        return False

    def _folder_stat(self, path: str) -> ZnodeStat | None:
        """The Stat of a folder, or None for another znode."""
        with suppress(NoAuthError):
            acl, stat = self.get_acls(path)
            if acl == _FOLDER_ACL:
                return stat
        return None

    def _pin(self, path: str) -> None:
        """Lets a folder and the folders above it stay, which they do once their ACL is set."""
        while path != "/" and (stat := self._folder_stat(path)):
            with suppress(BadVersionError, NoAuthError):  # another client has set the ACL
                self.set_acls(path, _OPEN, stat.aversion)
            path = _parent(path)

    def get(self, path: str, watch: Watcher | None = None) -> tuple[bytes | None, ZnodeStat]:
        """The value and Stat of a znode. ``watch`` is called once, when it is set or deleted."""
        value, stat = self._ask(Request("get", path), watch)
        return value, ZnodeStat(*stat)

    def exists(self, path: str, watch: Watcher | None = None) -> ZnodeStat | None:
        """The Stat of a znode. ``watch`` is called once, when it is created, set or deleted."""
        stat = self._ask(Request("exists", path), watch)
        return None if stat is None else ZnodeStat(*stat)

    @overload
    def get_children(
        self, path: str, watch: Watcher | None = ..., *, include_data: Literal[False] = ...
    ) -> list[str]: ...
    @overload
    def get_children(
        self, path: str, watch: Watcher | None = ..., *, include_data: Literal[True]
    ) -> tuple[list[str], ZnodeStat]: ...
    def get_children(
        self, path: str, watch: Watcher | None = None, *, include_data: bool = False
    ) -> list[str] | tuple[list[str], ZnodeStat]:
        """The names of a znode's children, with ``include_data`` also its Stat. ``watch`` is called
        once, when the names change or the znode is deleted."""
        names, stat = self._ask(Request("children", path), watch)
        return (names, ZnodeStat(*stat)) if include_data else names

    def set(self, path: str, value: bytes | None, version: int = -1) -> ZnodeStat:
        """Sets the value of a znode."""
        return ZnodeStat(*self._ask(Request("set", path, checked(value), version)))

    def delete(self, path: str, version: int = -1, recursive: bool = False) -> None:
        """Deletes a znode. ``recursive`` first deletes its descendants, one by one, and accepts a
        znode that is gone already."""
        if not recursive:
            self._ask(Request("delete", path, version=version))
            return
        left = [path]
        while left:
            last = left.pop()
            with suppress(NoNodeError):
                try:
                    self.delete(last, version if last == path else -1)
                except NotEmptyError:
                    left += [last, *(f"{last}/{name}" for name in self.get_children(last))]

    def get_acls(self, path: str) -> tuple[list[ACL], ZnodeStat]:
        """The ACL and Stat of a znode."""
        entries, stat = self._ask(Request("acl", path))
        return _acl(entries), ZnodeStat(*stat)

    def set_acls(self, path: str, acls: Sequence[ACL], version: int = -1) -> ZnodeStat:
        """Sets the ACL of a znode whose ``aversion`` is ``version``."""
        return ZnodeStat(*self._ask(Request("set_acl", path, version=version, acl=list(acls))))

    def subtree(self, path: str) -> Subtree:
        """A znode and all its descendants at one moment."""
        zxid, found = self._ask(Request("subtree", path))
        znodes = {at: Znode(data, ZnodeStat(*stat), _acl(acl)) for at, data, stat, acl in found}
        return Subtree(zxid, znodes)


class Tree(Znodes):
    """``tx.tree``: the znodes as a transaction or procedure sees them.

    Their changes are committed with its records, and watches fire after that. No ACL applies.
    Ephemeral znodes and watches need a session.
    """

    #: Set by the native half, which must not run an ``__init__`` while the interpreter may end.
    _transaction: _native.Transaction

    def _ask(self, request: Request, watch: Watcher | None = None) -> Any:
        if watch is not None or request.mode[0]:
            raise UsageError(
                "nothing was done: ephemeral znodes and watches need a session. Use db.session()"
            )
        return _native.ask_tree(self._transaction, request)

    def check_fence(self, path: str, token: int) -> None:
        """Lets this serializable transaction commit only while the znode of a lock's holder exists
        with the czxid ``token``.

        Raises ``FencedError`` if the lock is lost. If it is lost later, the commit conflicts.
        """
        self._ask(Request("fence", path, zxid=token))
