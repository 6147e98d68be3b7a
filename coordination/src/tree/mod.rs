//! The tree: each operation of ZooKeeper as a function of a transaction.
//!
//! [`Tree`] reads, [`TreeWriter`] writes. Neither knows a connection, a thread or a clock.
//!
//! The tree counts zxids itself, in its one `ZkHead` record, because all calls of a batch share one
//! log index. Every writer updates that record, so two writers always conflict, and the tree is
//! serializable at any isolation level.
//!
//! Invariants, which [`Tree::check`] tests:
//! * Every znode but the root has a parent, whose family counts it.
//! * An ephemeral znode has a stored session, which lists it.
//! * A stored ACL has as many uses as znodes name it.
//! * The totals of the head are those of the records.

mod acls;
pub(crate) mod answers;
mod check;
mod classes;
pub(crate) mod journal;
mod quota;
mod read;
mod records;
pub(crate) mod remedies;
mod restore;
mod sessions;
mod write;
mod writer;

pub(crate) use classes::Indexes;
pub use classes::{tree_dictionary, with_tree};
pub(crate) use read::Caller;
pub use read::Tree;
pub use records::Totals;
pub(crate) use sessions::EPHEMERAL_PATH_BYTES_MAX;
#[cfg(test)]
pub(crate) use sessions::PIECE_ZNODES;
pub(crate) use writer::Rules;
pub use writer::TreeWriter;
