//! Records at the node: how `quorate import` and `quorate export` do without a copy of the table.
//!
//! Values travel as the engine has them, since SQL's conversions would change some. A table and its
//! fields are named by their numbers, which hold only for one schema.
//!
//! [`End::Failed`](super::End::Failed) means that nothing was done, or that the command must ask
//! for the outcome of the commit. So it is also right for a node that does not know these steps.

mod node;
pub(crate) mod values;

use quorate::Dictionary;
use quorate::schema::ClassDef;
use serde::{Deserialize, Serialize};

use crate::inserts::BadRow;
pub(super) use node::{Held, obey};

/// The tail of an order, and that of its reply, are told with each.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum RecordStep {
    /// Does nothing, at a node that knows these steps.
    Probe,
    /// A [`Table`]. The reply's head is the number of its records.
    Count,
    /// A [`Table`]. The reply has its first records in one snapshot, each with its length.
    Scan,
    /// Asks for the next records.
    ScanOn,
    /// A [`Batch`], and then the values of its rows. The reply is [`Inserted`].
    Insert,
    /// Commits the rows of the order before. The reply's head is null, or the error.
    Commit { ticket: u64 },
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Table {
    schema_digest: u128,
    class: u32,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Batch {
    pub(crate) table: Table,
    pub(crate) fields: Vec<u32>,
    pub(crate) skips_bad_rows: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Inserted {
    /// The error, if the client may not write.
    pub(crate) denial: Option<String>,
    /// Each with its position in the batch.
    pub(crate) bad_rows: Vec<(usize, BadRow)>,
    /// The row at which the transaction has failed as a whole, and the error.
    pub(crate) failure: Option<(usize, String)>,
    /// The origin and the sequence of the commit, if there is something to commit. The sequence is
    /// its ticket.
    pub(crate) id: Option<(u128, u64)>,
}

impl Table {
    pub(crate) fn of(dictionary: &Dictionary, class: &ClassDef) -> Table {
        Table { schema_digest: quorate::dictionary_digest(dictionary), class: class.id.0 }
    }
}
