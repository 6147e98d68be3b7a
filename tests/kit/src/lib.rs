//! The helpers that tests and benchmarks share. The product must never depend on them.
//!
//! `tests/README.md` shows how to add a test, and `tests/three_nodes.rs` here is one to
//! copy.
//!
//! | part | job | feature |
//! | --- | --- | --- |
//! | [`Random`] | numbers from a seed; damaged bytes | |
//! | [`eventually`], [`until`], [`poll`], [`retry`] | waiting, with a limit | |
//! | [`side_by_side`] | a thread for each item | |
//! | [`free_ports`], [`free_addresses`] | places for nodes on loopback | |
//! | [`Clock`] | a wall clock for expiry that the test sets | |
//! | [`Relay`] | a TCP link that can be cut, frozen or filtered | |
//! | [`command`] | runs a program to its end | |
//! | [`process`] | drives a running program line by line, and kills it at the end | |
//! | [`in_own_process`], [`in_measured_process`] | for a test of its whole process | |
//! | [`Trouble`] | the error that ends a run of real processes | |
//! | [`sigpipe`] | lets SIGPIPE end a process, as it ends a C program | |
//! | [`mount`] | a second disk, for root | |
//! | [`skip()`] | reports a test that cannot run on this machine | |
//! | `cluster` | nodes in the test's process, which can be killed and reopened | `cluster` |
//! | `counters` | a small schema with writes and reads | `cluster` |
//! | `certificates` | a certificate authority; a client that trusts all servers | `certificates` |
//! | `Log` | the captured log | `log` |
//! | `disk` | a simulated disk that forgets, tears and fails | `disk` |
//! | `doubles` | a commit path that the test decides | `doubles` |
//! | `values` | property tests' records and values | `values` |
//!
//! A crate turns on the features that its tests need. So the tests of a low crate compile no
//! higher one.

#[cfg(feature = "certificates")]
pub mod certificates;
mod clock;
#[cfg(feature = "cluster")]
pub mod cluster;
pub mod command;
#[cfg(feature = "cluster")]
pub mod counters;
#[cfg(feature = "disk")]
pub mod disk;
#[cfg(feature = "doubles")]
pub mod doubles;
#[cfg(feature = "log")]
mod log;
pub mod mount;
mod own_process;
mod ports;
pub mod process;
pub mod random;
mod relay;
pub mod sigpipe;
mod skip;
mod trouble;
#[cfg(feature = "values")]
pub mod values;
mod wait;

pub use clock::Clock;
#[cfg(feature = "log")]
pub use log::Log;
pub use own_process::{in_measured_process, in_own_process};
pub use ports::{free_addresses, free_ports};
pub use random::Random;
pub use relay::{Direction, Relay};
pub use skip::skip;
pub use trouble::{Result, Trouble};
pub use wait::{PATIENCE, eventually, poll, retry, side_by_side, until};
