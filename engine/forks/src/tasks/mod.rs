//! How one thread works for another: a [`Pool`] of threads, and a [`Slot`] for an answer.
//!
//! Jobs and wakers are the application's code, so they never run or are dropped under a lock here.

mod cohort;
mod pool;
mod slot;

pub use cohort::{Cohort, Cohorts};
pub use pool::{JobId, Pool, PoolParams};
pub use slot::Slot;
