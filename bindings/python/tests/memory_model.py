"""What the databases of ``memory_runs.py`` must hold. It knows batches of records, not records."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property

SCHEMA = """
declare database m;
class Hashed { int8 k; int8 v; blob body; unique hash<k> by_k; };
class Sorted { int8 k; int8 v; blob body; unique tree<k> by_k; };
"""

#: SQL may drop only a class that SQL has made.
CREATE_EXTRA = "CREATE TABLE Extra (k INTEGER PRIMARY KEY, v INTEGER NOT NULL, body BLOB NOT NULL)"

#: The most that one commit writes, in ``used_bytes``.
COMMIT_BYTES = 64 << 10

#: The number of records, and the sums of their keys, their values and the lengths of their bodies.
Digest = list[int]


def body_of(stamp: int, length: int) -> bytes:
    return b"%c" % (stamp % 255 + 1) * length


@dataclass(frozen=True)
class Batch:
    """The records that one commit has written. Each has the value ``k + stamp``."""

    keys: range
    #: The bodies have from ``size`` to ``size + spread`` bytes.
    size: int
    spread: int
    stamp: int

    def length(self, key: int) -> int:
        return self.size + key * 7919 % (self.spread + 1)

    @cached_property
    def digest(self) -> Digest:
        count, keys = len(self.keys), sum(self.keys)
        lengths = sum(map(self.length, self.keys)) if self.spread else count * self.size
        return [count, keys, keys + count * self.stamp, lengths]

    def as_json(self) -> list[object]:
        return [range_as_json(self.keys), self.size, self.spread, self.stamp]


def range_as_json(keys: range) -> list[int]:
    return [keys.start, keys.stop, keys.step]


@dataclass
class Table:
    name: str
    #: By their first key, the oldest first.
    batches: dict[int, Batch] = field(default_factory=dict)
    digest: Digest = field(default_factory=lambda: [0, 0, 0, 0])
    added_fields: int = 0
    added_indexes: list[str] = field(default_factory=list)

    @property
    def record_bytes(self) -> int:
        """The formula of ``used_bytes`` without the body. An added field may have a null bit."""
        return 64 + 16 + 4 + 9 * self.added_fields + (48 + 8) + (48 + 16) * len(self.added_indexes)

    @property
    def used_bytes(self) -> int:
        return self.digest[0] * self.record_bytes + self.digest[3]

    def bytes_of(self, batch: Batch) -> int:
        return len(batch.keys) * self.record_bytes + batch.digest[3]

    def put(self, batch: Batch) -> None:
        if old := self.batches.get(batch.keys.start):
            self._count(old, -1)
        self.batches[batch.keys.start] = batch
        self._count(batch, 1)

    def remove(self, batch: Batch) -> None:
        self._count(self.batches.pop(batch.keys.start), -1)

    def clear(self) -> None:
        self.batches, self.digest = {}, [0, 0, 0, 0]

    def _count(self, batch: Batch, sign: int) -> None:
        self.digest = [a + sign * b for a, b in zip(self.digest, batch.digest, strict=True)]
