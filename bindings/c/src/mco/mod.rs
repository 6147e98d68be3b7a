//! The runtime of `mco.h` and `mcocluster.h`, for programs that were written for eXtremeDB. Those
//! headers are written by hand, and each `repr(C)` struct here has its twin there.
//!
//! ```text
//!   Instance: a database by its name      instances, opening, cluster, detached, turns, events,
//!                                         growth, images, streams, runtime_options
//!     Session: mco_db_h and mco_trans_h   sessions, transactions, catalog
//!       Work: drafts and caches           drafts, reads, writes, cursors
//! ```

mod catalog;
mod cluster;
mod codes;
mod cursors;
mod detached;
mod drafts;
mod events;
mod forms;
mod growth;
mod images;
mod instances;
mod node_params;
mod opening;
mod reads;
mod runtime_options;
mod sessions;
mod streams;
mod transactions;
mod write_lock;
mod writes;
