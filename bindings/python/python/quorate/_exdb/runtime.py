"""The choices that a program makes first, and the databases that it has open."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from .. import _forks
from .._errors import ParameterError, UsageError


@dataclass(frozen=True)
class Runtime:
    """The arguments of ``init_runtime``."""

    is_disk: bool
    is_shm: bool
    cluster: bool
    has_write_lock: bool = False


#: The arguments of the last call that was accepted.
chosen: Runtime | None = None
#: Each ``exdb.Database`` that this process has open, by name.
opened: dict[str, Any] = {}
#: Guards both. ``_forks.notice`` comes first.
lock = threading.Lock()


def _forget() -> None:
    """The databases that are open belong to the process that forked this one."""
    global lock
    lock = threading.Lock()
    opened.clear()


_forks.on_fork(_forget)


def choose(
    is_disk: bool, tmgr: str, is_shm: bool, cluster: bool, ha: bool, options: object
) -> None:
    """Checks the arguments of ``init_runtime`` and keeps them."""
    global chosen
    if tmgr not in ("mvcc", "mursiw"):
        raise ParameterError(f"tmgr must be 'mvcc' or 'mursiw', not {tmgr!r}")
    if tmgr == "mursiw" and cluster:
        raise ParameterError(
            "tmgr='mursiw' works only for standalone databases. Use 'mvcc' in a cluster, and "
            "retry a transaction when commit() raises ConflictError"
        )
    if ha:
        raise ParameterError("ha is not supported. Use cluster=True for replication and failover")
    if isinstance(options, Mapping) and options:
        raise ParameterError(
            f"unknown options {sorted(options)}: Quorate has no named runtime options"
        )
    _forks.notice()
    with lock:
        asked = Runtime(bool(is_disk), bool(is_shm), bool(cluster), tmgr == "mursiw")
        if chosen not in (None, asked) and opened:
            raise UsageError(
                "init_runtime was already called with different arguments. Close all databases "
                "first"
            )
        chosen = asked
