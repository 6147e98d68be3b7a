"""Waiting with a deadline, across interruptions of the session.

A recipe waits on a watch of its own and never on the session's thread of callbacks. So a callback
may use a blocking recipe, and a wait that ends takes its watch with it.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from typing import TypeVar

from .._errors import ParameterError
from ..zookeeper import (
    ConnectionLoss,
    EventType,
    NoNodeError,
    Session,
    SessionBase,
    SessionExpiredError,
    State,
    Watch,
    WatchedEvent,
    WriteInDoubtError,
    ZnodeStat,
)

T = TypeVar("T")

#: The failures after which the session may still be alive.
INTERRUPTIONS = (ConnectionLoss, WriteInDoubtError)

#: A wait looks this often for a cancellation. Setting a flag is safe in a signal handler.
_SLICE_SECONDS = 0.05
#: A wait looks this often whether a suspended session is back.
_RECONNECT_SECONDS = 0.01


class TimedOut(Exception):
    """The deadline has passed. Each recipe turns this into its own result."""


def expired(path: str) -> SessionExpiredError:
    error = SessionExpiredError(
        f"the session has ended, and its znodes under {path!r} with it; open a new session"
    )
    error.path = path
    return error


class Wait:
    """The deadline of one call. ``check`` runs between slices, and ends the wait by raising."""

    def __init__(
        self,
        session: SessionBase,
        path: str,
        timeout: float | None,
        check: Callable[[], None] = lambda: None,
    ) -> None:
        if timeout is not None and math.isnan(timeout):
            raise ParameterError("timeout is not a number; give seconds or None")
        self._client = self._session = session
        self._path = path
        self._deadline = math.inf if timeout is None else time.monotonic() + timeout
        self.check = check

    def next_slice(self) -> float:
        """The seconds for which the caller may block now."""
        self.check()
        left = self._deadline - time.monotonic()
        if left <= 0:
            raise TimedOut
        return min(left, _SLICE_SECONDS)

    def across_sessions(self, attempt: Callable[[Session], T]) -> T:
        """Makes an attempt in the present session. A ``Client`` begins anew in each later one."""
        while True:
            if (session := self._client._at_hand()) is not None:
                self._session = session
                try:
                    return attempt(session)
                except SessionExpiredError:
                    if not self._client._renews:
                        raise
            time.sleep(min(self.next_slice(), _RECONNECT_SECONDS))

    def connected(self) -> None:
        """Waits while the session is suspended, because a request would ignore the deadline."""
        while (state := self._session.state) != State.CONNECTED:
            if state == State.LOST:
                raise expired(self._path)
            time.sleep(min(self.next_slice(), _RECONNECT_SECONDS))

    def ask(self, request: Callable[[], T]) -> T:
        """Repeats a request until it has an answer. Doing it twice must be harmless."""
        while True:
            self.connected()
            try:
                return request()
            except INTERRUPTIONS:
                self.next_slice()

    def enter(self, gate: threading.Lock) -> None:
        """Takes a lock of this process."""
        is_taken = gate.acquire(blocking=False)
        while not is_taken:
            if self._client.state == State.LOST and not self._client._renews:
                raise expired(self._path)
            is_taken = gate.acquire(timeout=self.next_slice())

    def event(self, watch: Watch) -> WatchedEvent:
        event = watch.next(0)
        while event is None:
            event = watch.next(self.next_slice())
        return event

    def until_gone(
        self,
        path: str,
        born_by: int | None = None,
        limit: Callable[[], float | None] = lambda: None,
    ) -> None:
        """Waits for the deletion of a znode. A znode created after the zxid ``born_by`` is another
        one with the same name. ``limit`` gives the seconds that a request may take."""
        while True:
            try:
                (_, stat), watch = self.ask(lambda: self._session._watched("get", path, limit()))
            except NoNodeError:
                return
            with watch:
                czxid = ZnodeStat(*stat).czxid
                born_by = czxid if born_by is None else born_by
                if czxid > born_by or self.event(watch).type == EventType.DELETED:
                    return


def repeat_in_doubt(write: Callable[[], T]) -> T:
    """Repeats a write that is harmless twice. While the cluster stays away, the doubt is raised:
    a ``ConnectionLoss`` would claim that nothing was done."""
    doubt = None
    while True:
        try:
            return write()
        except WriteInDoubtError as error:
            doubt = error
        except ConnectionLoss as error:
            if doubt is None:
                raise
            raise doubt from error


def look_after(doubt: WriteInDoubtError, session: Session, read: Callable[[], T]) -> T:
    """Reads the state in which a write in doubt has or has not happened for good. Only the
    session of the write can tell."""
    try:
        session.sync()
        return read()
    except (ConnectionLoss, SessionExpiredError) as error:
        raise doubt from error
