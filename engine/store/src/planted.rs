//! The planted bugs of this crate, for [`quorate_planted::plant`]. Must hold no production code.

pub(crate) use Bug::*;

/// A mistake in a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// An object is freed with the newest snapshot that needs it, although an older one does too.
    FreedEarly,
    /// A key is lost when a node of a tree divides.
    EntryLost,
    /// An object of the newest version is changed in place, as if that version were still being
    /// made.
    NewestEdited,
    /// A row of a clustered table stays where it is when its record gets another key.
    RowNotMoved,
    /// A row keeps its home when it goes to the second half of a bundle.
    HomeKept,
    /// Readers take the rows above their mark too.
    RowMarkIgnored,
    /// Readers take the entries of a trie above their mark too.
    TrieMarkIgnored,
    /// A place that is used again is written in place, like a new one.
    ReusedInPlace,
}
