"""The lifetime that name servers and offers share."""

from __future__ import annotations

import atexit
import os
import threading
from collections.abc import Callable
from contextlib import ExitStack
from typing import Self

from .._errors import ClosedError, Error, ParameterError
from ._port import log

_UPKEEP_SECONDS = 0.25

_running: set[Running] = set()


@atexit.register
def _close_all() -> None:
    """Runs before the sessions' handler, after which an offer would open a new session."""
    for one in list(_running):
        one.close()


class Running:
    """Runs until ``close()``, or until its ``with`` block, its database or the application ends."""

    def __init__(self, parts: ExitStack, upkeep: Callable[[], object]) -> None:
        self._parts, self._process = parts, os.getpid()
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(upkeep,), daemon=True)
        self._thread.name = "quorate-pyro-upkeep"
        _running.add(self)
        self._thread.start()

    def _run(self, upkeep: Callable[[], object]) -> None:
        is_failing = False
        try:
            while not self._ended.wait(_UPKEEP_SECONDS):
                try:
                    upkeep()
                    is_failing = False
                except ClosedError:
                    break
                except (Error, OSError) as error:
                    if not is_failing:
                        log.warning("%r was interrupted and will keep retrying: %s", self, error)
                    is_failing = True
        finally:
            self._parts.close()
            _running.discard(self)

    def close(self) -> None:
        """Closes its port and connections. Without a quorum this can take the session's
        ``request_limit``. In a forked child it does nothing."""
        if os.getpid() == self._process:
            self._ended.set()
            self._thread.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def key_bytes(key: str | bytes | None) -> bytes | None:
    """Checks an HMAC key. An empty one is likely an unset variable, and would protect nothing."""
    if key is not None and not key:
        raise ParameterError("the HMAC key is empty. Set a key, or leave it unset")
    return key.encode() if isinstance(key, str) else key
