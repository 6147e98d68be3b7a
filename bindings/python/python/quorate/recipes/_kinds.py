"""Refuses a lock and a semaphore on one path, where they would not exclude each other.

Each lists the path after it has created its own znode, so at least the later one sees the other.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from .._errors import ParameterError
from ..zookeeper import SessionBase
from ._names import SEQUENCE, child

_LEASE = re.compile(r"[0-9a-f]{32}")
_CONTENDER = re.compile(f"__r?lock__{SEQUENCE}")


def refuse_leases(session: SessionBase, path: str, names: Iterable[str]) -> None:
    """A lease is ephemeral. A semaphore counts all children, so its path has no others, and one of
    them tells."""
    for name in filter(_LEASE.fullmatch, names):
        if (stat := session.exists(child(path, name))) is not None:
            if stat.ephemeralOwner:
                raise _mixed(path, "a semaphore or a registry lock")
            return


def refuse_contenders(path: str, names: Iterable[str]) -> None:
    if any(map(_CONTENDER.search, names)):
        raise _mixed(path, "a session's lock or election")


def _mixed(path: str, other: str) -> ParameterError:
    return ParameterError(
        f"nothing was acquired: {other} uses {path!r}, and the two kinds of lock do not exclude "
        "each other. Use the same kind in all clients, or another path"
    )
