//! The id by which a node knows a guest or worker.

use std::fmt;

/// Identifies one opened database, also when it connects again or moves to another node. Whoever
/// knows the id can pose as that client, so it belongs in no record, status or log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u128);

impl fmt::Debug for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientId")
    }
}
