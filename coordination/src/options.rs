//! The settings of the tree and of a server. ZooKeeper's name of a setting stands in parentheses.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::acl::Id;
use crate::error::{Error, ErrorCode};
use crate::server::AdminOptions;

/// The greatest [`ServerOptions::max_request_bytes`], and so the most data of one znode.
pub const REQUEST_BYTES_MAX: usize = 16 << 20;

/// The settings of the znode tree on one node. All nodes should have the same.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TreeOptions {
    /// Whether TTL znodes can be created (`extendedTypesEnabled`); default true.
    pub allows_ttl: bool,
    /// Whether hard quotas refuse writes (`enforceQuota`); default true.
    pub enforces_quotas: bool,
    /// How often the leader looks for containers and TTL znodes that are due
    /// (`znode.container.checkIntervalMs`); default 60 s.
    pub collect_interval: Duration,
    /// How long after its last change a container that never had a child is deleted
    /// (`znode.container.maxNeverUsedIntervalMs`); default none, which keeps it.
    pub unused_container_limit: Option<Duration>,
    /// How often the node tells the others which sessions are alive; default 250 ms, from 10 ms to
    /// 1 s. A silent session ends two to four such intervals after its timeout.
    pub heartbeat: Duration,
    /// The longest stall of nodes or disks through which a server keeps its connections (`tickTime`
    /// times `syncLimit`); default 10 s, at most a day. The connections between the nodes must last
    /// as long: pass [`TreeOptions::patience`] to `ClusterParams::with_link_silence`.
    pub stall_limit: Duration,
    /// The size of the journal from which watches resume; default 4 MiB, at least 64 KiB. A change
    /// takes the bytes of its path and 21 to 85 more. A small database gives it at most 2.5 %.
    pub journal_bytes: u32,
    /// The most ephemeral znodes of one session; default 250 000.
    pub max_ephemerals: u32,
    /// The most sessions of the cluster; default 1 000 000.
    pub max_sessions: u32,
}

impl Default for TreeOptions {
    fn default() -> Self {
        Self {
            allows_ttl: true,
            enforces_quotas: true,
            collect_interval: Duration::from_secs(60),
            unused_container_limit: None,
            heartbeat: Duration::from_millis(250),
            stall_limit: Duration::from_secs(10),
            journal_bytes: 4 << 20,
            max_ephemerals: 250_000,
            max_sessions: 1_000_000,
        }
    }
}

fn expect(holds: bool, rule: &str) -> Result<(), Error> {
    holds.then_some(()).ok_or_else(|| Error::Options(rule.to_owned()))
}

impl TreeOptions {
    /// `stall_limit`, and a fifth more for the election that may follow a stall.
    pub fn patience(&self) -> Duration {
        self.stall_limit.saturating_add(self.stall_limit / 5)
    }

    /// `unused_container_limit` as the tree takes it: 0 for none.
    pub(crate) fn unused_container_ms(&self) -> i64 {
        let limit = self.unused_container_limit;
        limit.map_or(0, |limit| limit.as_millis().clamp(1, i64::MAX as u128) as i64)
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        let heartbeat_ms = self.heartbeat.as_millis();
        expect((10..=1000).contains(&heartbeat_ms), "heartbeat must be from 10 ms to 1 s")?;
        expect(self.stall_limit.as_secs() <= 86_400, "stall_limit must be at most a day")?;
        expect(self.journal_bytes >= 64 << 10, "journal_bytes must be at least 65536")?;
        expect(self.max_ephemerals <= 500_000, "max_ephemerals must be at most 500000")
    }
}

/// The settings of a server, to be changed field by field from [`ServerOptions::default`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerOptions {
    /// Allows a port without TLS beyond loopback, with a warning; default false.
    pub insecure: bool,
    /// The high byte of session ids (`myid`); default: the node's id plus 1.
    pub server_id: Option<u8>,
    /// The shortest timeout of a session (`minSessionTimeout`); default 4 000 ms.
    pub min_session_timeout_ms: i32,
    /// The longest timeout of a session (`maxSessionTimeout`); default 40 000 ms.
    pub max_session_timeout_ms: i32,
    /// The time for the TLS handshake and the first request; default 5 000 ms.
    pub handshake_limit_ms: u64,
    /// The most connections of one address (`maxClientCnxns`); default 60, 0 for no limit.
    pub max_connections_per_address: usize,
    /// The most connections in all (`maxCnxns`); default 60 000.
    pub max_connections: usize,
    /// The longest request (`jute.maxbuffer`); default 1 048 575 bytes.
    pub max_request_bytes: usize,
    /// Answers a longer request with `BadArguments`, where ZooKeeper closes the connection and the
    /// client tries again forever; default false.
    pub refuses_large_requests: bool,
    /// The most bytes of all large requests in progress (`largeRequestMaxBytes`); default 100 MiB.
    pub max_large_request_bytes: usize,
    /// The most requests in progress (`globalOutstandingLimit`); default 4 096. Beyond that a
    /// connection can have one; it never has more than 1 024.
    pub max_outstanding: usize,
    /// The most bytes of events that wait for one client before it is cut off; default 16 MiB.
    pub max_waiting_event_bytes: usize,
    /// The most watched paths of one connection; default 1 000 000.
    pub max_watches: usize,
    /// Serves reads without a quorum to clients that ask for it (`readonlymode.enabled`); default
    /// false.
    pub serves_read_only: bool,
    /// Refuses ephemeral znodes, as ZooKeeper does with `localSessionsEnabled` and without
    /// `localSessionsUpgradingEnabled`; default false.
    pub refuses_ephemerals: bool,
    /// Lets every client pass every ACL (`skipACL`); default false.
    pub skips_acl: bool,
    /// The identities that pass every ACL (`superDigest`, `superUser`); default none.
    pub super_users: Vec<Id>,
    /// A client must prove an identity of one of these schemes before anything else
    /// (`enforce.auth.schemes`); default none, which requires nothing.
    pub required_schemes: Vec<String>,
    /// Lets a client continue without the identity after a failed SASL login, unless SASL is
    /// required (`allowSaslFailedClients`); default false.
    pub allows_failed_sasl: bool,
    /// The users of SASL DIGEST-MD5; default none.
    pub sasl_users: SaslUsers,
    /// The four-letter words that are answered (`4lw.commands.whitelist`), or `*` for all; default
    /// `ruok`, `srvr`, `isro` and `envi`, which reports the version only. `dump`, `dirs`, `wchc`
    /// and `wchp` also allow the AdminServer's commands of these names.
    pub words: Vec<String>,
    /// More `name=value` lines for the word `conf`; default none.
    pub shown_settings: Vec<(String, String)>,
    /// The data directory, whose size the word `dirs` reports; default none, for 0 bytes.
    pub folder: Option<PathBuf>,
    /// The AdminServer (`admin.enableServer`); default none, which leaves it off.
    pub admin: Option<AdminOptions>,
    /// Carries out `reconfig` (`reconfigEnabled`); default none, which refuses it.
    pub membership: Option<Arc<dyn Membership>>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            insecure: false,
            server_id: None,
            min_session_timeout_ms: 4_000,
            max_session_timeout_ms: 40_000,
            handshake_limit_ms: 5_000,
            max_connections_per_address: 60,
            max_connections: 60_000,
            max_request_bytes: 0xf_ffff,
            refuses_large_requests: false,
            max_large_request_bytes: 100 << 20,
            max_outstanding: 4_096,
            max_waiting_event_bytes: 16 << 20,
            max_watches: 1_000_000,
            serves_read_only: false,
            refuses_ephemerals: false,
            skips_acl: false,
            super_users: Vec::new(),
            required_schemes: Vec::new(),
            allows_failed_sasl: false,
            sasl_users: SaslUsers::default(),
            words: ["ruok", "srvr", "isro", "envi"].map(String::from).to_vec(),
            shown_settings: Vec::new(),
            folder: None,
            admin: None,
            membership: None,
        }
    }
}

impl ServerOptions {
    pub(crate) fn allows_word(&self, word: &str) -> bool {
        self.words.iter().any(|it| it == word || it == "*")
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        expect(
            (1..=self.max_session_timeout_ms).contains(&self.min_session_timeout_ms),
            "min_session_timeout_ms must be from 1 to max_session_timeout_ms",
        )?;
        expect(
            (1..=REQUEST_BYTES_MAX).contains(&self.max_request_bytes),
            "max_request_bytes must be from 1 to 16777216",
        )?;
        expect(self.max_connections > 0, "max_connections must be at least 1")?;
        let is_known = |scheme: &String| matches!(&**scheme, "digest" | "sasl" | "x509" | "ip");
        expect(
            self.required_schemes.iter().all(is_known),
            "required_schemes can name digest, sasl, x509 and ip",
        )
    }
}

/// Names and passwords for SASL. `Debug` shows the names only.
#[derive(Clone, Default)]
pub struct SaslUsers(pub(crate) BTreeMap<String, String>);

impl SaslUsers {
    /// Adds a user, or gives it another password.
    pub fn insert(&mut self, name: &str, password: &str) {
        self.0.insert(name.to_owned(), password.to_owned());
    }
}

impl fmt::Debug for SaslUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// Changes the members of the cluster for clients that may write `/zookeeper/config`.
pub trait Membership: fmt::Debug + Send + Sync {
    /// Makes the change, and returns once `/zookeeper/config` shows it on this node. The server
    /// calls this on a thread of its own, for one change at a time.
    fn reconfigure(&self, change: &Reconfig) -> Result<(), ErrorCode>;

    /// Checks the version and the form of a change that its client may not make: ZooKeeper reports
    /// those faults before `NoAuth`. It runs on the server's thread, so it must not block.
    fn check(&self, _change: &Reconfig) -> Result<(), ErrorCode> {
        Ok(())
    }
}

/// A `reconfig` request. Its lists are separated by commas, and a missing list is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reconfig {
    /// The `server.N=...` lines to add or replace.
    pub joining: String,
    /// The ids of the servers to remove.
    pub leaving: String,
    /// The whole new list, in place of the two others.
    pub members: String,
    /// The version that the configuration must have, or -1 for any.
    pub from_config: i64,
}
