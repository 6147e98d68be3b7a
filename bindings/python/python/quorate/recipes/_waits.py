"""Waiting with a deadline, across interruptions of the session.

A recipe waits on a watch of its own and never on the session's thread of callbacks. So a callback
may use a blocking recipe, and a wait that ends takes its watch with it.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import TypeVar

from .._errors import ParameterError
from .._native import Bell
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
from ._steps import Pause, Steps

T = TypeVar("T")

#: The failures after which the session may still be alive.
INTERRUPTIONS = (ConnectionLoss, WriteInDoubtError)

#: The longest pause before another attempt in a session that is about to be lost.
_EXPIRY_SECONDS = 0.01


class TimedOut(Exception):
    """The deadline has passed. Each recipe turns this into its own result."""


def expired(path: str) -> SessionExpiredError:
    error = SessionExpiredError(
        f"the session has ended, and its znodes under {path!r} are lost. Open a new session"
    )
    error.path = path
    return error


class Gate:
    """A lock of this process, which ``Wait.enter`` takes. A release wakes only the first waiter."""

    def __init__(self) -> None:
        #: Each operation on these is atomic, so a signal handler may release the gate.
        self._keys = {True}
        self.line: list[Bell] = []

    def take(self) -> bool:
        try:
            return self._keys.pop()
        except KeyError:
            return False

    def release(self) -> None:
        self._keys.add(True)
        self.call_next()

    def call_next(self) -> None:
        if self._keys:
            for first in self.line[:1]:
                first.ring()


class Wait:
    """The deadline of one call.

    ``check`` runs before each pause, and ends the wait by raising. It may return the seconds after
    which it must run again; whoever else changes its answer rings ``bell``.
    """

    def __init__(
        self,
        session: SessionBase,
        path: str,
        timeout: float | None,
        check: Callable[[], float | None] = lambda: None,
    ) -> None:
        if timeout is not None and math.isnan(timeout):
            raise ParameterError("timeout must be a number of seconds or None, not NaN")
        self._client = self._session = session
        self._path = path
        self._deadline = math.inf if timeout is None else time.monotonic() + timeout
        self.check = check
        self.bell = Bell()

    def seconds_left(self) -> float:
        """The seconds for which the caller may block now."""
        until_check = self.check() or math.inf
        left = self._deadline - time.monotonic()
        if left <= 0:
            raise TimedOut
        return min(left, until_check)

    def _pause(self) -> Pause:
        return Pause(self.bell, self.seconds_left())

    async def across_sessions(self, attempt: Callable[[Session], Steps[T]]) -> T:
        """Makes an attempt in the present session. A ``Client`` begins anew in each later one."""
        while True:
            if (session := self._client._at_hand()) is not None:
                self._session = session
                try:
                    return await attempt(session)
                except SessionExpiredError:
                    if not self._client._renews:
                        raise
            self._client._ring_on_change(self.bell)
            if (present := self._client._at_hand()) is None:
                await self._pause()
            elif present is session:  # a request has heard of its end before the session
                await Pause(self.bell, min(self.seconds_left(), _EXPIRY_SECONDS))

    async def connected(self) -> None:
        """Waits while the session is suspended, because a request would ignore the deadline."""
        while (state := self._session.state) != State.CONNECTED:
            if state == State.LOST:
                raise expired(self._path)
            self._session._ring_on_change(self.bell)
            if self._session.state == state:
                await self._pause()

    async def ask(self, request: Callable[[], T]) -> T:
        """Repeats a request until it has an answer. Doing it twice must be harmless."""
        while True:
            await self.connected()
            try:
                return request()
            except INTERRUPTIONS:
                self.seconds_left()

    async def enter(self, gate: Gate) -> None:
        if gate.take():
            return
        gate.line.append(self.bell)
        try:
            while not gate.take():
                self._client._ring_on_change(self.bell)
                if self._client.state == State.LOST and not self._client._renews:
                    raise expired(self._path)
                await self._pause()
        finally:
            gate.line.remove(self.bell)
            gate.call_next()  # this waiter may have been called, and given up

    async def event(self, watch: Watch) -> WatchedEvent:
        while (event := watch.next(0)) is None:
            watch._native.ring_when_ready(self.bell)
            await self._pause()
        return event

    async def until_gone(
        self,
        path: str,
        born_by: int | None = None,
        limit: Callable[[], float | None] = lambda: None,
    ) -> None:
        """Waits for the deletion of a znode. A znode created after the zxid ``born_by`` is another
        one with the same name. ``limit`` gives the seconds that a request may take."""
        while True:
            try:
                (_, stat), watch = await self.ask(
                    lambda: self._session._watched("get", path, limit())
                )
            except NoNodeError:
                return
            with watch:
                czxid = ZnodeStat(*stat).czxid
                born_by = czxid if born_by is None else born_by
                if czxid > born_by or (await self.event(watch)).type == EventType.DELETED:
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
