"""Sessions, within the process or over TCP, and their transactions."""

from __future__ import annotations

import atexit
import os
import weakref
from abc import abstractmethod
from collections.abc import Callable, Sequence
from typing import Any, Self, Unpack

from .. import _logs, _native
from .._errors import UsageError
from .._functions import finished, plain
from ..options import SessionOptions
from ._factories import Factories
from ._keeping import Ephemerals, let_go
from ._values import ACL, State, ZnodeStat
from ._watches import Callbacks, Watch, event_of
from ._znodes import Request, Watcher, Znodes, checked, mode

_sessions: weakref.WeakSet[Session] = weakref.WeakSet()


@atexit.register
def _close_all() -> None:
    """Frees locks at once. Without this, a daemon thread could keep them until the timeout."""
    for session in list(_sessions):
        session.close()


class SessionBase(Znodes, Factories):
    """The methods and recipes that a ``Session`` and a ``Client`` share."""

    @property
    @abstractmethod
    def id(self) -> int: ...

    @property
    @abstractmethod
    def timeout(self) -> float: ...

    @property
    @abstractmethod
    def state(self) -> State: ...

    @abstractmethod
    def add_listener(self, listener: Callable[[State], object]) -> None: ...

    @abstractmethod
    def remove_listener(self, listener: Callable[[State], object]) -> None: ...

    @abstractmethod
    def add_auth(self, scheme: str, credential: str) -> None: ...

    @abstractmethod
    def close(self) -> bool: ...

    @property
    @abstractmethod
    def _renews(self) -> bool:
        """Whether another session follows a lost one."""

    @abstractmethod
    def _at_hand(self) -> Session | None:
        """The session for a call, or None while the next one is awaited."""

    @abstractmethod
    def _present(self) -> Session:
        """The session for a call. Waits for the next one as a request waits."""

    @abstractmethod
    def _ring_on_change(self, bell: _native.Bell) -> None:
        """Rings at the next change of the state or of the session. Look at them after this call."""

    @abstractmethod
    def _remove_watcher(self, path: str, watch: Watcher, is_of_children: bool) -> None: ...

    @property
    def connected(self) -> bool:
        """True while the session is in contact with the cluster."""
        return self.state == State.CONNECTED

    def sync(self, path: str = "/") -> str:
        """Lets later reads, of any path, see every write that any node has acknowledged."""
        self._ask(Request("sync", path))
        return path

    def watch(self, path: str, *, recursive: bool = False, since: int | None = None) -> Watch:
        """Every change of a znode, once and in order, from now on or after the zxid ``since``.

        A ``recursive`` watch has the events of all descendants in place of ``CHILD`` events.
        """
        request = Request("recursive" if recursive else "persistent", path, zxid=since)
        return self._watch_of(request)[1]

    def transaction(self) -> TransactionRequest:
        """Collects operations that are applied atomically."""
        return TransactionRequest(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _watched(self, op: str, path: str, limit: float | None = None) -> tuple[Any, Watch]:
        """A read with a one-time watch for which the caller waits in its own thread."""
        return self._watch_of(Request(op, path, watch=True, limit=limit))

    def _watch_of(self, request: Request) -> tuple[Any, Watch]:
        session = self._present()
        answer, native = session._native.ask(request)
        assert native is not None
        return answer, Watch(native, session)


class Session(SessionBase):
    """A session from ``db.session()`` or ``connect``. Threads may share it.

    It ends with ``close()``, with its ``with`` block, and with the application. It is
    garbage-collected only while it has no ephemeral znode, watch or listener. A ``Client`` outlives
    its sessions. Watch functions and listeners run one at a time in a thread of the session, and
    may use it.
    """

    def __init__(self, native: _native.Session, database: object = None) -> None:
        self._native = native
        self._database = database  # a database that is collected would end the session
        self._callbacks = Callbacks()
        self._ephemerals = Ephemerals()
        self._pid = os.getpid()
        _sessions.add(self)

    @property
    def _renews(self) -> bool:
        return False

    def _at_hand(self) -> Session:
        return self

    def _present(self) -> Session:
        return self

    def _ring_on_change(self, bell: _native.Bell) -> None:
        self._native.ring_on_change(bell)

    def _ask(self, request: Request, watch: Watcher | None = None) -> Any:
        if request.mode[0] or request.op == "delete":
            return self._ephemerals.write(self, [request], lambda: [self._send(request)])[0]
        if watch is None:
            return self._send(request)
        if not callable(watch):
            raise TypeError("watch must be a function that takes an event")
        plain(watch, "the watch")
        answer, native = self._native.ask(request._replace(watch=True))
        assert native is not None
        key, ended = (request.op == "children", request.path, watch), (0, request.path, -1)
        self._callbacks.add(
            key,
            native,
            lambda it: finished(watch(event_of(it or ended)), "the watch"),
            self,
            once=True,
        )
        return answer

    def _send(self, request: Request) -> Any:
        return self._native.ask(request)[0]

    def _multi(self, requests: list[Request]) -> list[Any]:
        return self._ephemerals.write(self, requests, lambda: self._native.multi(requests))

    def _remove_watcher(self, path: str, watch: Watcher, is_of_children: bool) -> None:
        """Ends a one-time watch, whose function then gets a ``NONE`` event."""
        self._callbacks.remove((is_of_children, path, watch))

    @property
    def id(self) -> int:
        """The ``ephemeralOwner`` of its ephemeral znodes."""
        return self._native.status()[0]

    @property
    def timeout(self) -> float:
        """The seconds of silence after which the cluster ends it."""
        return self._native.status()[1]

    @property
    def state(self) -> State:
        """The session's current state."""
        return State(self._native.status()[2])

    def add_listener(self, listener: Callable[[State], object]) -> None:
        """Calls ``listener`` with each later state."""
        if not callable(listener):
            raise TypeError("listener must be a function that takes a state")
        plain(listener, "the listener")
        states = self._native.states()
        states.next(0)  # the present one
        self._callbacks.add(
            listener,
            states,
            lambda it: it and finished(listener(State(it)), "the listener"),
            self,
            once=False,
        )

    def remove_listener(self, listener: Callable[[State], object]) -> None:
        """Removes a listener that ``add_listener`` added."""
        self._native.status()  # refuses a forked child, where the lock may be held for ever
        self._callbacks.remove(listener)

    def add_auth(self, scheme: str, credential: str) -> None:
        """Authenticates the session: the scheme is ``"digest"``, the credential
        ``"user:password"``."""
        self._native.add_auth(scheme, credential)

    def close(self) -> bool:
        """Ends the session and its ephemeral znodes. False if the cluster was not reached within
        five seconds. They then end after the session timeout."""
        if os.getpid() != self._pid:
            return False  # a forked child leaves its parent's session alone
        let_go(self)
        return self._native.close()

    stop = close


class TransactionRequest:
    """ZooKeeper's ``multi``. As a context manager it commits at the end of the block."""

    def __init__(self, session: SessionBase) -> None:
        self._session = session
        self._requests: list[Request] | None = []

    def _gathered(self) -> list[Request]:
        if self._requests is None:
            raise UsageError("the transaction was already sent. Begin a new one")
        return self._requests

    def create(
        self,
        path: str,
        value: bytes | None = b"",
        acl: Sequence[ACL] | None = None,
        ephemeral: bool = False,
        sequence: bool = False,
        *,
        container: bool = False,
        ttl: float | None = None,
    ) -> None:
        """As ``Session.create``. Its result is the path."""
        kind = mode(ephemeral, sequence, container, ttl)
        self._gathered().append(Request("create", path, checked(value), acl=acl, mode=kind))

    def set_data(self, path: str, value: bytes | None, version: int = -1) -> None:
        """As ``Session.set``. Its result is the Stat."""
        self._gathered().append(Request("set", path, checked(value), version))

    def delete(self, path: str, version: int = -1) -> None:
        """As ``Session.delete``. Its result is True."""
        self._gathered().append(Request("delete", path, version=version))

    def check(self, path: str, version: int) -> None:
        """Fails unless the znode has this version. Its result is True."""
        self._gathered().append(Request("check", path, version=version))

    def commit(self) -> list[str | ZnodeStat | bool]:
        """Commits, and returns the results. A refused operation raises its error, whose ``index``
        is the operation's position."""
        requests, self._requests = self._gathered(), None
        answers = zip(requests, self._session._present()._multi(requests), strict=True)
        return [_result(request.op, answer) for request, answer in answers]

    def __enter__(self) -> TransactionRequest:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None and self._requests is not None:
            self.commit()


def _result(op: str, answer: Any) -> str | ZnodeStat | bool:
    if op == "create":
        return str(answer[0])
    return ZnodeStat(*answer) if op == "set" else True


def connect(hosts: str | Sequence[str], **options: Unpack[SessionOptions]) -> Session:
    """Opens a session at one of ``hosts``, such as ``"a:2181,b:2181"``, or raises ``OSError``.

    After the loss of a server it moves to another, with all its watches. The options are those of
    ``Database.session``, and ``tls``: a dict with ``trust_store`` and, for a certificate of the
    client, ``key_store``.
    """
    _logs.forward()
    listed = hosts if isinstance(hosts, str) else ",".join(hosts)
    return Session(_native.Session.connect(listed, options))
