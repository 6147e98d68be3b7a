"""Attaching to the database that another process shares, at first and again after a fork."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from . import _forks, _logs, _native
from ._errors import OpenError, ParameterError

#: Seconds between two looks for an owner.
_PAUSE = 0.05
_CONNECTIONS_MAX = 32_767


class Way(NamedTuple):
    """How a process attaches."""

    name: str
    options: dict[str, Any]
    wait: float = 0
    #: The schema whose names the process uses.
    program: _native.Dictionary | None = None

    def attach(self, is_cancelled: Callable[[], bool] = bool) -> _native.Database:
        if not isinstance(self.wait, int | float) or not self.wait >= 0:
            raise ParameterError(f"wait must be 0 or more seconds, not {self.wait!r}")
        _forks.notice()
        _logs.forward()
        end = time.monotonic() + self.wait
        while True:  # not in the extension, where the wait would go on after an interrupt
            try:
                return _native.Database.attach(self.name, self.options, self.program)
            except OpenError as error:
                is_missing = getattr(error, "_cause", None) == "no owner"
                if not is_missing or time.monotonic() >= end or is_cancelled():
                    raise
            time.sleep(_PAUSE)


def shared_name(name: str, shared: object) -> str | None:
    if shared is None or isinstance(shared, bool):
        return name if shared else None
    if not isinstance(shared, str) or not shared:
        raise ParameterError(
            f"shared must be True or the name that workers attach to, not {shared!r}"
        )
    return shared


def of_children(
    name: str | None, owners: Mapping[str, Any]
) -> Callable[[], _native.Database] | None:
    """Attaches an owner's forked children, with the owner's limits."""
    options = {limit: owners.get(limit) for limit in ("transaction_limit_ms", "transact_attempts")}
    if connections := owners.get("max_connections"):
        options["max_connections"] = min(connections, _CONNECTIONS_MAX)
    return None if name is None else Way(name, options).attach
