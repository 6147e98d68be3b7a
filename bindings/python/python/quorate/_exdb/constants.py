"""Numbers that programs pass by name, and the names that are missing here."""

from __future__ import annotations

from enum import IntEnum

from .._errors import ParameterError


class Transaction:
    """Types and priorities for ``startTransaction``."""

    MCO_READ_ONLY = 0
    MCO_UPDATE = 1
    MCO_READ_WRITE = 2
    MCO_EXCLUSIVE = 3

    MCO_TRANS_IDLE = -2
    MCO_TRANS_BACKGROUND = -1
    MCO_TRANS_FOREGROUND = 0
    MCO_TRANS_HIGH = 1
    MCO_TRANS_ISR = 2


class Operation(IntEnum):
    """How ``Cursor.search`` compares keys, in eXtremeDB's numbers. The ones from ``Overlaps``
    on are for ``rtree`` and ``patricia`` indexes."""

    LessThan = 1
    LessOrEquals = 2
    Equals = 3
    GreaterOrEquals = 4
    GreaterThan = 5
    Overlaps = 6
    Contains = 7
    ExactMatch = 8
    BestMatch = 9
    PrefixMatch = 10
    NextMatch = 11
    Neighbourhood = 12


class Comparison(int):
    """An operation by its short name. Programs may have stored or compared the numbers of these,
    which are not eXtremeDB's; so ``search`` knows them by their type."""

    __slots__ = ()

    @property
    def operation(self) -> Operation:
        return Operation(self + 1)


_OF_TREES = list(Operation)[: Operation.GreaterThan]
#: By their numbers. 0 and None are also accepted for LessThan.
COMPARISONS = {op: Operation(op or Operation.LessThan) for op in (None, *range(Operation.Overlaps))}
_MATCHES = [Operation.ExactMatch, Operation.BestMatch, Operation.PrefixMatch, Operation.NextMatch]
_BY_KIND = {
    "prefix": _OF_TREES + _MATCHES,
    "spatial": [Operation.Equals, Operation.Overlaps, Operation.Contains, Operation.Neighbourhood],
}


def operation_of(op: int, kind: str) -> Operation:
    """The operation that has this number in eXtremeDB, if this kind of index has it."""
    known = _BY_KIND.get(kind, _OF_TREES)
    if op not in known:
        *others, last = (operation.name for operation in known)
        raise ParameterError(
            f"op must be Operation.{', '.join(others)} or {last} for this index, not {op}"
        )
    return Operation(op)


MCO_READ_ONLY, MCO_READ_WRITE = Transaction.MCO_READ_ONLY, Transaction.MCO_READ_WRITE
MCO_UPDATE, MCO_EXCLUSIVE = Transaction.MCO_UPDATE, Transaction.MCO_EXCLUSIVE

MCO_LT, MCO_LE, MCO_EQ, MCO_GE, MCO_GT = map(Comparison, range(5))

#: Has no effect: data is always sent with the commit, which takes one round trip.
MCO_CLUSTER_MODE_EARLY_DATA_SEND = 1
#: Traces every message between nodes.
MCO_CLUSTER_MODE_DEBUG_OUTPUT = 2
EARLY_DATA_SEND, DEBUG_OUTPUT = MCO_CLUSTER_MODE_EARLY_DATA_SEND, MCO_CLUSTER_MODE_DEBUG_OUTPUT

#: The bits of ``verify_mode``, as in OpenSSL. With any of them both sides are verified.
MCO_SSL_VERIFY_NONE, MCO_SSL_VERIFY_PEER = 0, 1
MCO_SSL_VERIFY_FAIL_IF_NO_PEER_CERT, MCO_SSL_VERIFY_CLIENT_ONCE = 2, 4

#: Further names of eXtremeDB's package, each with its alternative here.
MISSING = {
    "SqlServer": "use quorate.dbapi.connect(address) to connect to a cluster from outside",
    "SqlEngine": "use open_database() and Cursor.execute()",
    "SqlOpenParameters": "use open_database() and Cursor.execute()",
    "IoT": "use a cluster to share data between nodes (see ClusterParams)",
    "Perfmon": "use Connection.getStats",
    "privateMemoryDevice": "all data is in memory. Set its limit with db_segment_size",
    "sharedMemoryDevice": "use init_runtime(is_shm=True)",
    "fileDevice": "use open_database(..., is_disk=True, disk_path=...)",
    "multiFileDevice": "use open_database(..., is_disk=True, disk_path=...)",
    "raidDevice": "use open_database(..., is_disk=True, disk_path=...)",
    "HV": "use Connection.getStats, as quorate.exdb has no web viewer",
}
