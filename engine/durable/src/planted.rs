//! The planted bugs of this crate, for [`quorate_planted::plant`]. Must hold no production code.

pub(crate) use Bug::*;

/// A mistake made on purpose, to prove that tests find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// A schema change takes effect before there is a checkpoint under the new schema.
    SchemaEarly,
    /// A commit is acknowledged when it is written, also if it should be synced.
    AnsweredEarly,
    /// A planted bug of the log.
    Log(quorate_log::Bug),
}
