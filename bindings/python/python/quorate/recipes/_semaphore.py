"""A semaphore in kazoo's layout: leases are children of the path, and contenders line up beside it.

A contender takes a lease if the leases and the contenders ahead of it leave room. It reads the line
first: a contender that moves from the line to the leases meanwhile is counted twice, but never
missed. So among any holders, the last in line has counted all the others.
"""

from __future__ import annotations

from contextlib import suppress

from .._errors import ParameterError
from .._forks import ProcessLocal
from ..zookeeper import NoNodeError, Session, SessionBase
from ._claims import Claim, Fence
from ._holders import Holder
from ._kinds import refuse_contenders
from ._locks import EXCLUSIVE, ahead_of, contender_pattern
from ._names import child, children, identifiers
from ._steps import finish
from ._waits import Gate, TimedOut, Wait

_CONTENDER = contender_pattern([EXCLUSIVE])


class _Lease(Claim):
    """Replaces its ticket in one write, so a late write cannot add a lease that was not counted."""

    def __init__(self, ticket: Claim, folder: str) -> None:
        super().__init__(ticket.session, folder, ticket.data)
        self._ticket = ticket

    def _write(self) -> Fence:
        path = child(self.folder, self.prefix)
        with self.session.transaction() as multi:
            multi.delete(self._ticket.fence.path)
            multi.create(path, self.data, ephemeral=True)
        return Fence(path, self.session.get(path)[1].czxid)


class Semaphore(Holder):
    """At most ``max_leases`` holders at a time, in the order of the requests.

    One object holds at most one lease, so each thread needs its own. The path's value stores
    ``max_leases``; delete the path to change it.

    When the session expires, the lease passes to the next contender immediately, even if the holder
    still runs; ``check`` then refuses its transactions. A waiting ``acquire`` raises
    ``SessionExpiredError``, or with a ``Client`` queues again.
    """

    _acquiring = ProcessLocal(Gate)

    def __init__(
        self, session: SessionBase, path: str, identifier: object = None, max_leases: int = 1
    ) -> None:
        super().__init__(session, path, identifier)
        if not isinstance(max_leases, int) or max_leases < 1:
            raise ParameterError(f"max_leases must be a positive integer, not {max_leases!r}")
        if self.path == "/":
            raise ParameterError("the root cannot be a semaphore. Use a path below it")
        self.max_leases = int(max_leases)
        self.lock_path = f"{self.path}-{EXCLUSIVE}"

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Waits for a lease, or raises ``LockTimeout`` after ``timeout`` seconds.

        Returns True immediately if this object holds its lease. Returns False if ``blocking`` is
        false and no lease is free or the session is suspended. Raises ``ParameterError``, which is
        a ``ValueError``, if the path stores a different ``max_leases``, or if a ``Lock`` uses it.
        """
        self.cancelled = False
        return finish(self._acquire(blocking, timeout))

    async def _acquire(self, blocking: bool, timeout: float | None) -> bool:
        wait = self._begin_wait(blocking, timeout)
        try:
            await wait.enter(self._acquiring)
            try:
                await wait.across_sessions(lambda session: self._take(session, wait))
            finally:
                self._acquiring.release()
        except TimedOut:
            if blocking:
                raise self._timed_out(timeout) from None
            return False
        return True

    async def _take(self, session: Session, wait: Wait) -> None:
        held = self._held
        if held is not None and held.session is session:
            if not held.is_given_up:
                await held.lease.begin(wait)
                if await wait.ask(lambda: session.exists(held.fence.path)) and not held.is_given_up:
                    return
            await held.clear_from(session, wait)
        self._held = None
        await self._contend(session, wait)

    async def _contend(self, session: Session, wait: Wait) -> None:
        while self._held is None:
            await wait.ask(self._agree_on_leases)
            ticket = Claim(
                session, self.lock_path, self.data, EXCLUSIVE, sequence=True, folder_stays=False
            )
            lease = _Lease(ticket, self.path)
            try:
                await ticket.create(wait)
                with suppress(NoNodeError):  # the path or the ticket was deleted: begin again
                    await self._wait_for_room(ticket, wait)
                    await lease.create(wait)
                    ticket.forget()
                    await wait.ask(self._count_leases)  # a lock may have come since the last look
                    await self._hold(lease, wait)
            finally:
                if self._held is not lease:
                    ticket.remove()
                    lease.remove()

    def _agree_on_leases(self) -> None:
        stored = self._stored_leases()
        if stored != self.max_leases:
            self.client.sync()  # the read may have lagged
            stored = self._stored_leases()
        if stored != self.max_leases:
            raise ParameterError(
                f"nothing was acquired: the semaphore {self.path!r} has {stored} leases, not "
                f"{self.max_leases}. Use the same max_leases in all clients, or delete the path "
                "while it is unused"
            )

    def _stored_leases(self) -> int:
        while True:
            try:
                return int(self.client.get(self.path)[0] or b"")
            except ValueError:
                return self.max_leases  # the value belongs to the application
            except NoNodeError:
                self.client._ensure_folder(self.path, b"%d" % self.max_leases)

    def _count_leases(self) -> int:
        names = self.client.get_children(self.path)
        refuse_contenders(self.path, names)
        return len(names)

    async def _wait_for_room(self, ticket: Claim, wait: Wait) -> None:
        while True:
            ahead = await ahead_of(ticket, _CONTENDER, wait)
            leases = await wait.ask(self._count_leases)
            wait.check()
            if len(ahead) + leases < self.max_leases:
                return
            if not ahead:
                await self._wait_for_release(wait)
            # In a line that has changed, one may have counted twice.
            elif ahead == await ahead_of(ticket, _CONTENDER, wait):
                await wait.until_gone(child(self.lock_path, ahead[-1]))

    async def _wait_for_release(self, wait: Wait) -> None:
        """Only the first contender watches the leases, so a release wakes one."""
        (leases, _), watch = await wait.ask(lambda: self.client._watched("children", self.path))
        with watch:
            if len(leases) >= self.max_leases:
                await wait.event(watch)

    def release(self) -> bool:
        """Releases the lease. False if none was held, or it was lost before.

        While the cluster is unreachable it returns immediately, and the znode is deleted later.
        """
        with self._releasing:
            held, self._held = self._held, None
            return held is not None and held.remove()

    def lease_holders(self) -> list[str]:
        """The identifiers of the holders, in no order."""
        return identifiers(self.client, self.path, children(self.client, self.path))
