//! The helpers that tests and benchmarks share. The product must never depend on them.

#[cfg(feature = "doubles")]
pub mod doubles;
