"""The time for which a holder may act, counted from the last confirmation of its session."""

from __future__ import annotations

from .. import _native
from ..zookeeper import Session
from ._waits import Wait


class Lease:
    """Keeps a session confirmed from ``begin`` until ``end``. Waiting contenders need none."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._native: _native.Lease | None = None
        #: Rung when the holder is done.
        self.waiters = _native.Bells()

    async def begin(self, wait: Wait) -> None:
        if not self.begin_at_once():
            await wait.ask(self._session.sync)

    def begin_at_once(self) -> bool:
        """False if a ``sync`` must follow. A contender that was paused may have read its turn from
        a session that has expired since, which that request reveals."""
        native = self._native = self._native or self._session._native.lease()
        return not native.is_stale()

    def end(self) -> None:
        self._native = None
        self.waiters.ring()

    def left(self) -> float:
        """Seconds, which end a third of the timeout before the cluster can end the session."""
        native = self._native
        return 0 if native is None else native.left()
