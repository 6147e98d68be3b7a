//! The helpers that tests and benchmarks share. The product must never depend on them.

#[cfg(feature = "doubles")]
pub mod doubles;
mod ports;
pub mod random;
mod relay;
mod skip;
mod wait;

pub use ports::{free_addresses, free_ports};
pub use random::Random;
pub use relay::{Direction, Relay};
pub use skip::skip;
pub use wait::{PATIENCE, eventually, poll, retry, side_by_side, until};
