"""Fair locks, and the election that stands on them.

Each contender creates a sequential znode and watches only the nearest earlier znode that excludes
it. A session's reads include its own writes, so a contender sees every earlier one.
"""

from __future__ import annotations

import re
import weakref
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, ClassVar

from .._forks import ProcessLocal
from .._functions import finished, plain
from ..zookeeper import CancelledError, NoNodeError, Session, SessionBase
from ._claims import Claim
from ._holders import Holder, warn_of_loss
from ._kinds import refuse_leases
from ._names import SEQUENCE, child, children, identifiers, in_order
from ._steps import caller, finish
from ._waits import Gate, TimedOut, Wait, repeat_in_doubt

EXCLUSIVE = "__lock__"
_SHARED = "__rlock__"


def contender_pattern(kinds: Iterable[str]) -> re.Pattern[str]:
    return re.compile(f"(?:{'|'.join(kinds)}){SEQUENCE}")


async def ahead_of(claim: Claim, pattern: re.Pattern[str], wait: Wait) -> list[str]:
    """The earlier contenders, oldest first. A claim whose znode was deleted queues again."""
    while True:
        line = in_order(await wait.ask(lambda: _listed(claim)), pattern)
        if claim.name in line:
            return line[: line.index(claim.name)]
        claim.forget()
        await claim.create(wait)


def _listed(claim: Claim) -> list[str]:
    names = children(claim.session, claim.folder)
    refuse_leases(claim.session, claim.folder, names)
    return names


class Lock(Holder):
    """An exclusive lock, granted in the order of the requests. It is not re-entrant: threads that
    share the object take turns.

    ``identifier`` is the name that ``contenders`` shows. ``extra_lock_patterns`` are regular
    expressions for the znodes of other libraries, such as ``"-lock-"`` for Curator's.

    When the session expires, the lock passes to the next contender immediately, even if the holder
    still runs; ``check`` then refuses its transactions. A waiting ``acquire`` raises
    ``SessionExpiredError``, or with a ``Client`` queues again.
    """

    _NODE_NAME: ClassVar[str] = EXCLUSIVE
    _EXCLUDE_NAMES: ClassVar[tuple[str, ...]] = (EXCLUSIVE,)
    #: Taken from the start of ``acquire`` until its failure, the release or a reported loss.
    _turn = ProcessLocal(Gate)

    def __init__(
        self,
        session: SessionBase,
        path: str,
        identifier: object = None,
        extra_lock_patterns: Iterable[str] = (),
    ) -> None:
        super().__init__(session, path, identifier)
        if isinstance(extra_lock_patterns, str):
            raise TypeError("extra_lock_patterns must be a list of patterns, not a str")
        excluding = [*self._EXCLUDE_NAMES, *extra_lock_patterns]
        self._excluding = contender_pattern(excluding)
        self._contending = contender_pattern([self._NODE_NAME, *excluding])
        self._taker = caller()
        #: The callers that have lost the lock. Their ``release`` must not end another's turn.
        self._losers = weakref.WeakSet[object]()
        self._path_stays = False

    @property
    def node(self) -> str | None:
        """The name of the holder's znode."""
        claim = self._claim
        return None if claim is None else claim.name

    def acquire(
        self, blocking: bool = True, timeout: float | None = None, ephemeral: bool = True
    ) -> bool:
        """Waits for the lock, or raises ``LockTimeout`` after ``timeout`` seconds.

        Returns False if ``blocking`` is false and the lock is taken or the session suspended, and
        if this same object stays taken for the whole ``timeout``. A ``cancel`` that found no
        waiting call cancels the next one. The znode of a lock that is not ``ephemeral`` outlives
        the session, and must then be deleted manually. Raises ``ParameterError`` if a semaphore or
        a registry lock uses the path.
        """
        return finish(self._acquire(blocking, timeout, ephemeral))

    async def _acquire(self, blocking: bool, timeout: float | None, ephemeral: bool) -> bool:
        wait = self._begin_wait(blocking, timeout)
        try:
            await wait.enter(self._turn)
        except TimedOut:
            return False
        try:
            with self._releasing:
                lost, self._held = self._held, None
                self._taker = caller()
                self._losers.discard(self._taker)
            if ephemeral:
                await wait.across_sessions(
                    lambda session: self._take(session, wait, ephemeral, lost)
                )
            else:  # the znode of a first attempt would outlive its session, and block the second
                await self._take(self.client._present(), wait, ephemeral, lost)
            return True
        except BaseException as error:
            with self._releasing:
                held, self._held = self._held, None
                if held is None or not held.is_given_up:
                    self._turn.release()
            if held is not None:
                held.remove()
            if not isinstance(error, TimedOut):
                raise
        if blocking:
            raise self._timed_out(timeout)
        return False

    async def _take(
        self, session: Session, wait: Wait, ephemeral: bool, lost: Claim | None
    ) -> None:
        if lost is not None:
            await lost.clear_from(session, wait)
        claim = Claim(
            session,
            self.path,
            self.data,
            self._NODE_NAME,
            sequence=True,
            ephemeral=ephemeral,
            folder_stays=self._path_stays,
        )
        try:
            await self._contend(claim, wait)
            await self._hold(claim, wait)
        except BaseException:
            claim.remove()
            raise

    async def _contend(self, claim: Claim, wait: Wait) -> None:
        wait.check()
        await claim.create(wait)
        ahead = await ahead_of(claim, self._contending, wait)
        while True:
            wait.check()
            nearest = next(filter(self._excluding.search, reversed(ahead)), None)
            if nearest is None:
                return
            await wait.until_gone(child(self.path, nearest))
            names = set(await wait.ask(lambda: _listed(claim)))
            if claim.name in names:  # nobody joins a line in front, so it needs no sorting again
                ahead = [name for name in ahead if name in names]
            else:
                ahead = await ahead_of(claim, self._contending, wait)

    def release(self) -> bool:
        """Releases the lock. False if it was not held, or was lost before.

        While the cluster is unreachable it returns immediately, and the znode is deleted later.
        """
        with self._releasing:
            held, thread = self._held, caller()
            if held is not None and held.is_given_up:
                self._held = None
                self._losers.discard(self._taker)
                return False
            if held is None or thread in self._losers:
                self._losers.discard(thread)
                return False
            if not held.is_ephemeral:
                # No end of a session would make up for a failed deletion, so failures are raised.
                with suppress(NoNodeError):
                    repeat_in_doubt(lambda: self.client.delete(held.fence.path))
            self._held = None
            try:
                return not held.is_ephemeral or held.remove()
            finally:
                self._turn.release()

    def _give_up(self, held: Claim) -> None:
        self._losers.add(self._taker)
        try:
            held.give_up()
        finally:
            self._turn.release()

    def contenders(self) -> list[str]:
        """The identifiers of the holder and of the waiting contenders, in their order."""
        line = in_order(children(self.client, self.path), self._contending)
        return identifiers(self.client, self.path, line)


class WriteLock(Lock):
    """A ``Lock`` that also waits for the earlier ``ReadLock`` contenders of its path.

    When the session expires, the lock passes on as a ``Lock`` does.
    """

    _EXCLUDE_NAMES = (EXCLUSIVE, _SHARED)


class ReadLock(Lock):
    """A lock that readers share. It waits for the earlier writers, so readers cannot starve a
    writer.

    When the session expires, this reader no longer keeps writers out, and ``check`` refuses its
    transactions.
    """

    _NODE_NAME = _SHARED


class Election:
    """Runs a function in one contender at a time, in the order of their calls.

    When the leader's session expires, the next contender becomes the leader immediately, and the
    old leader's function is not interrupted. It should end when ``election.lock.wait_lost`` returns
    True, and guard its transactions with ``election.lock.check``. A waiting ``run`` raises
    ``SessionExpiredError``.
    """

    def __init__(self, session: SessionBase, path: str, identifier: object = None) -> None:
        self.lock = Lock(session, path, identifier)
        self.lock._path_stays = True  # programs watch it for the leader

    def run(self, func: Callable[..., object], *args: Any, **kwargs: Any) -> None:
        """Waits to be elected, calls ``func`` and resigns. After ``cancel`` it just returns."""
        if not callable(func):
            raise ValueError("func must be the function that the leader runs")
        plain(func, "func")
        try:
            self.lock.acquire()
        except CancelledError:
            return
        try:
            finished(func(*args, **kwargs), "func")
        finally:
            was_lost = self.lock._end_block()
        if was_lost:
            warn_of_loss(self.lock.path)

    def cancel(self) -> None:
        """Cancels the waiting ``run``, or else the next one. A leader's function continues."""
        self.lock.cancel()

    def contenders(self) -> list[str]:
        """The identifiers of the leader and of its successors, in their order."""
        return self.lock.contenders()
