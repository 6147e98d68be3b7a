//! Shared by the tests that hold the engine against a dumb model.

pub(crate) mod captured;
pub(crate) mod changing;
pub(crate) mod dumb;
pub(crate) mod invented;
pub(crate) mod mirror;
mod open;
pub(crate) mod serial;
pub(crate) mod sums;
pub(crate) mod world;
