//! Mistakes made on purpose, to prove that tests find them. Without the feature `planted-bugs` no
//! bug can be chosen, and the compiler removes the checks for them.

/// A mistake in a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "planted-bugs"), allow(unreachable_pub, dead_code))]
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
}

/// The mistake chosen, if any.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Planted {
    #[cfg(feature = "planted-bugs")]
    pub(crate) bug: Option<Bug>,
}

impl Planted {
    #[inline]
    pub(crate) fn is(self, bug: Bug) -> bool {
        #[cfg(feature = "planted-bugs")]
        return self.bug == Some(bug);
        #[cfg(not(feature = "planted-bugs"))]
        {
            let _ = bug;
            false
        }
    }
}
