"""The registry: one object for each server, with its registrations, watchers and locks."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Callable, Sequence
from typing import Any, Self

from .._errors import ParameterError
from .._forks import ProcessLocal
from ..options import SessionTls
from ..zookeeper import ACL, Id, Permissions, digest_id
from ._cache import CacheFile, FilePath
from ._children import with_children_data
from ._connection import INTERRUPTIONS, Server
from ._interface import nd_service_registry
from ._paths import split_hosts
from ._threads import log
from .exceptions import NoConnection, ReadOnly
from .funcs import Data
from .lock import LOCK_WAIT, Claims, Lock
from .registration import DataNode, EphemeralNode, RegistrationBase
from .shims import ZookeeperClient
from .watcher import Callback, Watcher

SERVER = "localhost:2181"
#: The session timeout in seconds, which also limits the wait for a connection or an answer.
TIMEOUT = 5

_registries: list[KazooServiceRegistry] = []


class _Guard:
    """Holds the lock of ``_registries``, of which each process needs its own."""

    lock = ProcessLocal(threading.RLock)


_registries_guard = _Guard()


def _identity(server: object) -> object:
    """Equal for the spellings of one server. A subclass may pass any argument here."""
    if isinstance(server, str | list | tuple):
        try:
            hosts, chroot = split_hosts(server)
            return frozenset(hosts.split(",")), chroot
        except (ParameterError, TypeError):
            pass
    return server


class KazooServiceRegistry(nd_service_registry):
    """A registry on a server's address, or on a database with ``coordination=True``.

    A process has one registry for each server. A later call returns that one and ignores its own
    options, and a call without ``server`` returns the first registry. Threads may share it.

    ``lazy`` lets it start while the cluster is unreachable, and ``get`` then reads the
    ``cachefile``. ``username`` and ``password`` protect its znodes from other writers, unless
    ``acl`` says otherwise. Each registration may make ``rate_limit_calls`` repairs without delay,
    then one every ``rate_limit_time`` seconds. ``tls`` is as for ``quorate.zookeeper.connect``.
    """

    _initialized = False
    _readonly: bool
    _username: str | None
    _place: object
    _opening = ProcessLocal(threading.RLock)
    _lock = ProcessLocal(threading.RLock)
    _setting = ProcessLocal(threading.RLock)

    def __new__(cls, server: Any = None, *_: Any, **__: Any) -> Self:
        place = _identity(SERVER if server is None else server)
        with _registries_guard.lock:
            _registries[:] = [it for it in _registries if not it._has_ended()]
            for known in _registries:
                if isinstance(known, cls) and (server is None or known._place == place):
                    return known
            made = super().__new__(cls)
            made._place = place
            _registries.append(made)
            return made

    def __init__(
        self,
        server: Server | None = None,
        readonly: bool = False,
        timeout: float = TIMEOUT,
        cachefile: FilePath | None = None,
        username: str | None = None,
        password: str | None = None,
        acl: Sequence[ACL] | None = None,
        lazy: bool = False,
        rate_limit_time: float | None = 2,
        rate_limit_calls: int | None = 50,
        *,
        tls: SessionTls | None = None,
    ) -> None:
        with self._opening:
            if self._initialized:
                if (readonly and not self._readonly) or username not in (None, self._username):
                    log.warning(
                        "a registry for this server already exists, so the new options are ignored"
                    )
                return
            if hasattr(self, "_zk"):  # tests of programs reset `_initialized` to begin anew
                self.stop()
            self._readonly, self._lazy = readonly, lazy
            self._username, self._password, self._given_acl = username, password, acl
            self._registrations: dict[str, RegistrationBase] = {}
            #: The data of the ephemeral registrations that were switched off, and not unset.
            self._resting: dict[str, Data] = {}
            self._watchers: dict[str, Watcher] = {}
            self._claims = weakref.WeakValueDictionary[str, Claims]()
            try:
                self._cache = CacheFile(cachefile) if cachefile else None
                self._zk = ZookeeperClient(SERVER if server is None else server, timeout, tls=tls)
                self._zk.set_rate_limiter(rate_limit_time, rate_limit_calls)
                self._log_in()
                self.start()
            except BaseException:
                self.close()
                raise
            self._initialized = True
            with _registries_guard.lock:
                if self not in _registries:  # another thread's attempt has failed meanwhile
                    _registries.append(self)

    def start(self) -> None:
        """Connects, and restores all registrations and watchers before it returns.

        After ``timeout`` it raises ``NoConnection``, unless it is ``lazy``. It keeps trying in both
        cases.
        """
        try:
            self._zk.start()
        except NoConnection as error:
            if not self._lazy:
                raise
            log.warning(
                "the registry started without a connection and will keep retrying: %s", error
            )
        for follower in self._zk.followers():
            follower.catch_up()

    def rebuild(self) -> None:
        """Gives a forked child its own session and watchers immediately.

        In any other process it checks all registrations and watchers. A session that works is kept,
        and with it the locks.
        """
        self.start()

    def stop(self) -> None:
        """Ends the session with its znodes and locks. ``start`` restores the znodes."""
        self._zk.stop()
        if self._cache is not None:
            self._cache.flush()

    def close(self) -> None:
        """Stops the registry and forgets it, so that the next call creates a new one."""
        with _registries_guard.lock:
            if self in _registries:
                _registries.remove(self)
        if hasattr(self, "_zk"):
            self.stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def set(self, node: str, data: Data, state: bool, type: type[RegistrationBase]) -> bool:
        """Creates, changes or deletes a znode. Empty ``data`` keeps the data of an earlier call.

        False, and an error in the log, if the cluster refuses it. Raises ``ReadOnly`` or
        ``NoConnection``. Even after ``NoConnection``, an ephemeral registration keeps the change
        and writes it when the cluster is reachable again.
        """
        if self._readonly:
            raise ReadOnly(
                f"{node!r} was not written: the registry is read-only. Open it without "
                "readonly=True"
            )
        location = self._zk.locate(node)
        with self._setting:
            known = self._registrations.get(location)
            if location in self._resting and issubclass(type, EphemeralNode):
                data = data or self._resting[location]
                if known is None and not state:
                    # A second deletion could hit the znode of a process that has taken over.
                    self._resting[location] = RegistrationBase(self._zk, node, data)._data
                    return True
            if known is not None and (not state or isinstance(known, type)):
                known.update(data=data, state=bool(state))
            else:
                known = self._register(known, node, data, bool(state), type)
            self._file(known, may_rest=issubclass(type, EphemeralNode))
            failure = known.failure
        if isinstance(failure, INTERRUPTIONS):
            if isinstance(known, EphemeralNode):
                outcome = "will be written when the cluster is reachable again"
            elif isinstance(failure, NoConnection):
                outcome = "was not written; try again later"
            else:
                outcome = "may have been written; try again later"
            raise NoConnection(f"{node!r} {outcome} ({failure})") from failure
        return failure is None

    def unset(self, node: str, type: type[RegistrationBase] = DataNode) -> bool:
        """Deletes a znode once, and forgets its path and its data."""
        location = self._zk.locate(node)
        with self._setting:
            self._resting.pop(location, None)
            try:
                return super().unset(node, type)
            finally:
                self._resting.pop(location, None)

    def get(self, path: str, callback: Callback | None = None) -> Any:
        """A dict of ``path``, ``data``, ``stat`` and ``children``. Later calls read memory.

        ``children`` is a list of names, and ``children[name]`` is that child's data. ``callback``
        gets such a dict now and after each change, also of a child's data. While the cluster is
        unreachable, the result is the last known one. The first call for a path that is not in the
        cache file then returns False.
        """
        watcher, is_new = self._watchers.get(path), False
        if watcher is None:
            watcher, is_new = self._watch(path), True
        if callback:
            watcher.add_callback(callback)
        return False if is_new and not watcher._is_known() else watcher.get()

    def get_state(self, callback: Callable[[bool], object] | None = None) -> bool:
        """Whether the registry is connected. ``callback`` is called with that value now and after
        each change."""
        is_connected = self._zk.connected
        if callback:
            self._zk.states.subscribe(callback)
        return is_connected

    def get_lock(
        self,
        path: str,
        name: str | None = None,
        simultaneous: int = 1,
        wait: float | None = LOCK_WAIT,
    ) -> Lock:
        """This process's lock at a path, not acquired yet. Raises ``NoConnection``."""
        self._zk.session()
        with self._lock:
            claim = self._claims.setdefault(self._zk.locate(path), Claims())
        return Lock(self._zk, path, name, simultaneous, wait, claim=claim)

    def release_lock(self, path: str) -> bool:
        """Releases a lock. Always returns True, since this process does not hold it afterwards."""
        if claim := self._claims.get(self._zk.locate(path)):
            Lock(self._zk, path, claim=claim).release()
        return True

    def username(self) -> str | None:
        """The user of digest authentication."""
        return self._username

    def password(self) -> str | None:
        """The password of digest authentication."""
        return self._password

    def set_username(self, username: str | None) -> None:
        """Sets the user for later znodes. Earlier identities stay authenticated."""
        self._username = username
        self._log_in()

    def set_password(self, password: str | None) -> None:
        """Sets the password for later znodes. Earlier identities stay authenticated."""
        self._password = password
        self._log_in()

    def _log_in(self) -> None:
        self._acl = self._given_acl
        if self._username and self._password:
            self._zk.add_auth("digest", f"{self._username}:{self._password}")
            owner = ACL(Permissions.ALL, digest_id(self._username, self._password))
            self._acl = self._acl or (owner, ACL(Permissions.READ, Id("world", "anyone")))
        self._zk.default_acl = self._acl or None

    def _has_ended(self) -> bool:
        return self._initialized and self._zk.has_ended

    def _register(
        self,
        former: RegistrationBase | None,
        node: str,
        data: Data,
        state: bool,
        kind: type[RegistrationBase],
    ) -> RegistrationBase:
        if former is not None:
            RegistrationBase(self._zk, node, data)  # refuses bad data while `former` still stands
            if not issubclass(kind, EphemeralNode):
                self._zk.session()
            former.retire()
        made = kind(self._zk, node, data, state)
        made._on_end = self._forget
        if made._has_ended:
            made.catch_up()  # ends its watch
        return made

    def _file(self, registration: RegistrationBase, may_rest: bool) -> None:
        """Keeps a registration only while it has work to do."""
        location = registration.location
        with registration._lock:
            if may_rest and isinstance(registration, EphemeralNode) and not registration.state():
                self._resting[location] = registration._data
            else:
                self._resting.pop(location, None)
            if registration._has_ended:
                self._registrations.pop(location, None)
            else:
                self._registrations[location] = registration

    def _forget(self, registration: RegistrationBase) -> None:
        if self._registrations.get(registration.location) is registration:
            self._registrations.pop(registration.location, None)

    def _watch(self, path: str) -> Watcher:
        cache, location = self._cache, self._zk.locate(path)
        keep = None if cache is None else lambda it: cache.keep(location, with_children_data(it))
        made = Watcher(self._zk, path, on_read=keep)
        if not made._is_known():
            cached = None if cache is None else cache.find(location)
            if cached is not None:
                made._assume(cached)
            else:
                log.warning("cannot read %r until the cluster is reachable again", path)
        watcher = self._watchers.setdefault(path, made)
        if watcher is not made:
            made.retire()
        return watcher
