//! The flags by which an application says in its handshake what its release can do.
//!
//! Up to 0.3 each feature took a bit. Since then a release adds one *level*, which stands for all
//! that is new in it. Only whole releases meet each other, so more bits would describe peers that
//! do not exist, and that no test tries. A level is the next free bit from 33 on, and a release
//! also sets those of the earlier levels. A released bit never changes its meaning.
//!
//! This module decides nothing: `replica::peers` draws the conclusions.

/// Capability: the application reads compressed messages. A peer without it is never sent one.
pub const READS_COMPRESSED: u64 = 1;

/// Capability: the application reads refusals that name the commit that a transaction lost to. A
/// peer without it is sent a plain conflict.
pub const READS_LOSSES: u64 = 2;

/// Capability: the application reads a refusal for a missing secret, and whether a node is
/// insecure. A peer without it is sent neither.
pub const READS_SECRETS: u64 = 4;

/// Capability: the application reads reports that a node's disk accepts no writes for now. A peer
/// without it is not sent them.
pub const READS_DISKS: u64 = 8;

/// Capability: the application reads calls with their own size limit. A peer without it is sent
/// only calls within the default limit.
pub const READS_CALL_LIMITS: u64 = 16;

/// Capability: the application reads the health of nodes. A peer without it is sent neither health
/// checks nor their results.
pub const READS_HEALTH: u64 = 32;

/// Capability: the application reads write sets that carry only the changed bytes of a large
/// record. A node writes them only if all other nodes are connected and have this capability.
pub const READS_PATCHES: u64 = 64;

/// In an admin hello: the caller is a guest. After the welcome: the node serves the caller as a
/// guest. A node of the first release omits the flag, and welcomes the guest as an operator.
pub const READS_GUESTS: u64 = 128;

/// Capability: the application reads write sets that reserve autoids, or whose new records have
/// theirs already.
pub const READS_AUTOIDS: u64 = 1 << 8;

/// Capability: the application reads that the leader is busy with a large item, and the ranks of a
/// node without a leader. A peer without it is sent neither.
pub const READS_WORKING: u64 = 1 << 9;

/// Capability: the application reads refusals that name roles or a revocation. As a node it also
/// enforces revocations, and takes the requests about them.
pub const READS_ROLES: u64 = 1 << 10;

/// In a guest's hello and in its welcome: the application knows schema changes by guests, and
/// refusals for lack of rights.
pub const READS_GUEST_CHANGES: u64 = 1 << 12;

/// In a guest's hello: the guest wants only a backup. In the welcome: the node sends one.
pub const WANTS_BACKUP: u64 = 1 << 13;

/// In an admin hello: a node that is still reading its data shall say so, not let the caller wait.
pub const WANTS_NO_WAIT: u64 = 1 << 19;

/// Capability: the application reads the claims of blank nodes, and how fit a node is to lead. A
/// peer without it is sent a plain standing, and no fitness.
pub const READS_CLAIMS: u64 = 1 << 15;

/// In a guest's hello and in its welcome: the application knows calls and services for guests.
pub const READS_GUEST_CALLS: u64 = 1 << 16;

/// In a guest's hello and in its welcome: the application knows clients' ids and goodbyes.
pub const READS_CLIENT_IDS: u64 = 1 << 32;

/// Capability: the application reads the schema features of 0.2 (`Dictionary::has_new_words`). No
/// node or guest without it is admitted while the cluster's schema has any.
pub const READS_SCHEMA_FEATURES: u64 = 1 << 17;

/// Capability: the application tells its clock under any schema, and can reset the cluster's time.
pub const READS_CLOCKS: u64 = 1 << 18;

/// Capability: the application stores the current time for the default `now`, and not the year
/// 2262. The first release that does so has no flag for it, but is also the first with
/// [`READS_CLOCKS`].
pub const READS_DEFAULT_NOW: u64 = READS_CLOCKS;

/// Capability: the application reads the votes of a node that may have lost entries. A peer without
/// it is sent a refusal instead, and is not told that a node has no disk.
pub const READS_QUALIFIED_VOTES: u64 = 1 << 28;

/// Capability: the application checks requests against the quorum that they leave. It reads forced
/// requests, the refusals of that check, and revocations that name an issuer.
pub const READS_QUORUM_CHECKS: u64 = 1 << 23;

/// Capability: the application checks `recover` against all nodes in reach, and reads forced ones.
pub const READS_RECOVERY_CHECKS: u64 = 1 << 60;

/// Capability: the application keeps locks in its memory while it leads, and reads letters about
/// them.
pub const READS_LOCKS: u64 = 1 << 47;

/// Capability: the application reads that a transaction waits in line at a hot record. The
/// transactions of a peer without it get no place in a line.
pub const READS_TURNS: u64 = 1 << 40;

/// In a guest's hello: the guest converts its copy for a schema change. One without it is sent a
/// new image.
pub const READS_GUEST_SCHEMA_CHANGES: u64 = 1 << 41;

/// Capability: the application knows read leases. None is granted while a listed node lacks it.
pub const READS_LEASES: u64 = 1 << 48;

/// Capability: the application reads configurations with an arbiter, and the reports of a pair.
pub const READS_PAIRS: u64 = 1 << 49;

/// Capability: the application reads write sets that empty a class. A guest without it is sent a
/// new image instead. In a guest's welcome: the node takes such write sets.
pub const READS_EMPTYINGS: u64 = 1 << 52;

/// Capability: the application reads indexes that end with the record's key (`then id`), `uuid` and
/// `decimal`. No node without it is admitted while the cluster's schema has any. A guest without it
/// is refused for those types, and gets the indexes without their ends.
pub const READS_KEY_SUFFIXES: u64 = 1 << 57;

/// In a guest's hello and in its welcome: the application knows current reads by the node's lease.
pub const READS_GUEST_LEASES: u64 = 1 << 58;

/// Capability: as a follower, the application reports that it is still receiving or working off its
/// entries. A peer without it never counts as stalled while it answers heartbeats.
pub const TELLS_PROGRESS: u64 = 1 << 61;

/// Capability: the application takes over a tentative claim at its pair's arbiter, and reads the
/// request to take a node's vote before its certificate is revoked.
pub const READS_TENTATIVE_CLAIMS: u64 = 1 << 62;

/// The level of release 0.4:
///
/// - As a node, the application serves guests without [`READS_KEY_SUFFIXES`] under any index.
/// - It reads strict schema changes (`Dictionary::is_strict`) in the log.
/// - As a leader it gives receipts for requests, and as a member it reports how slow it is.
/// - It reads the reports of other nodes about their memory.
/// - It makes inquiries of absent nodes, and reads that a node is starting.
pub const LEVEL_0_4: u64 = 1 << 33;

/// The capabilities that this application has as a node and as an operator.
pub const READS: u64 = READS_COMPRESSED
    | READS_LOSSES
    | READS_QUALIFIED_VOTES
    | READS_SECRETS
    | READS_DISKS
    | READS_EMPTYINGS
    | READS_CALL_LIMITS
    | READS_CLAIMS
    | READS_CLOCKS
    | READS_HEALTH
    | READS_KEY_SUFFIXES
    | READS_LEASES
    | READS_LOCKS
    | READS_PAIRS
    | READS_PATCHES
    | READS_QUORUM_CHECKS
    | READS_RECOVERY_CHECKS
    | READS_ROLES
    | READS_TURNS
    | READS_AUTOIDS
    | READS_SCHEMA_FEATURES
    | READS_TENTATIVE_CLAIMS
    | TELLS_PROGRESS
    | READS_WORKING
    | LEVEL_0_4;
