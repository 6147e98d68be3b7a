//! The order of the log: a pure core of the weighted Raft family.
//!
//! This crate holds the rules of terms, votes, replication, commitment and membership, as one state
//! machine without a clock, a socket, a file, a thread or randomness of its own. It must never
//! interpret an entry, and never wait.
//!
//! A *driver* owns a [`Core`], hands it [`Input`]s and carries out the [`Output`]s in their order:
//!
//! ```text
//!   frames, ticks, proposals          Persist  -> the log on disk; then Input::Persisted
//!            |                        Send     -> the network, once `after` is persisted
//!            v                        Commit   -> apply the entries up to there
//!   Core::step(now, input, &mut out)  Role, ConfigInForce, Truncated, ... -> the layers above
//! ```
//!
//! Everything that a decision depends on is in the inputs, so a run can be replayed from them, and
//! the simulators run the very code that runs in production.
//!
//! # How it differs from Raft
//!
//! Terms, log matching and the commit rule are Raft's. Pre-vote, check-quorum, joint consensus,
//! leader transfer and read index are those of Ongaro's thesis. There are no leases: clocks decide
//! when something is tried, never whether it is safe. Each file named here gives the reasons.
//!
//! - **Early commit.** A follower that makes a quorum with the leader commits an entry without
//!   being told. It applies Raft's own commit rule to the two stored copies that it knows of, so
//!   every later leader has the entry (`core/following.rs`). A follower's commit index can thus be
//!   ahead of the leader's, and a read waits for all that the leader has stored (`read_index` in
//!   `core/replication.rs`).
//! - **Weighted quorums.** A member's vote weighs its *rank*; a learner has rank 0 (`quorum.rs`).
//! - **Changes of members** take one step if the ranks differ by at most 1 in total, and are joint
//!   otherwise (`core/membership.rs`). A node without rank may have to lead until a change is
//!   settled ([`Core::may_campaign`]).
//! - **A pair may have an arbiter**, which lets one of its nodes go on alone (`core/arbiter.rs`).
//! - **Nodes may forget.** A node that lost its state returns as another member ([`Incarnation`]).
//!   One whose disk lost entries votes as if it still had them (`core/loss.rs`).
//! - **Nodes work ahead of a slow disk**, but only stored entries count (`core/durability.rs`).
//! - **Election timeouts** are ordered by rank, are short after a broken connection
//!   (`core/election.rs`), and grow with slow disks (`core/patience.rs`).
//! - **Reserves** vote like any member, but campaign one election later than the others
//!   ([`Core::set_reserves`]). One that has the longest log still wins, as it must; the driver then
//!   transfers the lead (`core/election.rs`).
//! - **A veto** of the user keeps a node from leading ([`Input::Veto`]).
//!
//! Sources: Ongaro, "Consensus: Bridging Theory and Practice" (2014), for the log, elections,
//! pre-vote, check-quorum, leader transfer and joint membership; Michael et al., "Recovering
//! Shared Objects Without Stable Storage" (DISC 2017), for why a node that forgot its state must
//! come back as another identity; Alagappan et al., "Protocol-Aware Recovery for Consensus-Based
//! Storage" (FAST 2018), for damaged logs.

mod core;
mod log;
mod output;
#[cfg(feature = "planted-bugs")]
mod planted;
mod plausible;
mod progress;
mod quorum;
mod types;

pub use crate::core::{Core, Report, Settings, SettingsError, Start, StartError};
pub use crate::output::{Input, Output, PeerProgress, Refusal, Role, StepDown};
#[cfg(feature = "planted-bugs")]
pub use crate::planted::Bug;
pub use crate::quorum::ConfigError;
pub use crate::types::*;
