//! The one table of settings: their names, types, defaults and effects.
//!
//! The options of Rust, Python and C, the keys, flags and variables of `quorate serve`, the ranges
//! that `ClusterParams::validate` checks and `docs/reference/parameters.md` all come from it.
//!
//! A new setting is one row here, and one line in Python's `options.py` for type checkers. Tests in
//! `server/src/settings/` check that each row has an effect and the default that it claims, and
//! that each name which a message advises is a key. Callbacks are no settings: they have no text.

use quorate_engine::DatabaseParams;

use super::ClusterNodeParams;
use super::setting::Interface::{self, Python, Serve};
use super::setting::Target::{self, Cluster, Database, SourceOf, Tls};
use super::setting::{Setting, Way};
use super::value::Kind::{
    self, Address, Addresses, Count, File, Files, Folder, Key, Names, Nodes, Secret, Size, Switch,
    SyncOrTime, Text, Time, Word,
};
use crate::address::NetworkType;
use crate::limits::WINDOW_BYTES_MAX;
use crate::rights::UserRole;
use crate::tls::{CERT_LIST_BYTES_MAX, DEPTH_MAX, VerifyMode};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;
const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
/// The longest time of a cluster's parameter, so that sums of times cannot overflow.
const DAY: u64 = 24 * HOUR;
const COUNT_MAX: u64 = u32::MAX as u64;

const FRESHNESSES: &[&str] = &["local", "current", "linearizable"];

const ALL: &[Way] = &[Way::Alone, Way::Node, Way::File, Way::BesideFile, Way::Guest, Way::Worker];
const ALL_BUT_WORKERS: &[Way] = &[Way::Alone, Way::Node, Way::File, Way::BesideFile, Way::Guest];
const ALL_BUT_BESIDE_FILE: &[Way] = &[Way::Alone, Way::Node, Way::File, Way::Guest, Way::Worker];
const ALL_BUT_CLIENTS: &[Way] = &[Way::Alone, Way::Node, Way::File, Way::BesideFile];
const OWNER: &[Way] = &[Way::Alone, Way::Node, Way::File];
const OWNER_IN_CODE: &[Way] = &[Way::Alone, Way::Node];
const NODE: &[Way] = &[Way::Node, Way::File];
const NODE_IN_CODE: &[Way] = &[Way::Node];
const NODE_OR_GUEST: &[Way] = &[Way::Node, Way::File, Way::Guest];
const NODE_OR_GUEST_IN_CODE: &[Way] = &[Way::Node, Way::Guest];
const FILE: &[Way] = &[Way::File];
const CLIENT: &[Way] = &[Way::Guest, Way::Worker];

/// Makes a constant of each row, and the list of all.
macro_rules! table {
    ($($topic:literal { $($constant:ident = $row:expr;)* })*) => {
        $($(pub const $constant: &Setting = &$row.topic($topic);)*)*

        /// All settings, in the order of `--help`.
        pub const SETTINGS: &[&Setting] = &[$($($constant,)*)*];
    };
}

/// The target for a number of `ClusterParams`.
macro_rules! field {
    ($field:ident) => {
        Target::Field {
            read: |params| Some(params.$field.into()),
            write: |params, number| params.$field = number as _,
        }
    };
    (optional $field:ident) => {
        Target::Field {
            read: |params| params.$field,
            write: |params, number| params.$field = Some(number),
        }
    };
}

table! {
    "The data" {
        MEMORY = row("memory", Size(64 * KIB, TIB), ALL_BUT_WORKERS)
            .alias("segment_size_bytes")
            .in_file(Size(MIB, TIB))
            .by_default("half of the machine's memory")
            .sets(Database(DatabaseParams::with_segment_size_bytes))
            .help("The memory limit, such as 2GiB; records and indexes get 65 % of it")
            .advice("Use the same [limit](../operating/memory.md) on all nodes. In Rust, \
                     `DatabaseParams` defaults to 128 MiB.");
        HISTORY_BYTES = row("history_bytes", Size(64 * KIB, 64 * TIB), ALL_BUT_WORKERS)
            .by_default("64MiB, or less in a small container")
            .sets(Database(DatabaseParams::with_history_bytes))
            .help("The memory for the commit history that is used to detect conflicts")
            .advice("Raise it if long transactions fail with `SnapshotTooOld`. In a cluster, the \
                     leader's value applies.");
        MAX_CONNECTIONS = row("max_connections", Count(1, COUNT_MAX), ALL)
            .default("10")
            .but(&[(Python, "1000"), (Serve, "2048")])
            .sets(Database(|params, count| params.with_max_connections(count as u32)))
            .help("How many connections the process may have open, which also limits a node's \
                   concurrent commits")
            .advice("In Python, each open transaction uses one connection. A worker has at most 32 \
                     767.");
        TRANSACTION_LIMIT_MS = row("transaction_limit_ms", Time(0, u64::MAX), ALL)
            .default("60s")
            .sets(Database(DatabaseParams::with_transaction_limit_ms))
            .help("How long a transaction of this process may stay open and still commit (0 for no \
                   limit)");
        TRANSACT_ATTEMPTS = row("transact_attempts", Count(1, COUNT_MAX), ALL)
            .default("100")
            .sets(Database(|params, count| params.with_transact_attempts(count as u32)))
            .help("How many times this process tries a statement or function that fails with a \
                   conflict")
            .advice("Python's `Database.run` has its own `attempts` argument.");
        FRESHNESS = row("freshness", Word(FRESHNESSES), ALL_BUT_BESIDE_FILE)
            .by_default("local")
            .help("How recent the data that transactions read must be, unless they choose \
                   otherwise")
            .advice("With `current`, a transaction sees every acknowledged commit: see [current \
                     reads](../guides/current-reads.md). A worker defaults to its owner's value.");
        READ_LEASES = row("read_leases", Switch, NODE)
            .default("true")
            .sets(Cluster(|params, switch| params.with_read_leases(switch.is_on())))
            .help("Let this node take a read lease for its current reads")
            .advice("Set it to false on a distant node, so that no commit \
                     [waits](../guides/current-reads.md#what-it-costs) for it.");
        SWEEPING = row("sweeping", Switch, OWNER)
            .default("true")
            .help("Delete expired records")
            .advice("If it is false, nothing [expires](../guides/expiry.md) while this node is the \
                     leader.");
        SCHEMA = row("schema", File, FILE)
            .help("The schema file, which is optional if SQL or quorate import creates the tables")
            .advice("If you edit the file, the change is [applied](../guides/schema-changes.md) at \
                     the next start.");
        NAME = row("name", Text, FILE)
            .by_default("the name in the schema, or quorate")
            .help("The name of the database, which applications that join the cluster must \
                   declare");
    }

    "On disk" {
        FOLDER = row("folder", Folder, OWNER)
            .help("The data directory")
            .advice("It is required in a settings file. Without a file, `quorate serve` uses \
                     `quorate-data`. Python also accepts it as `durable`.");
        DURABILITY = row("durability", SyncOrTime(0, u64::MAX), OWNER)
            .in_file(SyncOrTime(1, HOUR))
            .default("sync")
            .help("Either sync (fsync before each commit returns), or the period of commits that a \
                   power cut may lose, such as 100ms");
        CHECKPOINT_BYTES = row("checkpoint_bytes", Size(0, u64::MAX), OWNER)
            .in_file(Size(64 * KIB, TIB))
            .by_default("in proportion to the data")
            .help("How much the log grows before a checkpoint is written");
        FIELDS_BY_NAME = row("fields_by_name", Switch, OWNER_IN_CODE)
            .default("false")
            .help("Allow opening a data directory whose newer schema has moved fields")
            .advice("Set it only if the application accesses fields by name, never by position.");
        KEY = row("key", Key, OWNER_IN_CODE)
            .help("The key that encrypts the data directory and its backups: 64 hexadecimal digits \
                   or a passphrase")
            .advice("See [encryption](../operating/encryption.md).");
        KEY_FILE = row("key_file", File, OWNER)
            .sets(SourceOf(KEY))
            .help("A file with the key that encrypts the data directory and its backups, as \
                   written by quorate key new");
        FORMER_KEY = row("former_key", Key, OWNER_IN_CODE)
            .help("The previous key, which the data directory or a backup may still use")
            .advice("Opening the database changes the data directory to the new key.");
        FORMER_KEY_FILE = row("former_key_file", File, OWNER)
            .sets(SourceOf(FORMER_KEY))
            .help("A file with the previous key, which the data directory or a backup may still \
                   use");
        RESTORE = row("restore", File, FILE)
            .help("A backup from which to create a new cluster, ignored once the data directory \
                   has data");
        BACKUP_FOLDER = row("backup_folder", Folder, FILE)
            .help("The directory for scheduled backups")
            .advice("See [backups](../operating/serve.md#backups).");
        BACKUP_INTERVAL = row("backup_interval", Time(SECOND, 366 * DAY), FILE)
            .default("1d")
            .help("The time between scheduled backups, such as 6h");
        BACKUP_KEEP = row("backup_keep", Count(1, 100_000), FILE)
            .default("7")
            .help("How many of its scheduled backups the node keeps");
    }

    "Nodes" {
        NODES = row("nodes", Nodes, NODE)
            .sets(Cluster(|mut params, list| {
                params.nodes = list.list().iter().map(ClusterNodeParams::new).collect();
                params
            }))
            .help("The addresses of all nodes in the same order everywhere, or the number of nodes \
                   for quorate serve to run on this machine")
            .advice("List at most 32 [addresses](#addresses), or use a number up to 9. Write \
                     `removed` in place of a removed node, so that the later nodes keep their ids. \
                     A list that contains `removed` can join a cluster or restore a backup, but \
                     cannot create an empty cluster.");
        NODE_ID = row("node_id", Count(0, u16::MAX as u64), NODE)
            .sets(Cluster(|mut params, id| {
                params.node_id = id.count();
                params
            }))
            .help("This node's position in the node list, counted from 0, which quorate serve can \
                   usually detect")
            .advice("A node with a settings file detects it from its data directory, its \
                     certificate or the machine's name.");
        LISTEN = row("listen", Address, NODE)
            .by_default("the node's own address")
            .sets(Cluster(|params, address| params.with_listen(address.text())))
            .help("The address to listen on, such as 0.0.0.0:7000")
            .advice("A single node run by `quorate serve` listens on `127.0.0.1:7000` by default.");
        ADDRESS = row("address", Address, FILE)
            .help("The address at which other nodes reach this one, if it does not follow from \
                   nodes or listen");
        JOIN = row("join", Addresses, FILE)
            .help("Nodes of a running cluster from which a node without data gets its id and the \
                   node list");
        ARBITER = row("arbiter", Address, NODE)
            .sets(Cluster(|params, address| params.with_arbiter(address.text())))
            .help("The address of a quorate arbiter, which lets either of two nodes continue when \
                   the other fails")
            .advice("Use the same arbiter on both nodes of a [pair](../operating/pairs.md). Python \
                     also accepts a tie-breaker.");
        NW_TYPE = row("nw_type", Word(&["tcp", "mpi"]), NODE_IN_CODE)
            .default("tcp")
            .sets(Cluster(|params, word| match word.text() {
                "mpi" => params.with_nw_type(NetworkType::Mpi),
                _ => params.with_nw_type(NetworkType::Tcp),
            }))
            .help("The transport between the nodes")
            .advice("`tcp` includes unix sockets. See [MPI](../operating/nodes.md#over-mpi).");
    }

    "Clients" {
        MAX_GUESTS = row("max_guests", Count(0, 16_384), NODE)
            .default("16")
            .but(&[(Serve, "1024")])
            .sets(field!(max_guests))
            .help("How many guests the node serves at a time (0 rejects all guests)")
            .advice("[Guests](../guides/workers.md) are clients that hold a copy of the data. \
                     Workers do not count.");
        STATEMENT_TIMEOUT = row("statement_timeout", Time(0, DAY), FILE)
            .by_default("no limit")
            .help("How long `quorate serve` may work on one SQL statement of a client, such as 30s \
                   (0s for no limit)")
            .advice("See [long statements](../operating/serve.md#long-statements).");
        SHARE = row("share", Text, OWNER)
            .alias("shared")
            .help("The name by which this user's processes on this machine can attach as workers \
                   and read the data in shared memory")
            .advice("See [workers](../guides/workers.md).");
        COORDINATION = row("coordination", Switch, ALL_BUT_CLIENTS)
            .default("false")
            .help("Enable the znode tree, which sessions, locks and shared objects need")
            .advice("Set it on [all nodes](../coordination/overview.md).");
        MAX_SESSIONS = row("max_sessions", Count(1, COUNT_MAX), OWNER)
            .default("1000000")
            .in_python("the dict `coordination`")
            .help("The maximum number of sessions in the znode tree")
            .advice("In Rust, it is a field of `TreeOptions`.");
        JOURNAL_BYTES = row("journal_bytes", Size(64 * KIB, 2 * GIB), OWNER)
            .default("4MiB")
            .in_python("the dict `coordination`")
            .help("The size of the znode tree's change history, from which watches resume")
            .advice("It uses at most 2.5 % of a small database. In Rust, it is a field of \
                     `TreeOptions`.");
        ZOOKEEPER = row("zookeeper", Address, FILE)
            .help("The address on which to serve ZooKeeper clients")
            .advice("An address beyond loopback needs `zookeeper_tls` or `insecure`.");
        ZOOKEEPER_TLS = row("zookeeper_tls", Folder, FILE)
            .help("A directory with server.pem, server.key and the clients' ca.pem, for TLS on the \
                   ZooKeeper port")
            .advice("Do not use the cluster's CA: this port does not check roles, so any \
                     certificate of that CA could write.");
    }

    "In a guest or worker" {
        CLASSES = row("classes", Names, &[Way::Guest])
            .by_default("all")
            .help("The classes that the guest copies");
        ADDRESSES = row("addresses", Addresses, &[Way::Guest])
            .by_default("all nodes of the cluster")
            .help("The other nodes that the guest may connect to");
        READ_ONLY = row("read_only", Switch, CLIENT)
            .default("false")
            .help("Reject writes, as a guard against mistakes");
        TIMEOUT_MS = row("timeout_ms", Time(0, u64::MAX), CLIENT)
            .default("10s")
            .in_python("`timeout`, in seconds")
            .help("The time limit for each wait for the node or owner");
        MAX_AGE_MS = row("max_age_ms", Time(0, u64::MAX), CLIENT)
            .by_default("no limit")
            .in_python("`max_age`, in seconds")
            .help("Transactions fail if the data may be older than this")
            .advice("See [the limit on the age](../guides/current-reads.md#a-limit-on-the-age).");
        WAIT_MS = row("wait_ms", Time(0, u64::MAX), &[Way::Worker])
            .default("0")
            .in_python("`wait`, in seconds")
            .help("How long to wait for an owner that has not started yet");
    }

    "Secrets" {
        SECRET = row("secret", Secret, NODE_OR_GUEST_IN_CODE)
            .sets(Cluster(|params, secret| params.with_secret(secret.secret())))
            .help("The cluster's shared secret, 16 to 1024 bytes and the same on all nodes")
            .advice("Only nodes and clients that know it can connect. Unless you use TLS, set [a \
                     secret](../operating/tls.md#a-secret) on any machine that has other users.");
        SECRET_FILE = row("secret_file", File, NODE_OR_GUEST)
            .sets(SourceOf(SECRET))
            .help("A file with the cluster's secret")
            .advice("If a settings file has none of `secret_file`, `tls` and `insecure`, the node \
                     uses the per-user secret (see `user_secret`).");
        USER_SECRET = row("user_secret", Switch, NODE_OR_GUEST_IN_CODE)
            .in_python("`secret=True`")
            .sets(SourceOf(SECRET))
            .help("Use the per-user secret, which all of this user's applications on this machine \
                   share");
        FORMER_SECRET = row("former_secret", Secret, NODE_IN_CODE)
            .sets(Cluster(|params, secret| params.with_former_secret(secret.secret())))
            .help("The previous secret, which is also accepted while you change the cluster's \
                   secret");
        FORMER_SECRET_FILE = row("former_secret_file", File, NODE)
            .sets(SourceOf(FORMER_SECRET))
            .help("A file with the previous secret, which is also accepted while you change the \
                   cluster's secret");
        SECRET_OPTIONAL = row("secret_optional", Switch, NODE)
            .default("false")
            .sets(Cluster(|params, switch| params.with_secret_optional(switch.is_on())))
            .help("Also accept peers without a secret, while you add the first secret to a running \
                   cluster");
        MONITOR_SECRET = role_secret("monitor_secret")
            .sets(Cluster(|params, it| params.with_role_secret(UserRole::Monitor, it.secret())))
            .help("The secret for clients that may only read the status")
            .advice("While you change the secret of any [role](../operating/roles.md), set it \
                     twice: to the old and to the new value.");
        READER_SECRET = role_secret("reader_secret")
            .sets(Cluster(|params, it| params.with_role_secret(UserRole::Reader, it.secret())))
            .help("The secret for clients that may read data");
        WRITER_SECRET = role_secret("writer_secret")
            .sets(Cluster(|params, it| params.with_role_secret(UserRole::Writer, it.secret())))
            .help("The secret for clients that may read and write data");
        OPERATOR_SECRET = role_secret("operator_secret")
            .sets(Cluster(|params, it| params.with_role_secret(UserRole::Operator, it.secret())))
            .help("The secret for clients that may read, write, and change tables and members");
        MONITOR_SECRET_FILE = row("monitor_secret_file", Files, NODE)
            .sets(SourceOf(MONITOR_SECRET))
            .help("A file with the secret for clients that may only read the status (two files \
                   while you change it)");
        READER_SECRET_FILE = row("reader_secret_file", Files, NODE)
            .sets(SourceOf(READER_SECRET))
            .help("A file with the secret for clients that may read data");
        WRITER_SECRET_FILE = row("writer_secret_file", Files, NODE)
            .sets(SourceOf(WRITER_SECRET))
            .help("A file with the secret for clients that may read and write data");
        OPERATOR_SECRET_FILE = row("operator_secret_file", Files, NODE)
            .sets(SourceOf(OPERATOR_SECRET))
            .help("A file with the secret for clients that may read, write, and change tables and \
                   members");
    }

    "TLS" {
        TLS = row("tls", Folder, NODE)
            .help("A directory with ca.pem, node-ID.pem and node-ID.key, as created by quorate \
                   cert")
            .advice("Either all nodes use [TLS](../operating/tls.md), or none does. In Python, it \
                     may also be a dict of the settings from `cert_file_pem` to \
                     `max_cert_list_bytes`.");
        CERT_FILE_PEM = row("cert_file_pem", File, NODE_OR_GUEST)
            .by_default("node-ID.pem in the tls directory")
            .sets(Tls(|tls, file| tls.cert_file_pem = file.path().into()))
            .help("The certificate that this process presents");
        PKEY_FILE_PEM = row("pkey_file_pem", File, NODE_OR_GUEST)
            .by_default("node-ID.key in the tls directory")
            .sets(Tls(|tls, file| tls.pkey_file_pem = file.path().into()))
            .help("The private key of the certificate");
        CA_FILE_PEM = row("ca_file_pem", File, NODE_OR_GUEST)
            .by_default("ca.pem in the tls directory")
            .sets(Tls(|tls, file| tls.ca_file_pem = file.path().into()))
            .help("The certificates of the trusted CAs");
        CIPHER_LIST = row("cipher_list", Text, NODE_OR_GUEST)
            .by_default("all of TLS 1.3")
            .sets(Tls(|tls, names| tls.cipher_list = Some(names.text().into())))
            .help("The allowed ciphers, as OpenSSL names separated by colons");
        VERIFY_MODE = row("verify_mode", Word(&["mutual", "pinned", "none"]), NODE_OR_GUEST_IN_CODE)
            .default("mutual")
            .sets(Tls(|tls, word| {
                tls.verify_mode = match word.text() {
                    "none" => VerifyMode::None,
                    "pinned" => VerifyMode::Pinned,
                    _ => VerifyMode::Mutual,
                };
            }))
            .help("Which certificates a node trusts")
            .advice("See [the modes](../operating/tls.md#parameters). In Python, 1 means `mutual` \
                     and 0 means `none`.");
        VERIFY_DEPTH = row("verify_depth", Count(2, DEPTH_MAX), NODE_OR_GUEST)
            .default("3")
            .sets(Tls(|tls, depth| tls.verify_depth = depth.count()))
            .help("The maximum length of a certificate chain, including the peer's and the CA's \
                   certificates");
        MAX_CERT_LIST_BYTES =
            row("max_cert_list_bytes", Size(256, CERT_LIST_BYTES_MAX), NODE_OR_GUEST)
            .default("16KiB")
            .sets(Tls(|tls, bytes| tls.max_cert_list_bytes = bytes.number()))
            .help("The maximum total size of the certificates that a peer may present");
        INSECURE = row("insecure", Switch, NODE)
            .default("false")
            .sets(Cluster(|params, switch| params.with_insecure(switch.is_on())))
            .help("Allow addresses beyond loopback without TLS, on a trusted network")
            .advice("Read the [threat model](../internals/threat-model.md) first.");
    }

    "Monitoring" {
        STATUS = row("status", Address, OWNER)
            .in_python("`Database.serve_status`")
            .help("The address on which to serve the status page, /metrics, /health and /ready, \
                   without TLS or a password")
            .advice("[The status port](../operating/monitoring.md) never shows records.");
        STATUS_INSECURE = row("status_insecure", Switch, OWNER_IN_CODE)
            .default("false")
            .in_python("`Database.serve_status`")
            .help("Allow a status port beyond loopback, which a settings file always allows");
        STATUS_HOSTS = row("status_hosts", Names, FILE)
            .help("Additional host names by which browsers and scrapers may address the status \
                   port")
            .advice("The machine's name and the names in `nodes` are always accepted.");
        LOG_FORMAT = row("log_format", Word(&["text", "json"]), FILE)
            .default("text")
            .help("The format of the log on standard error: text or json");
        LOG_LEVEL = row("log_level", Word(&["error", "warn", "info", "debug", "trace"]), FILE)
            .default("info")
            .help("The lowest level that is logged: error, warn, info, debug or trace")
            .advice("If it is not set, the variable `QUORATE_LOG` applies.");
        DEBUG_OUTPUT = row("debug_output", Switch, NODE)
            .default("false")
            .sets(Cluster(|params, switch| params.with_debug_output(switch.is_on())))
            .help("Log every message between nodes at the trace level, without its data")
            .advice("The log target is `quorate::protocol`.");
    }

    "Commits" {
        CONN_POOL_FACTOR = row("conn_pool_factor", Count(1, 100), NODE)
            .default("50")
            .sets(field!(conn_pool_factor))
            .help("How many commits a node may have in progress, as a percentage of \
                   max_connections")
            .advice("Commits of the node's guests and workers count too, and further commits wait. \
                     The defaults allow 5 commits in Rust and C, 500 in Python and 1024 in \
                     `quorate serve`.");
        COMMIT_LIMIT_MS = row("commit_limit_ms", Time(1, DAY), NODE)
            .default("5s")
            .sets(field!(commit_limit_ms))
            .help("How long a commit waits for its outcome before it is reported as in doubt")
            .advice("Time spent on [long work](guarantees.md#how-a-commit-can-end) does not count. \
                     In a settings file, the default is at least four election timeouts.");
        WINDOW_BYTES = row("window_bytes", Size(1, WINDOW_BYTES_MAX), NODE)
            .default("1MiB")
            .sets(field!(window_bytes))
            .help("The size at which a batch of commits is closed")
            .advice("Lower it on a slow network, so that other messages get through between \
                     batches.");
        WINDOW_TRANSACTIONS = row("window_transactions", Count(1, 65_536), NODE)
            .default("4096")
            .sets(field!(window_transactions))
            .help("The number of transactions at which a batch is closed");
        WINDOW_TIMEOUT_MS = row("window_timeout_ms", Time(0, 10 * SECOND), NODE)
            .default("0")
            .sets(field!(window_timeout_ms))
            .help("The age at which a batch is closed even if another is in flight (0 lets the \
                   leader decide)");
    }

    "Detecting failures" {
        ELECTION_TIMEOUT = row("election_timeout", Time(1, DAY), NODE)
            .alias("election_timeout_ms")
            .in_file(Time(20, 10 * MINUTE))
            .default("300ms")
            .but(&[(Interface::File, "1s")])
            .sets(field!(election_timeout_ms))
            .help("How long the leader may be silent before an election starts")
            .advice("Use ten times the longest usual delay between nodes, and at least two \
                     heartbeat intervals. If the leader's process exits, the others notice \
                     immediately.");
        HEARTBEAT_MS = row("heartbeat_ms", Time(1, DAY), NODE)
            .by_default("50ms, or in a settings file a sixth of the election timeout")
            .sets(field!(heartbeat_ms))
            .help("The interval between the leader's heartbeats");
        LINK_SILENCE_MS = row("link_silence_ms", Time(0, DAY), NODE)
            .default("0")
            .sets(Cluster(|params, time| params.with_link_silence(time.number())))
            .help("How long to keep a silent connection open, if longer than both 3s and ten \
                   election timeouts");
        STOP_LIMIT_MS = row("stop_limit_ms", Time(1, DAY), NODE)
            .default("30s")
            .sets(field!(stop_limit_ms))
            .help("How long an application's stop() call tries to reach a quorum");
        DEPARTED_AFTER_MS = row("departed_after_ms", Time(1, DAY), NODE)
            .default("3s")
            .sets(field!(departed_after_ms))
            .help("How long a member may be silent before it counts as gone, while other nodes are \
                   stopping")
            .advice("It must be at least the election timeout. In a settings file, the default is \
                     at least three election timeouts.");
        ACCEPT_LOSS_AFTER = row("accept_loss_after", Time(0, DAY), NODE)
            .alias("accept_loss_after_ms")
            .in_file(Time(SECOND, DAY))
            .by_default("no limit")
            .sets(field!(accept_loss_after_ms))
            .help("How long to wait for nodes that may hold commits which this node's disk has \
                   lost, before continuing without those commits")
            .advice("**Setting it can [lose acknowledged \
                     commits](../operating/failures.md#commits-may-be-missing).** In code, 0 means \
                     no limit.");
        QUORUM_CALLBACK_LIMIT_MS = row("quorum_callback_limit_ms", Time(1, DAY), NODE_IN_CODE)
            .default("1s")
            .sets(field!(quorum_callback_limit_ms))
            .help("How long the quorum callback may take before a warning is logged")
            .advice("Its previous answer applies until it returns.");
    }

    "Catching up" {
        LOG_KEEP_BYTES = row("log_keep_bytes", Size(1, TIB), NODE)
            .by_default("64MiB, or less in a small container")
            .sets(field!(log_keep_bytes))
            .help("How much of the log is kept for nodes that are down")
            .advice("It is capped at a quarter of the data or 4 MiB, whichever is more. Older \
                     entries come from the leader's disk, if it has one. A node may also run this \
                     far ahead of its disk.");
        SYNC_MSG_SIZE_BYTES = row("sync_msg_size_bytes", Size(KIB, 64 * MIB), NODE)
            .default("256KiB")
            .sets(field!(sync_msg_size_bytes))
            .help("The size of each chunk of the state snapshot that a joining node receives")
            .advice("Lower it if a joining node delays commits too much.");
        SYNC_MSG_OBJECTS = row("sync_msg_objects", Count(1, 1 << 24), NODE)
            .default("1024")
            .sets(field!(sync_msg_objects))
            .help("The maximum number of records in a chunk of a state snapshot");
        SYNC_RATE_BYTES_PER_S = row("sync_rate_bytes_per_s", Size(0, TIB), NODE)
            .default("0")
            .sets(field!(sync_rate_bytes_per_s))
            .help("How much snapshot data is sent per second to all joining nodes together (0 for \
                   as much as commits allow)")
            .advice("It also limits the log that a returning node gets from the leader's disk.");
    }

    "Connections" {
        CONNECT_TIMEOUT_MS = row("connect_timeout_ms", Time(1, DAY), NODE_IN_CODE)
            .default("5s")
            .but(&[(Python, "60s")])
            .sets(field!(connect_timeout_ms))
            .help("How long opening the database waits for the cluster")
            .advice("A transfer that is making progress may take longer. A node with a settings \
                     file waits indefinitely.");
        CONNECT_INTERVAL_MS = row("connect_interval_ms", Time(1, DAY), NODE)
            .default("200ms")
            .sets(field!(connect_interval_ms))
            .help("The longest pause between attempts to reach a node");
        CLUSTER_SEND_BUF_BYTES = row("cluster_send_buf_bytes", Size(64 * KIB, 4 * GIB), NODE)
            .by_default("64MiB, or less in a small container")
            .sets(field!(cluster_send_buf_bytes))
            .help("The size of the send queue for a peer, or for the guests")
            .advice("A receiver that falls further behind is disconnected. The queue must hold 8 \
                     batches, and 8 snapshot chunks. Raise it for bursts on a slow network.");
        CLUSTER_RECV_BUF_BYTES = row("cluster_recv_buf_bytes", Size(4 * KIB, GIB), NODE)
            .default("256KiB")
            .sets(field!(cluster_recv_buf_bytes))
            .help("How much is read from one connection before the next one is served");
        COMPRESSION_FROM_BYTES = row("compression_from_bytes", Size(64, GIB), NODE)
            .by_default("never")
            .sets(field!(optional compression_from_bytes))
            .help("The smallest message to another node that is compressed")
            .advice("See [when to compress](#when-to-compress).");
        SOCKET_SEND_BUF_BYTES = row("socket_send_buf_bytes", Size(KIB, GIB), NODE)
            .by_default("the system's choice")
            .sets(field!(optional socket_send_buf_bytes))
            .help("The operating system's send buffer for each connection")
            .advice("See [socket buffers](#socket-buffers).");
        SOCKET_RECV_BUF_BYTES = row("socket_recv_buf_bytes", Size(KIB, GIB), NODE)
            .by_default("the system's choice")
            .sets(field!(optional socket_recv_buf_bytes))
            .help("The operating system's receive buffer for each connection");
        KEEP_ALIVE_TIME_S = row("keep_alive_time_s", Count(1, DAY / SECOND), NODE)
            .default("10")
            .sets(field!(keep_alive_time_s))
            .help("How many seconds a connection is idle before TCP sends a keep-alive probe")
            .advice("Linux accepts at most 32 767. Nodes ping each other more often in any case.");
        KEEP_ALIVE_PROBES = row("keep_alive_probes", Count(1, 127), NODE)
            .default("3")
            .sets(field!(keep_alive_probes))
            .help("How many keep-alive probes may go unanswered")
            .advice("On Linux, `link_silence_ms` applies instead.");
    }
}

/// The setting that has this name or alias, and that name.
pub fn find(name: &str) -> Option<(&'static Setting, &'static str)> {
    SETTINGS.iter().find_map(|setting| Some((*setting, setting.names().find(|it| *it == name)?)))
}

const fn row(name: &'static str, kind: Kind, ways: &'static [Way]) -> Setting {
    Setting::new(name, kind, ways)
}

const fn role_secret(name: &'static str) -> Setting {
    row(name, Secret, NODE_IN_CODE).in_python("`role_secrets`")
}
