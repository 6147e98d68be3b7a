//! The one table of settings. The file's keys, the flags, the variables and `--help` all come from
//! it, so they cannot drift apart.

use super::value::Kind;

/// The beginning of all variables. Clients read `QUORATE_SECRET_FILE` and `QUORATE_MEMORY` with
/// other meanings, and Kubernetes sets `QUORATE_PORT`, so a node has names of its own.
pub(super) const PREFIX: &str = "QUORATE_SERVE_";

/// One setting.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Key {
    /// Its name in the file, such as `backup_folder`.
    pub name: &'static str,
    /// The placeholder for its value in a help text.
    pub placeholder: &'static str,
    /// Its meaning and its default, in a line or two.
    pub help: &'static str,
    pub(super) kind: Kind,
}

impl Key {
    /// Its flag without the leading hyphens, such as `backup-folder`.
    pub fn flag(&self) -> String {
        self.name.replace('_', "-")
    }

    /// Its variable, such as `QUORATE_SERVE_BACKUP_FOLDER`.
    pub fn variable(&self) -> String {
        format!("{PREFIX}{}", self.name.to_uppercase())
    }

    /// Whether its flag may stand without a value, which then means `true`.
    pub fn is_switch(&self) -> bool {
        self.kind == Kind::Switch
    }
}

macro_rules! keys {
    ($($constant:ident $name:literal $kind:expr, $placeholder:literal $help:literal;)*) => {
        $(pub(crate) const $constant: &Key =
            &Key { name: $name, placeholder: $placeholder, help: $help, kind: $kind };)*

        /// All settings.
        pub const KEYS: &[&Key] = &[$($constant),*];
    };
}

keys! {
    FOLDER "folder" Kind::Path, "FOLDER"
        "Where the node keeps its data; without a file the default is quorate-data";
    NODES "nodes" Kind::Nodes, "ADDRS"
        "The addresses of all nodes, in one order everywhere; or a number of nodes to run on this \
         machine, for a try";
    NODE_ID "node_id" Kind::Number(0, u16::MAX as u64), "ID"
        "This node's id; by default from its folder, its certificate or its machine's name";
    LISTEN "listen" Kind::Address, "ADDR"
        "Where the node listens, such as 0.0.0.0:7000; by default at its own address, and a single \
         node at 127.0.0.1:7000";
    ADDRESS "address" Kind::Address, "ADDR"
        "Where the other nodes reach this one, if neither the list nor the address to listen at \
         says so";
    JOIN "join" Kind::Addresses, "ADDRS"
        "Nodes of a running cluster, which a node without data asks for its id and the list";
    RESTORE "restore" Kind::Path, "FILE"
        "A backup with which a new cluster begins; it counts only while the folder has no data";
    TLS "tls" Kind::Path, "FOLDER"
        "A folder with ca.pem, node-ID.pem and node-ID.key, as quorate cert makes them";
    SECRET_FILE "secret_file" Kind::Path, "FILE"
        "A file with the cluster's secret; without it, TLS and insecure the user's secret counts";
    FORMER_SECRET_FILE "former_secret_file" Kind::Path, "FILE"
        "A second secret that counts while the cluster's is changed";
    MONITOR_SECRET_FILE "monitor_secret_file" Kind::Paths, "FILE"
        "The secret of clients that may only ask for the status; two files while it is changed";
    READER_SECRET_FILE "reader_secret_file" Kind::Paths, "FILE"
        "The secret of clients that may also read";
    WRITER_SECRET_FILE "writer_secret_file" Kind::Paths, "FILE"
        "The secret of clients that may also write";
    OPERATOR_SECRET_FILE "operator_secret_file" Kind::Paths, "FILE"
        "The secret of clients that may also change tables and members";
    INSECURE "insecure" Kind::Switch, "BOOL"
        "Allow addresses beyond loopback without TLS, because the network is trusted";
    STATUS "status" Kind::Address, "ADDR"
        "Serve the status page, /metrics and /health there, without TLS or password";
    STATUS_HOSTS "status_hosts" Kind::Names, "NAMES"
        "Further host names by which browsers and scrapers ask for the status port";
    SCHEMA "schema" Kind::Path, "FILE"
        "A schema file; without one, SQL and quorate import create the tables";
    NAME "name" Kind::Text, "NAME"
        "The database's name, which programs that join must declare; by default the schema's, \
         else quorate";
    SHARE "share" Kind::Text, "NAME"
        "Let processes of this user and machine attach by this name, and read the node's memory";
    COORDINATION "coordination" Kind::Switch, "BOOL"
        "Keep the tree for the sessions, locks and shared objects of workers and guests";
    ZOOKEEPER "zookeeper" Kind::Address, "ADDR"
        "Serve ZooKeeper's clients there";
    ZOOKEEPER_TLS "zookeeper_tls" Kind::Path, "FOLDER"
        "TLS for that port: a folder with server.pem, server.key and the clients' ca.pem";
    MEMORY "memory" Kind::Size, "SIZE"
        "Memory for records and indexes, such as 2GiB; by default half of the machine's";
    DURABILITY "durability" Kind::SyncOrTime, "MODE"
        "sync, the default, or the time of commits that a power cut may lose, such as 100ms";
    KEY_FILE "key_file" Kind::Path, "FILE"
        "A key, as from quorate key new, that encrypts the folder and the node's backups";
    FORMER_KEY_FILE "former_key_file" Kind::Path, "FILE"
        "The key that the folder or the backup to restore may still have; the start changes it";
    BACKUP_FOLDER "backup_folder" Kind::Path, "FOLDER"
        "Write backups into this folder on a timer";
    BACKUP_INTERVAL "backup_interval" Kind::Time("1s", "366d"), "TIME"
        "The time between two backups, such as 6h; default 1d";
    BACKUP_KEEP "backup_keep" Kind::Number(1, 100_000), "COUNT"
        "How many of its backups the node keeps; default 7";
    LOG_FORMAT "log_format" Kind::Word(&["text", "json"]), "FORMAT"
        "text, the default, or json";
    LOG_LEVEL "log_level" Kind::Word(&["error", "warn", "info", "debug", "trace"]), "LEVEL"
        "error, warn, info, debug or trace; default info";
    ELECTION_TIMEOUT "election_timeout" Kind::Time("20ms", "10m"), "TIME"
        "The leader's silence that starts an election; default 1s";
    ACCEPT_LOSS_AFTER "accept_loss_after" Kind::Time("1s", "24h"), "TIME"
        "Stop waiting for nodes that may hold commits which this disk lost; default no limit";
}

/// The key that a wrong name most likely stands for.
pub(super) fn nearest(wrong: &str) -> &'static Key {
    let wrong: String = wrong.to_lowercase().replace(['-', '.'], "_").chars().take(64).collect();
    // Words of etcd, rqlite and ZooKeeper, whose letters point elsewhere.
    match wrong.as_str() {
        "data" | "data_dir" | "datadir" | "dir" | "path" | "durable" => return FOLDER,
        "peers" | "members" | "servers" | "cluster" | "initial_cluster" => return NODES,
        "id" | "myid" => return NODE_ID,
        "port" | "host" | "bind" => return LISTEN,
        "ca" | "cert" | "certs" | "key" => return TLS,
        "encrypt" | "encryption" | "encryption_key" | "cipher_key" => return KEY_FILE,
        "metrics" | "http" => return STATUS,
        _ => {}
    }
    let likeness = |key: &Key| strsim::jaro_winkler(&wrong, key.name);
    let best = KEYS.iter().max_by(|a, b| likeness(a).total_cmp(&likeness(b)));
    best.expect("the table has keys")
}
