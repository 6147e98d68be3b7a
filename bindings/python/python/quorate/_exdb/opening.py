"""Checks the arguments of ``open_database`` and ``connect``, and converts them for the library."""

from __future__ import annotations

from collections.abc import Iterable

from .. import _forks
from .._database import Cluster
from .._errors import OpenError, ParameterError, UsageError
from . import runtime

#: The largest ``segment_size_bytes``. Room that is not used takes no memory.
_SEGMENT_MAX = 1 << 40

#: The percentage of the segment that records and indexes may fill.
_SHARE_OF_DATA = 65


def check(
    dbname: str, is_disk: bool, cluster: Cluster | None, db_log_type: str, iot_agent_id: int
) -> runtime.Runtime:
    """Refuses arguments that cannot be honoured; gives the runtime that allows the others."""
    _forks.notice()
    with runtime.lock:
        if runtime.chosen is None:
            raise UsageError("call init_runtime first")
        if dbname in runtime.opened:
            raise UsageError(
                f"{dbname!r} is already open. Connect to it with exdb.connect({dbname!r})"
            )
        if cluster is not None and not runtime.chosen.cluster:
            raise UsageError("clusterParams requires init_runtime(..., cluster=True)")
        if is_disk and not runtime.chosen.is_disk:
            raise UsageError("is_disk requires init_runtime(is_disk=True, ...)")
        chosen = runtime.chosen
    if db_log_type not in ("REDO_LOG", "UNDO_LOG", "NO_LOG"):
        raise ParameterError(f"unknown db_log_type {db_log_type!r}. Use 'REDO_LOG'")
    if iot_agent_id:
        raise ParameterError(
            "iot_agent_id is not supported. Use clusterParams to share data between nodes"
        )
    return chosen


def segment_size(db_segment_size: int, disk_max_database_size: int | None) -> int:
    """The ``segment_size_bytes`` that has room for this much data."""
    if disk_max_database_size is not None:
        db_segment_size = max(db_segment_size, min(disk_max_database_size, _SEGMENT_MAX))
    if db_segment_size <= _SEGMENT_MAX:
        # The library counts room for versions that are still read, too.
        db_segment_size = min(db_segment_size * 100 // _SHARE_OF_DATA, _SEGMENT_MAX)
    return db_segment_size


def folder_of(dbname: str) -> str:
    """The default folder. The name is checked, because it may come from the program's users."""
    is_steering = any(char < " " or "\x7f" <= char <= "\x9f" for char in dbname)
    if "/" in dbname or dbname.startswith(".") or is_steering:
        raise ParameterError(
            f"invalid dbname {dbname!r}: with is_disk it names a directory, so it must not start "
            "with a dot or contain a slash or control character. Pass disk_path to choose the "
            "location"
        )
    return f"{dbname}.quorate"


def explain(error: OpenError | ParameterError, dbname: str, *, is_shm: bool) -> None:
    """Gives an error of the library its message in this interface's words."""
    if error._cause == "taken":
        error.args = (
            f"another process has {dbname!r} open. Connect to it with exdb.connect({dbname!r})",
        )
    elif error._in_exdb is not None:
        # Shared memory has limits of its own, such as ``ulimit -f``.
        setting = "is_shm: " if is_shm and error._cause == "memory" else ""
        error.args = (setting + error._in_exdb,)


def refuse_server(port: int | None, options: Iterable[str]) -> None:
    """Refuses the arguments of ``connect`` that name another machine."""
    if port is not None or options:
        words = ", ".join([*(["port"] if port is not None else []), *options])
        raise ParameterError(
            f"cannot use {words}: there is no server to connect to. Open a node of the cluster on "
            "this machine with clusterParams"
        )
