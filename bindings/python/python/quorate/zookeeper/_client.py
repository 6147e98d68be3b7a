"""A client that outlives its sessions.

A session stays lost once it is lost, so a keeper thread opens the next one. Listeners run in
another thread: a listener may use the client, and then waits for the keeper.
"""

from __future__ import annotations

import atexit
import logging
import queue
import random
import threading
import time
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeAlias, Unpack

from .._errors import ClosedError, ForkedError, ParameterError, UsageError
from .._forks import ProcessLocal
from .._functions import finished, plain
from .._native import Bell, Bells, forked
from ..options import SessionOptions
from ._errors import ConnectionLoss, SessionExpiredError
from ._session import Session, SessionBase, connect
from ._values import State
from ._znodes import Request, Watcher

if TYPE_CHECKING:
    from .._database import Database

Listener = Callable[[State], object]
_News: TypeAlias = "queue.Queue[tuple[State, list[Listener]] | None]"

_log = logging.getLogger("quorate")

#: The failures after which no session can be opened any more.
_FINAL = (ClosedError, ForkedError, ParameterError, UsageError)
_FIRST_PAUSE_SECONDS = 0.05
_LONGEST_PAUSE_SECONDS = 1.0
#: The default of a session.
_REQUEST_LIMIT_SECONDS = 15

_clients: weakref.WeakSet[Client] = weakref.WeakSet()


@atexit.register
def _close_all() -> None:
    """Runs before the sessions are closed at exit, which a keeper would answer with new ones."""
    for client in list(_clients):
        client.close()


class Client(SessionBase):
    """The methods and recipes of a ``Session``, on one session after another, until ``close()``.

    ``server`` is a database or the ``hosts`` of ``connect``, and the options are those of a
    session. The constructor opens the first session or raises; with ``lazy`` it returns
    immediately.

    Logins, listeners, ``DataWatch``, ``ChildrenWatch``, ``TreeCache`` and waiting contenders
    continue in the next session. Held locks and ephemeral znodes are lost, and listeners receive
    ``LOST``. Between two sessions a call waits up to ``request_limit``, and then raises
    ``ConnectionLoss``.

    In a forked child the first use opens a session of the child's own, in which the same things
    continue. The parent keeps its session, its locks and its ephemeral znodes.
    """

    _following = ProcessLocal(threading.RLock)

    def __init__(
        self,
        server: Database | str | Sequence[str],
        *,
        lazy: bool = False,
        **options: Unpack[SessionOptions],
    ) -> None:
        if not isinstance(server, Sequence) and not callable(getattr(server, "session", None)):
            raise TypeError(
                f"server must be a Database or ZooKeeper hosts, not {type(server).__name__}"
            )
        self._server = server
        self._logins: list[tuple[str, str]] = list(options.pop("auth_data", None) or ())
        self._options = options
        self._is_lazy = lazy
        self._request_limit = options.get("request_limit") or _REQUEST_LIMIT_SECONDS
        self._listeners: list[Listener] = []
        self._failure: Exception | None = None
        self._depth = forked()
        #: Until then a forked child waits for its first session, as the constructor does.
        self._opening_deadline = 0.0
        self._begin_process(is_over=False)
        if not lazy:
            self._open_next()
            self._announced = State.CONNECTED
        self._start_keeper()
        _clients.add(self)

    def _begin_process(self, *, is_over: bool) -> None:
        """Makes the state that a child cannot share with its parent."""
        self._changed = threading.Condition()
        self._waiters = Bells()
        self._logging_in = threading.RLock()
        self._is_over = threading.Event()
        self._session: Session | None = None
        self._announced = State.SUSPENDED
        #: The states for the listeners' thread, once it runs. None ends it.
        self._news: _News | None = None
        if is_over:
            self._is_over.set()

    @property
    def session(self) -> Session | None:
        """The newest session, which may be lost. None until a ``lazy`` client has its first."""
        self._follow_fork()
        if self._session is None and (left := self._opening_deadline - time.monotonic()) > 0:
            with self._changed:
                self._changed.wait_for(self._has_tried, left)
        return self._session

    @property
    def failure(self) -> Exception | None:
        """The reason why the last attempt to open a session failed, until one succeeds."""
        return self._failure

    @property
    def id(self) -> int:
        """The id of the newest session, or 0."""
        session = self.session
        return 0 if session is None else session.id

    @property
    def timeout(self) -> float:
        """The seconds of silence after which the cluster ends the newest session, or 0."""
        session = self.session
        return 0 if session is None else session.timeout

    @property
    def state(self) -> State:
        """The state of the newest session. ``LOST`` is final only after ``close()``."""
        session = self.session
        if session is None:
            return State.LOST if self._is_over.is_set() else State.SUSPENDED
        return session.state

    def add_listener(self, listener: Listener) -> None:
        """Calls ``listener`` with each later state, in a thread for all listeners."""
        if not callable(listener):
            raise TypeError("listener must be a function that takes a state")
        plain(listener, "the listener")
        self._follow_fork()
        with self._changed:
            if self._news is None and not self._is_over.is_set():
                self._start_listeners()
            if listener not in self._listeners:
                self._listeners.append(listener)

    def remove_listener(self, listener: Listener) -> None:
        """Removes a listener that ``add_listener`` added."""
        self._follow_fork()
        with self._changed, suppress(ValueError):
            self._listeners.remove(listener)

    def add_auth(self, scheme: str, credential: str) -> None:
        """Authenticates this session and all later ones."""
        self._follow_fork()
        with self._logging_in:
            if (session := self._session) is not None:
                with suppress(ConnectionLoss, SessionExpiredError):
                    session.add_auth(scheme, credential)
            # A login that was refused above is not kept, since it would spoil each later session.
            if (scheme, credential) not in self._logins:
                self._logins.append((scheme, credential))

    def close(self) -> bool:
        """Closes the session, as ``Session.close`` does, and opens no other. In a forked child it
        does not affect the parent's session."""
        with self._following:
            if self._depth != forked():
                self._begin_process(is_over=True)
                self._depth = forked()
                return False
        with self._changed:
            self._is_over.set()
            self._wake_waiters()
            session = self._session
        return session is None or session.close()

    stop = close

    @property
    def _renews(self) -> bool:
        return not self._is_over.is_set()

    def _at_hand(self) -> Session | None:
        session = self.session
        if session is not None and (session.state != State.LOST or not self._renews):
            return session
        if not self._renews:
            raise self._failure or SessionExpiredError("the client is closed; open a new one")
        return None

    def _present(self) -> Session:
        if (session := self._at_hand()) is None:
            with self._changed:
                session = self._changed.wait_for(self._at_hand, self._request_limit)
        if session is None:
            raise ConnectionLoss(
                "nothing was changed: the client has no session "
                f"({self._failure or 'the cluster is not responding'}). Try again"
            )
        return session

    def _ring_on_change(self, bell: Bell) -> None:
        self._follow_fork()
        self._waiters.add(bell)
        if (session := self.session) is not None and session.state != State.LOST:
            session._ring_on_change(bell)

    def _wake_waiters(self) -> None:
        self._changed.notify_all()
        self._waiters.ring()

    def _ask(self, request: Request, watch: Watcher | None = None) -> Any:
        return self._present()._ask(request, watch)

    def _remove_watcher(self, path: str, watch: Watcher, is_of_children: bool) -> None:
        if (session := self.session) is not None:
            session._remove_watcher(path, watch, is_of_children)

    def _follow_fork(self) -> None:
        """Runs at a use and not at the fork, since most children never use the client.

        Listeners do not hear ``LOST`` here: the child had nothing to lose, and a listener may end
        the process at that state."""
        if self._depth == forked():
            return
        with self._following:
            if self._depth == forked():
                return
            self._begin_process(is_over=self._is_over.is_set())
            if self._renews:
                self._open_in_child()
            self._depth = forked()

    def _open_in_child(self) -> None:
        self._failure = None
        if not self._is_lazy:
            self._opening_deadline = time.monotonic() + self._request_limit
        if self._listeners:
            self._start_listeners()
        self._start_keeper()

    def _has_tried(self) -> bool:
        return self._session is not None or self._failure is not None or not self._renews

    def _start_keeper(self) -> None:
        threading.Thread(target=self._keep, name="quorate-client", daemon=True).start()

    def _start_listeners(self) -> None:
        news: _News = queue.Queue()
        name = "quorate-listeners"
        threading.Thread(target=self._tell, args=[news], name=name, daemon=True).start()
        self._news = news

    def _on_session(self, session: Session) -> None:
        """For subclasses: runs before any call can use a new session."""

    def _on_state(self, state: State) -> None:
        """For subclasses: runs in the keeper, which waits for it."""

    def _keep(self) -> None:
        session, pause = self._session, _FIRST_PAUSE_SECONDS
        while session is not None or self._renews:
            try:
                with session or self._open_next() as tended:
                    self._tend(tended)
                pause = _FIRST_PAUSE_SECONDS
            except _FINAL as error:
                self._give_up(error)
            except Exception as error:  # also a lack of threads or files may pass
                _log.debug("a client has no session: %s", error)
                pause = min(2 * pause, _LONGEST_PAUSE_SECONDS)
                with self._changed:
                    self._failure = error
                    self._changed.notify_all()
            session = None
            if self._session is not None:
                self._announce(State.LOST)
            # Chance spreads the clients that one interruption has hit.
            self._is_over.wait(pause * random.uniform(0.5, 1))
        with self._changed:
            self._announce_to_listeners(State.LOST)
            if self._news is not None:
                self._news.put(None)
        self._on_state(State.LOST)

    def _give_up(self, error: Exception) -> None:
        level = logging.INFO if isinstance(error, ClosedError) else logging.WARNING
        _log.log(level, "a client has stopped because it can no longer open a session: %s", error)
        with self._changed:
            self._failure = error
            self._is_over.set()
            self._wake_waiters()

    def _open_next(self) -> Session:
        logins = list(self._logins)
        options: SessionOptions = {**self._options, "auth_data": logins}
        if isinstance(self._server, Sequence):
            session = connect(self._server, **options)
        else:
            session = self._server.session(**options)
        try:
            session.sync()  # this server may lag behind the one of the last session
            self._on_session(session)
            with self._logging_in:
                for login in self._logins[len(logins) :]:
                    session.add_auth(*login)
                self._adopt(session)
        except BaseException:
            session.close()
            raise
        return session

    def _adopt(self, session: Session) -> None:
        with self._changed:
            if self._renews:
                if self._session is not None:
                    _log.info("a client opened a new session")
                self._session, self._failure = session, None
                self._wake_waiters()

    def _tend(self, session: Session) -> None:
        """Returns when the session is lost, or has been suspended for its whole timeout.

        After a restart with an empty tree, Apache ZooKeeper never tells a session that it has
        expired. It refuses the connection, because the session has seen a later zxid.
        """
        if session is not self._session:
            return  # the client was closed while the session opened
        self._announce(State.CONNECTED)  # so that listeners hear of the loss of each session
        states, limit = session._native.states(), None
        while (name := states.next(limit)) is not None:
            if (state := State(name)) == State.LOST:
                return
            self._announce(state)
            limit = None if state == State.CONNECTED else session.timeout
        _log.warning(
            "a client abandoned its session, which was suspended for the whole session timeout. "
            "The session's locks and ephemeral znodes are lost"
        )

    def _announce(self, state: State) -> None:
        self._on_state(state)
        with self._changed:
            self._announce_to_listeners(state)

    def _announce_to_listeners(self, state: State) -> None:
        if state != self._announced and self._news is not None:
            self._news.put((state, list(self._listeners)))
        self._announced = state

    def _tell(self, news: _News) -> None:
        for state, listeners in iter(news.get, None):
            for listener in listeners:
                try:
                    if listener in self._listeners:
                        finished(listener(state), "the listener")
                except BaseException:  # the other listeners must go on, also after a `sys.exit()`
                    _log.exception("a client's listener raised an exception")
