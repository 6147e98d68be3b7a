"""A copy of a subtree that follows one recursive watch."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple, Self, TypeVar

from .._errors import Error, ParameterError, UsageError
from .._forks import ProcessLocal
from .._functions import finished, plain
from .._native import forked
from ..zookeeper import (
    ConnectionLoss,
    EventType,
    MarshallingError,
    NoAuthError,
    NoNodeError,
    Session,
    SessionBase,
    SessionExpiredError,
    State,
    Watch,
    WatchedEvent,
    ZnodeStat,
    ZookeeperError,
)
from ..zookeeper._watches import Callbacks, event_of
from ._names import child, normal
from ._waits import repeat_in_doubt

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., object])

_log = logging.getLogger("quorate")

#: Each event costs a read, so many writers can outrun the cache. It loads the subtree again when it
#: has not caught up within this many events and one for each znode, which pays for the load.
_BEHIND_EVENTS_MAX = 100


class NodeData(NamedTuple):
    """A znode of a ``TreeCache``. Its Stat is that of the last change of its value."""

    path: str
    data: bytes | None
    stat: ZnodeStat


class _TreeEvent(NamedTuple):
    event_type: int
    event_data: NodeData | None


class TreeEvent(_TreeEvent):
    """A change of a ``TreeCache``. Only the three ``NODE_`` types have ``event_data``."""

    __slots__ = ()

    NODE_ADDED = 0
    NODE_UPDATED = 1
    NODE_REMOVED = 2
    CONNECTION_SUSPENDED = 3
    CONNECTION_RECONNECTED = 4
    CONNECTION_LOST = 5
    INITIALIZED = 6


class _Copy:
    """Znodes by path. Each has its parent here, except the root. One thread changes it."""

    def __init__(self, root: str) -> None:
        self._root = root
        self.lock = threading.RLock()
        self.znodes: dict[str, NodeData] = {}
        self.children: dict[str, set[str]] = {}

    def put(self, znode: NodeData) -> list[TreeEvent]:
        folder, _, name = znode.path.rpartition("/")
        with self.lock:
            known = self.znodes.get(znode.path)
            if known is not None and known.stat.czxid == znode.stat.czxid:
                self.znodes[znode.path] = znode
                is_same = known.stat.mzxid == znode.stat.mzxid
                return [] if is_same else [TreeEvent(TreeEvent.NODE_UPDATED, znode)]
            events = self.remove(znode.path)
            if znode.path != self._root:
                siblings = self.children.get(folder or "/")
                if siblings is None:
                    return events  # the parent is unreadable, or its creation is still to come
                siblings.add(name)
            self.znodes[znode.path], self.children[znode.path] = znode, set()
            return [*events, TreeEvent(TreeEvent.NODE_ADDED, znode)]

    def remove(self, path: str) -> list[TreeEvent]:
        folder, _, name = path.rpartition("/")
        with self.lock:
            doomed = [path] if path in self.znodes else []
            self.children.get(folder or "/", set()).discard(name)
            for parent in doomed:
                doomed.extend(child(parent, name) for name in self.children.pop(parent))
            return [TreeEvent(TreeEvent.NODE_REMOVED, self.znodes.pop(it)) for it in doomed[::-1]]

    def replace(self, znodes: list[NodeData]) -> list[TreeEvent]:
        """Takes parents before their children."""
        with self.lock:
            gone = self.znodes.keys() - {znode.path for znode in znodes}
            events = [event for path in sorted(gone) for event in self.remove(path)]
            return events + [event for znode in znodes for event in self.put(znode)]


class TreeCache:
    """A copy of the subtree at ``path`` in memory, from ``start`` until ``close``.

    Listeners run one at a time in a thread of the cache. Quick changes of a znode may be merged
    into one event. After a suspension the cache catches up, and reports the differences.

    When the session expires, listeners get ``CONNECTION_LOST``, and the cache keeps its last state.
    In the next session of a ``Client`` it catches up, after ``CONNECTION_RECONNECTED``. In a forked
    child, a ``Client``'s cache catches up from its first read.
    """

    _callbacks = ProcessLocal(Callbacks)
    _following = ProcessLocal(threading.RLock)

    def __init__(self, session: SessionBase, path: str) -> None:
        self._session = session
        self._path = normal(path)
        self._copy = _Copy(self._path)
        self._listeners: list[Callable[[TreeEvent], object]] = []
        self._fault_listeners: list[Callable[[Exception], object]] = []
        self._depth = forked()
        self._is_started = self._is_closed = False
        #: None while the copy must be loaded again.
        self._watch: Watch | None = None
        #: The copy shows all events up to this zxid.
        self._loaded_zxid = -1
        self._events_behind = 0
        #: The events of the first load, until the cache's thread has them.
        self._initial: list[TreeEvent] | None = None

    def start(self) -> None:
        """Creates the path if it is missing, and returns when the subtree is loaded.

        Listeners then get ``NODE_ADDED`` for each znode, and ``INITIALIZED``.
        """
        if self._is_started or self._is_closed:
            raise UsageError("a TreeCache can be started only once. Create a new one")
        self._notice_fork()
        session = self._session._present()
        repeat_in_doubt(lambda: session.ensure_path(self._path))
        self._initial = [*self._load(), TreeEvent(TreeEvent.INITIALIZED, None)]
        self._is_started = True
        self._follow_states(session)

    def close(self) -> None:
        """Empties the cache, and ends its watch and its thread. A listener may call this."""
        if self._is_started:
            self._notice_fork()
            with self._copy.lock:
                self._is_closed = True
                self._copy.remove(self._path)
            self._callbacks.remove("states")
            self._drop_watch()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def listen(self, listener: F) -> F:
        """Calls ``listener`` with each later ``TreeEvent``. It can be used as a decorator."""
        self._listeners.append(plain(listener, "the listener"))
        return listener

    def listen_fault(self, listener: F) -> F:
        """Calls ``listener`` with the exceptions of listeners and reads, which are otherwise
        logged."""
        self._fault_listeners.append(plain(listener, "the listener"))
        return listener

    def get_data(self, path: str, default: T | None = None) -> NodeData | T | None:
        """The znode, or ``default``. A path outside the subtree raises a ``ValueError``."""
        self._follow_fork()
        with self._copy.lock:
            return self._copy.znodes.get(self._inside(path), default)

    def get_children(self, path: str, default: T | None = None) -> frozenset[str] | T | None:
        """The names of the znode's children, or ``default`` if there is no such znode."""
        self._follow_fork()
        with self._copy.lock:
            names = self._copy.children.get(self._inside(path))
            return default if names is None else frozenset(names)

    def _notice_fork(self) -> bool:
        """True once in a child. Its parent's thread may have been changing the copy."""
        with self._following:
            if self._depth == forked():
                return False
            copy = _Copy(self._path)
            copy.replace([self._copy.znodes[path] for path in sorted(self._copy.znodes)])
            self._copy = copy
            self._watch = None
            self._initial = None
            self._depth = forked()
            return True

    def _follow_fork(self) -> None:
        """Reads never wait, so a thread waits for the child's session."""
        if self._depth != forked() and self._notice_fork() and self._is_started:
            threading.Thread(target=self._go_on_in_child, name="quorate-cache", daemon=True).start()

    def _go_on_in_child(self) -> None:
        try:
            self._follow_next_session()
        except Error as error:
            self._report(error)

    def _inside(self, path: str) -> str:
        path = normal(path)
        if path != self._path and not path.startswith(child(self._path, "")):
            raise ParameterError(f"{path!r} is outside of tree {self._path!r}")
        return path

    def _load(self) -> list[TreeEvent]:
        """The watch comes first, so that no change falls between it and the reads."""
        watch = self._session.watch(self._path, recursive=True)
        try:
            self._loaded_zxid, found = self._session.subtree(self._path)
            znodes = [NodeData(path, it.data, it.stat) for path, it in found.items()]
        except (MarshallingError, NoAuthError, NoNodeError):
            self._loaded_zxid, znodes = -1, list(self._walk())
        with self._copy.lock:
            if self._is_closed:
                return []
            self._watch, self._events_behind = watch, 0
            return self._copy.replace(znodes)

    def _walk(self) -> Iterator[NodeData]:
        """For a subtree that is too large for one reply, or partly unreadable."""
        left = [self._path]
        while left:
            path = left.pop()
            with suppress(NoNodeError, NoAuthError):
                yield NodeData(path, *self._session.get(path))
                left += [child(path, name) for name in self._session.get_children(path)]

    def _follow(self) -> None:
        if (watch := self._watch) is not None:
            self._callbacks.add(
                watch, watch._native, lambda it: self._on_item(watch, it), self, once=False
            )

    def _follow_states(self, session: Session) -> None:
        with self._copy.lock:
            if not self._is_closed:
                states = session._native.states()
                self._callbacks.add("states", states, self._on_state, self, once=False)

    def _follow_next_session(self) -> None:
        self._drop_watch()
        while self._session._renews and not self._is_closed:
            with suppress(ConnectionLoss):
                session = self._session._present()
                if session.state != State.LOST:
                    return self._follow_states(session)

    def _drop_watch(self) -> None:
        watch, self._watch = self._watch, None
        if watch is not None:
            watch.close()

    def _on_state(self, state: str | None) -> None:
        initial, self._initial = self._initial, None
        if initial is not None:
            self._publish(initial)
            self._follow()
        if state == State.SUSPENDED:
            self._publish([TreeEvent(TreeEvent.CONNECTION_SUSPENDED, None)])
        elif state == State.LOST:
            self._publish([TreeEvent(TreeEvent.CONNECTION_LOST, None)])
        elif state == State.CONNECTED and initial is None:
            self._publish([TreeEvent(TreeEvent.CONNECTION_RECONNECTED, None)])
            self._reload()
        elif state is None:  # the states of a session end after its loss
            self._follow_next_session()

    def _on_item(self, watch: Watch, item: Any) -> None:
        """``item`` is None when the watch has ended, for example because its queue was full."""
        if watch is not self._watch:
            return
        self._events_behind = self._events_behind + 1 if watch._native.is_ready() else 0
        if item is not None and self._events_behind <= _BEHIND_EVENTS_MAX + len(self._copy.znodes):
            with suppress(ConnectionLoss, SessionExpiredError):
                return self._apply(event_of(item))
        self._drop_watch()
        self._reload()

    def _apply(self, event: WatchedEvent) -> None:
        if event.zxid <= self._loaded_zxid:
            return
        if event.type == EventType.DELETED:
            return self._publish(self._copy.remove(event.path))
        known = self._copy.znodes.get(event.path)
        if known is not None and known.stat.mzxid >= event.zxid:
            return  # a cache that is behind a busy znode catches up without reads
        try:
            znode = NodeData(event.path, *self._session.get(event.path))
        except NoNodeError:
            return  # the event of its deletion follows
        except NoAuthError as error:
            return self._report(error)
        with self._copy.lock:
            events = [] if self._is_closed else self._copy.put(znode)
        self._publish(events)

    def _reload(self) -> None:
        while self._watch is None and not self._is_closed and self._session.connected:
            try:
                events = self._load()
            except (ConnectionLoss, SessionExpiredError):
                continue
            except ZookeeperError as error:
                return self._report(error)
            self._follow()
            self._publish(events)

    def _publish(self, events: list[TreeEvent]) -> None:
        for event in events:
            for listener in list(self._listeners):
                if self._is_closed:
                    return
                try:
                    finished(listener(event), "the listener")
                except Exception as error:
                    self._report(error)

    def _report(self, error: Exception) -> None:
        if not self._fault_listeners:
            _log.error("error in the cache of %r", self._path, exc_info=error)
        for listener in list(self._fault_listeners):
            try:
                listener(error)
            except Exception:
                _log.exception(
                    "a fault listener of the cache of %r raised an exception", self._path
                )
