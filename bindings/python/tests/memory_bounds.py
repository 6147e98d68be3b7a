"""The bounds of ``docs/operating/memory.md``, to which ``memory_runs.py`` holds each process.

``L`` is the memory limit. Resident memory is counted from what the process took when it was empty.

1. With no old reader and no background work, whatever the sizes do: 1.3 L.
2. With forgotten readers: 2.2 L, 8 MiB and one commit. A standalone database refuses commits, a
   node aborts the readers. After the readers end, commits succeed again.
3. A checkpoint, backup, state transfer or schema change may add a copy of the data while it runs.
4. Soon after a restart, a conversion or a drop, even if the database is idle: 1.2 times the data,
   unless the records are scattered among freed ones.
5. While ``used_bytes`` and the commit are within ``allowed_bytes`` and no transaction is open, no
   commit is refused.
6. At the limit, also of ``ulimit -d``, a small delete and an emptying commit, no process ends, and
   afterwards every node that could hold the data commits again. A leader refuses what a quorum
   cannot hold, and a follower that is out of memory refuses its own writes. The memory of deleted
   records serves new ones.
7. ``resident_bytes`` of the statistics agrees with the view from outside.
"""

from __future__ import annotations

from typing import NamedTuple

from memory_model import COMMIT_BYTES

MIB = 1 << 20

HISTORY_BYTES = MIB
LOG_KEEP_BYTES = MIB

#: The most log that waits in memory for its fsync. The allocator may keep that until it is trimmed.
UNSYNCED_BYTES = 16 * MIB


def slack_bytes(is_node: bool) -> int:
    """What every bound allows on top: the history, several times one transaction, and a fixed part
    for stacks, the buffers of files and the rounding to huge pages. A node adds its log, and a
    fixed part for its connections and threads."""
    standalone = HISTORY_BYTES + 16 * COMMIT_BYTES + 8 * MIB
    return standalone + is_node * (LOG_KEEP_BYTES + 3 * MIB)


def large_transaction_bytes(used_bytes: int) -> int:
    """The further slack of the one step whose transactions are larger than ``COMMIT_BYTES``: the
    "one commit" of bound 2, and four times as much to make it."""
    return 5 * used_bytes


class Breach(Exception):
    """A bound does not hold, or the data is wrong."""


class Bound(NamedTuple):
    name: str
    #: Without the slack.
    size_bytes: float

    def with_copy(self, used_bytes: int) -> Bound:
        copy = allocated_at_most(used_bytes)
        return Bound(f"{self.name} and 3 (a copy of {mib(copy)})", self.size_bytes + copy)

    def with_unsynced_log(self) -> Bound:
        return Bound(f"{self.name} and the unsynced log", self.size_bytes + UNSYNCED_BYTES)

    def __str__(self) -> str:
        return f"{self.name} allows {mib(self.size_bytes)}"


def at_rest(limit_bytes: int) -> Bound:
    return Bound(f"bound 1 (L = {mib(limit_bytes)})", 1.3 * limit_bytes)


def with_readers(limit_bytes: int) -> Bound:
    """The versions may take twice the limit, and free places lie between them."""
    return Bound(f"bound 2 (L = {mib(limit_bytes)})", 2.2 * limit_bytes + 8 * MIB + COMMIT_BYTES)


def given_back(memory_bytes: float) -> Bound:
    return Bound(f"bound 4 (data of {mib(memory_bytes)})", 1.2 * memory_bytes)


def allocated_at_most(used_bytes: int) -> float:
    """Records of several KiB take up to an eighth more than their ``used_bytes``."""
    return used_bytes * 9 / 8


def mib(size_bytes: float) -> str:
    return f"{size_bytes / MIB:.1f} MiB"
