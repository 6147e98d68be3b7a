"""The names and types of the options that calls accept as keywords or as dicts.

Every option may be left out, unless its class says otherwise. Times are in seconds unless a name
has a unit. Options that are named like a settings file key accept the same text, such as
``memory="2GiB"``. An unknown name raises ``ParameterError``, and so do two names for one setting.

>>> import quorate
>>> small: quorate.options.OpenOptions = {"segment_size_bytes": 16 << 20}
>>> quorate.open("demo", "declare database demo;", **small).close()
"""

import inspect
import os
import textwrap
from collections.abc import Callable, Iterable, Sequence
from typing import Literal, Protocol, Required, TypeAlias, TypedDict, is_typeddict

from ._freshness import Freshness
from ._native import Canceller

_File: TypeAlias = str | os.PathLike[str]


class TieBreaker(Protocol):
    """An application's own ``arbiter``: one register that both machines of a pair reach, such as a
    file on a shared disk or an object with conditional writes. Each pair needs its own.

    **The register must never revert** to earlier content, as it could with a cache or a restored
    backup. Both nodes could then continue independently. It may lose its content.

    A thread of the library reads it once a second, and writes at most 256 bytes once a minute. If a
    method raises or returns the wrong type, the status shows the error and the node retries. The
    node keeps the object until it is closed, and ``close`` does not wait for a call that is in
    progress.
    """

    def read(self) -> bytes:
        """The content, which is empty if it was never written."""
        ...

    def compare_and_swap(self, expected: bytes, new: bytes, /) -> bool:
        """Replaces the content by ``new`` if it equals ``expected``, in one atomic step for both
        machines. Returns True once ``new`` is durable, and False if the content was different."""
        ...


class MemoryOptions(TypedDict, total=False):
    """The limits of a database in this process, also of a guest's copy."""

    memory: int | str
    """Memory for records and indexes, in bytes or as "2GiB"; by default half of the machine's."""
    segment_size_bytes: int
    """The same as ``memory``."""
    history_bytes: int
    """Memory for conflict detection; 64 MiB by default."""
    max_connections: int
    """How many transactions may be open at the same time; 1000 by default."""
    transaction_limit_ms: int
    """How long a transaction may be open and still commit; 60 000 by default, 0 for no limit."""
    transact_attempts: int
    """How many times an SQL statement is tried if it conflicts; 100 by default."""


class OpenOptions(MemoryOptions, total=False):
    """The options of ``quorate.open`` and ``quorate.restore``."""

    durability: str
    """With a data directory: "sync", or the period of commits that a power cut may lose, such as
    "100ms"."""
    share: str | None
    """The name by which workers attach, as with ``shared``."""
    checkpoint_bytes: int | None
    """The growth of the log that starts a checkpoint; by default in proportion to the data."""
    fields_by_name: bool
    """Lets an older schema open a data directory after a schema change that reordered a row's
    values."""
    key: str | bytes | os.PathLike[str] | None
    """Encrypts the data directory and backups: 64 hex digits, a passphrase, or a key file's
    ``Path``."""
    former_key: str | bytes | os.PathLike[str] | None
    """A data directory that still uses this key is switched to ``key``. A backup may use either."""
    key_file: _File | None
    former_key_file: _File | None
    sweeping: bool
    """With False no record expires; in a cluster, none while this node is the leader."""
    freshness: Freshness | None
    """The default freshness of reads, also in workers; "local" by default."""


class TlsOptions(TypedDict, total=False):
    """``tls`` of a node or a guest: the node's or operator's certificate, its key, and the trusted
    CAs. These three are required, each as a path or as the text of a PEM file."""

    cert_file_pem: Required[_File | bytes]
    pkey_file_pem: Required[_File | bytes]
    ca_file_pem: Required[_File | bytes]
    verify_mode: int | Literal["pinned"]
    """1 verifies both sides, 0 neither; "pinned" trusts just the certificates of the CA file."""
    cipher_list: str | None
    """OpenSSL's names of TLS 1.3 ciphers, separated by colons; by default all."""
    verify_depth: int
    max_cert_list_bytes: int


class ClusterTuning(TypedDict, total=False):
    """The further options of ``quorate.Cluster``. The defaults are for a local network."""

    insecure: bool
    """Allows non-loopback addresses without TLS."""
    former_secret: str | bytes | None
    """A second secret that is also accepted, for rotating the secret."""
    role_secrets: dict[Literal["monitor", "reader", "writer", "operator"], str | bytes]
    """Secrets that grant only one role each."""
    secret_file: _File | None
    """A file with the ``secret``. The next five options name files with the former secret and the
    role secrets."""
    former_secret_file: _File | None
    monitor_secret_file: _File | None
    reader_secret_file: _File | None
    writer_secret_file: _File | None
    operator_secret_file: _File | None
    secret_optional: bool
    """Also admits peers without a secret, while a cluster's first secret is rolled out."""
    max_guests: int
    """How many guests the node serves at the same time; 16 by default."""
    read_leases: bool
    """Whether the node takes a read lease for its current reads; true by default."""
    arbiter: str | TieBreaker | None
    """Lets either node of a pair continue without the other: the address of a ``quorate arbiter``,
    or a tie-breaker."""

    notify_callback: Callable[[str, str, tuple[int, str, int]], object] | None
    """Called for every cluster event with its name, details, and ``(node id, address, rank)``."""
    quorum_callback: Callable[[list[int]], object] | None
    """Called with the ids of the connected nodes; a false result keeps this node out."""
    quorum_callback_limit_ms: int
    canceller: Canceller | None
    """Lets another thread cancel an ``open`` that is waiting for the cluster."""

    connect_timeout_ms: int
    """How long ``open`` waits for the cluster; 60 000 by default."""
    commit_limit_ms: int
    """How long a commit waits before it is in doubt; 5000 by default."""
    election_timeout_ms: int
    """How long the leader may be silent before an election starts."""
    election_timeout: str
    """The same with its unit, such as "1s"."""
    heartbeat_ms: int
    link_silence_ms: int
    stop_limit_ms: int
    departed_after_ms: int
    accept_loss_after_ms: int
    accept_loss_after: str

    # Batches of commits.
    window_bytes: int
    window_transactions: int
    window_timeout_ms: int
    conn_pool_factor: int

    # Catching up with the cluster.
    log_keep_bytes: int
    sync_msg_size_bytes: int
    sync_msg_objects: int
    sync_rate_bytes_per_s: int

    # Connections between nodes.
    nw_type: Literal["TCP", "MPI"]
    connect_interval_ms: int
    socket_send_buf_bytes: int | None
    socket_recv_buf_bytes: int | None
    cluster_send_buf_bytes: int
    cluster_recv_buf_bytes: int
    keep_alive_time_s: int
    keep_alive_probes: int
    compression_from_bytes: int | None
    debug_output: bool


class ClusterOptions(ClusterTuning, total=False):
    """All keywords of ``quorate.Cluster``, for calls that pass them on."""

    secret: str | bytes | bool | None
    tls: TlsOptions | _File | None
    listen: str | None


class VisitOptions(MemoryOptions, total=False):
    """All keywords of ``quorate.visit``, for calls that pass them on."""

    classes: str | Iterable[str | type] | None
    secret: str | bytes | bool | None
    secret_file: _File | None
    tls: TlsOptions | None
    read_only: bool
    timeout: float
    addresses: str | Iterable[str] | None
    canceller: Canceller | None
    freshness: Freshness | None
    max_age: float | None


class AttachOptions(TypedDict, total=False):
    """The options of ``quorate.attach``."""

    wait: float
    """Seconds to wait for an owner that has not started yet; 0 by default."""
    timeout: float
    """Seconds to wait for an unresponsive owner, and for the outcome of a commit after the owner is
    lost; 10 by default."""
    read_only: bool
    """Refuses commits, calls and schema changes. That guards against mistakes only."""
    max_connections: int
    """How many transactions this process may have open at the same time; 1000 by default, at most
    32 767."""
    transaction_limit_ms: int
    """As for ``quorate.open``."""
    transact_attempts: int
    freshness: Freshness | None
    """The default freshness of reads; by default the same as in the owner."""
    max_age: float | None
    """Reads raise ``NotFreshError`` once the data may be older than this many seconds; no limit by
    default."""


class TreeOptions(TypedDict, total=False):
    """``coordination`` of ``quorate.open``, where ``True`` stands for the defaults."""

    journal_bytes: int
    """The history from which watches resume; 4 MiB by default."""
    heartbeat: float
    """The interval at which a node reports its live sessions to the others; 0.25 by default."""
    stall_limit: float
    """The longest stall of the cluster that a server tolerates; 10 by default."""
    collect_interval: float
    """The interval between checks for empty containers and expired TTL znodes; 60 by default."""
    max_sessions: int
    max_ephemerals: int
    allows_ttl: bool
    enforces_quotas: bool


class SessionTls(TypedDict, total=False):
    """``tls`` of a session over TCP. ``key_store`` holds the client's certificate, if it has one,
    and also its key unless ``key_file`` does."""

    trust_store: Required[_File]
    trust_store_password: str
    key_store: _File
    key_store_password: str
    key_file: _File


class SessionOptions(TypedDict, total=False):
    """The options of ``Database.session``, ``zookeeper.connect`` and ``zookeeper.Client``."""

    timeout: float
    """How long the session may be silent before it expires; 10 by default."""
    request_limit: float
    """How long opening and each operation may wait; 15 by default."""
    watch_queue_bytes: int
    """The size of each watch's queue; 16 MiB by default."""
    auth_data: Sequence[tuple[str, str]] | None
    """Logins, as ``[("digest", "user:password")]``."""
    tls: SessionTls | None


class ServerTls(TypedDict, total=False):
    """``tls`` of ``Database.serve_zookeeper``. It needs a ``trust_store`` too, unless
    ``client_auth`` is "none"."""

    key_store: Required[_File]
    key_store_password: str
    key_file: _File
    trust_store: _File
    trust_store_password: str
    client_auth: Literal["need", "want", "none"]
    protocols: Sequence[str]
    cipher_suites: Sequence[str]
    max_handshakes: int


class ServerOptions(TypedDict, total=False):
    """The options of ``Database.serve_zookeeper``."""

    tls: ServerTls | None
    insecure: bool
    """Allows a non-loopback address without TLS."""
    linearizable: bool
    """Each read sees all acknowledged writes."""
    serves_read_only: bool
    """Serves reads without a quorum to the clients that request it."""
    words: Sequence[str]
    """The four-letter words that are answered, or ``["*"]``; by default ruok, srvr, isro and
    envi."""
    admin: str | None
    """The address of the AdminServer, which is off by default. The next two need it."""
    admin_command_url: str
    admin_host_names: Sequence[str]
    server_id: int | None

    sasl_users: dict[str, str]
    """The passwords by user name."""
    super_users: Sequence[tuple[str, str]]
    """The identities that pass every ACL, as from ``zookeeper.digest_id``."""
    required_schemes: Sequence[str]
    """A client must first prove an identity of one of these schemes, such as "sasl"."""
    skips_acl: bool

    # Limits.
    min_session_timeout_ms: int
    max_session_timeout_ms: int
    handshake_limit_ms: int
    max_connections: int
    max_connections_per_address: int
    max_request_bytes: int
    max_large_request_bytes: int
    max_outstanding: int
    max_waiting_event_bytes: int
    max_watches: int
    refuses_large_requests: bool
    refuses_ephemerals: bool


def _name_options_for_help() -> None:
    """``help()`` shows the methods of ``dict`` for these classes, and none of their keys."""
    for options in list(globals().values()):
        if is_typeddict(options) and options.__doc__:
            names = textwrap.fill(f"Options: {', '.join(options.__annotations__)}.", 88)
            options.__doc__ = f"{inspect.cleandoc(options.__doc__)}\n\n{names}"


_name_options_for_help()
