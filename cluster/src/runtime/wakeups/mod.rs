//! The ways in which a busy node avoids waking threads, which costs more than a commit's work.
//!
//! | module | while | saves |
//! | --- | --- | --- |
//! | [`idle`] | one client is at work | waking the listener to send |
//! | [`loop_loan`] | one client commits again and again | waking the listener and the client |
//! | [`linger`] | commits follow each other closely | the listener's sleep, and small windows |
//! | [`arrivals`] | a few clients read or call together | a round trip for the first of them |
//! | `forks::tasks::Cohort` | many commits are answered together | a system call for each client |
//!
//! None of them changes a result, and the simulator runs without them. Each raises the throughput
//! of its workload even with all the others enabled. To measure that gain, disable one, and compare
//! many short, alternating runs of `cargo xtask bench cluster --only quorate`, or of
//! `bench engine workers` for the polling of workers. A new one has to show a gain in the same way.

pub(super) mod arrivals;
pub(super) mod idle;
pub(super) mod linger;
pub(super) mod loop_loan;
