//! Exhaustive exploration: every order of events that a small cluster of unchanged cores can see,
//! within stated bounds, searched by `stateright` and checked state by state.
//!
//! This crate holds the model (`World` is a state, [`Action`] a transition), its bounds
//! ([`Setup`]), the rules that must hold ([`Wrong`]) and the events that must be seen ([`Event`]).
//! It must never reimplement a rule of the core: the core makes all decisions.
//!
//! # How a replicated log becomes finite
//!
//! - **The network is a set of messages that only grows.** Any message in it can be delivered at
//!   any time and any number of times, or never: loss, delay, reordering and repetition in one. A
//!   message disappears only when it can have no more effect: a later message subsumes it, or its
//!   receiver is gone or durably in a later term. Refusals of later terms, which only speed up
//!   elections, are lost unless a setup asks for them (`gossip`).
//! - **Time has no length.** Between two steps any time can have passed: any follower can campaign
//!   at any moment. After each step the core is brought to its canonical form
//!   ([`quorate_consensus::Core::make_canonical`]), so that states that differ only in time are
//!   one. A recent heartbeat does not make a follower ignore candidates, which is harsher than real
//!   time.
//! - **Pre-votes are assumed to be granted**, unless a setup asks for the real ones: they only
//!   prevent needless elections, and safety must not rest on them.
//! - **A crash is followed by the restart at once.** Staying down is the same as receiving nothing.
//! - **No node notices that a peer is gone.** Connections stay up with every present and past
//!   incarnation. This exposes any rule that is safe only if the driver reports broken connections.
//! - **Equal nodes are explored once.** Nodes are equal if they have the same rank at the start and
//!   in each change of members. Among equal nodes that are still untouched, the next event goes to
//!   the lowest one; any other run is one of these runs with the names exchanged.
//! - **Bounds** of a setup: terms, windows, crashes, changes of members and the like, and how many
//!   writes to a disk can be under way.
//!
//! A second model with coarser steps ([`Damage`]) explores damaged and restored disks in larger
//! clusters. It also checks that they come back. The simulators check all other liveness.

mod action;
mod arbiter;
mod check;
mod damage;
mod event;
mod network;
mod node;
mod run;
mod setup;
mod world;

pub use crate::action::Action;
pub use crate::check::Wrong;
pub use crate::damage::{DAMAGES, Damage};
pub use crate::event::{Event, Tally};
pub use crate::network::{Cargo, Packet};
pub use crate::run::{Exploration, Found, explore, explore_damage};
#[cfg(feature = "planted-bugs")]
pub use crate::run::{explore_damage_mistaken, explore_mistaken};
pub use crate::setup::{FIGURE_8, PAIR_CHANGES, SETUPS, Setup, Size, Target};
