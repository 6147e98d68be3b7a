//! Databases on a real file system whose processes are killed, again and again.
//!
//! ```text
//!   conductor: ledger of acknowledged commits  <---- lines ---- process: the product, writers
//!              SIGKILL at a random moment      ------------->            and a survey at its start
//! ```
//!
//! Simulated disks find more bugs, and can replay them. These tests check the simulation's
//! assumption that the file system, the kernel and the process behave as the simulated ones do. The
//! processes are the unchanged product behind its public interface.
//!
//! After each kill the database must hold exactly the data that follows from its writers' progress
//! ([`work`]), and that progress must include every acknowledged step ([`ledger`]).

pub mod alone;
pub mod cluster;
pub mod copy;
pub mod disk;
pub mod follow;
pub mod ledger;
pub mod node;
#[cfg(feature = "planted-bugs")]
pub mod planted;
pub mod record;
pub mod run;
pub mod work;
