"""The time for which a holder may act, counted from the last confirmation of its session."""

from __future__ import annotations

from collections.abc import Callable

from .. import _native
from ..zookeeper import Session


class Lease:
    """Keeps a session confirmed from ``begin`` until ``end``. Waiting contenders need none."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._native: _native.Lease | None = None

    def begin(self, ask: Callable[[Callable[[], object]], object]) -> None:
        """``ask`` runs a request. A contender that was paused may have read its turn from a session
        that has expired since, which that request reveals."""
        native = self._native = self._native or self._session._native.lease()
        if native.is_stale():
            ask(self._session.sync)

    def end(self) -> None:
        self._native = None

    def left(self) -> float:
        """Seconds, which end a third of the timeout before the cluster can end the session."""
        native = self._native
        return 0 if native is None else native.left()
