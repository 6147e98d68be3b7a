//! Clients: the guests and workers that use a database from other processes.
//!
//! ```text
//!   client's process                          node's process
//!   threads -> queue --> one thread <==channel==> serving --> Node --> runtime, or a standalone
//!               `guest`                           a fixed pool of threads            database
//! ```
//!
//! Each client has one connection, its channel. Requests on it have numbers, and are answered in
//! any order. What a client holds at the node belongs to its id, and ends when the client does.
//!
//! This folder knows neither the replica nor the public `Database`. It reaches them only through
//! [`Node`].

pub(crate) mod guest;
mod node;
pub(crate) mod place;
pub(crate) mod serving;

pub(crate) use node::{Dated, GRACE, Node, RESERVED, Reservations};
