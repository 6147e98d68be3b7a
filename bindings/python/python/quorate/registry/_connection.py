"""A connection that outlives its sessions, and the base of the objects that follow the tree.

A ``zookeeper.Client`` opens each next session. The connection then wakes each follower, which reads
its znode again and repairs it. Followers and callbacks have one worker each, so a callback that
blocks cannot delay a repair.
"""

from __future__ import annotations

import atexit
import os
import threading
import time
import weakref
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Sequence
from typing import Any

from .. import zookeeper
from .._database import Database
from .._errors import ClosedError, Error, ForkedError, ParameterError, UsageError
from .._forks import ProcessLocal
from ..options import SessionTls
from ..zookeeper import NoNodeError, Session, State, ZnodeStat
from ._paths import lineage, normal, split_hosts
from ._threads import Broadcast, Worker, log
from .exceptions import NoConnection

Server = str | Sequence[str] | Database

#: The failures after which the cluster may still do the same request.
INTERRUPTIONS = (
    NoConnection,
    ClosedError,
    zookeeper.ConnectionLoss,
    zookeeper.SessionExpiredError,
    zookeeper.WriteInDoubtError,
)

_FIRST_PAUSE_SECONDS = 0.05
_LONGEST_RETRY_PAUSE_SECONDS = 10.0
#: The changes of state that wait for a slow callback.
_STATES_MAX = 64
#: The former sessions whose ephemeral znodes count as this connection's own.
_SESSION_IDS_MAX = 16

_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


@atexit.register
def _stop_all() -> None:
    """Runs before the clients are closed at exit, which is no lost connection to warn of."""
    for connection in list(_connections):
        connection.stop()


class _Run(zookeeper.Client):
    """The client from a start to a stop, in one process."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self.has_opened = threading.Event()
        self.opening_deadline = time.monotonic() + connection.timeout
        options = dict(connection._options, auth_data=connection._logins)
        super().__init__(connection._target, lazy=True, **options)

    def _on_session(self, session: Session) -> None:
        self._connection._begin_session(self, session)

    def _on_state(self, state: State) -> None:
        self._connection._tell(self, state)


class Connection:
    """Keeps a session open from ``start`` until ``stop``."""

    repairs = ProcessLocal(lambda: Worker("quorate-registry-repairs"))
    callbacks = ProcessLocal(lambda: Worker("quorate-registry-callbacks"))
    _lock = ProcessLocal(threading.RLock)
    _session_ids = ProcessLocal(lambda: deque[int](maxlen=_SESSION_IDS_MAX))

    def __init__(self, hosts: Server, timeout: float, tls: SessionTls | None) -> None:
        if not isinstance(timeout, int | float) or not 0.1 <= timeout <= 86_400:
            raise ParameterError(f"timeout must be from 0.1 to 86400 seconds, not {timeout!r}")
        self._target: Database | str
        self._target, self.chroot = (
            (hosts, "") if isinstance(hosts, Database) else split_hosts(hosts)
        )
        self._options: dict[str, Any] = {"timeout": timeout, "request_limit": timeout}
        if tls is not None:
            self._options["tls"] = tls
        self.timeout = timeout
        self.states = Broadcast(False, bool, lambda: self.callbacks, _STATES_MAX)
        #: True once no session can ever be opened, as after the end of the database.
        self.has_ended = False
        self._logins: list[tuple[str, str]] = []
        self._followers: dict[str, tuple[Follower, ...]] = {}
        self._pid = os.getpid()
        self._run: _Run | None = None
        self._inherited: list[_Run] = []
        _connections.add(self)

    def start(self) -> None:
        """Waits up to the timeout for a session, or raises ``NoConnection`` and keeps trying."""
        self.notice_fork()
        with self._lock:
            run = self._run or self._begin_run()
            if not run.connected and run._renews:
                run.opening_deadline = time.monotonic() + self.timeout
                run.has_opened.clear()
        if not self.connected and isinstance(run.failure, ParameterError | UsageError):
            raise run.failure
        self.session()

    def stop(self) -> None:
        """Closes the session. Followers stay for the next ``start``."""
        with self._lock:
            self._end_run()
            self.states.publish(False, is_delivered_by_caller=True)
        self.states.deliver()

    @property
    def is_trying(self) -> bool:
        """False if no session will be opened before the next ``start``."""
        run = self._run
        return run is not None and run._renews

    @property
    def connected(self) -> bool:
        """True while the cluster hears from a session."""
        try:
            self.session()
        except NoConnection:
            return False
        return True

    def session(self) -> Session:
        """The connected session, or ``NoConnection``. Waits only just after a start or a fork."""
        self.notice_fork()
        run = self._run
        if run is None:
            raise NoConnection("the registry is stopped; call start()")
        run.has_opened.wait(max(0, run.opening_deadline - time.monotonic()))
        session = run.session
        if session is not None and session.connected:
            return session
        if isinstance(run.failure, ForkedError):
            raise NoConnection(
                "a forked child cannot use its parent's database. Pass a server address instead"
            )
        place = repr(self._target) if isinstance(self._target, str) else "the database's cluster"
        raise NoConnection(f"no connection to {place}: {run.failure or 'it does not answer'}")

    def notice_fork(self) -> None:
        """In a forked child, begins a session of its own and leaves the parent's alone."""
        if self._pid != os.getpid():
            with self._lock:
                if self._pid != os.getpid():
                    was_running = self._run is not None
                    self._end_run()
                    if was_running:
                        self._begin_run()
                    self._pid = os.getpid()

    def add_auth(self, scheme: str, credential: str) -> None:
        """Proves an identity in this session and in all later ones."""
        with self._lock:
            run = self._run if self._pid == os.getpid() else None
            if run is not None:
                run.add_auth(scheme, credential)
            # A login that was refused above is not kept, since it would spoil each later session.
            if (scheme, credential) not in self._logins:
                self._logins.append((scheme, credential))

    def locate(self, path: str) -> str:
        """The path in the whole tree."""
        return normal(self.chroot + normal(path))

    def has_owned(self, stat: ZnodeStat) -> bool:
        """Whether the znode is an ephemeral of this connection's present or former session."""
        return stat.ephemeralOwner in self._session_ids

    def follow(self, follower: Follower) -> None:
        with self._lock:
            others = self._followers.get(follower.location, ())
            if follower not in others:
                self._followers[follower.location] = (*others, follower)

    def unfollow(self, follower: Follower) -> None:
        with self._lock:
            known = self._followers.pop(follower.location, ())
            if others := tuple(it for it in known if it is not follower):
                self._followers[follower.location] = others

    def followers(self) -> list[Follower]:
        with self._lock:
            return [follower for known in self._followers.values() for follower in known]

    def note_write(self, location: str) -> None:
        """Lets the program read its own write, which may also have created ancestors."""
        for path in lineage(location):
            for follower in self._followers.get(path, ()):
                follower.note_write(location)

    def _begin_run(self) -> _Run:
        for follower in self.followers():
            follower.outdate()
        run = self._run = _Run(self)
        return run

    def _end_run(self) -> None:
        run = self._run
        if run is not None and self._pid != os.getpid():
            self._inherited.append(run)
        elif run is not None:
            run.close()
            run.has_opened.set()
        self._run = None

    def _begin_session(self, run: _Run, session: Session) -> None:
        with self._lock:
            if run is not self._run:
                return
            self._session_ids.append(session.id)
            for follower in self.followers():
                follower.outdate()
            if run.session is not None:
                log.warning(
                    "the registry opened a new session. Locks held in the previous session are lost"
                )

    def _tell(self, run: _Run, state: State) -> None:
        with self._lock:
            if run is not self._run:
                return
            self.states.publish(state == State.CONNECTED)
            if state == State.CONNECTED:
                run.has_opened.set()
                for follower in self.followers():
                    follower.wake()
            elif state == State.SUSPENDED:
                log.warning("the registry lost its connection and is serving the last known state")
            elif not run._renews:
                self.has_ended = not isinstance(run.failure, ForkedError)
                run.has_opened.set()


class Follower(ABC):
    """An object that watches one znode, through all sessions of a connection."""

    _lock = ProcessLocal(threading.RLock)

    def __init__(self, zk: Connection, path: str) -> None:
        self.location = zk.locate(path)
        self._connection = zk
        self._path = path
        self._pause = _FIRST_PAUSE_SECONDS
        self._is_retired = False

    @abstractmethod
    def _catch_up(self, session: Session) -> None:
        """Reads the znode, sets watches that call ``wake``, and acts. The lock is held."""

    def outdate(self) -> None:  # noqa: B027 (only watchers keep a copy)
        """Notes that the program may know a newer state than this object."""

    def note_write(self, location: str) -> None:
        """Notes that the program has written this object's znode or one below it."""
        self.outdate()

    def wake(self, _event: object = None) -> None:
        self._connection.repairs.submit(self.catch_up)

    def catch_up(self) -> Error | None:
        """Catches up now. After a failure, which it returns, the worker tries again."""
        try:
            session = self._connection.session()
            with self._lock:
                if not self._is_retired:
                    self._catch_up(session)
        except NoConnection as error:
            return error  # the next connection wakes all followers
        except Error as error:
            if self._pause == _FIRST_PAUSE_SECONDS and not isinstance(error, INTERRUPTIONS):
                log.error(
                    "the registry's request for %r was rejected and will be retried: %s",
                    self._path,
                    error,
                )
            self._pause = min(2 * self._pause, _LONGEST_RETRY_PAUSE_SECONDS)
            self._connection.repairs.submit(self.catch_up, self._pause)
            return error
        self._pause = _FIRST_PAUSE_SECONDS
        return None

    def retire(self) -> None:
        """Ends the following, and leaves the znode as it is."""
        self._connection.unfollow(self)
        with self._lock:
            self._is_retired = True

    def _read(self, session: Session) -> tuple[bytes | None, ZnodeStat] | None:
        """The znode, if it exists. Either way its next change wakes this object."""
        while True:
            try:
                return session.get(self.location, self.wake)
            except NoNodeError:
                if session.exists(self.location, self.wake) is None:
                    return None
