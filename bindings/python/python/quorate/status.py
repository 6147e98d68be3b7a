"""The keys and types of the dicts in which a database reports its state.

Later releases may add keys. Times are in seconds, and a value that is not known is None.
"""

from datetime import datetime
from typing import TypedDict


class Problem(TypedDict):
    """Something that is wrong: ``kind`` is for scripts, ``text`` for people."""

    kind: str
    node_id: int | None
    text: str


class Arbiter(TypedDict):
    """The arbiter of a pair, as one node sees it."""

    addr: str | None
    """None for a tie-breaker, and if only the other node has the setting."""
    ready: bool
    """Whether this node would continue if the other one failed now."""
    alone: int | None
    """The node that continues without its peer. Meanwhile no further failure can be survived."""
    alone_since: datetime | None
    trouble: str | None
    """Why this node cannot use the arbiter."""


class Certificate(TypedDict):
    """The expiry of a certificate that a node needs for new connections."""

    kind: str
    """One of "node" and "ca"."""
    ends: datetime | None
    days_left: int
    """Negative once it has expired."""


class Guest(TypedDict):
    """A guest, as the node that serves it knows it."""

    node_id: int
    name: str
    """The name in its certificate, or a description of its secret."""
    role: str
    addr: str
    serial: str | None
    """The serial number of its certificate, by which it can be revoked."""
    since: datetime | None


class Worker(TypedDict):
    """An attached process, from ``Database.workers``."""

    pid: int | None
    """None if it is in a container whose processes the owner cannot see."""
    oldest_snapshot: int | None
    """The log index of its oldest open transaction, whose version the owner keeps."""


class Lease(TypedDict):
    """A node's read lease. The counts include its workers and guests."""

    held: bool
    """Whether it holds one, so that the commits of all nodes wait for it."""
    waits: int
    """How many of its commits and calls have waited for the holders of leases."""
    wait_seconds: float
    unleased_reads: int
    """The current reads that found no lease, and so asked the leader."""
    stale_reads: int
    """The reads of SQLite files that fell back to the local copy."""


class Health(TypedDict):
    """The state of one node, or of a standalone database, from ``Database.health``."""

    name: str
    version: str
    phase: str
    """One of "forming", "joining", "member", "stopping" and "ended"."""
    role: str
    """One of "leader" (also a standalone database), "follower", "candidate", "guest" and
    "worker"."""
    ready: bool
    index: int
    storage: str
    """One of "memory", "ok", "full" and "failing"; the last two come with a reason and a start
    time."""
    storage_reason: str | None
    storage_since: datetime | None
    used_bytes: int
    """The size of the records, which ``allowed_bytes`` limits."""
    allowed_bytes: int
    memory_bytes: int
    """The memory in use, with old versions."""
    commits_per_second: int | None
    """The rate of all nodes together. The counts that follow are for this process only."""
    commits: int
    conflicts: int
    failures: int
    leader_changes: int
    latency: list[tuple[float | None, int]]
    """A histogram of the commits in a cluster: each bucket's upper end, and its count."""
    problems: list[Problem]
    arbiter: Arbiter | None
    lease: Lease | None
    """None for a standalone database or a guest, and from an earlier release."""
    encrypted: bool | None
    """Whether its data directory is encrypted; None without one, and from an earlier release."""
    key_fingerprint: str | None
    disk_free_bytes: int | None
    last_backup: datetime | None
    """When the last backup that it knows of was completed, on any node."""
    guests: int
    workers: int
    worker_list: list[Worker]
    """The workers with the oldest snapshots come first. At most 100 are listed for another node."""
    certificates: list[Certificate]
    """Empty without TLS."""


class Member(TypedDict):
    """A node of the cluster, as the reporting node sees it."""

    node_id: int
    addr: str
    qrank: int
    """Its number of votes."""
    connected: bool
    joined: bool
    lag: int | None
    """How many transactions it is behind."""
    round_trip: float | None
    silent_for: float | None
    health: Health | None


class Status(TypedDict):
    """The state of a cluster as one node sees it, from ``Database.status``."""

    node_id: int
    leader: int | None
    term: int
    index: int
    quorum: bool
    insecure: bool
    ready: bool
    phase: str
    can_lose: int | None
    """How many more nodes may fail; None if commits are not possible now."""
    arbiter: Arbiter | None
    """None if neither this node nor its cluster has one."""
    problems: list[Problem]
    """All current problems, the most serious first."""
    members: list[Member]
    guests: list[Guest]
    """The guests of all connected nodes."""


class GuestStatus(TypedDict):
    """The node that a guest follows or the owner of a worker, from ``Database.guest_status``."""

    node_id: int | None
    addr: str
    index: int
    age: float | None
    """How old the guest's data can be."""
    problem: str | None
    """None while all is well."""


class Statistics(TypedDict):
    """Sizes and counts as in ``Health``, from ``Database.statistics``."""

    index: int
    used_bytes: int
    allowed_bytes: int
    memory_bytes: int
    resident_bytes: int
    """All memory for the data: ``memory_bytes``, free space, and a copy that is being made."""
    commits: int
    conflicts: int
    failures: int
    expired: int
    """The records that have expired since the database was opened."""
    expiry_lag: float
    """For how long the most overdue record has been due."""
    records: dict[str, int]
    """The number of records by class."""


class Recovery(TypedDict):
    """The result of ``Database.recover``."""

    index: int
    """The log index after which the cluster continues."""
    survivor_index: int
    """The newest commit that this node had."""
    may_be_lost: str
    """A description of the acknowledged commits that only the other nodes may have had."""
