"""Barriers in kazoo's layout."""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from functools import partial

from .._errors import ParameterError, UsageError
from ..zookeeper import (
    EventType,
    NodeExistsError,
    NoNodeError,
    Session,
    SessionBase,
    TooOldError,
    WatchLaggedError,
    WriteInDoubtError,
)
from ._claims import Claim, Claimant
from ._names import child, children, encoded, normal
from ._steps import finish
from ._waits import TimedOut, Wait, look_after, repeat_in_doubt

_READY = "ready"


class Barrier:
    """Blocks its waiters while the znode ``path`` exists.

    The znode is persistent: the barrier stays when the session of its creator expires. When a
    waiter's session expires, its ``wait`` raises ``SessionExpiredError``.
    """

    def __init__(self, session: SessionBase, path: str) -> None:
        self.client = session
        self.path = normal(path)

    def create(self) -> None:
        """Creates the barrier, unless it already exists."""
        repeat_in_doubt(lambda: self.client.ensure_path(self.path))

    def remove(self) -> bool:
        """Releases the waiters. False if the barrier did not exist."""
        session = self.client._present()
        session.sync()
        standing = self._czxid()
        while standing is not None:
            try:
                session.delete(self.path)
                return True
            except NoNodeError:
                break
            except WriteInDoubtError as doubt:
                # A blind repetition could remove the barrier of the next round.
                if look_after(doubt, session, self._czxid) != standing:
                    return True
        return False

    def _czxid(self) -> int | None:
        stat = self.client.exists(self.path)
        return None if stat is None else stat.czxid

    def wait(self, timeout: float | None = None) -> bool:
        """Waits until the barrier is removed. False after ``timeout`` seconds."""
        return finish(self._wait(timeout))

    async def _wait(self, timeout: float | None) -> bool:
        wait = Wait(self.client, self.path, timeout)

        async def until_removed(session: Session) -> None:
            await wait.ask(session.sync)  # a lagging read would miss a new barrier
            await wait.until_gone(self.path)

        try:
            await wait.across_sessions(until_removed)
        except TimedOut:
            return False
        return True


class DoubleBarrier(Claimant[Claim]):
    """Lets ``num_clients`` members begin a task together and end it together, round after round.

    A member whose session expires has left: it does not count for ``enter``, and ``leave`` does not
    wait for it. Its own calls raise ``SessionExpiredError``. Each thread needs its own object.
    """

    def __init__(
        self, session: SessionBase, path: str, num_clients: int, identifier: object = None
    ) -> None:
        if not isinstance(num_clients, int) or num_clients < 1:
            raise ParameterError(f"num_clients must be a positive integer, not {num_clients!r}")
        self.client = session
        self.path = normal(path)
        self.num_clients = num_clients
        self._data = encoded(identifier or f"{socket.gethostname()}-{os.getpid()}")
        self._ready = child(self.path, _READY)

    @property
    def participating(self) -> bool:
        """True from a successful ``enter`` until ``leave``, while the others cannot have continued
        without this member. Once it is False, the member has withdrawn."""
        member = self._held
        if member is not None and member.lease.left() <= 0:
            member.give_up()
        return member is not None and not member.is_given_up

    def enter(self, timeout: float | None = None) -> bool:
        """Waits until all members have entered. After ``timeout`` seconds it withdraws and returns
        False."""
        return finish(self._join(timeout))

    async def _join(self, timeout: float | None) -> bool:
        if self._held is not None and not self._held.is_given_up:
            raise UsageError(f"this member has already entered {self.path!r}. Call leave() first")
        lost, self._held = self._held, None
        wait = Wait(self.client, self.path, timeout)
        try:
            await wait.across_sessions(lambda session: self._enter(session, wait, lost))
        except TimedOut:
            return False
        return True

    async def _enter(self, session: Session, wait: Wait, lost: Claim | None) -> None:
        if lost is not None:
            await lost.clear_from(session, wait)
        member = Claim(session, self.path, self._data)
        try:
            await self._gather(member, wait)
            await member.lease.begin(wait)
            self._held = member
        finally:
            if self._held is None:
                member.remove()

    async def _gather(self, member: Claim, wait: Wait) -> None:
        await member.create(wait)
        # A quick member may create and delete "ready" before this one looks. The journal has it.
        since: int | None = member.fence.token
        while True:
            try:
                watch = await wait.ask(partial(member.session.watch, self._ready, since=since))
                with watch:
                    if not await wait.ask(self._open_if_complete):
                        while (await wait.event(watch)).type != EventType.CREATED:
                            pass
                    return
            except (TooOldError, WatchLaggedError):
                since = None

    def _open_if_complete(self) -> bool:
        names = children(self.client, self.path)
        members = [name for name in names if name != _READY]
        if _READY in names:
            if self._is_round_running(members):
                return True
            with suppress(NoNodeError):
                self.client.delete(self._ready)
        if len(members) < self.num_clients:
            return False
        with suppress(NodeExistsError):
            self.client.create(self._ready)
        return True

    def _is_round_running(self, members: list[str]) -> bool:
        """False if "ready" is left over from a round whose members have all died."""
        ready = self.client.exists(self._ready)
        stats = (self.client.exists(child(self.path, name)) for name in members)
        return ready is not None and any(stat and stat.czxid < ready.czxid for stat in stats)

    def leave(self, timeout: float | None = None) -> bool:
        """Waits until all members have left. After ``timeout`` seconds it leaves without the others
        and returns False."""
        return finish(self._leave(timeout))

    async def _leave(self, timeout: float | None) -> bool:
        member = self._held
        wait = Wait(self.client if member is None else member.session, self.path, timeout)
        if member is None:
            return True
        try:
            await self._disperse(member, wait)
        except TimedOut:
            return False
        finally:
            self._withdraw()
        return True

    def _withdraw(self) -> None:
        member, self._held = self._held, None
        if member is not None:
            member.remove()

    async def _disperse(self, member: Claim, wait: Wait) -> None:
        """The member with the lowest name goes last, because kazoo's members watch only that one.

        Only the members listed here are awaited, since a quick one may enter the next round.
        """
        try:
            with suppress(NoNodeError):
                await wait.ask(lambda: self.client.delete(self._ready))
            names, stat = await wait.ask(
                lambda: self.client.get_children(self.path, include_data=True)
            )
        except NoNodeError:
            return
        others = sorted(set(names) - {_READY, member.name})
        if others and others[0] < member.name:
            member.remove()
        for name in others:
            await wait.until_gone(child(self.path, name), stat.pzxid)
