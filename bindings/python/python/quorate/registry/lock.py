"""Locks for one or more holders, which share their znodes with kazoo's semaphores."""

from __future__ import annotations

import math
import threading
import time
from contextlib import suppress

from .._errors import ParameterError
from .._forks import ProcessLocal
from ..recipes import Semaphore
from ..recipes._holders import warn_of_loss
from ..zookeeper import CancelledError, LockTimeout
from ._connection import INTERRUPTIONS, Connection
from ._threads import log

#: The seconds for which a lock is awaited by default.
LOCK_WAIT = 300

_RECONNECT_SECONDS = 0.05

#: Keeps each claim from ``acquire`` until ``release``, since the program may drop its ``Lock``.
_claims_in_use: set[Claims] = set()


class Claim:
    """One process's part in the lock at one path."""

    def __init__(self) -> None:
        self.semaphore: Semaphore | None = None
        #: Reentrant, because a signal handler may release during a wait of its thread.
        self.acquiring = threading.RLock()
        #: Replaced by each release, which ends the waits that began before it.
        self.turn = object()
        self.block = threading.RLock()
        #: The thread that holds the lock in a ``with`` block, and how many blocks it has entered.
        self.block_thread: int | None = None
        self.block_depth = 0


class Claims:
    """The claims on one path. Each process sees only its own."""

    own = ProcessLocal(Claim)


class Lock:
    """A lock for at most ``simultaneous`` holders, which ``acquire`` awaits for ``wait`` seconds.

    The holder is the process: any thread may release the lock. ``with`` blocks also exclude the
    other threads. A lock that is lost with its session is not acquired again, and a forked child
    does not hold its parent's locks.
    """

    def __init__(
        self,
        zk: Connection,
        path: str,
        name: str | None = None,
        simultaneous: int = 1,
        wait: float | None = LOCK_WAIT,
        *,
        claim: Claims | None = None,
    ) -> None:
        if wait is not None and math.isnan(wait):
            raise ParameterError("wait must be a number of seconds, or None for no limit, not NaN")
        self._zk = zk
        self._path = path
        self._location = zk.locate(path)
        self._name = name
        self._simultaneous = simultaneous
        self._wait = math.inf if wait is None else wait
        self._claim = claim or Claims()

    def acquire(self) -> bool:
        """True once the lock is held. False after ``wait`` seconds, a ``release`` or a ``stop``."""
        return self._acquire(time.monotonic() + self._wait)

    def release(self) -> bool:
        """Releases the lock, and cancels this process's waits for it. False if it was not held."""
        claim = self._claim.own
        claim.turn = object()
        # A wait that is just beginning forgets a cancellation, so it is repeated.
        while True:
            if semaphore := claim.semaphore:
                semaphore.cancel()
            if claim.acquiring.acquire(timeout=_RECONNECT_SECONDS):
                break
        try:
            _claims_in_use.discard(self._claim)
            return claim.semaphore is not None and claim.semaphore.release()
        finally:
            claim.acquiring.release()

    def status(self) -> bool:
        """True while the registry is connected and the lock cannot have passed to another
        holder."""
        semaphore = self._claim.own.semaphore
        return semaphore is not None and semaphore.is_acquired and semaphore.client.connected

    @property
    def fence(self) -> tuple[str, int] | None:
        """The arguments of ``tx.tree.check_fence``, from ``acquire`` until ``release``."""
        semaphore = self._claim.own.semaphore
        return None if semaphore is None else semaphore.fence

    def __enter__(self) -> bool:
        """The result of ``acquire``. The block also runs if that is False."""
        claim = self._claim.own
        deadline = time.monotonic() + self._wait
        is_held = False
        if claim.block.acquire(timeout=_seconds_until(deadline)):
            try:
                is_held = self._acquire(deadline)
            except BaseException:
                claim.block.release()
                raise
            if is_held or claim.block_depth:
                claim.block_thread = threading.get_ident()
                claim.block_depth += 1
            else:
                claim.block.release()
        if not is_held and self._wait > 0:
            log.warning(
                "running a `with` block without the lock %r, which was not acquired in time",
                self._path,
            )
        return is_held

    def __exit__(self, kind: object = None, *_: object) -> None:
        claim = self._claim.own
        if claim.block_thread != threading.get_ident():
            return
        try:
            claim.block_depth -= 1
            if not claim.block_depth:
                claim.block_thread = None
                seems_held = self.fence is not None
                if not self.release() and seems_held and kind is None:
                    warn_of_loss(self._path)
        finally:
            claim.block.release()

    def _acquire(self, deadline: float) -> bool:
        claim = self._claim.own
        turn = claim.turn
        if not claim.acquiring.acquire(timeout=_seconds_until(deadline)):
            return self.status()
        try:
            while claim.turn is turn:
                with suppress(*INTERRUPTIONS):
                    left = _seconds_until(deadline)
                    return self._semaphore(claim).acquire(blocking=left > 0, timeout=left)
                if time.monotonic() >= deadline or not self._zk.is_trying:
                    break
                time.sleep(_RECONNECT_SECONDS)
        except (CancelledError, LockTimeout):
            pass
        finally:
            if claim.semaphore is not None and claim.semaphore.fence is not None:
                _claims_in_use.add(self._claim)
            claim.acquiring.release()
        return False

    def _semaphore(self, claim: Claim) -> Semaphore:
        session, known = self._zk.session(), claim.semaphore
        if known is None or known.client is not session or known.fence is None:
            known = Semaphore(session, self._location, self._name, self._simultaneous)
            claim.semaphore = known
        return known


def _seconds_until(deadline: float) -> float:
    return min(max(0, deadline - time.monotonic()), threading.TIMEOUT_MAX)
