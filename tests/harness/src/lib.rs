//! Databases as processes of their own, for the fault tests, the kill tests and the soak.
//!
//! ```text
//!   Conductor: all members                    Setup, Commands
//!     Member: start, ask, pause, kill      -------------------->   node::run: the database
//!       Process: one life of a member      <--------------------     Workload: its clients
//!                                                 Reports
//! ```
//!
//! A test brings a [`Workload`], chooses the faults and judges the outcome; this crate never does.
//!
//! It is also compiled against released libraries. So it calls only functions that 3730913 has,
//! except behind a feature `since-COMMIT`, which is off for the releases before that commit.

mod conductor;
mod member;
pub mod node;
mod open;
#[cfg(feature = "since-ba5ed12")]
mod operator;
mod process;
pub mod protocol;

pub use conductor::{Conductor, host};
pub use member::{Member, this_program};
pub use node::Workload;
pub use open::shared_name;
pub use process::{Observer, Tracer};
