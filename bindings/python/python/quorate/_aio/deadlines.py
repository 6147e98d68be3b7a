"""The one deadline of a request of a guest or worker.

``timeout`` bounds all of a request's waits for the node together. The time in a queue of this
process counts only during an outage, so a burst on a sound node is slow but never refused.
"""

from __future__ import annotations

from time import monotonic
from typing import NamedTuple

from .. import _native
from .._errors import Error, InDoubtError, NoQuorumError, NotFreshError, OverloadedError

#: The extension waits so many seconds beyond a commit's own limit for the node's answer.
_SLACK = 1.0

#: A commit gets at least this share of ``timeout``, since a shorter wait would end in doubt.
_LEAST_SHARE = 0.1


class _Failure(NamedTuple):
    time: float
    #: The visible log index then. Once it moves, the outage is over.
    log_index: int
    kind: type[Error]


class Outage:
    """The last failure of a database's requests to reach their node."""

    def __init__(self) -> None:
        self.last: _Failure | None = None

    def note(self, native: _native.Database, error: Error) -> None:
        is_outage = isinstance(error, NotFreshError | NoQuorumError | InDoubtError)
        if is_outage and not isinstance(error, OverloadedError) and native.is_open:
            kind = NotFreshError if isinstance(error, NotFreshError) else NoQuorumError
            self.last = _Failure(monotonic(), native.index, kind)


class Deadline:
    """It begins with the call."""

    __slots__ = ("_native", "_outage", "start", "waited")

    def __init__(self, native: _native.Database, outage: Outage) -> None:
        self._native = native
        self._outage = outage
        #: The time of the call. A body moves it by the time that it takes.
        self.start = monotonic()
        #: The seconds spent waiting for fresh data.
        self.waited = 0.0

    def check(self) -> None:
        """Refuses to begin anything once the deadline has passed during an outage."""
        failure, timeout = self._lasting_failure(), self._native.timeout
        if failure and timeout and monotonic() >= self.start + timeout:
            raise failure.kind(
                f"nothing was written: the database did not respond within the timeout of "
                f"{timeout:g} s. Retry when it is back"
            )

    def is_passed(self) -> bool:
        timeout = self._native.timeout
        return timeout is not None and monotonic() >= self.start + timeout

    def limit(self) -> float | None:
        """The limit for a commit or call that begins now; None for the whole ``timeout``."""
        spent = monotonic() - self.start if self._lasting_failure() else self.waited
        timeout = self._native.timeout
        if not spent or timeout is None:
            return None
        least = timeout * _LEAST_SHARE
        limit = max(timeout - spent - _SLACK, least)
        return limit if spent > least and limit + _SLACK < timeout else None

    def _lasting_failure(self) -> _Failure | None:
        failure = self._outage.last
        if failure and failure.time > self.start and failure.log_index == self._native.index:
            return failure
        return None
