"""Keeps a session from being collected while it has ephemeral znodes.

A program may take a lock and then drop its variables, and must still hold the lock. A session that
owns nothing is left to the collector, so that a program which never closes its sessions leaks none.
"""

from __future__ import annotations

import os
import threading
from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from .._errors import Error
from ._errors import WriteInDoubtError
from ._values import State
from ._znodes import Request

if TYPE_CHECKING:
    from ._session import Session

#: A session does not hear when other clients delete its znodes, so its list could grow without end.
_PATHS_MAX = 10_000
#: Stands for znodes without a known path, which keep the session until its end.
_UNKNOWN = ""


class _Kept:
    """Sessions that have expired are swept out whenever the set has doubled."""

    def __init__(self) -> None:
        self.sessions: set[Session] = set()
        self._sweep_size = 0

    def add(self, session: Session) -> None:
        self.sessions.add(session)
        if len(self.sessions) > self._sweep_size:
            for known in list(self.sessions):
                if known._pid == os.getpid() and known.state == State.LOST:
                    self.sessions.discard(known)
            self._sweep_size = 2 * len(self.sessions)


_kept = _Kept()


def let_go(session: Session) -> None:
    _kept.sessions.discard(session)


class Ephemerals:
    """The ephemeral znodes that one session may have."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        #: Counted, because the threads that delete and create one path may report in any order.
        self._paths = Counter[str]()

    def write(
        self, session: Session, requests: Sequence[Request], send: Callable[[], list[Any]]
    ) -> list[Any]:
        """Sends writes, and notes their effect."""
        try:
            answers = send()
        except BaseException as error:
            is_refused = isinstance(error, Error | TypeError | ValueError)
            may_be_done = not is_refused or isinstance(error, WriteInDoubtError)
            if may_be_done and any(request.mode[0] for request in requests):
                self._note(session, [_UNKNOWN], [])
            raise
        done = zip(requests, answers, strict=True)
        created = [answer[0] for request, answer in done if request.mode[0]]
        if created or self._paths:
            self._note(session, created, [it.path for it in requests if it.op == "delete"])
        return answers

    def _note(self, session: Session, created: list[str], deleted: list[str]) -> None:
        with self._lock:
            paths = self._paths
            paths.update(created)
            for path in deleted:
                if (count := paths.pop(path, 0)) > 1:
                    paths[path] = count - 1
            if len(paths) > _PATHS_MAX:
                self._paths = Counter([_UNKNOWN])
            if paths:
                _kept.add(session)
            else:
                let_go(session)
