"""Passes the library's log on to the logger ``quorate``."""

from __future__ import annotations

import atexit
import logging
import threading
from collections import deque

from . import _green, _native

#: The levels of a settings file.
_LEVELS = {"error": 40, "warn": 30, "info": 20, "debug": 10, "trace": 5}

_all = logging.getLogger("quorate")
_audit = logging.getLogger("quorate.audit")


class _Relay:
    """Logs in a greenlet. Eventlet's locks, as those of handlers, work within one thread only."""

    def __init__(self) -> None:
        self._lines = deque[tuple[str, int, str]](maxlen=4096)
        self._bell = _native.Bell()
        self._depth: int | None = None

    def start(self) -> None:
        if self._depth != _native.forked():
            self._depth, self._bell = _native.forked(), _native.Bell()
            self._lines.clear()
            threading.Thread(target=self._run, name="quorate-logs", daemon=True).start()
            _native.relay_logs(self._put)

    def flush(self) -> None:
        while self._lines and self._depth == _native.forked():
            logger, level, message = self._lines.popleft()
            logging.getLogger(logger).log(level, "%s", message)

    def _put(self, logger: str, level: int, message: str) -> None:
        self._lines.append((logger, level, message))
        self._bell.ring()

    def _run(self) -> None:
        while self._bell.wait(None):
            self.flush()


_relay = _Relay()
atexit.register(_relay.flush)


def forward(least: int = logging.NOTSET) -> None:
    """Forwards the messages that the loggers' current levels let pass, but none below ``least``."""
    if _green.library() == "eventlet":
        _relay.start()
    wanted = min(_all.getEffectiveLevel(), _audit.getEffectiveLevel())
    _native.forward_logs(min(max(wanted, least), 255))


def set_up_for_node(level: str | None) -> None:
    """Takes a settings file's ``log_level``. Without one, changes of members, leaders, schemas and
    rights are shown as by ``quorate serve``, unless the program has chosen a level."""
    if level is not None:
        _all.setLevel(_LEVELS[level])
    elif not (_all.level or _audit.level):
        _audit.setLevel(logging.INFO)
    if not _all.hasHandlers():  # Python would print only the warnings
        fallback = logging.StreamHandler()
        fallback.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
        fallback.addFilter(lambda _: not logging.root.handlers and _all.handlers == [fallback])
        _all.addHandler(fallback)
    forward()
