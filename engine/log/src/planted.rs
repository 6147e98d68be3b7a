//! The planted bugs of this crate, for [`quorate_planted::plant`]. Must hold no production code.

pub(crate) use Bug::*;

/// A mistake made on purpose, to prove that tests find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// `sync` reports success without syncing the disk.
    SyncSkipped,
    /// The log is cut at the damage, even if synced batches follow.
    DamageCut,
    /// A file is reused before the batches that made it obsolete are on disk.
    ReusedEarly,
    /// Sequence numbers of cut batches are reused, so their remains may join the chain.
    NumberedAgain,
    /// Batches found on opening are not rewritten, although they may be only in the system's cache.
    FoundUnstored,
    /// A new file can be written before its name is on disk.
    NameUnsynced,
    /// Names that are found at the start are not synced.
    NamesTrusted,
    /// After a failed sync the next one is trusted, and nothing is rewritten.
    SyncTrusted,
}
