"""Functions that are called with the newest value or children of a znode."""

from __future__ import annotations

import inspect
import logging
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

from .._errors import UsageError
from .._forks import ProcessLocal
from .._functions import finished, plain
from ..zookeeper import (
    ConnectionLoss,
    EventType,
    NoNodeError,
    SessionBase,
    SessionExpiredError,
    State,
    WatchedEvent,
    ZookeeperError,
)
from ._names import normal

F = TypeVar("F", bound=Callable[..., object])

_log = logging.getLogger("quorate")


class _Watcher(ABC):
    _outlives_sessions = True
    #: True while no watch is set: the session is lost, the last one fired in a suspension, or the
    #: process is a forked child.
    _is_behind = ProcessLocal(lambda: True)
    #: The first call runs in the caller's thread, and must end before the second begins.
    _running = ProcessLocal(threading.RLock)

    def __init__(self, session: SessionBase, path: str, func: Callable[..., object] | None) -> None:
        self._session = session
        self._path = normal(path)
        self._func: Callable[..., object] | None = None
        self._is_used = False
        self._is_behind = False
        if func is not None:
            self(func)

    def __call__(self, func: F) -> F:
        """Begins to watch, as a decorator. If the first call fails, the watch ends."""
        if not callable(func):
            raise TypeError(f"func must be callable, not {type(func).__name__}")
        plain(func, "func")
        with self._running:
            if self._is_used:
                raise UsageError("this watch already has a function. Create another watch")
            self._is_used, self._func = True, self._adapt(func)
            try:
                self._session.add_listener(self._on_state)
                self._call(self._read(), None)
            except BaseException:
                self.stop()
                raise
        return func

    @property
    def is_active(self) -> bool:
        """False before the watch has a function, and after its end."""
        return self._func is not None

    def stop(self) -> None:
        """Stops the watch. A call that has already begun continues."""
        self._func = None
        self._session.remove_listener(self._on_state)
        for is_of_children in (False, True):
            self._session._remove_watcher(self._path, self._on_event, is_of_children)

    @abstractmethod
    def _adapt(self, func: Callable[..., object]) -> Callable[..., object]:
        """A function that takes the result of ``_read`` and the event."""

    @abstractmethod
    def _read(self) -> tuple[Any, ...] | None:
        """Sets the watch, and returns the function's arguments if it is to be called."""

    def _call(self, arguments: tuple[Any, ...] | None, event: WatchedEvent | None) -> None:
        func = self._func  # None if a stop came during the read, whose watch must go too
        if func is None or (
            arguments is not None and finished(func(*arguments, event), "func") is False
        ):
            self.stop()

    def _on_event(self, event: WatchedEvent) -> None:
        if event.type != EventType.NONE:
            self._refresh(event)

    def _on_state(self, state: State) -> None:
        if state == State.LOST and not (self._session._renews and self._outlives_sessions):
            self.stop()
        elif state == State.LOST:
            with self._running:
                self._is_behind = True
        elif state == State.CONNECTED and self._is_behind:
            self._refresh(None)

    def _refresh(self, event: WatchedEvent | None) -> None:
        with self._running:
            self._is_behind = True
            # A read of a suspended session would hold up the session's listeners.
            while self._is_behind and self.is_active and self._session.connected:
                try:
                    arguments = self._read()
                except (ConnectionLoss, SessionExpiredError):
                    continue
                except ZookeeperError as error:
                    _log.error("stopped watching %r: %r", self._path, error)
                    return self.stop()
                self._is_behind = False
                self._call(arguments, event)


class DataWatch(_Watcher):
    """Calls ``func(data, stat)`` now and after changes of a znode, until it returns False.

    Both are None while the znode does not exist. A function with a third parameter also gets the
    event, or None. Quick changes may be merged into one call, which has the newest value.

    The watch survives a suspension. It ends without a call when a ``Session`` expires, and
    continues in the next session of a ``Client``.
    """

    def __init__(
        self, session: SessionBase, path: str, func: Callable[..., object] | None = None
    ) -> None:
        #: The mzxid and mtime of the last call; None for a missing znode, empty before the first.
        #: A cluster that has restarted with an empty tree uses its zxids again.
        self._reported: tuple[int, ...] | None = ()
        super().__init__(session, path, func)

    def _adapt(self, func: Callable[..., object]) -> Callable[..., object]:
        try:
            inspect.signature(func).bind(None, None, None)
        except (TypeError, ValueError):
            return lambda data, stat, _: func(data, stat)
        return func

    def _read(self) -> tuple[Any, ...] | None:
        data, stat = None, None
        while stat is None:
            try:
                data, stat = self._session.get(self._path, self._on_event)
            except NoNodeError:
                if self._session.exists(self._path, self._on_event) is None:
                    break
        known, self._reported = self._reported, None if stat is None else (stat.mzxid, stat.mtime)
        return None if known == self._reported else (data, stat)


class ChildrenWatch(_Watcher):
    """Calls ``func(children)`` now and after changes of a znode's children, until it returns False.

    With ``send_event`` the function also gets the event, or None. Quick changes may be merged into
    one call. The watch ends, with a line in the log, if the znode is missing or gets deleted. If a
    lock or a semaphore had created the znode, the watch waits for it to return instead.

    The watch survives a suspension. It ends without a call when a ``Session`` expires. With
    ``allow_session_lost`` it continues in the next session of a ``Client``.
    """

    def __init__(
        self,
        session: SessionBase,
        path: str,
        func: Callable[..., object] | None = None,
        allow_session_lost: bool = True,
        send_event: bool = False,
    ) -> None:
        self._sends_event = send_event
        self._outlives_sessions = allow_session_lost
        #: Whether the znode ends after its last child. None before the first look.
        self._is_folder: bool | None = None
        self._has_reported_empty = False
        super().__init__(session, path, func)

    def _adapt(self, func: Callable[..., object]) -> Callable[..., object]:
        return func if self._sends_event else lambda children, _: func(children)

    def _read(self) -> tuple[Any, ...] | None:
        with suppress(NoNodeError):
            return self._list()
        self._session.sync()  # a lagging read must not end the watch
        while True:
            with suppress(NoNodeError):
                return self._list()
            if not self._is_folder:
                _log.warning("stopped watching the children of %r: no such znode", self._path)
                self.stop()
                return None
            if self._session.exists(self._path, self._on_event) is None:
                is_known, self._has_reported_empty = self._has_reported_empty, True
                return None if is_known else ([],)

    def _list(self) -> tuple[list[str]]:
        if self._is_folder is None:
            self._is_folder = self._session._folder_stat(self._path) is not None
        names = self._session.get_children(self._path, self._on_event)
        self._has_reported_empty = not names
        return (names,)
