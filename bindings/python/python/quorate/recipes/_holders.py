"""The parts that locks and semaphores share: the fencing token, and noticing a loss."""

from __future__ import annotations

import threading
import warnings
from abc import ABC, abstractmethod
from typing import Self

from .._forks import ProcessLocal
from .._native import Bells, Transaction
from ..zookeeper import (
    CancelledError,
    ConnectionLoss,
    FencedError,
    LockTimeout,
    SessionBase,
    SessionExpiredError,
)
from ._claims import Claim, Claimant, Fence
from ._names import encoded, normal
from ._steps import finish
from ._waits import TimedOut, Wait


class _PresumedLost(Exception):
    """Ends ``wait_lost`` without an event."""


class Holder(Claimant[Claim], ABC):
    """An object that holds a lock or a lease through one znode."""

    _releasing = ProcessLocal(threading.RLock)

    def __init__(self, session: SessionBase, path: str, identifier: object) -> None:
        self.client = session
        self.path = normal(path)
        self.data = encoded(identifier)
        self._is_cancelled = False
        self._waiters = Bells()

    @abstractmethod
    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool: ...

    @abstractmethod
    def release(self) -> bool: ...

    def cancel(self) -> None:
        """Makes a waiting ``acquire`` raise ``CancelledError``. Any thread or signal handler may
        call this."""
        self.cancelled = True

    @property
    def cancelled(self) -> bool:
        """True from ``cancel`` until an ``acquire`` has raised for it."""
        return self._is_cancelled

    @cancelled.setter
    def cancelled(self, value: bool) -> None:
        self._is_cancelled = value
        if value:
            self._waiters.ring()

    @property
    def is_acquired(self) -> bool:
        """True from ``acquire`` until ``release``, while no other contender can have taken over.

        It is False once two thirds of the session's timeout have passed without a confirmation.
        That answer is final: the znode is deleted even if the session recovers.
        """
        held = self._held
        if held is not None and held.is_ephemeral and held.lease.left() <= 0:
            self._note_loss(held)
            return False
        return held is not None and not held.is_given_up

    @property
    def fence(self) -> Fence | None:
        """The holder's znode and token, for a procedure's ``tx.tree.check_fence(*fence)``."""
        claim = self._claim
        return None if claim is None else claim.fence

    @property
    def token(self) -> int | None:
        """The fencing token, from ``acquire`` until ``release``. No two holders get the same one,
        and each holder of an exclusive lock gets a greater one than the holders before it."""
        fence = self.fence
        return None if fence is None else fence.token

    def check(self, tx: Transaction) -> None:
        """Lets the serializable transaction ``tx`` commit only while this object is the holder.

        Raises ``FencedError`` if it is not. After a later loss, the commit conflicts.
        """
        fence = self.fence
        if fence is None:
            error = FencedError(f"{self.path!r} is not held. Acquire it before the transaction")
            error.path, error.token = self.path, -1
            raise error
        tx.tree.check_fence(*fence)

    def is_held(self) -> bool:
        """Checks with the cluster whether the holder's znode exists. False if the check fails."""
        held = self._held
        if held is None:
            return False
        session = held.session if held.is_ephemeral else self.client
        if not session.connected:
            return False
        try:
            session.sync()
            stat = session.exists(held.fence.path)
        except (ConnectionLoss, SessionExpiredError):
            return False
        return stat is not None and stat.czxid == held.fence.token and self.is_acquired

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until the holder must stop its work. False after ``timeout`` seconds.

        It must stop after a release, the deletion of its znode, the end of the session, or two
        thirds of the session's timeout without a confirmation by the leader. True is final: an
        ephemeral znode is deleted even if the session recovers.
        """
        return finish(self._wait_lost(timeout))

    async def _wait_lost(self, timeout: float | None) -> bool:
        held = self._held
        if held is None:
            return True
        wait = Wait(held.session, self.path, timeout, lambda: self._expect_holding(held))
        held.lease.waiters.add(wait.bell)
        try:
            await wait.until_gone(*held.fence, limit=held.lease.left)
        except TimedOut:
            return False
        except (SessionExpiredError, _PresumedLost):
            pass
        self._note_loss(held)
        return True

    def _note_loss(self, held: Claim) -> None:
        if self._held is held and held.is_ephemeral:
            with self._releasing:
                if self._held is held and not held.is_given_up:
                    self._give_up(held)

    def _give_up(self, held: Claim) -> None:
        held.give_up()

    def _expect_holding(self, held: Claim) -> float:
        if self._held is not held or held.is_given_up or (left := held.lease.left()) <= 0:
            raise _PresumedLost
        return left

    def _begin_wait(self, blocking: bool, timeout: float | None) -> Wait:
        wait = Wait(self.client, self.path, timeout if blocking else 0, self._expect_wanted)
        self._waiters.add(wait.bell)
        return wait

    def _expect_wanted(self) -> None:
        if self.cancelled:
            self.cancelled = False
            error = CancelledError(f"{self.path!r} was not acquired: the wait was cancelled")
            error.path = self.path
            raise error

    async def _hold(self, claim: Claim, wait: Wait) -> None:
        await claim.lease.begin(wait)
        self._held = claim

    def _timed_out(self, timeout: float | None) -> LockTimeout:
        error = LockTimeout(
            f"{self.path!r} was not acquired within {timeout} seconds. The request was withdrawn, "
            "and you can try again"
        )
        error.path = self.path
        return error

    def __enter__(self) -> Self:
        self.acquire()
        return self

    def __exit__(self, kind: object = None, *_: object) -> None:
        if self._end_block() and kind is None:
            warn_of_loss(self.path)

    def _end_block(self) -> bool:
        """Releases. True if the lock was lost, and the application has not been told."""
        held = self._held
        seems_held = held is not None and not held.is_given_up
        is_leased = self.is_acquired
        is_released = self.release()
        return seems_held and not (is_leased and is_released)


def warn_of_loss(path: str) -> None:
    """It only warns, since released programs expect no exception at a block's end."""
    message = (
        f"the lock {path!r} was lost inside its `with` block, so another holder may have run at "
        "the same time. Protect the block's writes with the lock's fence"
    )
    warnings.warn(message, RuntimeWarning, stacklevel=3)
