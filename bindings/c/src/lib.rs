//! `libquorate`. cbindgen writes `include/quorate.h` from the public items, so their comments speak
//! to a C programmer.
//!
//! Each function runs inside of [`border::border`], which turns errors and panics into results. It
//! reaches the caller's memory through [`pointers`], and its own objects through [`objects`].
//!
//! # Safety
//!
//! All functions have the same *rules*, which the head of the header states: a pointer is null, or
//! valid for its type and count during the call; a name ends with a zero; a struct that the library
//! has filled is unchanged; and one thread at a time uses an object other than a database.

#![allow(unsafe_code, clippy::missing_safety_doc, reason = "see above")]

mod border;
mod catalog;
mod errors;
mod gate;
mod objects;
mod params;
mod paths;
mod pointers;
mod readiness;

/// cbindgen:ignore
#[cfg(not(all(feature = "coordination", feature = "sql")))]
mod absent;
/// cbindgen:ignore
#[cfg(feature = "coordination")]
mod coordination;
/// cbindgen:ignore
#[cfg(feature = "sql")]
mod extension;
/// cbindgen:ignore
#[cfg(feature = "sql")]
mod session;

#[cfg(not(feature = "coordination"))]
use absent::coordination;
#[cfg(not(feature = "sql"))]
use absent::{extension, session};

// The header follows the order of these modules, and rustfmt sorts only within a group.
pub mod results;
pub mod values;

pub mod options;

pub mod database;

pub mod connection;
pub mod transactions;

pub mod records;

pub mod fields;
pub mod writes;

pub mod cursors;
pub mod searches;

pub mod arbiters;
pub mod backups;
pub mod commits;
pub mod events;
pub mod feeds;
pub mod hooks;
pub mod procedures;
pub mod reports;
pub mod sql;
pub mod sqlite;

/// cbindgen:ignore
pub mod mco;
