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

        /// All settings, in the order of the manual.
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
        MEMORY = row("memory", Size(64 * KIB, 32 * GIB), ALL_BUT_WORKERS)
            .alias("segment_size_bytes")
            .in_file(Size(MIB, 32 * GIB))
            .by_default("half of the machine's memory")
            .sets(Database(DatabaseParams::with_segment_size_bytes))
            .help("Memory for records and indexes, such as 2GiB")
            .advice("Give all nodes the [same](../operating/memory.md). Rust's `DatabaseParams` \
                     begins with 128 MiB.");
        HISTORY_BYTES = row("history_bytes", Size(64 * KIB, 64 * TIB), ALL_BUT_WORKERS)
            .by_default("64MiB, or less in a small container")
            .sets(Database(DatabaseParams::with_history_bytes))
            .help("Memory to find conflicts with")
            .advice("Raise it if long transactions fail with `SnapshotTooOld`. The leader's \
                     decides.");
        MAX_CONNECTIONS = row("max_connections", Count(1, COUNT_MAX), ALL)
            .default("10")
            .but(&[(Python, "1000"), (Serve, "2048")])
            .sets(Database(|params, count| params.with_max_connections(count as u32)))
            .help("Connections that the process may have open; it also limits a node's commits \
                   under way")
            .advice("Each open transaction of Python takes one. A worker has at most 32 767.");
        TRANSACTION_LIMIT_MS = row("transaction_limit_ms", Time(0, u64::MAX), ALL)
            .default("60s")
            .sets(Database(DatabaseParams::with_transaction_limit_ms))
            .help("How long a transaction of this process may be open and still commit; 0 for no \
                   limit");
        TRANSACT_ATTEMPTS = row("transact_attempts", Count(1, COUNT_MAX), ALL)
            .default("100")
            .sets(Database(|params, count| params.with_transact_attempts(count as u32)))
            .help("How often this process runs a statement or a function that meets conflicts")
            .advice("Python's `Database.run` has its own `attempts`.");
        FRESHNESS = row("freshness", Word(FRESHNESSES), ALL_BUT_BESIDE_FILE)
            .by_default("local")
            .help("What transactions see unless they say otherwise: with current, every \
                   acknowledged commit")
            .advice("A worker without one takes its owner's. See \
                     [current reads](../guides/current-reads.md).");
        SWEEPING = row("sweeping", Switch, OWNER)
            .default("true")
            .help("Delete expired records")
            .advice("Without it nothing [expires](../guides/expiry.md) while this node leads.");
        SCHEMA = row("schema", File, FILE)
            .help("A schema file; without one, SQL and quorate import create the tables")
            .advice("A changed one is [applied](../guides/schema-changes.md) at the next start.");
        NAME = row("name", Text, FILE)
            .by_default("the schema's, else quorate")
            .help("The database's name, which programs that join must declare");
    }

    "On disk" {
        FOLDER = row("folder", Folder, OWNER)
            .help("The data directory")
            .advice("A settings file must have it, and `quorate serve` without one takes \
                     `quorate-data`. Python also calls it `durable`.");
        DURABILITY = row("durability", SyncOrTime(0, u64::MAX), OWNER)
            .in_file(SyncOrTime(1, HOUR))
            .default("sync")
            .help("The word sync, or the time of commits that a power cut may lose, such as 100ms");
        CHECKPOINT_BYTES = row("checkpoint_bytes", Size(0, u64::MAX), OWNER)
            .in_file(Size(64 * KIB, TIB))
            .by_default("in proportion to the data")
            .help("The growth of the log that starts a checkpoint");
        FIELDS_BY_NAME = row("fields_by_name", Switch, OWNER_IN_CODE)
            .default("false")
            .help("Open a folder in which a newer schema has moved fields");
        KEY = row("key", Key, OWNER_IN_CODE)
            .help("Encrypts the folder and its backups: 64 hexadecimal digits, or a passphrase")
            .advice("See [encryption](../operating/encryption.md).");
        KEY_FILE = row("key_file", File, OWNER)
            .sets(SourceOf(KEY))
            .help("A file with a key, as from quorate key new, that encrypts the folder and its \
                   backups");
        FORMER_KEY = row("former_key", Key, OWNER_IN_CODE)
            .help("The key that the folder or a backup may still have; opening changes it");
        FORMER_KEY_FILE = row("former_key_file", File, OWNER)
            .sets(SourceOf(FORMER_KEY))
            .help("A file with the key that the folder or a backup may still have");
        RESTORE = row("restore", File, FILE)
            .help("A backup with which a new cluster begins; it counts only while the folder has \
                   no data");
        BACKUP_FOLDER = row("backup_folder", Folder, FILE)
            .help("Write backups into this folder on a timer")
            .advice("See [backups](../operating/serve.md#backups).");
        BACKUP_INTERVAL = row("backup_interval", Time(SECOND, 366 * DAY), FILE)
            .default("1d")
            .help("The time between two backups, such as 6h");
        BACKUP_KEEP = row("backup_keep", Count(1, 100_000), FILE)
            .default("7")
            .help("How many of its backups the node keeps");
    }

    "Nodes" {
        NODES = row("nodes", Nodes, NODE)
            .sets(Cluster(|mut params, list| {
                params.nodes = list.list().iter().map(ClusterNodeParams::new).collect();
                params
            }))
            .help("The addresses of all nodes, in one order everywhere; or for serve a number of \
                   nodes to try on this machine")
            .advice("At most 32 [addresses](#addresses), or a number up to 9. `removed` keeps the \
                     place of a removed node.");
        NODE_ID = row("node_id", Count(0, u16::MAX as u64), NODE)
            .sets(Cluster(|mut params, id| {
                params.node_id = id.count();
                params
            }))
            .help("This node's place in the list, from 0; serve can tell it from the folder, the \
                   certificate or the machine's name");
        LISTEN = row("listen", Address, NODE)
            .by_default("the node's own address")
            .sets(Cluster(|params, address| params.with_listen(address.text())))
            .help("Where the node listens, such as 0.0.0.0:7000")
            .advice("A single served node listens at `127.0.0.1:7000`.");
        ADDRESS = row("address", Address, FILE)
            .help("Where the other nodes reach this one, if neither the list nor the address to \
                   listen at says so");
        JOIN = row("join", Addresses, FILE)
            .help("Nodes of a running cluster, which a node without data asks for its id and the \
                   list");
        ARBITER = row("arbiter", Address, NODE)
            .sets(Cluster(|params, address| params.with_arbiter(address.text())))
            .help("The address of a quorate arbiter, with which either of two nodes goes on when \
                   the other fails")
            .advice("Give both nodes of a [pair](../operating/pairs.md) the same. Python also \
                     takes a tie-breaker.");
        NW_TYPE = row("nw_type", Word(&["tcp", "mpi"]), NODE_IN_CODE)
            .default("tcp")
            .sets(Cluster(|params, word| match word.text() {
                "mpi" => params.with_nw_type(NetworkType::Mpi),
                _ => params.with_nw_type(NetworkType::Tcp),
            }))
            .help("The network between the nodes; TCP includes unix sockets")
            .advice("See [MPI](../operating/nodes.md#over-mpi).");
    }

    "Clients" {
        MAX_GUESTS = row("max_guests", Count(0, 16_384), NODE)
            .default("16")
            .but(&[(Serve, "1024")])
            .sets(field!(max_guests))
            .help("How many guests the node serves at once; 0 refuses them")
            .advice("[Guests](../guides/guests.md) are clients with a copy of the data. Workers \
                     do not count.");
        SHARE = row("share", Text, OWNER)
            .alias("shared")
            .help("Let processes of this user and machine attach by this name, and read the \
                   memory in place")
            .advice("See [workers](../guides/workers.md).");
        COORDINATION = row("coordination", Switch, ALL_BUT_CLIENTS)
            .default("false")
            .help("Keep the znode tree, for sessions, locks and shared objects")
            .advice("Give it to [all nodes](../coordination/overview.md).");
        MAX_SESSIONS = row("max_sessions", Count(1, COUNT_MAX), OWNER)
            .default("1000000")
            .in_python("it in the dict coordination")
            .help("How many sessions the znode tree admits")
            .advice("Rust has it in `TreeOptions`.");
        JOURNAL_BYTES = row("journal_bytes", Size(64 * KIB, 2 * GIB), OWNER)
            .default("4MiB")
            .in_python("it in the dict coordination")
            .help("The history of the znode tree from which watches resume")
            .advice("It takes at most 2.5 % of a small database. Rust has it in `TreeOptions`.");
        ZOOKEEPER = row("zookeeper", Address, FILE)
            .help("Serve ZooKeeper's clients there")
            .advice("Beyond loopback it needs `zookeeper_tls` or `insecure`.");
        ZOOKEEPER_TLS = row("zookeeper_tls", Folder, FILE)
            .help("TLS for that port: a folder with server.pem, server.key and the clients' ca.pem")
            .advice("Do not take the cluster's CA: this port knows no roles.");
    }

    "In a guest or worker" {
        CLASSES = row("classes", Names, &[Way::Guest])
            .by_default("all")
            .help("The only classes to copy");
        ADDRESSES = row("addresses", Addresses, &[Way::Guest])
            .by_default("the cluster's list")
            .help("The other nodes that the guest may use");
        READ_ONLY = row("read_only", Switch, CLIENT)
            .default("false")
            .help("Refuse writes, as a guard against mistakes");
        TIMEOUT_MS = row("timeout_ms", Time(0, u64::MAX), CLIENT)
            .default("10s")
            .in_python("timeout, in seconds")
            .help("The limit of each wait for the node or owner");
        MAX_AGE_MS = row("max_age_ms", Time(0, u64::MAX), CLIENT)
            .by_default("no limit")
            .in_python("max_age, in seconds")
            .help("Transactions fail once the data may be older than this")
            .advice("See [old data](../guides/current-reads.md#a-limit-on-the-age).");
        WAIT_MS = row("wait_ms", Time(0, u64::MAX), &[Way::Worker])
            .default("0")
            .in_python("wait, in seconds")
            .help("How long to wait for an owner that has not started yet");
    }

    "Secrets" {
        SECRET = row("secret", Secret, NODE_OR_GUEST_IN_CODE)
            .sets(Cluster(|params, secret| params.with_secret(secret.secret())))
            .help("Admits only those who know it; 16 to 1024 bytes, the same on all nodes")
            .advice("Give [one](../operating/tls.md#a-secret) wherever others can use the machine, \
                     unless there is TLS.");
        SECRET_FILE = row("secret_file", File, NODE_OR_GUEST)
            .sets(SourceOf(SECRET))
            .help("A file with the cluster's secret")
            .advice("Without this, `tls` and `insecure`, a settings file takes the user's secret.");
        USER_SECRET = row("user_secret", Switch, NODE_OR_GUEST_IN_CODE)
            .in_python("secret=True")
            .sets(SourceOf(SECRET))
            .help("Take the secret that all programs of this user and machine share");
        FORMER_SECRET = row("former_secret", Secret, NODE_IN_CODE)
            .sets(Cluster(|params, secret| params.with_former_secret(secret.secret())))
            .help("A second secret that counts while the cluster's is changed");
        FORMER_SECRET_FILE = row("former_secret_file", File, NODE)
            .sets(SourceOf(FORMER_SECRET))
            .help("A file with a second secret that counts while the cluster's is changed");
        SECRET_OPTIONAL = row("secret_optional", Switch, NODE)
            .default("false")
            .sets(Cluster(|params, switch| params.with_secret_optional(switch.is_on())))
            .help("Also admit peers without a secret, while the first one is introduced");
        MONITOR_SECRET = role_secret("monitor_secret")
            .sets(Cluster(|params, it| params.with_role_secret(UserRole::Monitor, it.secret())))
            .help("The secret of clients that may only ask for the status")
            .advice("Set the secret of a [role](../operating/roles.md) twice while it is changed.");
        READER_SECRET = role_secret("reader_secret")
            .sets(Cluster(|params, it| params.with_role_secret(UserRole::Reader, it.secret())))
            .help("The secret of clients that may also read");
        WRITER_SECRET = role_secret("writer_secret")
            .sets(Cluster(|params, it| params.with_role_secret(UserRole::Writer, it.secret())))
            .help("The secret of clients that may also write");
        OPERATOR_SECRET = role_secret("operator_secret")
            .sets(Cluster(|params, it| params.with_role_secret(UserRole::Operator, it.secret())))
            .help("The secret of clients that may also change tables and members");
        MONITOR_SECRET_FILE = row("monitor_secret_file", Files, NODE)
            .sets(SourceOf(MONITOR_SECRET))
            .help("A file with the secret of clients that may only ask for the status; two while \
                   it is changed");
        READER_SECRET_FILE = row("reader_secret_file", Files, NODE)
            .sets(SourceOf(READER_SECRET))
            .help("A file with the secret of clients that may also read");
        WRITER_SECRET_FILE = row("writer_secret_file", Files, NODE)
            .sets(SourceOf(WRITER_SECRET))
            .help("A file with the secret of clients that may also write");
        OPERATOR_SECRET_FILE = row("operator_secret_file", Files, NODE)
            .sets(SourceOf(OPERATOR_SECRET))
            .help("A file with the secret of clients that may also change tables and members");
    }

    "TLS" {
        TLS = row("tls", Folder, NODE)
            .help("A folder with ca.pem, node-ID.pem and node-ID.key, as quorate cert makes them")
            .advice("All nodes use [TLS](../operating/tls.md), or none. In Python it may be a dict \
                     of the settings below.");
        CERT_FILE_PEM = row("cert_file_pem", File, NODE_OR_GUEST)
            .by_default("node-ID.pem in the folder")
            .sets(Tls(|tls, file| tls.cert_file_pem = file.path().into()))
            .help("The own certificate");
        PKEY_FILE_PEM = row("pkey_file_pem", File, NODE_OR_GUEST)
            .by_default("node-ID.key in the folder")
            .sets(Tls(|tls, file| tls.pkey_file_pem = file.path().into()))
            .help("The key of that certificate");
        CA_FILE_PEM = row("ca_file_pem", File, NODE_OR_GUEST)
            .by_default("ca.pem in the folder")
            .sets(Tls(|tls, file| tls.ca_file_pem = file.path().into()))
            .help("The trusted CAs");
        CIPHER_LIST = row("cipher_list", Text, NODE_OR_GUEST)
            .by_default("all of TLS 1.3")
            .sets(Tls(|tls, names| tls.cipher_list = Some(names.text().into())))
            .help("The allowed ciphers by OpenSSL's names, with colons between them");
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
            .advice("See [the modes](../operating/tls.md#parameters). Python has 1 for `mutual` \
                     and 0 for `none`.");
        VERIFY_DEPTH = row("verify_depth", Count(2, DEPTH_MAX), NODE_OR_GUEST)
            .default("3")
            .sets(Tls(|tls, depth| tls.verify_depth = depth.count()))
            .help("The most certificates in a chain, with the peer's and the CA's");
        MAX_CERT_LIST_BYTES =
            row("max_cert_list_bytes", Size(256, CERT_LIST_BYTES_MAX), NODE_OR_GUEST)
            .default("16KiB")
            .sets(Tls(|tls, bytes| tls.max_cert_list_bytes = bytes.number()))
            .help("The most bytes of certificates that a peer may show");
        INSECURE = row("insecure", Switch, NODE)
            .default("false")
            .sets(Cluster(|params, switch| params.with_insecure(switch.is_on())))
            .help("Allow addresses beyond loopback without TLS, because the network is trusted")
            .advice("Read the [threat model](../internals/threat-model.md) first.");
    }

    "Monitoring" {
        STATUS = row("status", Address, OWNER)
            .in_python("Database.serve_status")
            .help("Serve the status page, /metrics and /health there, without TLS or password")
            .advice("[The port](../operating/monitoring.md) shows no records.");
        STATUS_INSECURE = row("status_insecure", Switch, OWNER_IN_CODE)
            .default("false")
            .in_python("Database.serve_status")
            .help("Allow a status port beyond loopback, as a settings file always does");
        STATUS_HOSTS = row("status_hosts", Names, FILE)
            .help("Further host names by which browsers and scrapers ask for the status port")
            .advice("Those of the machine and of `nodes` always count.");
        LOG_FORMAT = row("log_format", Word(&["text", "json"]), FILE)
            .default("text")
            .help("The format of the log on standard error: text or json");
        LOG_LEVEL = row("log_level", Word(&["error", "warn", "info", "debug", "trace"]), FILE)
            .default("info")
            .help("The least level that is logged: error, warn, info, debug or trace")
            .advice("Without it `QUORATE_LOG` counts.");
        DEBUG_OUTPUT = row("debug_output", Switch, NODE)
            .default("false")
            .sets(Cluster(|params, switch| params.with_debug_output(switch.is_on())))
            .help("Log each message between nodes at the level trace, without its data")
            .advice("The target is `quorate::protocol`.");
    }

    "Commits" {
        CONN_POOL_FACTOR = row("conn_pool_factor", Count(1, 100), NODE)
            .default("50")
            .sets(field!(conn_pool_factor))
            .help("Commits that a node may have under way, in percent of max_connections")
            .advice("Those of its guests and workers count too, and further ones wait. By default \
                     that is 5 in Rust and C, 500 in Python, and 1024 in `serve`.");
        COMMIT_LIMIT_MS = row("commit_limit_ms", Time(1, DAY), NODE)
            .default("5s")
            .sets(field!(commit_limit_ms))
            .help("How long a commit waits before it is in doubt")
            .advice("[Long work](guarantees.md#how-a-commit-can-end) does not count. A settings \
                     file's default is at least four election timeouts.");
        WINDOW_BYTES = row("window_bytes", Size(1, WINDOW_BYTES_MAX), NODE)
            .default("1MiB")
            .sets(field!(window_bytes))
            .help("A batch of commits closes at this size")
            .advice("Lower it on slow links, so that other messages get through in between.");
        WINDOW_TRANSACTIONS = row("window_transactions", Count(1, 65_536), NODE)
            .default("4096")
            .sets(field!(window_transactions))
            .help("A batch closes at this many transactions");
        WINDOW_TIMEOUT_MS = row("window_timeout_ms", Time(0, 10 * SECOND), NODE)
            .default("0")
            .sets(field!(window_timeout_ms))
            .help("A batch closes at this age although another is in flight; with 0 the leader \
                   decides");
    }

    "Detecting failures" {
        ELECTION_TIMEOUT = row("election_timeout", Time(1, DAY), NODE)
            .alias("election_timeout_ms")
            .in_file(Time(20, 10 * MINUTE))
            .default("300ms")
            .but(&[(Interface::File, "1s")])
            .sets(field!(election_timeout_ms))
            .help("The leader's silence that starts an election")
            .advice("Take ten times the longest usual delay between nodes, and at least two \
                     heartbeats. The end of a process is noticed at once.");
        HEARTBEAT_MS = row("heartbeat_ms", Time(1, DAY), NODE)
            .by_default("50ms, or in a settings file a sixth of the election timeout")
            .sets(field!(heartbeat_ms))
            .help("The interval of a leader's heartbeats");
        LINK_SILENCE_MS = row("link_silence_ms", Time(0, DAY), NODE)
            .default("0")
            .sets(Cluster(|params, time| params.with_link_silence(time.number())))
            .help("Keep a silent connection this long; it always lasts 3s and ten election \
                   timeouts");
        STOP_LIMIT_MS = row("stop_limit_ms", Time(1, DAY), NODE)
            .default("30s")
            .sets(field!(stop_limit_ms))
            .help("How long a program's stop() tries to reach a quorum");
        DEPARTED_AFTER_MS = row("departed_after_ms", Time(1, DAY), NODE)
            .default("3s")
            .sets(field!(departed_after_ms))
            .help("While others stop, a member that is silent for this long counts as gone")
            .advice("It is at least the election timeout, and a settings file's default at least \
                     three of them.");
        ACCEPT_LOSS_AFTER = row("accept_loss_after", Time(0, DAY), NODE)
            .alias("accept_loss_after_ms")
            .in_file(Time(SECOND, DAY))
            .by_default("no limit")
            .sets(field!(accept_loss_after_ms))
            .help("Stop waiting for nodes that may hold commits which this disk lost")
            .advice("[Those commits can then be lost](../operating/failures.md#commits-may-be-\
                     missing). In code, 0 is no limit.");
        QUORUM_CALLBACK_LIMIT_MS = row("quorum_callback_limit_ms", Time(1, DAY), NODE_IN_CODE)
            .default("1s")
            .sets(field!(quorum_callback_limit_ms))
            .help("Warn if the quorum callback takes longer; its previous answer stands meanwhile");
    }

    "Catching up" {
        LOG_KEEP_BYTES = row("log_keep_bytes", Size(1, TIB), NODE)
            .by_default("64MiB, or less in a small container")
            .sets(field!(log_keep_bytes))
            .help("The log that is kept for nodes that are down")
            .advice("At most a quarter of the data, or 4 MiB, is kept; a node that needs more gets \
                     the whole state. A node may also run this far ahead of its disk.");
        SYNC_MSG_SIZE_BYTES = row("sync_msg_size_bytes", Size(KIB, 64 * MIB), NODE)
            .default("256KiB")
            .sets(field!(sync_msg_size_bytes))
            .help("The size of a piece of the state that a joining node receives")
            .advice("Lower it if commits must not notice a node that joins.");
        SYNC_MSG_OBJECTS = row("sync_msg_objects", Count(1, 1 << 24), NODE)
            .default("1024")
            .sets(field!(sync_msg_objects))
            .help("The most records in such a piece");
        SYNC_RATE_BYTES_PER_S = row("sync_rate_bytes_per_s", Size(0, TIB), NODE)
            .default("0")
            .sets(field!(sync_rate_bytes_per_s))
            .help("The state that is sent in a second to all joining nodes; with 0 as much as \
                   commits allow");
    }

    "Connections" {
        CONNECT_TIMEOUT_MS = row("connect_timeout_ms", Time(1, DAY), NODE_IN_CODE)
            .default("5s")
            .but(&[(Python, "60s")])
            .sets(field!(connect_timeout_ms))
            .help("How long opening waits for the cluster")
            .advice("A transfer that makes progress may take longer. A node from a settings file \
                     waits without a limit.");
        CONNECT_INTERVAL_MS = row("connect_interval_ms", Time(1, DAY), NODE)
            .default("200ms")
            .sets(field!(connect_interval_ms))
            .help("The longest pause between attempts to reach a node");
        CLUSTER_SEND_BUF_BYTES = row("cluster_send_buf_bytes", Size(64 * KIB, 4 * GIB), NODE)
            .by_default("64MiB, or less in a small container")
            .sets(field!(cluster_send_buf_bytes))
            .help("The send queue for a peer or the guests; one that falls further behind is \
                   disconnected")
            .advice("It must hold 8 batches, and 8 pieces of state. Raise it for slow links with \
                     bursts.");
        CLUSTER_RECV_BUF_BYTES = row("cluster_recv_buf_bytes", Size(4 * KIB, GIB), NODE)
            .default("256KiB")
            .sets(field!(cluster_recv_buf_bytes))
            .help("How much is read from one connection before the others get their turn");
        COMPRESSION_FROM_BYTES = row("compression_from_bytes", Size(64, GIB), NODE)
            .by_default("never")
            .sets(field!(optional compression_from_bytes))
            .help("Compress messages to other nodes from this size on")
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
            .help("Idle seconds before TCP sends a keep-alive probe")
            .advice("Linux takes 32 767 at most. Nodes ping each other more often anyway.");
        KEEP_ALIVE_PROBES = row("keep_alive_probes", Count(1, 127), NODE)
            .default("3")
            .sets(field!(keep_alive_probes))
            .help("How many probes may go unanswered")
            .advice("Linux goes by `link_silence_ms` instead.");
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
    row(name, Secret, NODE_IN_CODE).in_python("role_secrets")
}
