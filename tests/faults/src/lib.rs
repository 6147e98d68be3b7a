//! Whole nodes as processes of their own, on a network of their own, under real faults.
//!
//! ```text
//!   conductor (root)            namespace hub                namespace 0, 1, ...
//!   lab: ip, tc          ----->   bridge, filters  <--veth-->  node process
//!   processes: signals   ------------------------------------>   database, listener, clients
//!   judge                <------------- history files ---------  every call with its times
//! ```
//!
//! The simulator finds more bugs, and can replay them. These tests check the simulator's assumption
//! that sockets, threads, signals and the kernel behave as the simulated ones do. Nodes are the
//! unchanged product behind its public interface.
//!
//! Nothing of the host's own network is touched. All waiting has a limit, and no process and no
//! namespace outlives the conductor for longer than until the next start.

pub mod client;
pub mod cluster;
pub mod current;
pub mod gaps;
pub mod gray;
pub mod health;
pub mod history;
pub mod judge;
pub mod lab;
pub mod nemesis;
pub mod node;
pub mod pair;
pub mod protocol;
pub mod relay;
pub mod scenarios;
mod sqlite;

pub use quorate_kit::{Result, Trouble};
